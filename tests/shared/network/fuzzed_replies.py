"""Replies for a `FakeServer` that are well-formed but make no sense.

Each command is passed to a real server, and many of its replies are damaged or replaced. The others are
correct, so that calls with several steps get beyond the first one.
"""

import collections
import random
import socket
import threading
import time
import urllib.parse
from collections.abc import Iterator
from typing import BinaryIO, Self

type Value = bytes | int | list[Value] | None


class Encoded(bytes):
    """A reply as it is sent."""


def encode(value: Value) -> bytes:
    """Encode a reply in a form that both versions of the protocol have."""
    if isinstance(value, Encoded):
        return value
    if isinstance(value, bytes):
        return b"$%d\r\n%b\r\n" % (len(value), value)
    if isinstance(value, int):
        return b":%d\r\n" % value
    if value is None:
        return b"$-1\r\n"
    return b"*%d\r\n" % len(value) + b"".join(map(encode, value))


def read_value(stream: BinaryIO) -> Value:
    """Read a reply from a server that uses RESP2."""
    line = stream.readline()
    if line[:1] in {b"+", b"-"}:
        return Encoded(line)
    number = int(line[1:])
    if line[:1] == b":":
        return number
    if number < 0:
        return None
    return stream.read(number + 2)[:-2] if line[:1] == b"$" else [read_value(stream) for _ in range(number)]


NUMBERS = [0, 1, -1, 7, 1000, 2**31, 2**53, 2**63 - 1, -(2**63)]
WORDS = [
    *b"x - 1.5 1e300 inf nan 007 v[1] ok held queued handed busy lost stored missing corrupt".split(),
    *b"wrongtype reserved confirmed lua replayed mismatch open".split(),
    *(b"%d" % number for number in NUMBERS),
    *(b"", b"\xff\xfe", b"\0", b"9" * 30, b"z" * 5000, b"[" * 5000),
]
TEXTS = [
    *(b"ok -1 ", b"ok 5 ", b"ok 5 5 5", b"=ok 5", b"ok 5 1000", b"withdraw 1 ok 5", b"1 v5", b"1 5 -1 lua"),
    *(b"status=ok", b"status=ok balances=5,- amounts=-,1", b"status=ok replayed=yes budgets=,;~ state=x"),
    *(b"status=insufficient refused_by=0", b"status=other_period now=-1", b"status=corrupt key=%"),
    *(b"status=ok state=reserved expires_in=9223372036854775807", b"status=other_budgets budgets=~~~"),
    *(b"status=refunded paid=1,2,3 refunded=-", b"status=ok expires_at=9223372036854775807 used=-1"),
    *(b"status=insufficient unstored=yes refused_by=3", b"status=other_budgets budgets=a~limit: floors=1,2"),
    *(b"held ", b"held x", b"held 5,", b"held ,", b"held 5,6,7", b"queued ", b"queued 5", b"queued -5"),
]
ERRORS = b"ERR WRONGTYPE NOSCRIPT NOPERM BUSY MOVED EXECABORT READONLY NOGROUP \xff".split()
SPECIAL = [
    *(b"-%b x\r\n" % code for code in ERRORS),
    *(b"-\r\n", b"+\r\n", b"+OK\r\n", b"_\r\n", b"#t\r\n", b",inf\r\n", b"(%d\r\n" % 10**30),
    *(b"=7\r\ntxt:abc\r\n", b"%1\r\n+a\r\n:1\r\n", b"~2\r\n:1\r\n:1\r\n"),
    *(b"|1\r\n+a\r\n:1\r\n:5\r\n", b">2\r\n+a\r\n:1\r\n:5\r\n"),  # followed by a reply
]
LISTS = [
    *([], [[]], [[], []], [None], [None, None], [b"deadlock"], [b"deadlock", b"a", b"b"], [[b"a", [b"b"]]]),
    *([1] * 6, [1, 1, -1, 2**62, -(2**62), 0], [0, -1, -1, -1, -1, -1], [b"0", []], [b"-1", b"-1"]),
    [b"9" * 18, b"9" * 18],  # a time
]
NONSENSE: list[Value] = [*NUMBERS, *WORDS, *TEXTS, *map(Encoded, SPECIAL), *LISTS, None]


class Upstream(threading.local):
    """The connection to the real server. `FakeServer` has one thread for each connection of a client."""

    def __init__(self, address: tuple[str, int], opened: list[socket.socket | BinaryIO]) -> None:
        self.socket = socket.create_connection(address)
        self.replies = self.socket.makefile("rb")
        opened += [self.socket, self.replies]  # the socket stays open until its file is closed, too
        self.previous = b""

    def run(self, command: list[bytes]) -> Value:
        """Return the reply to a command."""
        self.socket.sendall(encode(command))
        return read_value(self.replies)


class FuzzedReplies:
    """Returns the reply to a command. `damaged` is the share of replies that make no sense."""

    def __init__(self, url: str, seed: int, damaged: float) -> None:
        parsed = urllib.parse.urlsplit(url)
        self._opened: list[socket.socket | BinaryIO] = []
        self._upstream = Upstream((parsed.hostname, parsed.port), self._opened)
        self._random = random.Random(seed)
        self._damaged = damaged
        self.latest: collections.deque[str] = collections.deque(maxlen=30)
        """The latest commands with their replies, for error messages."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for each in self._opened:
            each.close()

    def __call__(self, command: list[bytes]) -> bytes | Iterator[bytes]:
        previous, self._upstream.previous = self._upstream.previous, command[0]
        if command[0] == b"CLIENT":
            return b":0\r\n"
        if command[0] == b"SUBSCRIBE":
            return self._messages(command[1])
        value = self._upstream.run(command)
        # The handshake of an exclusive connection contains an empty transaction.
        if command[0] != b"MULTI" and (command[0], previous) != (b"EXEC", b"MULTI"):
            value = self._damage(value) if self._random.random() < self._damaged else value
        self.latest.append(f"{b' '.join(command)[:200]!r} -> {encode(value)[:200]!r}")
        return encode(value)

    def _damage(self, value: Value) -> Value:
        choose = self._random.choice
        if not value or isinstance(value, Encoded) or self._random.random() < 0.2:
            return choose(NONSENSE)
        if isinstance(value, int):
            return choose([*NUMBERS, -value, value + 1])
        at = self._random.randrange(len(value))
        if isinstance(value, list):
            changed = [*value[:at], self._damage(value[at]), *value[at + 1 :]]
            return choose([changed, changed, changed, value[:at], value[at:], value * 2, [value]])
        words = value.split(b" ")
        words[self._random.randrange(len(words))] = choose(WORDS)
        replaced = b" ".join(words)
        invalid = value[:at] + b"\xff" + value[at:]
        return choose([replaced, replaced, invalid, value[:at], value[at:], value + b" ", value + b" 1"])

    def _messages(self, channel: bytes) -> Iterator[bytes]:
        """Yield messages for waiting callers: "NUMBER again" and "NUMBER handed"."""
        yield encode([b"subscribe", channel, 1])
        for number in range(300):
            time.sleep(0.005)
            text = b"%d %b %b %b" % (number, *(self._random.choice(WORDS) for _ in range(3)))
            handed = b"%d handed" % number
            yield encode([b"message", channel, self._random.choice([text, handed])])
            yield encode([b"message", channel, self._random.choice(NONSENSE)])
            yield encode(self._random.choice(LISTS))
