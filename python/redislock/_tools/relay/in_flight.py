"""Keeps many calls in flight, so that a command does not wait a round trip for each account.

The commands are blocking programs. Only their calls for single accounts are coroutines, which run here in
batches on an asyncio client. No call is in flight between two batches.
"""

import asyncio
from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence
from typing import Any, Final, Self

from redislock.asyncio import Client

BATCH: Final = 200
"""The calls that are in flight together. Payments wait while the server runs them."""


class InFlight:
    """An asyncio client with an event loop of its own. Use it in a `with` block, in one thread.

    Args:
        client: is closed at the end of the block.
        show_progress: is called with the name of a step, and with how much of it is done.
    """

    def __init__(self, client: Client, show_progress: Callable[[str, int, int], None]) -> None:
        self.client = client
        self.show_progress = show_progress
        self._runner = asyncio.Runner()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        with self._runner:
            self._runner.run(self.client.aclose())

    def for_each[T, R](
        self, title: str, call: Callable[[T], Coroutine[Any, Any, R]], items: Sequence[T]
    ) -> list[R]:
        """Return the result for each item, in their order. No batch begins after an error or Ctrl-C."""
        return [result for batch in self.batches(title, items) for result in self.together(call, batch)]

    def batches[T](self, title: str, items: Sequence[T]) -> Iterator[Sequence[T]]:
        """Yield the items in batches, and show the progress. For callers with work between the batches."""
        for start in range(0, len(items), BATCH):
            self.show_progress(title, start, len(items))
            yield items[start : start + BATCH]

    def together[T, R](self, call: Callable[[T], Coroutine[Any, Any, R]], batch: Iterable[T]) -> list[R]:
        """Make all calls at once, and wait for all. Return their results, or raise the first item's error."""

        async def call_all() -> list[R]:
            tasks = [asyncio.create_task(call(item)) for item in batch]
            await asyncio.gather(*tasks, return_exceptions=True)
            return [task.result() for task in tasks]

        return self._runner.run(call_all())

    def run_operation(self, operation: Any, *, acks: int) -> Any:
        """Run one operation of the core on the client's connections, as a blocking client would."""

        async def run() -> Any:
            return await self.client._run(operation, acks=acks)

        return self._runner.run(run())
