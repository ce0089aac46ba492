"""Threads that run Python code at the same time, without a GIL, share one client."""

import asyncio
import pickle
import subprocess
import sys
import sysconfig
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from shared.processes.programs import run_python

import redislock
import redislock.asyncio

if not sysconfig.get_config_var("Py_GIL_DISABLED"):
    pytest.skip("needs free-threaded Python", allow_module_level=True)

THREADS = 16
pytestmark = pytest.mark.threads


@pytest.fixture(autouse=True)
def gil_is_disabled():
    if sys._is_gil_enabled():
        pytest.skip("the GIL is enabled: by PYTHON_GIL, -X gil, or a module that another test has imported")


@pytest.fixture
def client(backend_url):
    with redislock.Client(backend_url, timeout=30) as client:
        yield client


def run_in_threads(work):
    """Call `work` with the number of its thread, in all threads at once, and return the results."""
    start = threading.Barrier(THREADS)

    def run(number):
        start.wait()
        return work(number)

    with ThreadPoolExecutor(THREADS) as threads:
        return list(threads.map(run, range(THREADS)))


def test_import_leaves_the_gil_disabled():
    program = "import sys, redislock, redislock.asyncio; print(sys._is_gil_enabled())"
    assert run_python(program, stderr=subprocess.STDOUT) == "False\n"


def test_each_withdrawal_gets_its_own_balance(strategy, client, user):
    calls = 50 if strategy == "lua" else 5
    client.init(user, THREADS * calls)
    withdraw = getattr(client, f"withdraw_{strategy}")

    def work(_):
        balances = []
        while len(balances) < calls:
            result = withdraw(user, 1)
            if result.status not in ("conflict", "lock_busy"):
                balances.append(result.balance)
        return balances

    balances = [balance for each in run_in_threads(work) for balance in each]
    assert sorted(balances) == list(range(THREADS * calls))


def test_one_thread_at_a_time_holds_a_lock(client, user):
    counter = [0]
    fences = []

    def work(_):
        for _ in range(10):
            with client.lock(user) as held:
                before = counter[0]
                fences.append(held.fence)
                assert not held.lost.is_set()
                counter[0] = before + 1

    run_in_threads(work)
    assert counter == [THREADS * 10]
    assert fences == sorted(set(fences))


def test_threads_read_the_same_result(client, user, user_has_100):
    result = client.withdraw_lua(user, 1)
    expected = repr(result)

    def work(_):
        for _ in range(500):
            assert (repr(result), result.status, result.balance) == (expected, "ok", 99)
            assert pickle.loads(pickle.dumps(result)) == result

    run_in_threads(work)


def test_close_during_calls(client, user):
    client.init(user, 10**6)

    def work(number):
        for _ in range(1000):
            if number == 0 and client.balance(user) < 10**6 - 100:
                client.close()
            client.withdraw_lua(user, 1)

    with pytest.raises((redislock.ClosedError, redislock.OutcomeUnknownError)):
        run_in_threads(work)


def test_threads_run_one_event_loop_after_another_with_the_same_client(user):
    client = redislock.asyncio.Client(f"memory://{user}", timeout=30)
    asyncio.run(client.init(user, 1))

    def work(_):
        for _ in range(400):
            assert asyncio.run(client.balance(user)) == 1

    run_in_threads(work)
    asyncio.run(client.aclose())


def test_threads_share_the_permits_of_a_semaphore(client, user):
    semaphore = client.semaphore(user, THREADS // 2, wait=30)

    def work(_):
        for _ in range(50):
            assert semaphore.acquire()
            semaphore.release()

    run_in_threads(work)
    assert [each.holders for each in client.locks(user)] == [()]
