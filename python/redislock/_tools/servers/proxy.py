"""A proxy in front of a Redis server that holds the requests of clients until it is told to forward them.

    >>> with Proxy(("localhost", 6379)) as proxy:  # a client in another thread connects to proxy.port
    ...     proxy.holding = True
    ...     if proxy.wait(lambda: proxy.held, timeout=5):
    ...         replies = proxy.forward(proxy.held[0])

It sends no commands of its own, and does not decide on an order. Each connection of a client has its own
connection to the server, and its own thread.
"""

import contextlib
import dataclasses
import hashlib
import select
import socket
import threading
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final, Self

from redislock._base.clock import monotonic
from redislock._tools.servers.allowed import Database, allow_until, loopback
from redislock._tools.servers.redis import HOST
from redislock._tools.servers.resp import Address, Command, Message, Stream, connect

__all__ = ["Proxy", "Request"]

# Clients send these when they connect, or to check a connection. They neither read nor change keys.
_HANDSHAKE: Final = frozenset(
    b"AUTH CLIENT COMMAND CONFIG ECHO HELLO INFO PING QUIT ROLE SCRIPT SELECT".split()
)
# redislock ends the handshake of a connection for WATCH with this, to check the permissions.
_EMPTY_TRANSACTION: Final = [(b"MULTI",), (b"EXEC",)]
_ENDS_OF_MULTI: Final = frozenset({b"EXEC", b"DISCARD"})
_SUBSCRIBE: Final = frozenset(b"SUBSCRIBE PSUBSCRIBE SSUBSCRIBE".split())
_LARGE_PIPELINE: Final = 4000  # characters; redis-py sends a pipeline in parts of about 6000 bytes


@dataclasses.dataclass(eq=False)
class Request:
    """One round trip: the commands that a client has sent together."""

    commands: list[Command]
    client: Stream
    server: Stream
    queued: Sequence[Command] = ()
    """MULTI and the commands of its transaction, if the client has sent them earlier."""

    def execute(self, commands: Sequence[Command] = ()) -> list[Message]:
        """Send the commands, or others instead, and return the server's replies. Raises OSError."""
        commands = commands or self.commands
        self.server.send(commands)
        return [self.server.read() for _ in commands]


