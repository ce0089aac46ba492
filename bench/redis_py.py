"""The client redis-py with hiredis.

Of several ways, the fastest is used: EVALSHA instead of a registered script, and replies as bytes.
"""

import asyncio
import contextlib
import functools
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any

import redis
import redis.asyncio

from bench.job import Job
from bench.work import command_maker, user_name, withdraw_command

type Call = Callable[[], Any]

CONNECTIONS = 64
POOL_TIMEOUT = 60


def is_ok(reply: bytes) -> bool:
    """Whether the withdrawal succeeded."""
    return reply.startswith(b"status=ok ")


def _without_key(client: Any, user: str) -> Call:
    _, sha, count, *arguments = withdraw_command(user)
    return functools.partial(client.evalsha, sha, int(count), *arguments)


def _with_key(client: Any, user: str) -> Call:
    make_command = command_maker(user)
    return lambda: client.execute_command(*make_command())


def _make_calls(client: Any, job: Job) -> Callable[[int], Call]:
    make_call = _with_key if job.options.get("idempotency_key") else _without_key
    return lambda index: make_call(client, user_name(index % job.accounts))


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


class Batcher:
    """Sends the commands that tasks give it in one turn of the event loop together, in one pipeline.

    Each task gets its own reply or error, as from the client itself.
    """

    def __init__(self, client: Any) -> None:
        self._client = client
        self._queued: list[tuple[tuple[str, ...], asyncio.Future[Any]]] = []
        self._senders: set[asyncio.Task[None]] = set()  # the event loop keeps only weak references

    def execute_command(self, *command: str) -> asyncio.Future[Any]:
        """Add a command to the next pipeline, and return its future reply."""
        loop = asyncio.get_running_loop()
        if not self._queued:
            sender = loop.create_task(self._send())
            self._senders.add(sender)
            sender.add_done_callback(self._senders.discard)
        future = loop.create_future()
        self._queued.append((command, future))
        return future

    async def _send(self) -> None:
        batch, self._queued = self._queued, []
        pipeline = self._client.pipeline(transaction=False)
        for command, _ in batch:
            pipeline.execute_command(*command)
        try:
            replies = await pipeline.execute(raise_on_error=False)
        except redis.RedisError as error:
            replies = [error] * len(batch)
        for (_, future), reply in zip(batch, replies, strict=True):
            if future.cancelled():
                continue
            if isinstance(reply, Exception):
                future.set_exception(reply)
            else:
                future.set_result(reply)


@contextlib.asynccontextmanager
async def cooperative(job: Job) -> AsyncIterator[Callable[[int], Call]]:
    """Return a function that makes calls for tasks, with one shared client and its pool."""
    async with connect_async(job) as client:
        yield _make_calls(Batcher(client) if job.options.get("batching") else client, job)
