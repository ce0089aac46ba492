"""Clients: import, settings, closing, and use from several threads and event loops."""

import asyncio
import contextvars
import gc
import inspect
import json
import os
import subprocess
import sys
import threading
import time
import warnings
import weakref
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from shared.processes.programs import run_python
from shared.timing.waiting import in_background, wait_until

import redislock
import redislock.asyncio
from redislock._base.options import ClientOptions

# ---- Import

IMPORT = """
import json, logging, os, sys  # redislock uses logging, which imports dataclasses
before = set(sys.modules)
import redislock
client = redislock.Client("redis://localhost:1")
print(json.dumps({
    "modules": sorted(set(sys.modules) - before),
    "threads": len(os.listdir("/proc/self/task")),
    "files": sorted(os.readlink(f"/proc/self/fd/{fd}") for fd in os.listdir("/proc/self/fd")
                    if os.path.exists(f"/proc/self/fd/{fd}") and int(fd) > 2),
}))
"""


HEAVY = {"asyncio", "ssl", "socket", "selectors", "subprocess", "tempfile", "multiprocessing", "concurrent"}
HEAVY |= {"http", "urllib", "email", "ctypes", "dataclasses", "typing_extensions", "gevent", "greenlet"}
HEAVY |= {"redis", "locust", "typer", "click", "rich", "numpy", "uvloop", "hypothesis"}


@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
def test_import_and_client_creation_start_no_thread_open_no_file_and_load_no_heavy_module():
    process = json.loads(run_python(IMPORT, stderr=subprocess.STDOUT))
    assert process["threads"] == 1
    assert process["files"] == []
    assert not HEAVY & {each.split(".")[0] for each in process["modules"]}
    assert not {"redislock._tools.cli", "redislock.demos", "redislock.asyncio"} & set(process["modules"])


IMPORT_IN_SUBINTERPRETER = """
import _testcapi, sys
if "main first" in sys.argv:
    import redislock
_testcapi.run_in_subinterp('''
for module in ("redislock", "redislock.asyncio", "redislock._core", "redislock"):
    try:
        __import__(module)
    except ImportError as error:
        print(error)
''')
"""


@pytest.mark.parametrize("order", ["main first", "only there"])
def test_import_in_a_subinterpreter_raises_an_error_that_names_the_fix(order):
    pytest.importorskip("_testcapi")  # starts interpreters in the same way as mod_wsgi
    path = os.pathsep.join(sys.path)
    lines = run_python(
        IMPORT_IN_SUBINTERPRETER, order, PYTHONPATH=path, stderr=subprocess.STDOUT
    ).splitlines()
    assert len(lines) == 4
    assert all("WSGIApplicationGroup %{GLOBAL}" in each for each in lines), lines


# ---- Closing


def test_with_block_closes_the_client(server, user):
    with redislock.Client(server.url) as client:
        client.init(user, 1)
    for function in [lambda: client.balance(user), client.health, lambda: client.deposit(user, 1)]:
        with pytest.raises(redislock.ClosedError, match="closed"):
            function()
    client.close()
    assert client.keys(user)["balance"].endswith(":balance"), "keys() needs no server"


def test_unused_client_can_be_closed():
    client = redislock.Client("redis://localhost:1")
    client.close()
    with pytest.raises(redislock.ClosedError):
        client.balance("alice")


async def test_async_with_block_closes_the_client(server, user):
    async with redislock.asyncio.Client(server.url) as client:
        await client.init(user, 1)
    with pytest.raises(redislock.ClosedError, match="closed"):
        await client.balance(user)
    await client.aclose()


@pytest.mark.threads
def test_close_ends_pending_calls(server, user, raw):
    client = redislock.Client(server.url)
    client.init(user, 1)
    raw.set(client.keys(user)["lock"], "another token", px=60_000)
    calls = [in_background(lambda: client.withdraw_lock(user, 1, wait=30, timeout=30)) for _ in range(4)]
    time.sleep(0.05)  # until all wait for the lock
    client.close()
    assert [type(each.exception(10)) for each in calls] == [redislock.ClosedError] * 4


