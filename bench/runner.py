"""Run the clients one after another, each in a process of its own, and check the balances.

In each round, every client of every benchmark of a group runs once: A B C, A B C, ... So changes in the
machine's speed affect all of them.
"""

import argparse
import contextlib
import dataclasses
import datetime as dt
import json
import subprocess
import sys
from pathlib import Path
from typing import Any, Final

from bench import machine, work
from bench.busy import busy_machine, distant_server
from bench.job import Job, Sample
from bench.rows import Client, Row
from redislock._tools.servers.group import ServerGroup
from redislock._tools.servers.postgres import isolated_url
from redislock.testing import TemporaryCluster, TemporaryPostgres, TemporarySentinel, TemporaryServer

TOP: Final = Path(__file__).parents[1]
TIMEOUT: Final = 120.0
ALWAYS: Final = {"appendonly": "yes", "appendfsync": "always"}
SERVERS: Final[dict[str, Any]] = {
    "redis": lambda: TemporaryServer(port=0),
    "disk": lambda: TemporaryServer(port=0, config=ALWAYS),
    "cluster": TemporaryCluster,
    "replicated": lambda: TemporarySentinel(1),
    "replicated disk": lambda: TemporarySentinel(1, replicas=1, config=ALWAYS),
    "postgres": lambda: TemporaryPostgres(durable=True),
}


def check_commands() -> None:
    """Check that redislock sends the same command as the other clients."""
    with TemporaryServer(port=0) as server:
        work.check_command(server.url)


@dataclasses.dataclass
class Measurement:
    """How a benchmark was measured, and the samples of each client that is installed."""

    conditions: str = ""
    samples: dict[str, list[Sample]] = dataclasses.field(default_factory=dict)


def run_group(rows: dict[str, Row], options: argparse.Namespace) -> dict[str, Measurement]:
    """Let the benchmarks take turns, and return their measurements by name."""
    measurements = {name: Measurement() for name in rows}
    for number in range(options.rounds):
        for name, row in rows.items():
            if number == 0 or not row.length:
                _add_round(measurements[name], row, options)
    return measurements


def _add_round(measurement: Measurement, row: Row, options: argparse.Namespace) -> None:
    """Run each client once. The servers are new, so they have no data of other benchmarks or rounds."""
    clients = [client for client in row.clients if client.is_installed()]
    with contextlib.ExitStack() as stack:
        names = dict.fromkeys(client.server for client in clients)
        servers = {name: stack.enter_context(SERVERS[name]()) for name in names}
        for client in clients:
            machine.wait_until_idle(options.idle_timeout)
            sample = _run(row, client, servers[client.server], options)
            measurement.samples.setdefault(client.name, []).append(sample)
        programs = ", ".join(dict.fromkeys(_describe(server) for server in servers.values()))
    duration = min(options.duration, row.max_duration)
    length = row.length or f"Medians of {options.rounds} rounds of {duration:g} s"
    today = dt.datetime.now(dt.UTC).date()
    measurement.conditions = f"{today}: {programs}; {machine.describe()}, {machine.versions()}. {length}."


def _members(server: Any) -> list[Any]:
    """Return all servers of a group; a master is first."""
    return list(server.servers) if isinstance(server, ServerGroup) else [server]


def _describe(server: Any) -> str:
    transport = "on a Unix socket" if isinstance(server, TemporaryPostgres) else "over TCP"
    return f"{_members(server)[0].name.partition(' (')[0]} {transport}"


def _run(row: Row, client: Client, server: Any, options: argparse.Namespace) -> Sample:
    members = _members(server)
    server_core, client_core = machine.choose_cores()
    for member in members:
        machine.pin_server(member.pid, server_core)
    url = isolated_url(server) if isinstance(server, TemporaryPostgres) else members[0].url
    job = Job(
        module=client.module,
        kind=client.kind,
        url=url + client.parameters,
        # PostgreSQL has more processes.
        server_pids=[member.pid for member in members if client.server != "postgres"],
        core=client_core,
        warmup=max(options.warmup, client.min_warmup),
        duration=max(min(options.duration, row.max_duration), client.min_duration),
        users=row.users,
        accounts=row.accounts,
        cluster=isinstance(server, TemporaryCluster),
        options=client.options,
    )
    with contextlib.ExitStack() as stack:
        checked = stack.enter_context(work.checked_accounts(job)) if row.check_balance else {}
        if client.busy:
            job = stack.enter_context(
                busy_machine(job, server_core, separate_sessions=client.separate_sessions)
            )
        if client.delay:
            job = stack.enter_context(distant_server(job, server_core, client.delay))
        python = client.python if client.hardened else options.without_hardening
        command = [python, "-m", "bench.worker", json.dumps(dataclasses.asdict(job))]
        timeout = job.warmup + job.duration + TIMEOUT
        output = subprocess.run(
            command, cwd=TOP, stdout=subprocess.PIPE, text=True, timeout=timeout, check=True
        )
        sample: Sample = json.loads(output.stdout.splitlines()[-1])
        checked.update(sample)
    print(f"{row.title}, {client.name}: {sample}", file=sys.stderr)
    return sample
