"""Callers in several threads and tasks that take turns with a lock while servers change.

The times at which they held it show whether two of them held it at the same time.
"""

import asyncio
import dataclasses
import itertools
import random
import threading
import time
from typing import Any, Self

import redislock.asyncio

LEASE = 0.6


@dataclasses.dataclass
class Turn:
    """The time in which a caller held the lock."""

    begin: float
    end: float
    """When the caller last saw that it had not lost the lock."""
    fence: int
    caller: str


class Turns:
    """The turns and errors of the callers: half of them are threads, and half are asyncio tasks.

    Args:
        url: the server's address.
        name: the lock.
        callers: number of callers.
    """

    def __init__(self, url: str, name: str, callers: int = 4) -> None:
        self.turns: list[Turn] = []
        self.errors: list[redislock.Error] = []
        self.longest_wait = 0.0
        """The longest time that a caller waited for the lock, in seconds."""
        self._url, self._name = url, name
        self._stop = threading.Event()
        names = [f"caller {number}" for number in range(callers)]
        self._threads = [threading.Thread(target=self._run_thread, args=[each]) for each in names[::2]]
        self._threads.append(threading.Thread(target=lambda: asyncio.run(self._run_tasks(names[1::2]))))

    def __enter__(self) -> Self:
        for each in self._threads:
            each.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def stop(self) -> None:
        """Let all callers end their turns."""
        self._stop.set()
        for each in self._threads:
            each.join(60)

    def _checks(self, held: Any, caller: str, rng: random.Random, asked_at: float) -> Any:
        """Yield until the turn ends. The caller sleeps after each `yield`."""
        turn = Turn(time.monotonic(), time.monotonic(), held.fence, caller)
        self.longest_wait = max(self.longest_wait, turn.begin - asked_at)
        self.turns.append(turn)
        # Every tenth caller holds the lock for longer than its lease, which is renewed meanwhile.
        end = turn.begin + rng.random() * (2 * LEASE if rng.random() < 0.1 else 0.02)
        while (now := time.monotonic()) < end and not held.lost.is_set():
            turn.end = now
            yield

    def _run_thread(self, caller: str) -> None:
        rng = random.Random(caller)
        with redislock.Client(self._url) as client:
            while not self._stop.is_set():
                asked_at = time.monotonic()
                try:
                    with client.lock(self._name, lease=LEASE, wait=30) as held:
                        for _ in self._checks(held, caller, rng, asked_at):
                            time.sleep(0.003)
                except redislock.Error as error:
                    self.errors.append(error)

    async def _run_tasks(self, callers: list[str]) -> None:
        async with redislock.asyncio.Client(self._url) as client:

            async def run(caller: str) -> None:
                rng = random.Random(caller)
                while not self._stop.is_set():
                    asked_at = time.monotonic()
                    try:
                        async with client.lock(self._name, lease=LEASE, wait=30) as held:
                            for _ in self._checks(held, caller, rng, asked_at):
                                await asyncio.sleep(0.003)
                    except redislock.Error as error:
                        self.errors.append(error)

            await asyncio.gather(*map(run, callers))

    def check(self) -> None:
        """Check that one change of the servers did no harm."""
        assert len(self.turns) > 4, self.errors
        assert self.overlaps() == [], self.overlaps()
        assert len(self.losses()) <= 1, self.losses()
        assert self.longest_wait < 10, self.longest_wait  # a free lock must not be left unused

    def losses(self) -> list[redislock.LockLostError]:
        """Return the errors that tell a holder that it has lost the lock."""
        return [each for each in self.errors if isinstance(each, redislock.LockLostError)]

    def other_errors(self) -> list[redislock.Error]:
        """Return all other errors."""
        return [each for each in self.errors if not isinstance(each, redislock.LockLostError)]

    def overlaps(self) -> list[tuple[Turn, Turn]]:
        """Return the turns that overlap."""
        ordered = sorted(self.turns, key=lambda each: each.begin)
        return [(one, two) for one, two in itertools.pairwise(ordered) if two.begin < one.end]
