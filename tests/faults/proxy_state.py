"""What the proxy knows about its connections and its planned cuts."""

import collections
import dataclasses
import socket
from typing import Literal

Direction = Literal["request", "reply"]
CloseMode = Literal["fin", "rst"]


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
