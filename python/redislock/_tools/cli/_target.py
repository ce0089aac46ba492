"""Finds or starts the server for `compare`, `explain` and the scenarios.

The Redis server is that of `--url`. Otherwise a temporary server is started for the run. If no server program
is installed, all commands except `explain` use ``memory://``. URLs in the environment are ignored, because
they may name a production server.
"""

import contextlib
import dataclasses
import os
import shlex
import shutil
import statistics
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, Any, Final

import typer

import redislock
from redislock._base.extras import require_sql
from redislock._tools.cli._common import fail, flag, open_client, option
from redislock._tools.cli._group import FAULT, print_error, with_advice
from redislock._tools.servers.folder import PrivateFolder
from redislock._tools.servers.postgres import TemporaryPostgres, isolated_url
from redislock._tools.servers.process import ServerError, ServerNotFoundError
from redislock._tools.servers.redis import TemporaryServer

_PINGS: Final = 15

Url = Annotated[
    str | None,
    option(
        "URL",
        "Server to use; new keys are created there and deleted again. Key patterns in the URL are ignored. "
        "Default: a temporary server, started for the run.",
    ),
]
Keep = Annotated[bool, flag("Leave temporary servers running, and print how to use and stop them.", "--keep")]


@dataclasses.dataclass(frozen=True)
class Target:
    """The server that a command uses. It replied when the command started."""

    url: str
    shown_url: str
    """The URL without a password."""
    description: str
    """Name, version and address."""
    health: redislock.Health
    round_trip: float
    """Median duration of a PING in seconds."""
    server: TemporaryServer | TemporaryPostgres | None = None
    """The temporary server, if one was started."""
    temporary: bool = False
    """Whether no other program uses the server."""

    @property
    def commands(self) -> list[str]:
        """Shell commands that connect to a temporary server and stop it."""
        server = self.server
        if server is None:
            return []
        if not isinstance(server, TemporaryServer):
            installed = server.program.path("psql")
            program = "psql" if shutil.which("psql") or not os.access(installed, os.X_OK) else installed
            return [f"{program} {shlex.quote(server.url)}", f"kill -INT {server.pid}"]
        program = next((name for name in ("redis-cli", "valkey-cli") if shutil.which(name)), "redis-cli")
        address = f"-p {server.port}" if server.port else f"-s {shlex.quote(str(server.socket))}"
        return [
            f"{program} {address}",
            f"export REDISLOCK_URL={shlex.quote(server.url)}",
            f"kill {server.pid}",
        ]

    def as_dict(self) -> dict[str, Any]:
        """Return the facts about the server as a new dict."""
        return {
            "description": self.description,
            "url": self.shown_url,
            "temporary": self.temporary,
            "name": self.health.server,
            "version": self.health.version,
        }


@contextlib.contextmanager
def open_target(
    url: str | None,
    timeout: float,
    *,
    sql: bool = False,
    sqlite: bool = False,
    memory: bool = True,
    keep: bool = False,
    acks: int | None = None,
) -> Iterator[Target]:
    """Find or start a server. End the command if the server of the URL does not reply.

    Args:
        url: the server. None: a temporary one.
        timeout: timeout of each request in seconds.
        sql: use a SQL database, and create its tables.
        sqlite: if PostgreSQL is not installed, use a temporary SQLite file instead of a temporary PostgreSQL.
        memory: if Redis is not installed, use ``memory://`` instead of a temporary Redis.
        keep: leave a temporary server running.
        acks: for the warnings about the Redis server of `url`. None: those of the URL.
    """
    with contextlib.ExitStack() as stack:
        if sql:
            yield _open_sql(stack, url, timeout, sqlite=sqlite, keep=keep)
        elif url is not None:
            yield _connect(url, timeout, acks)
        else:
            yield _start_redis(stack, timeout, memory=memory, keep=keep)


def _start_redis(stack: contextlib.ExitStack, timeout: float, *, memory: bool, keep: bool) -> Target:
    server = None
    try:
        server = stack.enter_context(TemporaryServer(outlives=keep))
        url, description = server.url, f"{server.name}, temporary, at {server.url}"
    except ServerNotFoundError as error:
        if not memory:
            fail(f"{error}; or pass the URL of an existing server with --url", FAULT)
        url, description = "memory://", f"memory://, inside this process: {error}"
    target = _connect(url, timeout)
    return dataclasses.replace(target, temporary=True, description=description, server=server)


def _connect(url: str, timeout: float, acks: int | None = None) -> Target:
    with open_client(url, None, timeout, acks=acks) as client:
        health = client.health()
        if not health:
            fail(with_advice(health.error, reads_environment=False), FAULT)
        if health.role in ("slave", "replica"):
            fail(f"{client.url} is a replica and refuses writes; use the URL of its master", FAULT)
        shown_nodes = f"; nodes: {nodes}" if (nodes := health.details.get("nodes")) else ""
        return Target(
            url=url,
            shown_url=client.url,
            description=f"{health.server} {health.version} at {client.url} (--url){shown_nodes}",
            health=health,
            round_trip=statistics.median(client.health().latency for _ in range(_PINGS)),
        )


@contextlib.contextmanager
def open_sqlite(*, keep: bool) -> Iterator[Path]:
    """Yield the path of a temporary SQLite file. `keep` leaves it there."""
    folder = PrivateFolder(max_path=4096)  # PATH_MAX: no socket
    try:
        yield folder.path / "redislock.db"
    finally:
        if keep:
            # Later processes delete the folder if its file `owner` exists and is not locked.
            with contextlib.suppress(OSError):
                (folder.path / "owner").unlink()
        else:
            folder.remove()


def _open_sql(
    stack: contextlib.ExitStack, url: str | None, timeout: float, *, sqlite: bool, keep: bool
) -> Target:
    require_sql()
    from redislock import sql

    server, address = None, url
    if url is None:
        try:
            server = stack.enter_context(TemporaryPostgres(outlives=keep))
            address = isolated_url(server)
        except ServerNotFoundError as error:
            if not sqlite:
                fail(f"{error}; or pass the URL of an existing database", FAULT)
            address = f"sqlite:///{stack.enter_context(open_sqlite(keep=keep))}"
        except ServerError as error:
            fail(f"{error}; or pass the URL of an existing database", FAULT)
    with sql.connect(str(address), timeout=timeout) as client:
        client.migrate()
        health = client.health()
        if not health:
            fail(health.error, FAULT)
        description = f"{health.server} {health.version} at {client.url}"
        if server is not None:
            description = f"{server.name}, temporary, at {server.url}, with fsync off"
        elif url is None:
            description = f"{health.server} {health.version}, temporary, at {client.url}"
        return Target(
            url=str(address),
            shown_url=client.url,
            description=description,
            health=health,
            round_trip=statistics.median(client.health().latency for _ in range(_PINGS)),
            server=server,
            temporary=url is None,
        )


@contextlib.contextmanager
def print_kept(*, keep: bool, err: bool) -> Iterator[list[str]]:
    """At the end of the `with` block, print the commands that were added to the list, if `keep` is set."""
    commands: list[str] = []
    try:
        yield commands
    finally:
        if keep and commands:
            typer.echo("still running; connect and stop with:", err=err)
            for command in commands:
                typer.echo(f"  {command}", err=err)
        elif keep:
            print_error("--keep: no temporary server was started, so none is left running")
