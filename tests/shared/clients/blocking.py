"""Write a program once, as a coroutine function, and also run it with a blocking client and no event loop."""

import pytest


class Blocking:
    """Gives a blocking client the interface of its asyncio client."""

    def __init__(self, client):
        self._client = client

    def __getattr__(self, name):
        async def call(*arguments, **options):
            return getattr(self._client, name)(*arguments, **options)

        return call


def finish(coroutine):
    """Run a coroutine that never suspends, without an event loop."""
    with pytest.raises(StopIteration) as end:
        coroutine.send(None)
    return end.value.value
