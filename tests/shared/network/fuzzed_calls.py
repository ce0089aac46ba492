"""Calls the methods of a client whose server sends replies that make no sense (`fuzzed_replies`).

Runs in a process of its own, because a wrong reply could crash it. Every call must end in time, and either
return a result that can be used or raise `redislock.Error`.
"""

import asyncio
import contextlib
import faulthandler
import inspect
import itertools
import pickle
import random
import time
from collections.abc import Generator, Iterator
from functools import partial
from typing import Any

from shared.processes.memory_use import peak_memory

import redislock
import redislock.asyncio

# Yields what each call returns, and receives its result: with asyncio, calls return awaitables.
type Steps = Generator[Any, Any]

TIMEOUT = 0.2
WAIT = 0.05
LONGEST_STEP = 5.0  # the machine may be busy
MAX_MEMORY = 400 * 2**20


def calls_on_accounts(client: Any, name: str) -> Iterator[partial[Any]]:
    """Yield calls that change or read accounts."""
    for key in (None, "key"):
        yield partial(client.deposit, name, 1, idempotency_key=key)
        for strategy in ("lua", "lock", "watch"):
            yield partial(client.withdraw, name, 1, strategy=strategy, idempotency_key=key)
    for open_account in (client.init, client.create):
        yield partial(open_account, name, 100)
    yield partial(client.withdraw_naive, name, 1)
    yield partial(client.deposit_naive, name, 1)
    yield partial(client.balance, name)
    yield partial(client.history, name)
    yield partial(client.outcome, name, "key")
    yield partial(client.delete, name)
    yield partial(client.health)


def calls_on_stock(client: Any, name: str) -> Iterator[partial[Any]]:
    """Yield calls that change or read a stock, alone and with other budgets."""
    stock = client.stock(name)
    numbers = itertools.count()
    yield partial(stock.set, 100)
    yield partial(stock.level)
    for strategy in ("lua", "lock", "watch", "naive"):
        yield partial(stock.order, 1, next(numbers), strategy=strategy)
    yield partial(stock.order, 1, next(numbers), user="bob", limit=50)
    yield partial(stock.reserve, 1, "order", hold=0.01, user="bob", limit=50)
    yield partial(client.reservations, stock)
    yield partial(client.extend, stock, "order", 0.01)
    for method in (
        client.confirm,
        client.cancel,
        partial(client.refund, idempotency_key="undo"),
        client.outcome,
    ):
        yield partial(method, stock, "order")
    yield partial(client.refund, stock, 0, 1, idempotency_key="key")
    yield partial(client.expire, stock, None)
    yield partial(client.expires_at, stock)
    yield partial(stock.add, 1, "delivery")
    yield partial(stock.delete)


def calls_for_coordination(client: Any, name: str) -> Iterator[partial[Any]]:
    """Yield calls on entities, rate limits, quotas and `once`, and calls that list locks."""
    for codec, value in (("json", [1]), ("bytes", b"1")):
        entity = client.entity(f"{name}:{codec}", codec=codec)
        yield partial(entity.get)
        yield partial(entity.put, value)
        yield partial(entity.create, value)
        yield partial(entity.update, lambda _, new=value: new, retries=2)
        yield partial(entity.delete)
    once = client.once(f"{name}:json", ttl=0.05)
    yield partial(once.peek)
    yield partial(once.forget)
    limit = client.rate_limit(name, 100, per=1)
    yield partial(limit.acquire, wait=WAIT)
    yield partial(limit.peek)
    yield partial(limit.reset)
    quota = client.quota(name, 100)
    yield partial(quota.acquire)
    yield partial(quota.peek)
    yield partial(quota.reset)
    yield partial(client.lock(name).locked)
    yield partial(lambda: client._run(client._locks.list()))


def one_step(call: partial[Any]) -> Steps:
    """Make one call."""
    yield call()


def use_lock(lock: Any) -> Steps:
    """Acquire a lock, use it and release it."""
    held = yield lock.acquire(wait=WAIT)
    if held is not None:
        use((held.fence, held.fences, held.remaining, held.lost.is_set()))
        yield lock.locked()
        yield held.extend(5)
        yield held.release()


def use_once(once: Any, *, awaits: bool) -> Steps:
    """Run a function once."""

    async def work() -> int:
        return 1

    yield once.run(work if awaits else lambda: 1)


def all_steps(client: Any, name: str) -> Iterator[Steps]:
    """Yield the steps of every call."""
    for calls in (calls_on_accounts, calls_on_stock, calls_for_coordination):
        for call in calls(client, name):
            yield one_step(call)
    several = client.rw_lock(f"{name}:rw")
    for lock in (
        client.lock(name),
        client.lock(name, lease=None),
        client.lock(name, lease=0.05, on_lost=lambda _: None),
        client.lock(name, fair=False),
        client.semaphore(f"{name}:s", 2),
        several.read(),
        several.write(),
        client.multi_lock([f"{name}:1", f"{name}:2"]),
    ):
        yield use_lock(lock)
    awaits = isinstance(client, redislock.asyncio.Client)
    yield use_once(client.once(name, ttl=0.05, wait=WAIT), awaits=awaits)


def use(value: object) -> None:
    """Use a result in all ways that send nothing."""
    repr(value)
    if isinstance(value, (list, tuple)):
        for each in value:
            use(each)
    elif hasattr(value, "as_dict"):
        value.as_dict()
        assert pickle.loads(pickle.dumps(value)) == value
        for name in dir(value):
            getattr(value, name)


def is_allowed(error: Exception) -> bool:
    """Return whether a call may raise this error because of a reply."""
    # `once` found a record without a value: the earlier result could not be stored.
    return isinstance(error, redislock.Error) or "result could not be stored" in str(error)


async def run(steps: Steps) -> None:
    """Run all steps of a call. With a blocking client, this function never waits."""
    result: Any = None
    try:
        while True:
            began = time.monotonic()
            result = steps.send(result)
            if inspect.isawaitable(result):
                result = await result
            use(result)
            took = time.monotonic() - began
            assert took < LONGEST_STEP, f"a call took {took:.1f} s"
    except StopIteration:
        pass
    except Exception as error:
        if not is_allowed(error):
            raise


async def run_all(client: Any, name: str, seed: int, seconds: float) -> None:
    """Make calls in random order."""
    rng = random.Random(seed)
    end = time.monotonic() + seconds
    for number in itertools.count():
        calls = list(all_steps(client, f"{name}{number % 3}"))
        rng.shuffle(calls)
        for each in calls:
            await run(each)
            if time.monotonic() > end:
                return


def main(api: str, url: str, seed: int, seconds: float) -> None:
    """Make calls for some seconds."""
    faulthandler.enable()
    memory = peak_memory()
    options: Any = {"timeout": TIMEOUT, "lock_wait": WAIT, "max_retries": 3}
    if api == "asyncio":
        asyncio.run(run_all(redislock.asyncio.Client(url, **options), "a", seed, seconds))
    else:
        with contextlib.suppress(StopIteration):
            run_all(redislock.Client(url, **options), "a", seed, seconds).send(None)
    grown = peak_memory() - memory
    assert grown < MAX_MEMORY, f"the memory has grown by {grown} bytes"
