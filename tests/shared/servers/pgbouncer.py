"""PgBouncer in transaction mode."""

import os
import shutil

import pytest
from shared.processes import programs
from shared.timing.waiting import wait_until

from redislock import sql
from redislock._tools.servers.redis import check_port


def start_pgbouncer(postgres, folder, database="postgres"):
    """Return the URL of a database behind a pool of two connections, which runs until the test ends."""
    program = shutil.which("pgbouncer", path=f"{os.environ['PATH']}:/usr/sbin")
    if program is None and os.environ.get("REDISLOCK_TEST_ALL") != "1":
        pytest.skip("pgbouncer is not installed")
    port, settings = check_port(0), folder / "pgbouncer.ini"
    settings.write_text(
        f"[databases]\n* = host={postgres.data} user=postgres\n"
        f"[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\nauth_type = any\n"
        "pool_mode = transaction\ndefault_pool_size = 2\nserver_round_robin = 1\n"
    )
    as_user = ["--user", postgres.data.owner()] if os.geteuid() == 0 else []  # it refuses to run as root
    programs.start([program, "--quiet", *as_user, settings])
    address = f"postgresql://postgres@127.0.0.1:{port}"
    with sql.connect(f"{address}/postgres") as client:
        wait_until(client.health)
    return f"{address}/{database}"