class Proxy:
    """Listens on a free loopback port until the end of its `with` block.

    It never holds handshakes, commands that a transaction only queues, or the requests of a connection that
    has subscribed to a channel.

    Args:
        address: the server: the path of a Unix socket, or a host and a port.
        timeout: seconds to wait for a connection to the server, and for each reply.
        port: listen on this port instead of a free one.
        path: listen on this Unix socket instead of a port.
    """

    def __init__(
        self, address: Address, *, timeout: float | None = None, port: int = 0, path: str = ""
    ) -> None:
        self.holding = False
        """Whether new requests are held. Otherwise they are forwarded at once."""
        self.held: list[Any] = []
        """The requests without an answer, oldest first. Answer those of one connection in this order."""
        self.changed = threading.Condition()
        """Protects `held`, and is notified when a request is added."""
        self.error: OSError | None = None
        """Why the last connection to the server could not be opened."""
        self.scripts: dict[bytes, bytes] = {}
        """The scripts that clients have sent, by their SHA-1."""
        self.ignored: set[bytes] = set()
        """A command that has one of these arguments is replaced with PING."""
        self._address, self._timeout = address, timeout
        self._sockets: set[socket.socket] = set()
        self._closed = False
        family = socket.AF_UNIX if path else socket.AF_INET
        self._listener = socket.create_server(path or (HOST, port), family=family)
        self.port: int = 0 if path else self._listener.getsockname()[1]
        self._permissions = contextlib.ExitStack()
        allow_until(self._permissions, [Database(path) if path else loopback(self.port)])
        self._acceptor = _start(self._accept)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._closed = True
        self._permissions.close()
        connect(self._listener.getsockname(), None).socket.close()  # only this ends accept() on all systems
        self._acceptor.join()
        _shut_down(self._listener)  # frees the port even if a forked child has a copy of the socket
        self._listener.close()
        _shut_down(*self._sockets)

    @contextlib.contextmanager
    def use_server(self, address: Address) -> Iterator[Self]:
        """Forward to another server in a `with` block. Its end closes all connections, but not the port."""
        previous, self._address = self._address, address
        try:
            yield self
        finally:
            self._address = previous
            _shut_down(*self._sockets)

    def wait(self, condition: Callable[[], object], timeout: float) -> bool:
        """Wait at most `timeout` seconds until the condition is true, and return whether it is."""
        deadline = monotonic() + timeout  # freezegun can stop the clock of `Condition.wait_for`
        with self.changed:
            while not (is_true := bool(condition())) and (left := deadline - monotonic()) > 0:
                self.changed.wait(left)
            return is_true

    def notify(self) -> None:
        """Let `wait` check its condition again, e.g. because a caller has ended."""
        with self.changed:
            self.changed.notify_all()

    def forward(self, request: Request, *, lose_reply: bool = False) -> list[Any]:
        """Execute a held request, answer it or lose the answer, and return the replies. Raises OSError."""
        replies = request.execute()
        if lose_reply:
            self.disconnect(request)
        else:
            self.answer(request, replies)
        return [reply.value for reply in replies]

    def answer(self, request: Request, replies: Sequence[Message]) -> None:
        """Send the replies of a held request to its client, which may have left."""
        with self.changed, contextlib.suppress(OSError):
            self.release(request)
            request.client.socket.sendall(b"".join(reply.raw for reply in replies))

    def hold(self, request: Any, *, is_harmless: bool = False) -> bool:
        """Hold a request if it is to be held, or if its reply must follow that of a held one."""
        if not self.holding and not self.held:  # no lock: the finalizer that has sent it may have this lock
            return False
        with self.changed:
            must_follow = any(other.client is request.client for other in self.held)
            if must_follow or (self.holding and not is_harmless):
                self.held = [*self.held, request]
                self.changed.notify_all()
                return True
        return False

    def release(self, request: object) -> None:
        """Stop holding a request."""
        with self.changed:
            self.held = [other for other in self.held if other is not request]

    def disconnect(self, request: Request) -> None:
        """Close the connection of a request. None of its held requests gets an answer."""
        with self.changed:
            self.held = [other for other in self.held if other.client is not request.client]
            _shut_down(request.client.socket)

    def _accept(self) -> None:
        while True:
            client, _ = self._listener.accept()
            if self._closed:
                return client.close()
            self._sockets.add(client)
            _start(self._serve, client)

    def _serve(self, client: socket.socket) -> None:
        with client:
            try:
                server = connect(self._address, self._timeout)
            except OSError as error:
                self.error = error
            else:
                self._sockets.add(server.socket)
                with server.socket, contextlib.suppress(OSError):
                    if self.port:
                        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    self.read_requests(Stream(client), server)
                self._sockets.discard(server.socket)
        self._sockets.discard(client)

    def read_requests(self, client: Stream, server: Stream) -> None:
        """Serve one connection until it ends. A proxy for another protocol overrides this."""
        request = Request([], client, server)
        queued: list[Command] = []
        try:
            while True:
                sent = _read_commands(client)
                commands = [command if self.ignored.isdisjoint(command) else (b"PING",) for command in sent]
                request = Request(commands, client, server, queued)
                self._note_scripts(request.commands)
                names = {name.upper() for name, *_ in request.commands}
                if request.commands[-2:] == _EMPTY_TRANSACTION and names > {b"MULTI", b"EXEC"}:
                    names -= {b"MULTI", b"EXEC"}
                is_in_multi = queued or request.commands[0][0].upper() == b"MULTI"
                only_queues = is_in_multi and all(
                    command[0].upper() not in _ENDS_OF_MULTI for command in request.commands
                )
                queued = [*queued, *request.commands] if only_queues else []
                if names & _SUBSCRIBE:
                    _pass_all(request)
                elif not self.hold(request, is_harmless=bool(only_queues) or names <= _HANDSHAKE):
                    client.socket.sendall(b"".join(reply.raw for reply in request.execute()))
        finally:
            self.disconnect(request)
            _shut_down(server.socket)

    def _note_scripts(self, commands: Sequence[Command]) -> None:
        for name, *arguments in commands:
            if name.upper() in {b"EVAL", b"SCRIPT"} and arguments:
                script = arguments[0 if name.upper() == b"EVAL" else -1]
                self.scripts[hashlib.sha1(script, usedforsecurity=False).hexdigest().encode()] = script


def _read_commands(client: Stream) -> list[Command]:
    commands: list[Command] = []
    while not commands or client.has_more or _continues(commands, client):
        if not (isinstance(words := client.read().value, list) and words):
            raise ConnectionError("the client has not sent a command")
        commands.append(tuple(words))
    return commands


def _continues(commands: Sequence[Command], client: Stream) -> bool:
    """Return whether the commands are a part of a large pipeline, and more arrives within 50 ms."""
    poll = select.poll()
    poll.register(client.socket, select.POLLIN)
    return len(commands) > 1 and len(repr(commands)) > _LARGE_PIPELINE and bool(poll.poll(50))


def _pass_all(request: Request) -> None:
    """Forward everything on a connection that subscribes, as the server now sends messages at any time."""
    request.server.socket.settimeout(None)
    request.server.send(request.commands)
    _start(_copy, request.server, request.client)
    _copy(request.client, request.server)


def _copy(source: Stream, target: Stream) -> None:
    with contextlib.suppress(OSError):
        while True:
            target.socket.sendall(source.read().raw)
    _shut_down(source.socket, target.socket)


def _shut_down(*sockets: socket.socket) -> None:
    """End the connections. The threads that read from them close the sockets."""
    for connection in sockets:
        with contextlib.suppress(OSError):
            connection.shutdown(socket.SHUT_RDWR)


def _start(function: Callable[..., object], *arguments: object) -> threading.Thread:
    thread = threading.Thread(target=function, args=arguments, name="redislock-proxy", daemon=True)
    thread.start()
    return thread
