"""Runs the Lua scripts of locks through redis-py, with the keys and arguments that the C++ code passes.

Tests cannot change the server's clock, so `expire_lease` and `backdate_refresh` change the stored times
instead. The scripts' own times are made longer, so that no result depends on how long a test takes.
"""

import contextlib
import functools
import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple
from unittest import mock

import redis
from shared.servers.checked_scripts import read_embedded, refusing_numbers

SOURCES = Path(__file__).parents[3] / "src" / "locks" / "scripts"
LEASE = 60_000  # milliseconds
CHANNEL = b"redislock:wake:test"
SIDE_KEYS = (b"queue", b"waiters", b"alive", b"fence", b"holders", b"absent")  # see keys.lua
# Returns the state of all locks, read atomically.
INSPECT = """
local states = {}
local now = redis.call('TIME')[1] * 1000
for i = 1, #KEYS, 7 do
  local holders, leases = {}, {}
  if redis.call('TYPE', KEYS[i]).ok == 'zset' then
    holders = redis.call('ZRANGEBYSCORE', KEYS[i], now, 'inf')
    leases = redis.call('ZRANGE', KEYS[i], 0, -1)
  else
    holders = {redis.call('GET', KEYS[i]) or nil}
  end
  states[#states + 1] = {holders, redis.call('ZRANGE', KEYS[i + 1], 0, -1), redis.call('HKEYS', KEYS[i + 2]),
      redis.call('GET', KEYS[i + 4]) or '0', leases, redis.call('HKEYS', KEYS[i + 5])}
end
return states
"""
COUNTING = """
local work = 0
local function counted(call)
  return function(...)
    local reply = call(...)
    work = work + 1 + (type(reply) == 'table' and #reply or 0)
    return reply
  end
end
local redis = {call = counted(redis.call), pcall = counted(redis.pcall)}
local reply = (function() %s end)()
return {work, reply}
"""
SLOWER = 100  # the scripts' own times are multiplied by this: a waiter has 30 s to claim its lock, not 300 ms
# What precedes each of these times.
TIMES = (
    "HANDED_LEASE = ",
    "ALIVE_WITHIN = ",
    "FORGOTTEN_AFTER = ",
    "WAITS_LIFETIME = ",
    "FIRST_RESERVING = ",
)


@functools.cache
def read_script(name: str) -> str:
    """Return a script as the installed module contains it."""
    return read_embedded(SOURCES / f"{name}.lua")


def slow_down(script: str) -> str:
    """Multiply the times in a script by `SLOWER`."""
    for each in TIMES:
        script = re.sub(rf"(?<={re.escape(each)})\d+", lambda time: str(int(time[0]) * SLOWER), script)
    return script


def side_key(name: bytes, suffix: bytes) -> bytes:
    """Return one of the keys that are stored beside a lock, in the same hash slot."""
    opened = name.find(b"{")
    closed = name.find(b"}", opened + 1) if opened >= 0 else -1
    prefix = name + b":redislock:t:" if closed > opened + 1 else b"{" + name + b"}:redislock:"
    return prefix + suffix


def keys(name: bytes) -> list[bytes]:
    """Return the seven keys of a lock."""
    return [name, *(side_key(name, each) for each in SIDE_KEYS)]


def make_token(caller: str, number: int = 0) -> bytes:
    """Return a token as the C++ code makes it: "host:pid:nonce:caller/random"."""
    return f"host:1:nonce:{caller}/{number:032x}".encode()


def pack(names: Sequence[bytes]) -> bytes:
    """Join several names, each preceded by its length, into one argument."""
    return b"".join(b"%d:%s" % (len(each), each) for each in names) if len(names) > 1 else b""


class LockState(NamedTuple):
    """The stored state of a lock. All members but `fence` are tokens."""

    holders: set[bytes]
    queue: list[bytes]
    waiters: set[bytes]  # those with a stored request
    fence: int
    leases: set[bytes]  # of semaphores and read-write locks, expired ones included
    holder_records: set[bytes]  # those with a stored kind and fence


