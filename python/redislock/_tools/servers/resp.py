"""Reads and writes RESP2 and RESP3, the protocols between Redis and its clients."""

import contextlib
import socket
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

__all__ = ["Address", "Command", "ErrorReply", "Message", "Stream", "connect", "decode", "to_text"]

type Address = str | tuple[str, int]
type Command = tuple[bytes, ...]

_STRINGS: Final = (b"$", b"=", b"!")
_VALUES_PER_ENTRY: Final = {b"*": 1, b"~": 1, b">": 1, b"%": 2}


class ErrorReply(str):
    """The text of an error that the server has replied with."""

    __slots__ = ()


class Message(NamedTuple):
    """One command or reply."""

    raw: bytes
    value: Any
    """None, an int, bytes, an `ErrorReply` or a list. A map is a list of its keys and values in turn."""


class Stream:
    """A socket that carries RESP. Its methods raise OSError, also when the other side has closed it."""

    def __init__(self, connected: socket.socket) -> None:
        self.socket = connected
        self._buffer = bytearray()
        self._position = 0

    @property
    def has_more(self) -> bool:
        """Whether more bytes have arrived together with the last message."""
        return bool(self._buffer)

    def send(self, commands: Sequence[Command]) -> None:
        """Send commands together."""
        parts = []
        for command in commands:
            parts += [b"*%d\r\n" % len(command), *(b"$%d\r\n%b\r\n" % (len(word), word) for word in command)]
        self.socket.sendall(b"".join(parts))

    def call(self, *command: bytes) -> Any:
        """Send a command, and return the value of its reply."""
        self.send([command])
        return self.read().value

    def read(self) -> Message:
        """Wait for the next message, and return it."""
        self._position = 0
        try:
            value = self._value()
        except ValueError:
            raise ConnectionError("the other side does not speak RESP") from None
        raw = bytes(self._buffer[: self._position])
        del self._buffer[: self._position]
        return Message(raw, value)

    def _value(self) -> Any:
        while (end := self._buffer.find(b"\r\n", self._position)) < 0:
            self._receive()
        line = self._take(end - self._position)
        kind, text = line[:1], line[1:]
        if kind == b"_" or line in {b"$-1", b"*-1"}:
            return None
        if kind in _STRINGS:
            return self._take(int(text))
        if kind in _VALUES_PER_ENTRY:
            return [self._value() for _ in range(int(text) * _VALUES_PER_ENTRY[kind])]
        if kind == b"-":
            return ErrorReply(text.decode(errors="replace"))
        return int(text) if kind == b":" else text

    def _take(self, size: int) -> bytes:
        """Return the next bytes, and skip the line break after them."""
        start, self._position = self._position, self._position + size + 2
        while len(self._buffer) < self._position:
            self._receive()
        return bytes(self._buffer[start : start + size])

    def _receive(self) -> None:
        if not (received := self.socket.recv(1 << 16)):
            raise ConnectionError("the connection was closed")
        self._buffer += received


def connect(address: Address, timeout: float | None) -> Stream:
    """Connect to the path of a Unix socket, or to a host and a port. Raises OSError."""
    if not isinstance(address, str):
        return Stream(socket.create_connection(address, timeout))
    with contextlib.ExitStack() as on_error:
        connection = on_error.enter_context(socket.socket(socket.AF_UNIX))
        connection.settimeout(timeout)
        connection.connect(address)
        on_error.pop_all()
    return Stream(connection)


def decode(value: Any) -> Any:
    """Return commands or replies with text instead of bytes."""
    if isinstance(value, (list, tuple)):
        return [decode(part) for part in value]
    return value.decode(errors="backslashreplace") if isinstance(value, bytes) else value


def to_text(value: Any) -> str:
    """Return a key, an argument or a reply as one text."""
    if isinstance(value, list):
        return f"[{', '.join(map(to_text, value))}]"
    return "nil" if value is None else str(decode(value))
