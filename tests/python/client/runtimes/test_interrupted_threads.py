"""`PyThreadState_SetAsyncExc`, as in Dramatiq's time limit, ends the waits of any thread."""

import ctypes
import gc
import threading
import time

import pytest
from shared.timing.waiting import at_most, in_background, wait_until

import redislock

HOUR = 3600

pytestmark = pytest.mark.threads


class TimeLimitExceeded(BaseException):
    """Like Dramatiq's exception."""


@pytest.fixture
def blocking(server):
    with redislock.Client(server.url) as client:
        yield client


def interrupt(wait, is_waiting=lambda: True):
    """Call `wait` in another thread, raise an exception there, and check that this ends the call."""
    threads = []

    def work():
        threads.append(threading.get_ident())
        try:
            wait()
        except TimeLimitExceeded as error:
            return error  # its traceback stays alive

    outcome = in_background(work)
    wait_until(lambda: threads and is_waiting())
    time.sleep(0.05)  # some waits are not visible on the server
    raise_in_thread = ctypes.pythonapi.PyThreadState_SetAsyncExc
    assert raise_in_thread(ctypes.c_ulong(threads[0]), ctypes.py_object(TimeLimitExceeded)) == 1
    with at_most(2):
        assert isinstance(outcome.result(5), TimeLimitExceeded)


def count_waiters(client, name):
    return sum(lock.waiting for lock in client.locks(name, client.once(name, ttl=60)._lock_key))


@pytest.mark.parametrize(
    "make_lock",
    [
        lambda client, name: client.lock(name),
        lambda client, name: client.semaphore(name, 1),
        lambda client, name: client.rw_lock(name).write(),
        lambda client, name: client.once(name, ttl=60),
    ],
    ids=["lock", "semaphore", "writer", "once"],
)
def test_waiter_leaves_the_queue(blocking, name, make_lock):
    def wait():
        with make_lock(blocking, name):
            pass

    with make_lock(blocking, name):
        interrupt(wait, lambda: count_waiters(blocking, name) == 1)
        assert count_waiters(blocking, name) == 0


def test_wait_for_the_loss_of_a_lock(blocking, name):
    with blocking.lock(name) as held:
        interrupt(held.lost.wait)
        held.raise_if_lost()


def test_garbage_collection_does_not_swallow_the_exception(blocking, name):
    """Python discards an exception in a finalizer or a callback of the collector."""
    threshold = gc.get_threshold()
    with blocking.lock(name):
        gc.callbacks.append(lambda *_: None)
        gc.set_threshold(1)
        try:
            interrupt(blocking.lock(name).acquire, lambda: count_waiters(blocking, name) == 1)
        finally:
            gc.set_threshold(*threshold)
            gc.callbacks.pop()
    assert gc.isenabled()


def test_pause_between_the_attempts_of_a_decorator(blocking, name):
    with blocking.lock(name):
        interrupt(blocking.locked(name, wait=0, retries=1, retry_delay=HOUR)(lambda: None))


def test_next_caller_of_a_rate_limit_gets_the_start_time(blocking, name):
    limit = blocking.rate_limit(name, 1, per=HOUR, burst=0)
    assert limit.acquire()
    interrupt(limit.wait, lambda: limit.peek().retry_after > HOUR)
    wait_until(lambda: limit.peek().retry_after <= HOUR)
