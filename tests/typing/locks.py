"""Calls of locks that mypy --strict must accept, and some that it must refuse. See api.py."""

from datetime import timedelta
from typing import assert_type
from uuid import UUID

import redislock
import redislock.asyncio
from redislock import Client, HeldLock


def on_lost(held: HeldLock) -> None:
    assert_type(held.fence, int)


def threads(client: Client) -> int:
    lock = client.lock("a", lease=5, wait=timedelta(seconds=1), max_hold=60, on_lost=on_lost, fair=False)
    assert_type(lock, redislock.Lock)
    assert_type(lock.acquire(wait=0), HeldLock | None)
    assert_type(lock.locked(), bool)
    lock.release()
    with lock as held:
        assert_type(held, HeldLock)
        assert_type(held.fence, int)
        assert_type(held.remaining, float | None)
        assert_type(held.token, bytes)
        assert_type(held.lost.is_set(), bool)
        assert_type(held.lost.wait(1.5), bool)
        held.extend(timedelta(minutes=1))
        held.raise_if_lost()
    with client.semaphore("a", 3) as permit, client.rw_lock("b").read() as reader:
        assert_type(permit, HeldLock)
        assert_type(reader.fence, int)
    assert_type(client.semaphore("a", 3).limit, int)
    assert_type(client.rw_lock("b").write(wait=3), redislock.WriteLock)
    with client.multi_lock(["a", b"b"]) as both:
        assert_type(both.fences, dict[str | bytes | memoryview | UUID, int])
    tried = client.try_lock("a", wait=5)
    assert_type(tried, HeldLock | None)
    if tried:
        with tried:
            pass

    client.lock(5)  # type: ignore[arg-type]
    client.lock("a", 5)  # type: ignore[call-arg]
    client.lock("a", timeout=5)  # type: ignore[call-arg]
    client.lock("a", lease="5")  # type: ignore[arg-type]
    client.try_lock("a", timeout=5)  # type: ignore[call-arg]
    client.semaphore("a")  # type: ignore[call-arg]
    client.semaphore("a", 2, blocking=False)  # type: ignore[call-arg]

    @client.locked("order:{order}", lease=5, wait=1, retries=3)
    def charge(order: str, amount: int) -> int:
        return amount

    assert_type(charge("o-1", amount=3), int)
    charge(3, amount=3)  # type: ignore[arg-type]
    return charge("o-1", 3)


async def tasks(client: redislock.asyncio.Client) -> None:
    lock = client.lock("a")
    assert_type(lock, redislock.asyncio.Lock)
    async with lock as held:
        assert_type(held, redislock.asyncio.HeldLock)
        assert_type(held.fence, int)
        assert_type(await lock.locked(), bool)
        assert_type(await held.lost.wait(1), bool)
        await held.extend(5)
    assert_type(await lock.acquire(wait=0), redislock.asyncio.HeldLock | None)
    assert_type(await client.try_lock("a"), redislock.asyncio.HeldLock | None)
    async with client.semaphore("a", 2), client.rw_lock("b").write(), client.multi_lock(["a", "b"]):
        pass
    client.lock("a", timeout=5)  # type: ignore[call-arg]

    @client.locked("order:{order}")
    async def charge(order: str) -> float:
        return 1.5

    assert_type(await charge(order="o-1"), float)

    @client.locked("order")  # type: ignore[arg-type]
    def blocks() -> None:
        pass


def errors(client: Client) -> list[tuple[str, str, float]]:
    try:
        with client.lock("a"), client.lock("b"):
            pass
    except redislock.DeadlockError as error:
        assert_type(error.parties, list[tuple[str, str, float]])
        return error.parties
    except (redislock.LockLostError, redislock.LockNotOwnedError) as error:
        assert_type(error.message, str | None)
    except redislock.LockError as error:
        if isinstance(error, ValueError):
            return []
    except redislock.ConcurrencyError as error:
        assert_type(error.etag, str | None)
    return []
