"""A server that sends prepared replies, which may be malformed.

It parses requests only to tell commands apart. A test defines the reply to the handshake and to every later
command, as bytes.
"""

import contextlib
import socket
import threading
from collections.abc import Callable, Iterable
from typing import Self

type Reply = bytes | Iterable[bytes] | None

HELLO = b"%3\r\n$6\r\nserver\r\n$5\r\nredis\r\n$2\r\nid\r\n:7\r\n$5\r\nproto\r\n:3\r\n"


def after_handshake(reply: Reply) -> Callable[[list[bytes]], Reply]:
    """Complete the handshake of an exclusive connection, and answer everything else with `reply`."""
    replies: dict[bytes, Reply] = {b"MULTI": b"+OK\r\n", b"EXEC": b"*0\r\n"}
    return lambda command: replies.get(command[0], reply)


class FakeServer:
    """Answers each command with `reply(command)`: bytes are sent, None closes the connection."""

    def __init__(self, reply: Callable[[list[bytes]], Reply], handshake_reply: Reply = HELLO) -> None:
        self._get_reply = reply
        self._handshake_reply = handshake_reply
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._connections: list[socket.socket] = []
        self.port: int = self._listener.getsockname()[1]
        self.url = f"redis://127.0.0.1:{self.port}"
        self.commands: list[list[bytes]] = []
        """All commands received, in order."""
        self.accepted = 0
        self.was_reset = False
        """Whether a client has reset its connection instead of closing it normally."""
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        """Close everything."""
        for connection in [self._listener, *self._connections]:
            with contextlib.suppress(OSError), connection:
                connection.shutdown(socket.SHUT_RDWR)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _accept(self) -> None:
        while True:
            try:
                connection, _ = self._listener.accept()
            except OSError:
                return
            self.accepted += 1
            self._connections.append(connection)
            threading.Thread(target=self._serve, args=(connection,), daemon=True).start()

    def _serve(self, connection: socket.socket) -> None:
        with contextlib.suppress(OSError, ValueError), connection, connection.makefile("rb") as requests:
            while command := self._read(requests.readline, requests.read):
                self.commands.append(command)
                reply = self._reply_to(command)
                if reply is None:
                    return
                for chunk in [reply] if isinstance(reply, bytes) else reply:
                    connection.sendall(chunk)

    def _reply_to(self, command: list[bytes]) -> Reply:
        if command[0] == b"HELLO":
            return self._handshake_reply
        if command == [b"CLIENT", b"INFO"]:  # also part of the handshake
            return b"-ERR Unknown subcommand or wrong number of arguments for 'INFO'\r\n"
        if command == [b"INFO", b"memory"]:  # part of each handshake
            return b"$0\r\n\r\n"
        if command[:2] == [b"CLIENT", b"SETINFO"]:
            return b"+OK\r\n"
        return self._get_reply(command)

    def _read(self, readline: Callable[[], bytes], read: Callable[[int], bytes]) -> list[bytes]:
        try:
            header = readline()
        except ConnectionResetError:
            self.was_reset = True
            raise
        command = []
        for _ in range(int(header[1:]) if header else 0):
            size = int(readline()[1:])
            command.append(read(size))
            read(2)
        return command
