"""Two PostgreSQL servers with streaming replication."""

import contextlib
import os
import shutil

from shared.servers.sql_query import query
from shared.timing.waiting import wait_until

from redislock.testing import TemporaryPostgres


@contextlib.contextmanager
def start_primary_and_standby():
    """Yield both servers, and a URL with both hosts."""
    with TemporaryPostgres(config={"synchronous_commit": "on"}) as primary, TemporaryPostgres() as standby:
        standby.kill()
        for path in standby.data.iterdir():
            (shutil.rmtree if path.is_dir() else os.unlink)(path)
        options = ["--write-recovery-conf", "--checkpoint=fast", "--no-sync"]
        assert standby._run("pg_basebackup", "-d", primary.url, "-D", str(standby.data), *options) == 0
        (standby.data / ".s.PGSQL.5432.lock").unlink()  # that of the primary's socket
        standby.start()
        both = primary.url.replace("&port=5432", f",{standby.data}&port=5432,5432")
        yield primary, standby, both


def wait_for_standby(primary, standby):
    [[position]] = query(primary.url, "SELECT pg_current_wal_flush_lsn()")
    wait_until(lambda: query(standby.url, f"SELECT pg_last_wal_replay_lsn() >= '{position}'")[0][0])
