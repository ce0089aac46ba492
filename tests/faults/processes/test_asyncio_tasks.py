"""The driver continues tasks itself, without a callback of the event loop for each.

Whatever such a task does, the others must get their results, and nothing may stay in memory.
"""

import asyncio
import contextlib
import gc
import sys
import time
import weakref

import pytest
from shared.processes import programs
from shared.timing.waiting import wait_until

import redislock.asyncio

pytestmark = pytest.mark.gate


@pytest.fixture(params=["memory", "server"])
def url(request, user):
    return f"memory://{user}" if request.param == "memory" else request.getfixturevalue("server").url


def test_other_tasks_continue_after_system_exit(url, user):
    async def leave():
        await client.balance(user)
        sys.exit("done")

    async def read():
        return [await client.balance(user) for _ in range(2)]

    client = redislock.asyncio.Client(url)
    loop = asyncio.new_event_loop()
    loop.run_until_complete(client.init(user, 5))
    tasks = [loop.create_task(call()) for call in (read, leave, read)]
    with pytest.raises(SystemExit):
        loop.run_forever()
    others = asyncio.gather(tasks[0], tasks[2])
    assert loop.run_until_complete(asyncio.wait_for(others, 30)) == [[5, 5]] * 2
    assert isinstance(tasks[1].exception(), SystemExit)
    loop.run_until_complete(client.aclose())
    loop.close()


def test_asyncio_names_a_slow_task_in_debug_mode(caplog, server, user):
    async def slow():
        async with redislock.asyncio.Client(server.url) as client:
            await client.balance(user)
            time.sleep(0.15)  # noqa: ASYNC251

    asyncio.run(slow(), debug=True)
    assert any("coro=<test_asyncio_names" in each and "took" in each for each in caplog.messages)


@pytest.mark.ci
def test_task_runs_the_loop_again(url, user):
    """In notebooks, nest_asyncio2 allows this."""
    pytest.importorskip("nest_asyncio2", reason="needs nest_asyncio2, which is in the dependency group `dev`")
    output = programs.run_python(
        """
        import asyncio, sys, nest_asyncio2, redislock.asyncio
        nest_asyncio2.apply()
        async def main():
            async with redislock.asyncio.Client(sys.argv[1]) as client:
                await client.init("alice", 5)
                call = asyncio.wait_for(client.balance("alice"), 5)
                print(asyncio.get_running_loop().run_until_complete(call))
        asyncio.run(main())
        """,
        url,
    )
    assert output == "5\n"


@pytest.mark.ci
def test_client_closes_after_once_although_no_task_is_current(url, user):
    """Under nest_asyncio, `current_task()` is None. The second result is stored while the client closes."""
    programs.skip_without("nest_asyncio")  # it is in the dependency group `dev`
    output = programs.run_python(
        """
        import asyncio, sys, warnings, nest_asyncio, redislock.asyncio
        warnings.simplefilter("ignore", DeprecationWarning)  # it uses the policies of event loops
        nest_asyncio.apply()
        url, name = sys.argv[1:]
        async def work():
            return asyncio.current_task()
        async def work_and_close(client, closing):
            closing.append(asyncio.create_task(client.aclose()))
            return "stored"
        async def main():
            async with redislock.asyncio.Client(url) as client:
                print((await client.once(name, ttl=60).run(work)).value)
            client, closing = redislock.asyncio.Client(url), []
            print((await client.once(f"{name}-2", ttl=60).run(work_and_close, client, closing)).value)
            await closing[0]
        asyncio.run(main())
        """,
        url,
        user,
    )
    assert output.split() == ["None", "stored"]


class Local:
    """An object that the user's code refers to."""


async def test_cancelled_calls_keep_no_objects(url, user):
    remaining = weakref.WeakSet()

    async def wait(client):
        local = Local()
        remaining.add(local)
        async with asyncio.timeout(0.001):
            await client.lock(user).acquire()

    async with redislock.asyncio.Client(url) as client, client.lock(user):
        for _ in range(10):
            with contextlib.suppress(TimeoutError):
                await asyncio.create_task(wait(client))
        gc.collect()
        assert len(remaining) <= 1  # asyncio keeps the last exception


def test_closed_loop_with_running_calls_is_freed(url, user):
    async def run(client):
        await client.lock(user).acquire()
        asyncio.get_running_loop().create_task(client.lock(user).acquire())
        await asyncio.sleep(0.01)

    loop, client = asyncio.new_event_loop(), redislock.asyncio.Client(url)
    loop.run_until_complete(run(client))
    loop.close()
    asyncio.run(client.aclose())
    remaining = weakref.ref(loop), weakref.ref(client)
    del loop, client

    def are_freed():
        gc.collect()
        return [each() for each in remaining] == [None, None]

    wait_until(are_freed, 10)  # a background thread forgets the lock that `aclose` has released
