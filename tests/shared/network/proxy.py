"""A proxy between a client and a real server that injects faults on command.

A thread forwards the bytes. Tests control it at any time: they `cut` the connection after exactly n bytes of
requests or replies, `hold` bytes back and `release` them, `drop` them silently like a half-open connection,
`dribble` replies byte by byte, or `refuse` connections. `cut` counts the bytes from the time at which it is
called, so the handshake can succeed first.
"""

import collections
import contextlib
import dataclasses
import re
import selectors
import socket
import struct
import threading
import time
from collections.abc import Callable
from typing import Literal, Self

from shared.suite.matrix import LONG
from shared.suite.sampling import sample

Direction = Literal["request", "reply"]
CloseMode = Literal["fin", "rst"]

BOTH_DIRECTIONS: tuple[Direction, Direction] = ("request", "reply")
_RST = struct.pack("ii", 1, 0)  # SO_LINGER with no time to linger: close() sends RST
_CHUNK = 65536
_MICROSECONDS = re.compile(rb"\*2\r\n\$10\r\n\d{10}\r\n\$[1-6]\r\n(\d+)\r\n")  # in the reply to TIME


@dataclasses.dataclass
class Cut:
    direction: Direction
    remaining: int  # bytes to forward before the cut
    mode: CloseMode | Literal["hold"]
    late: bool = False  # see `Proxy.cut`


@dataclasses.dataclass(eq=False)
class Endpoint:
    """One socket of a pair, with the bytes that are still to be written to it."""

    sock: socket.socket
    unsent: collections.deque[bytes] = dataclasses.field(default_factory=collections.deque)


@dataclasses.dataclass(eq=False)
class Pair:
    client: Endpoint
    upstream: Endpoint
    held: set[Direction]
    dropped: set[Direction]
    severed: bool = False  # the client's socket is closed; what it sent can still reach the server
    next_byte_at: float = 0.0

    def destination(self, direction: Direction) -> Endpoint:
        return self.upstream if direction == "request" else self.client


