"""Eager asyncio tasks, which run until their first wait while they are created."""

import asyncio

import pytest

import redislock.asyncio


def run_eagerly(url, main):
    """Run `main(client)` in a loop whose tasks are eager."""

    async def use():
        asyncio.get_running_loop().set_task_factory(asyncio.eager_task_factory)
        async with asyncio.timeout(30), redislock.asyncio.Client(url) as client:
            return await main(client)

    return asyncio.run(use())


def test_withdrawals(strategy, backend_url, user):
    async def main(client):
        await client.init(user, 20)
        withdraw = getattr(client, f"withdraw_{strategy}")
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(withdraw(user, 1)) for _ in range(20)]
        succeeded = [each.result().balance for each in tasks if each.result().status == "ok"]
        assert sorted(succeeded) == list(range(20 - len(succeeded), 20))
        assert strategy != "lua" or len(succeeded) == 20

    run_eagerly(backend_url, main)


def test_lock_belongs_to_the_eager_task(backend_url, user):
    holders = []

    async def hold(client):
        async with client.lock(user) as held:
            holders.append(held.fence)
            assert len(holders) == 1
            await asyncio.sleep(0.001)
            holders.clear()

    async def main(client):
        async with client.lock(user):
            assert await asyncio.create_task(client.try_lock(user)) is None
            tasks = [asyncio.create_task(hold(client)) for _ in range(10)]
        await asyncio.gather(*tasks)

    run_eagerly(backend_url, main)


def test_once_does_its_work(backend_url, user):
    async def work():
        return "done"

    async def main(client):
        once = client.once(user, ttl=60)
        assert await once.run(work) == ("done", True)
        assert await once.run(work) == ("done", False)

    run_eagerly(backend_url, main)


def test_cancelled_before_the_first_reply(backend_url, user):
    async def main(client):
        for _ in range(10):
            task = asyncio.create_task(client.lock(user).acquire())
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task
        held = await client.try_lock(user, wait=5)
        assert held is not None
        await held.release()

    run_eagerly(backend_url, main)
