"""The client Valkey GLIDE, sync and async, with the same EVALSHA as the others.

GLIDE has two ways to run a script. The benchmarks use the faster one, `custom_command`.
"""

import contextlib
import functools
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any

from bench.job import Job
from bench.redis_py import is_ok
from bench.work import command_maker, user_name, withdraw_command

type Call = Callable[[], Any]

__all__ = ["blocking", "cooperative", "is_ok"]

TIMEOUT_MS = 60_000


def _make_calls(client: Any, job: Job) -> Callable[[int], Call]:
    def make_call(index: int) -> Call:
        user = user_name(index % job.accounts)
        if job.options.get("idempotency_key"):
            make_command = command_maker(user)
            return lambda: client.custom_command(make_command())
        command = withdraw_command(user)
        return functools.partial(client.custom_command, command)

    return make_call


def _create(module: Any, job: Job) -> Any:
    """Return a new client, or for `glide` an awaitable that returns it."""
    address = module.NodeAddress("127.0.0.1", job.port)
    name = "GlideClusterClient" if job.cluster else "GlideClient"
    configuration = getattr(module, f"{name}Configuration")([address], request_timeout=TIMEOUT_MS)
    return getattr(module, name).create(configuration)


@contextlib.contextmanager
def blocking(job: Job) -> Iterator[Callable[[int], Call]]:
    """Return a function that makes calls for threads, with one shared client."""
    import glide_sync

    client = _create(glide_sync, job)
    try:
        yield _make_calls(client, job)
    finally:
        client.close()


@contextlib.asynccontextmanager
async def cooperative(job: Job) -> AsyncIterator[Callable[[int], Call]]:
    """Return a function that makes calls for tasks, with one shared client."""
    import glide

    client = await _create(glide, job)
    try:
        yield _make_calls(client, job)
    finally:
        await client.close()