async def test_aclose_ends_pending_calls(server, user, raw):
    client = redislock.asyncio.Client(server.url)
    await client.init(user, 1)
    raw.set(client.keys(user)["lock"], "another token", px=60_000)
    tasks = [asyncio.create_task(client.withdraw_lock(user, 1, wait=30)) for _ in range(4)]
    await asyncio.sleep(0.02)  # until all wait for the lock
    await client.aclose()
    results = await asyncio.gather(*tasks, return_exceptions=True)
    assert [type(each) for each in results] == [redislock.ClosedError] * 4


# ---- Settings


def test_url_and_repr_hide_the_password():
    client = redislock.Client("redis://bob:hunter2@example.org:7000/3")
    assert client.url == "redis://bob:***@example.org:7000/3"
    assert repr(client) == "<redislock.Client redis://bob:***@example.org:7000/3>"
    assert "hunter2" not in str(vars(client))
    other = redislock.asyncio.Client("redis://host", password="hunter2", username="bob", db=2)
    assert other.url == "redis://bob:***@host:6379/2"
    assert "hunter2" not in repr(other)


def test_arguments_take_precedence_over_the_url(server, user, raw):
    with redislock.Client(
        f"{server.url}/0?client_name=from-url", db=3, client_name="from-argument"
    ) as client:
        client.init(user, 7)
        assert not raw.exists(client.keys(user)["balance"]), "it is in database 3, not 0"
        names = {each["name"]: each["db"] for each in raw.client_list()}
    assert names["from-argument"] == "3"
    assert "from-url" not in names


def test_from_url(server, user):
    with redislock.Client.from_url(server.url, prefix="p") as client:
        assert client.init(user, 1)
        assert client.keys(user)["balance"].startswith("p:")


@pytest.mark.parametrize("client_class", [redislock.Client, redislock.asyncio.Client])
def test_signature_lists_every_option(client_class):
    parameters = inspect.signature(client_class).parameters
    assert next(iter(parameters)) == "url"
    assert {*ClientOptions.__annotations__} < {*parameters}
    assert "options" not in parameters


@pytest.mark.parametrize("client_class", [redislock.Client, redislock.asyncio.Client])
def test_error_for_an_unknown_option_lists_alternatives(client_class):
    with pytest.raises(TypeError, match=r"'max_retrys'; known are .*max_retries, lock_wait.* timeout,"):
        client_class("memory://", max_retrys=3)
    for name, value in {"host": "h", "port": 6380, "ssl": True}.items():
        with pytest.raises(TypeError, match=f"'{name}'; .* URL: redis://"):
            client_class(**{name: value})
    with pytest.raises(TypeError, match="timeout is the total"):
        client_class("memory://", socket_timeout=3)


# ---- Threads and loops

# Making a member of an enum is slow here, so Python switches to another thread meanwhile.
FIRST_RESULTS = """
    import enum, threading, time, redislock
    make = enum.EnumType.__call__
    enum.EnumType.__call__ = lambda *arguments, **options: time.sleep(0.01) or make(*arguments, **options)
    client, results = redislock.Client("memory://", timeout=60), []
    threads = [threading.Thread(target=lambda: results.append(client.withdraw("ann", 1))) for _ in range(4)]
    for each in threads: each.start()
    for each in threads: each.join()
    print(*(each.status for each in results))
"""


def test_threads_can_get_the_first_results_of_a_process_at_the_same_time():
    assert run_python(FIRST_RESULTS).split() == ["missing"] * 4


@pytest.mark.threads
def test_threads_share_one_client(backend_url, user):
    def work(own_account):
        for balance in range(20):
            client.init(own_account, balance)
            assert client.balance(own_account) == balance
            client.withdraw_lua(user, 1)

    with redislock.Client(backend_url) as client, ThreadPoolExecutor(16) as threads:
        client.init(user, 1000)
        list(threads.map(work, [f"{user}-{index}" for index in range(16)]))
        assert client.balance(user) == 1000 - 16 * 20


def count_connections(raw, name):
    return sum(each["name"] == name for each in raw.client_list())


