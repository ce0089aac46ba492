"""The client redislock."""

import contextlib
import functools
import itertools
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any

import redislock
from bench.job import Job
from bench.work import AMOUNT, PREFIX, user_name

TIMEOUT = 60.0

is_ok = bool  # a result is true if its status is ok


def _make_calls(client: Any, job: Job) -> Callable[[int], Callable[[], Any]]:
    numbers = itertools.count()

    def make_call(index: int) -> Callable[[], Any]:
        withdraw = functools.partial(client.withdraw_lua, user_name(index % job.accounts), AMOUNT)
        if job.options.get("idempotency_key"):
            return lambda: withdraw(idempotency_key=f"request-{next(numbers)}")
        return withdraw

    return make_call


@contextlib.contextmanager
def blocking(job: Job) -> Iterator[Callable[[int], Callable[[], Any]]]:
    """Return a function that makes calls for threads or greenlets.

    They share one client. With the option `unshared`, each has its own.
    """
    count = job.users if job.options.get("unshared") else 1
    with contextlib.ExitStack() as stack:
        clients = (redislock.Client(job.url, prefix=PREFIX, timeout=TIMEOUT) for _ in range(count))
        makers = [_make_calls(stack.enter_context(client), job) for client in clients]
        yield lambda index: makers[index % count](index)


@contextlib.asynccontextmanager
async def cooperative(job: Job) -> AsyncIterator[Callable[[int], Callable[[], Any]]]:
    """Return a function that makes calls for tasks, with one shared client."""
    import redislock.asyncio

    async with redislock.asyncio.Client(job.url, prefix=PREFIX, timeout=TIMEOUT) as client:
        if "spans" in job.options:
            _instrument(client, spans=job.options["spans"])
        yield _make_calls(client, job)


def _instrument(client: Any, *, spans: bool) -> None:
    """Record metrics and, if wanted, spans, without exporting them."""
    from opentelemetry.sdk.metrics import MeterProvider
    from opentelemetry.sdk.metrics.export import InMemoryMetricReader
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.trace import NoOpTracerProvider

    from redislock import otel

    metrics = MeterProvider([InMemoryMetricReader()])
    traces = TracerProvider() if spans else NoOpTracerProvider()
    otel.instrument(client, tracer_provider=traces, meter_provider=metrics)
