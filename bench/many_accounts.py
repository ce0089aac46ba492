"""Measure the commands that work on all accounts, with a server that is a short distance away.

    python -m bench.many_accounts    measure for about a minute, and write many_accounts.json

Each command has its own process, whose start counts. It reaches the server through a proxy that delays each
round trip. The relay copies to SQLite, without this delay. `rebuild --write` restores all accounts.
"""

import json
import subprocess
import sys
import tempfile
import time
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import redis

from bench import machine, report
from bench.busy import DelayingProxy
from bench.relay import wait_until_copied
from redislock.testing import TemporaryServer

RESULT: Final = Path(__file__).with_suffix(".json")
SIZES: Final = (1000, 10_000)
DELAY: Final = 0.0017
"""The seconds that are at least added to each round trip."""
_REDISLOCK: Final = (sys.executable, "-m", "redislock")
_PATTERN: Final = ("--balance-key", "balance:{user}")


def time_command(url: str, *arguments: str) -> float:
    """Return the seconds that a command takes. It must succeed."""
    start = time.monotonic()
    subprocess.run([*_REDISLOCK, *arguments, "--url", url, *_PATTERN], stdout=subprocess.DEVNULL, check=True)
    return round(time.monotonic() - start, 1)


def time_commands(
    url: str, raw: redis.Redis, relay: subprocess.Popen[bytes], database: str, accounts: int
) -> dict[str, float]:
    balances = {f"balance:{number}": number for number in range(accounts)}
    raw.mset(balances)
    seconds = {"record": time_command(url, "record")}
    wait_until_copied(raw, relay)
    seconds["audit"] = time_command(url, "audit", "--database", database)
    rebuild = ("rebuild", "--database", database, "--before", datetime.now(UTC).isoformat())
    seconds["rebuild"] = time_command(url, *rebuild)
    raw.delete(*balances)
    seconds["rebuild --write"] = time_command(url, *rebuild, "--write")
    if raw.mget(balances) != [b"%d" % balance for balance in balances.values()]:
        raise RuntimeError("the rebuild has not restored all balances")
    return seconds


def measure(accounts: int) -> dict[str, float]:
    """Return the seconds of each command."""
    with (
        TemporaryServer(port=0) as server,
        DelayingProxy(server.port, delay=DELAY) as proxy,
        redis.Redis.from_url(server.url) as raw,
        tempfile.TemporaryDirectory() as folder,
    ):
        database = f"sqlite:///{folder}/changes.db"
        command = [*_REDISLOCK, "relay", "--url", server.url, "--database", database]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as relay:
            try:
                url = server.url.replace(f":{server.port}", f":{proxy.port}")
                return time_commands(url, raw, relay, database, accounts)
            finally:
                relay.terminate()


def main() -> None:
    commit = report.current_commit()
    seconds = {size: measure(size) for size in SIZES}
    conditions = f"SQLite; +{DELAY * 1000:g} ms for each round trip; {machine.describe(pins=False)}"
    text = json.dumps({"commit": commit, "conditions": conditions, "seconds": seconds}, indent=1)
    RESULT.write_text(f"{text}\n", encoding="utf-8")
    print(text)


if __name__ == "__main__":
    main()