@pytest.mark.threads
def test_threads_share_one_connection(server, user, raw):
    with redislock.Client(server.url, client_name=f"shared-{user}") as client:
        calls = [in_background(lambda: client.balance(user)) for _ in range(16)]
        assert [each.result() for each in calls] == [None] * 16
        assert count_connections(raw, f"shared-{user}") == 1


def test_async_client_in_successive_event_loops(backend_url, user):
    client = redislock.asyncio.Client(backend_url)  # created outside of any event loop

    async def use(balance):
        await client.init(user, balance)
        return await client.balance(user)

    assert [asyncio.run(use(i)) for i in range(5)] == list(range(5))
    asyncio.run(client.aclose())


@pytest.mark.threads
def test_async_client_in_concurrent_event_loops(backend_url, user):
    client = redislock.asyncio.Client(backend_url)
    start = threading.Barrier(4)

    async def use():
        start.wait()
        return await asyncio.gather(*(client.withdraw_lua(user, 1) for _ in range(50)))

    asyncio.run(client.init(user, 200))
    loops = [in_background(lambda: asyncio.run(use())) for _ in range(4)]
    assert sorted(each.balance for loop in loops for each in loop.result()) == list(range(200))
    asyncio.run(client.aclose())


def test_connections_of_finished_event_loops_are_closed(server, user, raw):
    client = redislock.asyncio.Client(server.url, client_name=f"loops-{user}")
    for _ in range(5):
        asyncio.run(client.balance(user))
    assert count_connections(raw, f"loops-{user}") <= 1  # aclose() closes the last one
    asyncio.run(client.aclose())
    wait_until(lambda: count_connections(raw, f"loops-{user}") == 0)


async def test_client_does_not_keep_the_context_of_its_first_caller():
    request = contextvars.ContextVar("request")

    async def handle(client):
        request.set(threading.Event())  # any object
        assert await client.balance("nobody") is None
        return weakref.ref(request.get())

    async with redislock.asyncio.Client("memory://") as client:
        reference = await asyncio.create_task(handle(client))
        await asyncio.sleep(0)  # until then, the loop refers to the task that has just ended
        gc.collect()
        assert reference() is None


async def test_client_works_after_a_cancelled_call(server, user, raw):
    async with redislock.asyncio.Client(server.url) as client:
        await client.init(user, 10)
        raw.set(client.keys(user)["lock"], "another token", px=60_000)
        task = asyncio.create_task(client.withdraw_lock(user, 1, wait=30))
        await asyncio.sleep(0.02)
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
        with pytest.raises(asyncio.TimeoutError):
            await asyncio.wait_for(client.withdraw_lock(user, 1, wait=30), 0.02)
        assert await client.balance(user) == 10
        assert raw.get(client.keys(user)["lock"]) == "another token"


async def test_concurrent_calls_are_executed_in_order(server, user):
    async with redislock.asyncio.Client(server.url) as client:
        await client.init(user, 500)
        results = await asyncio.gather(*(client.withdraw_lua(user, 1) for _ in range(500)))
        assert [each.balance for each in results] == list(range(499, -1, -1))


# ---- A blocking call in a running loop


def test_blocking_call_from_code_without_a_module_warns():
    async def read(client):
        return eval("client.balance('ann')", {"client": client})

    with redislock.Client("memory://") as client:
        client.init("ann", 5)
        with pytest.warns(RuntimeWarning, match=r"redislock\.asyncio\.Client"):
            assert asyncio.run(read(client)) == 5


def test_blocking_call_in_an_event_loop_warns():
    client = redislock.Client("memory://")

    async def use():
        with pytest.warns(RuntimeWarning, match=r"redislock\.asyncio\.Client") as caught:
            client.init("alice", 5)
        [warning] = caught
        assert Path(warning.filename) == Path(__file__), "the warning names the line of the caller"
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            return client.balance("alice")

    assert asyncio.run(use()) == 5
    assert client.balance("alice") == 5
    client.close()


def test_blocking_call_in_a_worker_thread_does_not_warn():
    async def use():
        with redislock.Client("memory://") as client:
            return await asyncio.to_thread(client.init, "alice", 5)

    assert asyncio.run(use())
