"""The strategies on Redis, called by the native load generator."""

import sys
import time
from typing import Final

from bench import machine
from bench.job import Job, Sample
from redislock import Client, load

RECOVERY: Final = 60.0
"""Seconds. After thousands of users of `watch`, the server can be busy for longer than a call's timeout."""


def run_strategy(job: Job) -> Sample:
    """Run one strategy. Only `naive` may lose money."""
    server_seconds: dict[float, float] = {}  # by the time at which they were read

    def read_server(progress: load.Progress) -> None:
        if progress.phase == "measuring":
            server_seconds[time.perf_counter()] = machine.server_seconds(*job.server_pids)
        elif progress.phase == "over":  # the consistency check follows
            with Client(job.url, timeout=RECOVERY) as client:
                client.balance("nobody")

    report = load.run(
        job.url,
        on_progress=read_server,
        users=job.users,
        accounts=job.accounts,
        warmup=job.warmup,
        duration=job.duration,
        seed=1,
        **job.options,
    )
    if not report.consistency and report.strategy != "naive":
        raise RuntimeError(report.consistency.detail)
    if any("exclusive connection" in note for note in report.notes):
        raise RuntimeError("each user of watch needs a connection: raise the limit of open files (ulimit -n)")
    for kind, error in report.errors.items():  # they count as given up
        print(f"{error['count']:,} errors of kind {kind}, the first: {error['first']}", file=sys.stderr)
    sample = {"rate": report.throughput, "gave_up": report.gave_up or 0.0}
    if ok := report.statuses.get("ok"):  # in a crowd, all measured calls can give up
        sample |= {
            "mean": report.latency.mean,
            "p50": report.latency.p50,
            "p99": report.latency.p99,
            "service_p99": report.service.p99,
            "attempts": report.attempts / ok,
            "round_trips": report.round_trips / ok,
            "commands": report.statements / ok,
            "lost": report.consistency.lost / report.withdrawn,
        }
    if len(server_seconds) > 1 and report.throughput:
        first, last = min(server_seconds), max(server_seconds)
        cores = (server_seconds[last] - server_seconds[first]) / (last - first)
        sample["server_cpu"] = 1e6 * cores / report.throughput
    return sample