class Proxy:
    """Forwards connections to `target`: a loopback port, or the path of a unix socket.

    Listens on a free loopback port, or on the unix socket `path`.
    """

    def __init__(self, target: int | str, path: str | None = None) -> None:
        self.target = target
        if path is None:
            self._listener = socket.create_server(("127.0.0.1", 0))
            self.url = f"redis://127.0.0.1:{self._listener.getsockname()[1]}"
        else:
            self._listener = socket.socket(socket.AF_UNIX)
            self._listener.bind(path)
            self._listener.listen(128)
            self.url = f"unix://{path}"
        self._listener.setblocking(False)
        self.accepted = 0
        """Number of connections accepted so far, including refused ones."""
        self.received: dict[Direction, int] = {"request": 0, "reply": 0}
        """Bytes received from either side, including dropped and held ones."""
        self.last_requests = bytearray()
        """The bytes of the requests since `count_bytes` was called."""
        self.keeps_held_requests = False
        """Whether `release` forwards held requests even if their client has closed the connection."""
        self._pairs: list[Pair] = []
        self._cuts: collections.deque[Cut] = collections.deque()
        self._hold_new: set[Direction] = set()  # applied to new connections
        self._drop_new: set[Direction] = set()
        self._refusing = False
        self._interval = 0.0  # seconds between two bytes of a reply; see `dribble`
        self._closing = False
        self._commands: collections.deque[Callable[[], None]] = collections.deque()
        self._changed = threading.Condition()
        self._wake_in, self._wake_out = socket.socketpair()
        self._wake_in.setblocking(False)
        self._selector = selectors.DefaultSelector()
        self._selector.register(self._listener, selectors.EVENT_READ)
        self._selector.register(self._wake_in, selectors.EVENT_READ)
        self._thread = threading.Thread(target=self._run, name="proxy", daemon=True)
        self._thread.start()

    # --- controls, for any other thread; each returns after it has taken effect

    def cut(self, direction: Direction, after: int, mode: CloseMode = "fin", *, late: bool = False) -> None:
        """Forward the next `after` bytes; close the connection that receives the byte after them. Only once.

        With `late`, only the client loses its connection: the rest of its request reaches the server
        when `release` is called.
        """
        self._set_cut(Cut(direction, after, mode, late))

    def cut_again(self, direction: Direction, after: int, mode: CloseMode = "fin") -> None:
        """Add a second cut, counted from the first."""
        self._run_in_thread(lambda: self._cuts.append(Cut(direction, after, mode)))

    def hold_after(self, direction: Direction, after: int) -> None:
        """Hold back everything after the next `after` bytes, on the connection that receives them."""
        self._set_cut(Cut(direction, after, "hold"))

    def cancel_cut(self) -> None:
        """Cancel a `cut` or `hold_after` that has not happened yet."""
        self._run_in_thread(self._cuts.clear)

    @property
    def cut_pending(self) -> bool:
        """Whether a `cut` or `hold_after` has not happened yet."""
        with self._changed:
            return bool(self._cuts)

    def hold(self, *directions: Direction, new_connections: bool = True) -> None:
        """Hold bytes back until `release`, by default on new connections too."""

        def change() -> None:
            for pair in self._pairs:
                pair.held.update(directions or BOTH_DIRECTIONS)
            if new_connections:
                self._hold_new.update(directions or BOTH_DIRECTIONS)

        self._run_in_thread(change)

    def hold_new_connections(self) -> None:
        """Hold back the bytes of new connections until `release`. The open ones continue to work."""
        self._run_in_thread(lambda: self._hold_new.update(BOTH_DIRECTIONS))

    def drop(self, *directions: Direction, new_connections: bool = True) -> None:
        """Discard bytes silently until `release`, as if the cable were cut."""

        def change() -> None:
            for pair in self._pairs:
                pair.dropped.update(directions or BOTH_DIRECTIONS)
            if new_connections:
                self._drop_new.update(directions or BOTH_DIRECTIONS)

        self._run_in_thread(change)

    def release(self, *directions: Direction) -> None:
        """Forward what was held back, and everything from now on; by default in both directions."""

        def change() -> None:
            of_pairs = [each for pair in self._pairs for each in (pair.held, pair.dropped)]
            for each in (self._hold_new, self._drop_new, *of_pairs):
                each.difference_update(directions or BOTH_DIRECTIONS)

        self._run_in_thread(change)

    def dribble(self, interval: float) -> None:
        """Forward replies byte by byte, one every `interval` seconds."""
        self._run_in_thread(lambda: setattr(self, "_interval", interval))

    def refuse(self, enabled: bool = True) -> None:
        """Close new connections immediately."""
        self._run_in_thread(lambda: setattr(self, "_refusing", enabled))

    def cut_all(self, mode: CloseMode = "fin") -> None:
        """Close all connections."""

        def change() -> None:
            for pair in list(self._pairs):
                self._close(pair, mode)

        self._run_in_thread(change)

    def disconnect_clients(self) -> None:
        """Close the client side of connections with held requests, which `release` still forwards."""

        def change() -> None:
            for pair in self._pairs:
                if "request" in pair.held and not pair.severed:
                    pair.severed = True
                    self._close_endpoint(pair.client, "rst")

        self._run_in_thread(change)

    def close(self) -> None:
        """Close everything and end the thread."""
        if not self._closing:
            self._closing = True
            with contextlib.suppress(OSError):  # the thread may have seen it already
                self._wake_out.send(b"x")
            self._thread.join(5)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def count_bytes(self, call: Callable[[], object]) -> dict[Direction, int]:
        """Return how many bytes of requests and of replies a call needs."""
        before = dict(self.received)
        self.last_requests.clear()
        call()
        return {each: self.received[each] - before[each] for each in BOTH_DIRECTIONS}

    def cut_positions(self, direction: Direction, length: int, *, sampled: bool = False) -> list[int]:
        """Return where to cut a call like the one for which `count_bytes` has just returned `length`.

        Replies are cut at every byte, and in long runs also requests. Otherwise, requests are cut around the
        end of each command, and at some other bytes: Redis ignores a command whichever part of it is missing.
        `sampled` leaves a third of these positions, and all that are around the end of a command.
        """
        positions, around_ends = list(range(length)), set()
        if direction == "request" and not LONG:
            ends = [length, *(found.start() for found in re.finditer(rb"\*\d+\r\n\$", self.last_requests))]
            around_ends = {end + distance for end in ends for distance in range(-2, 3)}
            positions = [each for each in positions if each % 19 == 0 or each in around_ends]
        return sample(positions, keep=around_ends) if sampled else positions

    # --- conditions to wait for

    @property
    def connections(self) -> int:
        """Number of open connections."""
        with self._changed:
            return sum(not pair.severed for pair in self._pairs)

    def wait_for(self, condition: Callable[[], bool], seconds: float = 30.0) -> None:
        """Wait until a condition on the proxy's state is true; fail after `seconds`."""
        with self._changed:
            assert self._changed.wait_for(condition, seconds), "the condition did not become true"

    def wait_for_bytes(self, direction: Direction, after: int) -> None:
        """Wait until more than `after` bytes were received."""
        self.wait_for(lambda: self.received[direction] > after)

    # --- the thread

    def rewrite(self, request: bytes) -> bytes:
        """Return what to forward for these bytes of requests. A subclass may change them."""
        return request

    def _set_cut(self, cut: Cut) -> None:
        def change() -> None:
            self._cuts.clear()
            self._cuts.append(cut)

        self._run_in_thread(change)

    def _run_in_thread(self, change: Callable[[], None]) -> None:
        done = threading.Event()
        self._commands.append(change)
        self._commands.append(done.set)
        self._wake_out.send(b"x")
        assert done.wait(30), "the proxy's thread has ended"

    def _run(self) -> None:
        try:
            while not self._closing:
                events = self._selector.select(self._interval or None)
                with self._changed:
                    for key, _ in events:
                        self._handle_event(key)
                    self._run_commands()
                    for pair in list(self._pairs):
                        self._write(pair, "request")
                        self._write(pair, "reply")
                    self._changed.notify_all()
        finally:
            for pair in list(self._pairs):
                self._close(pair, "fin")
            self._selector.close()
            for sock in (self._listener, self._wake_in, self._wake_out):
                sock.close()

    def _run_commands(self) -> None:
        # A control returns after it has taken effect, so write what it released before the next one.
        while self._commands:
            self._commands.popleft()()
            for pair in list(self._pairs):
                self._write(pair, "request")
                self._write(pair, "reply")

    def _handle_event(self, key: selectors.SelectorKey) -> None:
        if key.fileobj is self._wake_in:
            with contextlib.suppress(BlockingIOError):
                self._wake_in.recv(_CHUNK)
        elif key.fileobj is self._listener:
            self._accept()
        elif key.data[0] in self._pairs:
            self._read(*key.data)

    def _accept(self) -> None:
        client, _ = self._listener.accept()
        self.accepted += 1
        if self._refusing or (upstream := self._connect()) is None:
            client.close()
            return
        pair = Pair(Endpoint(client), Endpoint(upstream), set(self._hold_new), set(self._drop_new))
        self._pairs.append(pair)
        for sock, direction in ((client, "request"), (upstream, "reply")):
            sock.setblocking(False)
            with contextlib.suppress(OSError):  # fails for unix sockets, and on macOS after a reset
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._selector.register(sock, selectors.EVENT_READ, (pair, direction))

    def _connect(self) -> socket.socket | None:
        sock = socket.socket(socket.AF_INET if isinstance(self.target, int) else socket.AF_UNIX)
        try:
            sock.connect(("127.0.0.1", self.target) if isinstance(self.target, int) else self.target)
        except OSError:
            sock.close()
            return None
        return sock

    def _read(self, pair: Pair, direction: Direction) -> None:
        source = pair.client if direction == "request" else pair.upstream
        try:
            data = source.sock.recv(_CHUNK)
        except BlockingIOError:
            return
        except OSError:
            data = b""
        if not data:
            if direction in pair.dropped:
                self._selector.unregister(source.sock)  # the other side is not informed
            elif self.keeps_held_requests and direction == "request" and direction in pair.held:
                pair.severed = True
                self._close_endpoint(pair.client, "fin")
            else:
                self._close(pair, "fin")
            return
        self.received[direction] += len(data)
        if direction == "request":
            self.last_requests += data
            data = self.rewrite(data)
        if direction in pair.dropped or pair.severed:
            return
        cut = self._cuts[0] if self._cuts else None
        if cut is None or cut.direction != direction:
            pair.destination(direction).unsent.append(data)
        elif len(data) <= cut.remaining:
            # TIME counts with six digits of microseconds. Otherwise, a cut at the last byte could be missed.
            missing = sum(6 - len(each) for each in _MICROSECONDS.findall(data))
            cut.remaining = max(0, cut.remaining - len(data) - missing)
            pair.destination(direction).unsent.append(data)
        else:
            self._apply_cut(cut, pair, data)

    def _apply_cut(self, cut: Cut, pair: Pair, data: bytes) -> None:
        direction = cut.direction
        self._cuts.popleft()
        keep_rest = cut.late or cut.mode == "hold"
        pair.destination(direction).unsent.append(data[: cut.remaining])
        self._write(pair, direction)
        if keep_rest:
            pair.held.add(direction)
            pair.destination(direction).unsent.append(data[cut.remaining :])
        if cut.late:
            pair.severed = True
            self._close_endpoint(pair.client, cut.mode)
        elif not keep_rest:
            self._close(pair, cut.mode)

    def _write(self, pair: Pair, direction: Direction) -> None:
        endpoint = pair.destination(direction)
        if not endpoint.unsent or direction in pair.held or pair not in self._pairs:
            return
        one_byte = direction == "reply" and self._interval > 0
        if one_byte:
            if time.monotonic() < pair.next_byte_at:
                return
            pair.next_byte_at = time.monotonic() + self._interval
        while endpoint.unsent:
            chunk = endpoint.unsent.popleft()
            try:
                sent = endpoint.sock.send(chunk[:1] if one_byte else chunk)
            except BlockingIOError:
                sent = 0
            except OSError:
                self._close(pair, "fin")
                return
            if chunk[sent:]:
                endpoint.unsent.appendleft(chunk[sent:])
            if one_byte or sent == 0:
                return

    def _close(self, pair: Pair, mode: str) -> None:
        if pair in self._pairs:
            self._pairs.remove(pair)
            self._close_endpoint(pair.upstream, "fin")
            if not pair.severed:
                self._close_endpoint(pair.client, mode)

    def _close_endpoint(self, endpoint: Endpoint, mode: str) -> None:
        with contextlib.suppress(KeyError):
            self._selector.unregister(endpoint.sock)
        if mode == "rst":
            with contextlib.suppress(OSError):  # fails on macOS if the other side has sent a reset
                endpoint.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RST)
        endpoint.sock.close()
