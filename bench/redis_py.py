"""The client redis-py with hiredis.

Of several ways, the fastest is used: EVALSHA instead of a registered script, and replies as bytes.
"""

from __future__ import annotations

import contextlib
import functools
from typing import TYPE_CHECKING, Any

import redis
import redis.asyncio

from bench.work import command_maker, user_name, withdraw_command

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable, Iterator

    from bench.job import Job

    Call = Callable[[], Any]

CONNECTIONS = 64
POOL_TIMEOUT = 60


def is_ok(reply: bytes) -> bool:
    """Whether the withdrawal succeeded."""
    return reply.startswith(b"status=ok ")


def _without_key(client: Any, user: str, *, cluster: bool) -> Call:
    _, sha, count, *arguments = withdraw_command(user, cluster=cluster)
    return functools.partial(client.evalsha, sha, int(count), *arguments)


def _with_key(client: Any, user: str, *, cluster: bool) -> Call:
    make_command = command_maker(user, cluster=cluster)
    return lambda: client.execute_command(*make_command())


def _make_calls(client: Any, job: Job) -> Callable[[int], Call]:
    make_call = _with_key if job.options.get("idempotency_key") else _without_key
    return lambda index: make_call(client, user_name(index % job.accounts), cluster=job.cluster)


@contextlib.contextmanager
def blocking(job: Job) -> Iterator[Callable[[int], Call]]:
    """Return a function that makes calls for threads or greenlets, with one shared client and its pool."""
    client_type: Any = redis.RedisCluster if job.cluster else redis.Redis
    with client_type.from_url(job.url) as client:
        yield _make_calls(client, job)


def connect_async(job: Job) -> Any:
    """Return a client whose callers wait if all connections are in use.

    With the default pool they would get an error, for example in an open loop when the machine pauses.
    """
    if job.cluster:
        return redis.asyncio.RedisCluster.from_url(job.url)  # opens up to 100 connections to each node
    pool = redis.asyncio.BlockingConnectionPool.from_url(
        job.url, max_connections=CONNECTIONS, timeout=POOL_TIMEOUT
    )
    return redis.asyncio.Redis.from_pool(pool)


@contextlib.asynccontextmanager
async def cooperative(job: Job) -> AsyncIterator[Callable[[int], Call]]:
    """Return a function that makes calls for tasks, with one shared client and its pool."""
    async with connect_async(job) as client:
        yield _make_calls(client, job)
