"""Withdrawals while the servers of a cluster or of a Sentinel deployment change.

Each account is used by one caller, a thread or an asyncio task. So after the load, the balance of an account
must match what its caller was told.
"""

import asyncio
import contextlib
import dataclasses
import itertools
import secrets
import threading
import time
from collections.abc import Iterator, Sequence
from typing import Any, Self

from redis.crc import key_slot
from shared.timing.waiting import in_background, wait_until

import redislock.asyncio

INITIAL_BALANCE = 10**9
SLOTS = 16_384
STRATEGIES = ("lua", "lock", "watch")  # used in turn
PAUSE = 0.005  # seconds between two calls of a caller


def slot_of(client: Any, name: str) -> int:
    """Return the hash slot of an account."""
    slot: int = key_slot(client.keys(name)["balance"].encode())
    return slot


def names_of(client: Any, master: int, count: int) -> list[str]:
    """Return names of accounts that belong to a master, by its number at the start of the cluster."""
    names = (f"user{number}" for number in itertools.count())
    return list(
        itertools.islice((each for each in names if slot_of(client, each) * 3 // SLOTS == master), count)
    )


@dataclasses.dataclass
class Caller:
    """An account, and what its caller was told."""

    name: str
    key: str | None
    """The beginning of the idempotency keys. None: the withdrawals have none."""
    ok: int = 0
    unknown: int = 0
    """Calls that raised `OutcomeUnknownError`."""
    errors: list[redislock.Error | str] = dataclasses.field(default_factory=list)
    """All exceptions, and all statuses but "ok"."""
    ends: list[float] = dataclasses.field(default_factory=list)
    """When successful calls ended."""
    longest: float = 0.0
    """The duration of the longest call in seconds."""
    calls: int = 0

    def next_call(self) -> tuple[str, str | None]:
        """Return the strategy and the idempotency key of the next call."""
        self.calls += 1
        key = f"{self.key}-{self.calls}" if self.key else None
        return STRATEGIES[self.calls % len(STRATEGIES)], key

    @contextlib.contextmanager
    def record(self) -> Iterator[list[Any]]:
        """Count one call. The block appends its result to the list, or raises."""
        results: list[Any] = []
        begin = time.monotonic()
        try:
            yield results
        except redislock.Error as error:
            self.unknown += isinstance(error, redislock.OutcomeUnknownError)
            self.errors.append(error)
        end = time.monotonic()
        self.longest = max(self.longest, end - begin)
        if not results:
            return
        if results[0].status == "ok":
            self.ok += 1
            self.ends.append(end)
        else:
            self.errors.append(results[0].status)

    @property
    def gap(self) -> tuple[float, float]:
        """The begin and the end of the longest time between two successful calls."""
        return max(itertools.pairwise(self.ends), key=lambda gap: gap[1] - gap[0])

    def longest_gap_since(self, begin: float) -> float:
        """Return the longest time without a successful call between `begin` and now, in seconds."""
        times = [begin, *(each for each in self.ends if each > begin), time.monotonic()]
        return max(end - start for start, end in itertools.pairwise(times))


class Load:
    """Callers that withdraw 1 again and again until the `with` block ends.

    Half of them are threads, and half are asyncio tasks.

    Args:
        url: the server's address.
        names: the accounts. They are created.
        keyed: use idempotency keys.
        options: for the clients.
    """

    def __init__(self, url: str, names: Sequence[str], *, keyed: bool, **options: Any) -> None:
        self.url, self.options = url, {"history_limit": 10**6, **options}
        self.client = redislock.Client(url, **self.options)
        key = secrets.token_hex(8) if keyed else None
        self.callers = {name: Caller(name, key) for name in names}
        self._stop = threading.Event()

    def __enter__(self) -> Self:
        for each in self.callers:
            self.client.init(each, INITIAL_BALANCE)
        callers = list(self.callers.values())
        self._jobs = [in_background(lambda each=each: self._run_thread(each)) for each in callers[::2]]
        self._jobs.append(in_background(lambda: asyncio.run(self._run_tasks(callers[1::2]))))
        wait_until(lambda: all(each.ok > 10 or each.errors for each in callers))
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
        self.client.close()

    def stop(self) -> None:
        """End the load, and wait until all calls have ended."""
        self._stop.set()
        for each in self._jobs:
            each.result(60)

    def _run_thread(self, caller: Caller) -> None:
        while not self._stop.wait(PAUSE):
            strategy, key = caller.next_call()
            with caller.record() as results:
                results.append(self.client.withdraw(caller.name, 1, strategy=strategy, idempotency_key=key))

    async def _run_tasks(self, callers: Sequence[Caller]) -> None:
        async with redislock.asyncio.Client(self.url, **self.options) as client:

            async def run(caller: Caller) -> None:
                while not self._stop.is_set():
                    strategy, key = caller.next_call()
                    with caller.record() as results:
                        results.append(
                            await client.withdraw(caller.name, 1, strategy=strategy, idempotency_key=key)
                        )
                    await asyncio.sleep(PAUSE)

            await asyncio.gather(*map(run, callers))

    def errors(self) -> list[redislock.Error | str]:
        """Return the errors of all callers."""
        return [error for each in self.callers.values() for error in each.errors]

    def differences(self) -> dict[str, int]:
        """Return by how much more was withdrawn than the callers were told, for each account that differs.

        A call with an unknown outcome can account for a difference of one.
        """
        found = {}
        for caller in self.callers.values():
            withdrawn = INITIAL_BALANCE - self.client.balance(caller.name)
            if withdrawn < caller.ok:
                found[caller.name] = withdrawn - caller.ok
            elif withdrawn > caller.ok + caller.unknown:
                found[caller.name] = withdrawn - caller.ok - caller.unknown
        return found
