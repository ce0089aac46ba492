"""The strategies `atomic` and `for_update` on PostgreSQL, called by pgbench (PostgreSQL 14 or newer).

pgbench is a native program, like the load generator for Redis, so no Python client limits the rate. Each
withdrawal changes a balance and adds a row to the history, in the tables of `redislock.sql.tables`. Unlike
redislock, pgbench deletes no old rows of the history.
"""

import math
import statistics
import subprocess
import tempfile
from pathlib import Path
from typing import Final

import psycopg

from bench.job import Job, Sample
from bench.work import AMOUNT, BALANCE, ConsistencyError
from redislock import sql
from redislock._tools.servers.postgres import find_postgres

WITHDRAW: Final = f"""
WITH changed AS (
    UPDATE redislock_accounts SET balance = balance - {AMOUNT}, version = version + 1
    WHERE user_id = :user AND balance >= {AMOUNT} RETURNING user_id, version, balance
)
INSERT INTO redislock_history (user_id, version, amount, balance, time_ms, strategy)
SELECT user_id, version, -{AMOUNT}, balance, extract(epoch from clock_timestamp()) * 1000, :strategy
FROM changed;
"""
SCRIPTS: Final = {
    "atomic": WITHDRAW,
    # The pipeline sends the change and the commit together, so the row is locked for one round trip.
    "for_update": rf"""
BEGIN;
SELECT balance FROM redislock_accounts WHERE user_id = :user FOR UPDATE;
\startpipeline
{WITHDRAW}
COMMIT;
\endpipeline
""",
}


def run_pgbench(job: Job) -> Sample:
    """Withdraw from random accounts, and check balances and history."""
    with sql.connect(job.url) as client:
        client.migrate()
    with psycopg.connect(job.url, autocommit=True) as database:
        database.execute("TRUNCATE redislock_accounts, redislock_history")
        database.execute(
            "INSERT INTO redislock_accounts (user_id, balance) SELECT generate_series(1, %s::int), %s",
            [job.accounts, BALANCE],
        )
        withdrawals = _withdraw(job)
        found = database.execute(
            "SELECT sum(%s - balance), (SELECT count(*) FROM redislock_history) FROM redislock_accounts",
            [BALANCE],
        ).fetchone()
    if found != (AMOUNT * len(withdrawals), len(withdrawals)):
        raise ConsistencyError(
            f"{len(withdrawals)} withdrawals, but (amount, rows of the history) is {found}"
        )
    start = min(ended for ended, _ in withdrawals) + job.warmup
    end = max(ended for ended, _ in withdrawals)
    latencies = [latency for ended, latency in withdrawals if ended > start]
    percentiles = statistics.quantiles(latencies, n=100)
    return {
        "rate": len(latencies) / (end - start),
        "mean": statistics.fmean(latencies),
        "p50": percentiles[49],
        "p99": percentiles[98],
        "gave_up": 0.0,  # callers wait without a limit, and each withdrawal is in the history
    }


def _withdraw(job: Job) -> list[tuple[float, float]]:
    """Run pgbench. Return when each withdrawal ended and how long it took, in seconds."""
    strategy = job.options["strategy"]
    script = f"\\set user random(1, {job.accounts})\n{SCRIPTS[strategy]}"
    command = [find_postgres().path("pgbench"), "--file=-", "--protocol=prepared", "--no-vacuum", "--log"]
    command += [f"--client={job.users}", f"--define=strategy={strategy}"]
    command += [f"--time={math.ceil(job.warmup + job.duration)}", job.url]  # it accepts only whole seconds
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run(command, input=script, text=True, cwd=folder, stdout=subprocess.DEVNULL, check=True)
        [log] = Path(folder).iterdir()
        lines = [map(int, line.split()) for line in log.read_text(encoding="ascii").splitlines()]
    return [(seconds + micros / 1e6, latency / 1e6) for _, _, latency, _, seconds, micros in lines]
