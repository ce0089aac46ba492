"""docs/how-to/usage.md: after eventlet's patches, calls work unless they could wait for a lock."""

from textwrap import dedent

import pytest
from shared.processes import programs

PATCH = "import eventlet; eventlet.monkey_patch()\n"
IMPORT = "import redislock; client = redislock.Client()\n"
BEGINNINGS = {
    "patched first": PATCH + IMPORT,
    "imported first": IMPORT + PATCH,
    "threads are not patched": "import eventlet; eventlet.monkey_patch(thread=False)\n" + IMPORT,
}


@pytest.fixture
def run_program(own_server):
    programs.skip_without("eventlet")

    def run(source):
        # A program that hangs is ended by a native thread.
        watchdog = "import faulthandler; faulthandler.dump_traceback_later(30, exit=True)\n"
        return programs.run_python(watchdog + source, REDISLOCK_URL=own_server.url)

    return run


@pytest.fixture(params=BEGINNINGS)
def run_patched(request, run_program):
    return lambda source: run_program(BEGINNINGS[request.param] + dedent(source))


def test_calls_that_could_wait_are_refused(run_patched):
    run_patched("""
        client.init("alice", 10)
        client.once("stored", ttl=60, wait=0).run(int)
        held = client.try_lock("held")
        calls = [
            client.lock("free").acquire,
            client.lock("free", wait=1).__enter__,
            lambda: client.try_lock("free", wait=1),
            client.semaphore("free", 2).acquire,
            client.rw_lock("free").read().acquire,
            client.rw_lock("free").write().acquire,
            client.multi_lock(["free", "other"]).acquire,
            client.locked("free")(lambda: None),
            lambda: client.once("free", ttl=60).run(int),
            lambda: client.once("stored", ttl=60).run(int),
            client.once("free", ttl=60, wait=1).__enter__,
            lambda: client.change("alice", lambda account: -1, strategy="lock"),
            held.lost.wait,
        ]
        for number, call in enumerate(calls):
            try:
                call()
            except redislock.ConfigurationError as error:
                assert "eventlet" in str(error) and "gevent" in str(error)
            else:
                raise AssertionError(f"call {number} was not refused")
        held.release()
        assert client.locks() == []
    """)


def test_calls_that_never_wait_work(run_patched):
    run_patched("""
        import datetime

        def work(number):
            name = f"lock-{number}"
            with client.try_lock(name), client.semaphore("permits", 8, wait=0):
                eventlet.sleep(0.01)
                assert not client.lock(name).acquire(wait=0)
            client.locked(name, wait=0)(lambda: eventlet.sleep(0))()
            assert client.once(name, ttl=60, wait=0).run(int).ran
            assert client.once(name, ttl=60).peek().value == 0
            assert client.withdraw("alice", 1) and client.withdraw_lock("alice", 1)
            assert client.change("alice", lambda account: -1)
            no_wait = datetime.timedelta(0) if number % 2 else 0
            assert client.change("alice", lambda account: -1, strategy="lock", wait=no_wait)
            with client.reserve("alice", 5, request_id=name) as reservation:
                eventlet.sleep(0.01)
                assert reservation.confirm(1)

        client.init("alice", 100)
        list(eventlet.GreenPool().imap(work, range(8)))
        assert client.balance("alice") == 100 - 8 * 5
        assert client.locks() == []
    """)


def test_locks_are_renewed_and_their_loss_is_reported(run_patched):
    run_patched("""
        lost = []
        held = client.try_lock("report", lease=1.5, on_lost=lost.append)
        eventlet.sleep(1.6)
        held.raise_if_lost()
        client.unlock("report")
        while not lost:
            eventlet.sleep(0.01)
    """)


def test_each_green_thread_is_a_caller_whose_lock_outlasts_it(run_patched):
    run_patched("""
        from redislock import LockError

        lock = client.lock("report", wait=0, lease=1.5)

        def intrude():
            assert lock.acquire() is None
            try:
                lock.release()
            except LockError:
                return "refused"

        def hold():
            held = lock.acquire()
            assert eventlet.spawn(intrude).wait() == "refused"
            return held

        held = eventlet.spawn(hold).wait()
        assert not held.lost.wait(2)  # longer than the lease
        held.release()
    """)


def test_green_and_real_threads_exclude_each_other_from_shared_state(run_patched):
    run_patched("""
        from redislock._base.state_lock import state_lock
        from redislock._base.waiters import find_unpatched

        real_sleep = eventlet.patcher.original("time").sleep
        steps = []

        def hold():
            with state_lock:
                steps.append("real thread begins")
                real_sleep(0.1)
                steps.append("real thread ends")

        find_unpatched("start_new_thread")(hold, ())
        while not steps:
            real_sleep(0.001)
        with state_lock:
            assert len(steps) == 2
    """)


def test_signal_ends_a_wait_for_a_rate_limit(run_patched):
    run_patched("""
        import signal

        limit = client.rate_limit("mails", 1, per=3600, burst=0)
        limit.acquire()
        signal.signal(signal.SIGALRM, lambda *_: sys.exit())
        signal.setitimer(signal.ITIMER_REAL, 0.1)
        eventlet.spawn(limit.wait).wait()
    """)


def test_asyncio_client_may_wait(run_patched):
    run_patched("""
        import asyncio, redislock.asyncio

        async def main():
            async with redislock.asyncio.Client() as client, client.lock("report"), client.once("a", ttl=60):
                pass

        asyncio.run(main())
    """)


def test_calls_that_retry_do_not_wait_for_each_other(run_patched):
    run_patched("""
        def add(value):
            eventlet.sleep(0.001)
            return (value or 0) + 1

        visits = redislock.Client(max_contenders=1).entity("visits")
        list(eventlet.GreenPool().imap(lambda _: visits.update(add), range(8)))
        assert visits.get().value == 8
    """)


def test_import_of_eventlet_changes_nothing(run_program):
    run_program(f"import eventlet\n{IMPORT}with client.lock('report'): client.once('a', ttl=60).run(int)")
