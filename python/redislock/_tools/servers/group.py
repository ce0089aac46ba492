"""The base of `TemporaryCluster` and `TemporarySentinel`: several servers that start and stop together."""

import contextlib
import secrets
import socket
import time
import weakref
from collections.abc import Sequence
from typing import ClassVar, Final, Self

from redislock._base.clock import monotonic
from redislock._tools.servers.process import ServerError
from redislock._tools.servers.redis import (
    PortInUseError,
    ServerProgram,
    TemporaryServer,
    bind_port,
    check_port,
    find_server,
    send_command,
)

BUS_OFFSET: Final = 10_000
"""A cluster node also listens on its port plus this number, for the messages of other nodes."""
# The system gives higher ports to outgoing connections. Such a connection could take the port of a killed
# server before the server is started again.
_FREE_PORTS: Final = range(10_000, 20_000)


class ServerGroup:
    """Servers on consecutive loopback ports. Each ends with this process, like any `TemporaryServer`."""

    _kind: ClassVar[str]
    """The name of the group in error messages."""
    _max_port: ClassVar[int]

    servers: Sequence[TemporaryServer]
    """All servers, in the order in which they are started."""

    def __init__(self, size: int, *, port: int, program: ServerProgram | None, deadline: float) -> None:
        if port + size - 1 > self._max_port:
            raise ValueError(
                f"port must be at most {self._max_port - size + 1} for {size} servers, not {port}"
            )
        self.program = program if program is not None else find_server()
        self._ports = range(port, port + size) if port else _reserve_ports(size, self)
        self._start_timeout = deadline

    @property
    def url(self) -> str:
        """The URL for clients."""
        raise NotImplementedError

    @property
    def healthy(self) -> bool:
        """Whether all servers are running and agree about the masters, and all replicas are in sync."""
        return not self._find_problem()

    def start(self) -> Self:
        """Start the servers that are not running, and wait until the group is healthy."""
        try:
            for server in self.servers:
                server.start()
            self._await_healthy()
        except BaseException:
            self.stop()
            raise
        return self

    def stop(self) -> None:
        """Stop all servers and delete their data. The next `start()` uses the same ports."""
        for server in self.servers:
            server.kill()  # a master that is stopped normally waits for its replicas
            server.stop()

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *_: object) -> None:
        self.stop()

    def _await_healthy(self) -> None:
        deadline = monotonic() + self._start_timeout
        while problem := self._find_problem():
            if monotonic() > deadline:
                raise ServerError(
                    f"the {self._kind} was not ready within {self._start_timeout:g} s: {problem}"
                )
            time.sleep(0.02)

    def _find_problem(self) -> str:
        """Return why the group is not healthy, or an empty string."""
        try:
            return self._compare_views()
        except (OSError, ServerError) as error:
            return str(error)

    def _compare_views(self) -> str:
        """Ask all servers for their view of the group, and return a problem or an empty string."""
        raise NotImplementedError


def read_info(server: TemporaryServer, command: str) -> dict[str, str]:
    """Return the reply of INFO or CLUSTER INFO as a dictionary. Raises OSError and ServerError."""
    if not server.running:
        raise ServerError(f"the server on port {server.port} is not running")
    lines = send_command(server.socket, command).splitlines()
    return dict(line.split(":", 1) for line in lines if ":" in line)


def _reserve_ports(size: int, owner: object) -> range:
    """Return consecutive ports that are free, and whose ports for the cluster bus are free, too.

    While `owner` exists, no other group gets them, not even in another process.
    """
    while True:
        first = secrets.choice(_FREE_PORTS)
        ports = range(first, first + size)
        with contextlib.suppress(PortInUseError), contextlib.ExitStack() as reservations:
            for port in ports:
                # A server's TCP port is free before its start and after a kill. So a group also holds the
                # UDP port with the same number, which the server does not need.
                bind_port(reservations.enter_context(socket.socket(type=socket.SOCK_DGRAM)), port)
                check_port(port)
                check_port(port + BUS_OFFSET)
            weakref.finalize(owner, reservations.pop_all().close)
            return ports
