"""The commands `serve` and `health`."""

import contextlib
import functools
import time
from collections.abc import Iterator
from typing import Annotated, Any, Final

import typer

import redislock
from redislock._base.text import show_duration
from redislock._tools.cli._common import (
    BalanceKey,
    Json,
    Output,
    StockKey,
    flag,
    integer,
    invalid,
    make_console,
    number,
    option,
    print_json,
    with_client,
)
from redislock._tools.cli._group import FAULT, OK, REFUSED, end_on_signals, print_error, with_advice
from redislock._tools.probe import Probe
from redislock._tools.relay.status import read_status
from redislock._tools.relay.stream import Stream
from redislock._tools.servers.group import ServerGroup
from redislock._tools.servers.redis import TemporaryServer

DEFAULT_PORT: Final = 6379  # the default port of the clients
_CLUSTER_PORT: Final = 7000
_SENTINEL_PORT: Final = 26379

app = typer.Typer()


@app.command()
def serve(
    port: Annotated[
        int | None,
        option(
            "PORT",
            f"Port on 127.0.0.1; 0 selects a free one. Several servers use the ports from this one on. "
            f"Default: {DEFAULT_PORT}, {_CLUSTER_PORT} for a cluster, {_SENTINEL_PORT} with Sentinels.",
            integer(0, 65535),
            names=("--port", "-p"),
        ),
    ] = None,
    cluster: Annotated[int | None, number("Run a cluster with this number of masters.", 1, 100)] = None,
    sentinel: Annotated[
        int | None, number("Run a master with replicas and this number of Sentinels.", 1, 100)
    ] = None,
    replicas: Annotated[
        int | None,
        number("Number of replicas of each master. Default: 0 for a cluster, 2 with Sentinels.", 0, 10),
    ] = None,
    as_json: Json = False,
) -> None:
    """Run a real Redis or Valkey server in the foreground, until Ctrl-C.

    Its data is deleted when it stops. To see how your program behaves during a failover, run a cluster or
    Sentinels, and kill a server.

    Examples:
        redislock serve
        redislock serve --port 0 --json
        redislock serve --cluster 3 --replicas 1
        redislock serve --sentinel 3
    """
    if cluster or sentinel:
        _serve_group(*_create_group(port, cluster or 0, sentinel or 0, replicas), as_json=as_json)
        return
    if replicas is not None:
        invalid("--replicas", "needs --cluster or --sentinel")
    with end_on_signals(), _run_server(DEFAULT_PORT if port is None else port) as server:
        if as_json:
            print_json({"url": server.url, "pid": server.pid, "server": server.name})
        else:
            _print_address(server.name, server.url)
        _report_ends({"the server": server})


@contextlib.contextmanager
def _run_server(port: int) -> Iterator[TemporaryServer]:
    from redislock._tools.servers.redis import HOST, PortInUseError, TemporaryServer, answers_ping

    try:
        with TemporaryServer(port=port) as server:
            yield server
    except PortInUseError:
        if not answers_ping(port):
            raise
        how = "" if port == DEFAULT_PORT else f" after `export REDISLOCK_URL=redis://{HOST}:{port}`"
        raise PortInUseError(
            f"port {port} on {HOST} is in use by a Redis server. The examples can use that server{how}, "
            "and will write to it. For a separate server, pass --port 0"
        ) from None


def _create_group(
    port: int | None, masters: int, sentinels: int, replicas: int | None
) -> tuple[ServerGroup, list[tuple[str, TemporaryServer]]]:
    """Return a cluster, or a Sentinel deployment if `masters` is 0, and its servers with their roles."""
    from redislock._tools.servers.cluster import TemporaryCluster
    from redislock._tools.servers.sentinel import TemporarySentinel

    if masters and sentinels:
        invalid("--sentinel", "cannot be combined with --cluster; use one of them")
    try:
        if masters:
            cluster = TemporaryCluster(
                masters, replicas=replicas or 0, port=_CLUSTER_PORT if port is None else port
            )
            roles = ["master"] * masters + ["replica"] * (len(cluster.nodes) - masters)
            return cluster, list(zip(roles, cluster.nodes, strict=True))
        deployment = TemporarySentinel(
            sentinels,
            replicas=2 if replicas is None else replicas,
            port=_SENTINEL_PORT if port is None else port,
        )
    except ValueError as error:
        invalid("--port", str(error).removeprefix("port "))
    others = [("replica", replica) for replica in deployment.replicas]
    others += [("sentinel", sentinel) for sentinel in deployment.sentinels]
    return deployment, [("master", deployment.master), *others]