class LockScripts:
    """The scripts on a server. `names` is one name, or the names of locks that are acquired together."""

    def __init__(self, client: redis.Redis) -> None:
        self.client = client
        names = ("acquire", "claim", "release", "refresh", "extend", "renew")
        missing = [each for each in TIMES if each not in read_script("acquire")]
        assert not missing, f"slow_down replaces text that the scripts do not contain: {missing}"
        self._inspect = client.register_script(INSPECT)
        self._scripts = {
            name: client.register_script(refusing_numbers(slow_down(read_script(name)))) for name in names
        }

    def run(self, script: str, names: Sequence[bytes], *arguments: Any) -> Any:
        """Run a script with all keys of some locks."""
        return self._scripts[script](keys=[key for name in names for key in keys(name)], args=arguments)

    @contextlib.contextmanager
    def counting(self) -> Iterator[list[int]]:
        """Yield a list with the work of each script in the block: commands, and elements of replies."""
        work: list[int] = []

        def run(script: str, keys: list[bytes], args: Sequence[Any]) -> Any:
            count, reply = self.client.eval(
                COUNTING % slow_down(read_script(script)), len(keys), *keys, *args
            )
            work.append(count)
            return reply

        with mock.patch.dict(self._scripts, {each: functools.partial(run, each) for each in self._scripts}):
            yield work

    def acquire(
        self,
        names: bytes | Sequence[bytes],
        token: bytes,
        kind: str = "m",
        *,
        limit: int = 1,
        lease: int = LEASE,
        waiter: int = 0,
        channel: bytes = CHANNEL,
        ticket: int = 0,
        barging: bool = False,
        detect: bool = True,
    ) -> Any:
        """Acquire a lock or, if `waiter` is not 0, join its queue under that number; return the split reply.

        Kinds: m mutex, p permit of a semaphore, r reader, w writer. `ticket` is the waiter's position in the
        queue, 0 for the last one. `barging` ignores the queue. `detect` looks for deadlocks.
        """
        locks = [names] if isinstance(names, bytes) else sorted(names)
        reply = self.run(
            "acquire",
            locks,
            token,
            lease,
            kind,
            limit,
            int(barging),
            int(waiter > 0),
            int(detect and waiter > 0),
            channel,
            waiter,
            ticket,
            pack(locks),
            "",
        )
        return reply if isinstance(reply, list) else reply.split()

    def claim(
        self, names: bytes | Sequence[bytes], token: bytes, kind: str = "m", *, channel: bytes = CHANNEL
    ) -> list[bytes]:
        """Accept a lock that was handed over."""
        locks = [names] if isinstance(names, bytes) else sorted(names)
        reply: bytes = self.run("claim", locks, token, LEASE, kind, channel, "")
        return reply.split()

    def release(self, names: bytes | Sequence[bytes], token: bytes, kind: str = "m") -> bool:
        """Release a lock or leave its queue; return whether the token held it."""
        locks = [names] if isinstance(names, bytes) else sorted(names)
        return bool(self.run("release", locks, token, kind, "", 0))

    def refresh(self, *names: bytes, channel: bytes = CHANNEL, process: bytes = b"") -> list[list[Any]]:
        """Report that a process still waits for these locks. `process`: see refresh.lua."""
        reply: list[list[Any]] = self.run("refresh", names, channel, "", process)
        return reply

    def renew(self, *leases: tuple[bytes, str, bytes], lease: int = LEASE) -> list[int]:
        """Renew leases, each given as name, kind and token."""
        reply: list[int] = self._scripts["renew"](
            keys=[
                key
                for name, kind, _ in leases
                for key in (name, side_key(name, b"fence" if kind == "m" else b"holders"))
            ],
            args=[argument for _, kind, token in leases for argument in (kind, token, lease)],
        )
        return reply

    def extend(self, name: bytes, token: bytes, kind: str = "m", *, lease: int = LEASE) -> int:
        """Replace the remaining lease."""
        second_key = side_key(name, b"fence" if kind == "m" else b"holders")
        reply: int = self._scripts["extend"](keys=[name, second_key], args=[token, kind, lease])
        return reply

    # ---- Inspecting locks and changing stored times

    def inspect(self, names: Sequence[bytes]) -> list[LockState]:
        """Return the state of each lock."""
        reply = self._inspect(keys=[key for name in names for key in keys(name)])
        return [
            LockState(set(each[0]), each[1], set(each[2]), int(each[3]), set(each[4]), set(each[5]))
            for each in reply
        ]

    def holders(self, name: bytes) -> set[bytes]:
        """Return the tokens whose leases have not expired."""
        return self.inspect([name])[0].holders

    def queue(self, name: bytes) -> list[bytes]:
        """Return the waiters' tokens, first in line first."""
        return self.inspect([name])[0].queue

    def expire_lease(self, name: bytes, token: bytes) -> None:
        """Let the lease of a holder expire."""
        if self.client.type(name) == b"zset":
            self.client.zadd(name, {token: 1}, xx=True)
        elif self.client.get(name) == token:
            self.client.delete(name)

    def backdate_refresh(self, name: bytes, channel: bytes = CHANNEL, milliseconds: int = 1000) -> None:
        """Pretend that a process last refreshed its waits `milliseconds` ago, times `SLOWER`."""
        seconds, micros = self.client.time()
        refreshed = seconds * 1000 + micros // 1000 - milliseconds * SLOWER
        self.client.zadd(side_key(name, b"alive"), {channel: refreshed}, xx=True)


A, B, C, D, E = (make_token(each) for each in "abcde")  # tokens of five callers
