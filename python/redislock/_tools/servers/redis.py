"""Finds redis-server or valkey-server, and runs it as a private child process.

`redislock compare`, `redislock serve` and the test fixtures use it. On Linux the server also ends when the
process that started it is killed.
"""

import contextlib
import dataclasses
import errno
import functools
import os
import re
import shutil
import signal
import socket
import urllib.parse
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from redislock._tools.servers.allowed import Database, allow_until, loopback
from redislock._tools.servers.process import (
    BaseServer,
    ServerError,
    ServerNotFoundError,
    launcher,
    read_version,
    server_environment,
)
from redislock._tools.servers.resp import connect, decode

HOST: Final = "127.0.0.1"


class PortInUseError(ServerError):
    """Another program listens on the requested port."""


@dataclasses.dataclass(frozen=True)
class ServerProgram:
    """A server program on this machine."""

    path: str
    """Absolute path. Symlinks are not resolved: on Debian, redis-server is a link to redis-check-rdb."""

    def describe(self) -> str:
        """Return name, version and source, as in ``redis-server 7.0.15 (/usr/bin/redis-server)``."""
        name, version = os.path.basename(self.path), ""  # noqa: PTH119 - not a file to open
        if found := re.match(r"(\w+) server v=(\S+)", read_version(self.path)):
            name, version = f"{found[1].lower()}-server", f" {found[2]}"
        return f"{name}{version} ({self.path})"


def find_server() -> ServerProgram:
    """Return redis-server or valkey-server from PATH.

    Raises ServerNotFoundError if there is none.
    """
    for name in ("redis-server", "valkey-server"):
        if found := shutil.which(name):
            path = os.path.abspath(found)  # noqa: PTH100 - Path.resolve() would follow the symlink
            return ServerProgram(path)
    raise ServerNotFoundError("redis")


def protects_cluster_bus(program: ServerProgram) -> bool:
    """Return whether a node refuses to start without TLS on its bus. Other servers may lack the setting.

    https://github.com/redis/redis/pull/15722
    """
    found = re.match(r"Redis server v=(\d+)\.(\d+)", read_version(program.path))
    return found is not None and (int(found[1]), int(found[2])) >= (8, 12)


class TemporaryServer(BaseServer):
    """A Redis or Valkey server that belongs to this process.

    `start()` after `kill()` or `stop(keep=True)` starts it again at the same address, with the settings that
    CONFIG REWRITE has saved. Its data is lost unless `config` enables persistence. The constructor and
    `start()` raise ServerError. Threads must not start or stop it at the same time.

    Args:
        port: None: a unix socket in a folder that only this user can enter; 0: a free loopback port.
        config: additional settings; quote values yourself if needed. For a sequence, one line per value.
            With the setting `sentinel`, the server runs as a Sentinel.
        program: default: `find_server()`.
        deadline: maximum duration of the start in seconds.
        outlives: only `stop()` stops it, not the end of the `with` block or of this process.
    """

    _kind = "server"
    _stop_signals = (signal.SIGTERM, signal.SIGKILL)
    _crash_signal = signal.SIGKILL
    # macOS allows 104 bytes for the socket's path: the path of the folder and "/socket".
    _max_path = 90

    def __init__(
        self,
        *,
        port: int | None = None,
        config: Mapping[str, str | int | Sequence[str]] | None = None,
        program: ServerProgram | None = None,
        deadline: float = 10.0,
        outlives: bool = False,
    ) -> None:
        self.program = program if program is not None else find_server()
        self._requested_port = port
        self._config = dict(config or {})
        self._port = port or 0
        super().__init__(deadline=deadline, outlives=outlives)

    @functools.cached_property
    def name(self) -> str:
        """Name and version: ``redis-server 7.0.15 (/usr/bin/redis-server)``."""
        return self.program.describe()

    @property
    def url(self) -> str:
        """The URL, ``unix:///…`` or ``redis://127.0.0.1:port``, without a password."""
        if self._requested_port is not None:
            return f"redis://{HOST}:{self._port}"
        return f"unix://{urllib.parse.quote(str(self.socket))}"

    @property
    def port(self) -> int | None:
        """The TCP port, or None on a unix socket."""
        return None if self._requested_port is None else self._port

    @property
    def socket(self) -> Path:
        """The path of the unix socket. It exists even if there is a port."""
        return self._folder / "socket"

    def _start_process(self) -> None:
        is_restart = self._resources.folder is not None
        if self._requested_port == 0 and not self._port:
            for _ in range(4):
                # Another program can take the port between the check and the start.
                with contextlib.suppress(PortInUseError):
                    return self._launch()
                self._port = 0
        return self._launch(is_restart=is_restart)

    def _launch(self, *, is_restart: bool = False) -> None:
        folder = self._make_folder()
        self._resources.permissions.close()  # another program may have taken the port since `kill`
        if self._requested_port is not None:
            self._port = check_port(self._port)
        # Before the start, because clients in other threads reconnect as soon as the server listens.
        allow_until(self._resources.permissions, self._databases())
        if not is_restart:  # CONFIG REWRITE and Sentinels change the file
            (folder / "conf").write_text("\n".join(self._lines()) + "\n", encoding="utf-8")
        if not os.access(self.program.path, os.X_OK):
            raise ServerError(f"{self.program.path} does not exist or is not executable")
        prefix = launcher(death_signal=0 if self._outlives else signal.SIGKILL)
        command = [*prefix, self.program.path, str(folder / "conf")]
        if "sentinel" in self._config:
            command.append("--sentinel")
        log_offset = self._spawn(command, server_environment())
        self._await_ready(
            lambda remaining: _is_ready(self.socket, max(0.05, remaining)),  # must be positive
            self.program.path,
            log_offset,
            pause=0.001,
            max_pause=0.02,
        )

    def _databases(self) -> Iterator[Database]:
        """Yield the addresses at which clients can reach this server."""
        yield Database(str(self.socket))
        ports = {str(self._config.get("port", self._port)), str(self._config.get("tls-port", 0))}
        for port in ports - {"0"}:
            yield loopback(port)
            yield from (Database(f"{host}:{port}") for host in str(self._config.get("bind", "")).split())

    def _lines(self) -> Iterator[str]:
        """Yield the lines of the configuration file, which hides passwords from `ps`."""
        config: dict[str, str | int | Sequence[str]] = {
            "bind": HOST,
            "port": self._port,
            # `_is_ready` uses it even if there is a port, where another program might answer.
            "unixsocket": _quote(str(self.socket)),
            "unixsocketperm": 700,
            "dir": _quote(str(self._folder)),
            "daemonize": "no",
            "logfile": '""',
            "save": '""',
            "appendonly": "no",
        }
        if self._config.get("cluster-enabled") == "yes" and protects_cluster_bus(self.program):
            config["cluster-bus-port-protected-mode"] = "no"  # the bus listens on `bind`, too
        for key, value in (config | self._config).items():
            values = [value] if isinstance(value, (str, int)) else value
            for single_value in values:
                line = f"{key} {single_value}" if single_value != "" else f'{key} ""'
                if "\n" in line or "\r" in line:
                    raise ValueError(f"config: {key!r} and its value must not contain line breaks")
                yield line

    def _start_error(self, log_offset: int) -> ServerError:
        log = self._read_log(log_offset)
        if "in use" in log:
            found = re.search(r":(\d+): bind: ", log)  # cluster nodes have two ports
            return _port_in_use(int(found[1]) if found else self._port)
        # Remove process id and time from the messages.
        messages = [re.sub(r"^\d+:\w+ .*?\d\d:\d\d:\d\d\.\d+ [#*.-] ", "", line) for line in log.split("\n")]
        last = [line for line in messages if line.strip()][-3:]
        return ServerError(f"{self.program.path} did not start: {' / '.join(last) or 'its log is empty'}")