def _serve_group(group: ServerGroup, servers: list[tuple[str, TemporaryServer]], *, as_json: bool) -> None:
    with end_on_signals(), group:
        name = group.program.describe()
        if as_json:
            nodes = [{"role": role, "url": server.url, "pid": server.pid} for role, server in servers]
            print_json({"url": group.url, "server": name, "nodes": nodes})
        else:
            _print_address(name, group.url)
            for role, server in servers:
                typer.echo(f"{role} on port {server.port}, process {server.pid}")
        _report_ends({f"the {role} on port {server.port}": server for role, server in servers})


def _print_address(name: str, url: str) -> None:
    typer.echo(f"{name} at {url}")
    typer.echo("Ctrl-C stops it and deletes its data.")
    if url != f"redis://127.0.0.1:{DEFAULT_PORT}":
        typer.echo(f"For the other commands: export REDISLOCK_URL={url}")


def _report_ends(servers: dict[str, TemporaryServer]) -> None:
    """Print a line for each server that ends, and end with an error when none is left."""
    typer.get_text_stream("stdout").flush()
    while servers:
        time.sleep(0.2)
        for name, server in list(servers.items()):
            if not server.running:
                last_line = server.log.rstrip().rpartition("\n")[2]
                print_error(f"{name} ended by itself; the last line of its log: {last_line}")
                del servers[name]
    raise typer.Exit(FAULT)


@app.command()
@functools.partial(with_client, balance_key=BalanceKey, stock_key=StockKey)
def health(
    client: redislock.Client,
    features: Annotated[
        bool, flag("Try which features work on this server. This changes none of your data.", "--features")
    ] = False,
    strict: Annotated[bool, flag("Exit with code 1 if there are warnings.", "--strict")] = False,
) -> Output:
    """Check a server and the relay, and warn of what can lose money.

    Give the URL the application's acks: the command checks that enough replicas are in sync. acks=0 accepts
    the loss of the last changes. The change stream needs a relay while one of its keys exists. Exit code 3 if
    the server cannot be reached, or cannot write to its disk.
    With key patterns, --features tries a key of each, and names the patterns that the ACL lacks.

    Examples:
        redislock health
        redislock health --features
        redislock health --strict --url 'redis://:password@db.example:6379?acks=1'
        redislock health --url redis://:password@db.example:6379 --json
    """
    found = client.health()
    data = {"url": client.url, **found.as_dict()}
    if not found:
        return Output(data, "", with_advice(found.error), FAULT)
    lines, warnings = _describe_server(found, client.url), list(found.warnings)
    probe = Probe(client, found)
    if features and found.role not in ("master", ""):
        warnings.append("features cannot be tried on a replica")
    elif features:
        problems = probe.try_features()
        data["features"] = {
            name: {"works": not problem, "problem": problem} for name, problem in problems.items()
        }
        lines += [_describe_feature(name, problem) for name, problem in problems.items()]
    try:
        if problem := probe.try_scripts():
            warnings.append(_describe_feature("withdraw", problem))
        else:
            _add_relay(client, data, lines, warnings)
    except (redislock.ServerError, redislock.NotReplicatedError, redislock.ConfigurationError) as error:
        warnings.append(f"the state of the relay is unknown: {error}")
    code = REFUSED if strict and warnings else OK
    return Output(data | {"warnings": warnings}, lambda: _print_health(lines, warnings), code=code)


def _add_relay(client: redislock.Client, data: dict[str, Any], lines: list[str], warnings: list[str]) -> None:
    """Add the status of the change stream."""
    if relay := read_status(client):
        data["relay"] = relay._asdict()
        lines.append(relay.describe())
        warnings += relay.warnings()
    elif client._options.change_stream:  # noqa: SLF001
        Stream(client).check_scheme()
        warnings.append("the change stream has no running relay; start one, or check --prefix")


def _describe_server(found: redislock.Health, address: str) -> list[str]:
    server = f"{found.server} {found.version}".strip() or "a server"
    role = f"{found.role}, " if found.role else ""
    lines = [f"{server} at {address}: {role}PING {show_duration(found.latency)}"]
    if nodes := found.details.get("nodes"):
        lines.append(f"nodes: {nodes}")
    if not_checked := found.details.get("not_checked"):
        lines.append(f"not checked, because the server does not show them to this user: {not_checked}")
    return lines


def _describe_feature(name: str, problem: str | None) -> str:
    return f"{name} does not work here: {problem}" if problem else f"{name} works"


def _print_health(lines: list[str], warnings: list[str]) -> None:
    console = make_console()
    for line in lines:
        console.print(line, soft_wrap=True)
    for warning in warnings:
        console.print(f"warning: {warning}", style="yellow", soft_wrap=True)