def check_port(port: int) -> int:
    """Return the port, or a free one for 0. Raise PortInUseError if it is taken."""
    with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # as redis-server does
        bind_port(probe, port)
        bound: int = probe.getsockname()[1]
        if port == 0:
            _reserve(probe)
        return bound


def bind_port(probe: socket.socket, port: int) -> None:
    """Bind the socket to this loopback port. Raise PortInUseError if it is taken."""
    try:
        probe.bind((HOST, port))
    except OSError as error:
        if error.errno == errno.EADDRINUSE:
            raise _port_in_use(port) from None
        raise ServerError(f"port {port} cannot be opened: {error.strerror}") from None


def _reserve(probe: socket.socket) -> None:
    """Keep the kernel from giving this port to another program before the server listens on it.

    A closed connection stays in the state TIME_WAIT for about a minute. Meanwhile, only a program that asks
    for this port by its number, with SO_REUSEADDR, gets it.
    """
    probe.listen()
    with socket.create_connection(probe.getsockname()):
        probe.accept()[0].close()


def _port_in_use(port: int) -> PortInUseError:
    return PortInUseError(f"port {port} on {HOST} is in use by another program; port 0 chooses a free one")


def answers_ping(port: int) -> bool:
    """Return whether a Redis server that needs no password listens on this loopback port."""
    with contextlib.suppress(OSError), socket.create_connection((HOST, port), timeout=2) as connection:
        connection.sendall(b"PING\r\n")
        return connection.recv(16).startswith(b"+PONG")
    return False


def _is_ready(path: Path, timeout: float) -> bool:
    """Return whether the server executes commands. While it loads its data, it replies with an error."""
    with contextlib.suppress(OSError):
        # Errors about a missing password or permission also show that the server is ready.
        reply = str(send_command(path, "PING", timeout=timeout))
        return reply.startswith(("PONG", "NOAUTH", "NOPERM"))
    return False


def send_command(path: Path, command: str, *, timeout: float = 2.0) -> Any:
    """Return a server's reply: None, an int, a string, an `ErrorReply` or a list. Raises OSError."""
    server = connect(str(path), timeout)
    with server.socket:
        return decode(server.call(*command.encode().split()))


def _quote(text: str) -> str:
    """Return the text as a quoted string of the configuration file."""
    escaped = text.replace("\\", "\\\\").replace('"', '\\"')
    return f'"{escaped}"'
