"""`check_strategy` and `check_bank` fail, and do not hang, if a function forgets to release its lock."""

import asyncio
import os
import signal
import threading
import time

import pytest
from shared.examples.own_bank import Bank
from shared.processes import programs
from shared.processes.nested_pytest import run_pytest

from redislock import testing
from redislock.demos.bank import check_bank, check_bank_async

TIMEOUT = 0.3
STUCK = r"no call has ended for 0\.3 s\D+ 3\b.*timeout="


class RecordingBank(Bank):
    """Records which methods the check has called."""

    def __init__(self):
        super().__init__()
        self.calls = []

    def init(self, user, balance):
        self.calls.append("init")
        super().init(user, balance)

    def balance(self, user):
        self.calls.append("balance")
        return super().balance(user)

    def delete(self, _user):
        self.calls.append("delete")


@pytest.fixture
def bank():
    return RecordingBank()


def run_check(name, function, bank):
    if name == "check_strategy":
        return testing.check_strategy(function, bank=bank, users=3, timeout=TIMEOUT)
    return check_bank(function, function, bank=bank, concurrency=3, timeout=TIMEOUT)


def run_async_check(name, function, bank):
    if name == "check_strategy":
        return testing.check_strategy_async(function, bank=bank, users=3, timeout=TIMEOUT)
    return check_bank_async(function, function, bank=bank, concurrency=3, timeout=TIMEOUT)


each_check = pytest.mark.parametrize("name", ["check_strategy", "check_bank"])


@each_check
def test_stuck_threads_start_no_further_call(name, bank):
    released = threading.Event()
    callers = []

    def pay(_user, _amount):
        if threading.current_thread() is not threading.main_thread():  # `check_strategy` first calls it here
            callers.append(threading.current_thread())
            released.wait(60)
        return True

    with pytest.raises(AssertionError, match=STUCK) as caught:
        run_check(name, pay, bank)
    released.set()
    for each in callers:
        each.join()
    assert "threads keep running" in str(caught.value)
    assert len(callers) == 3
    assert bank.calls[-1] == "init"


@each_check
@pytest.mark.parametrize("loop", ["new", "running"])
def test_stuck_tasks_are_cancelled(name, loop, bank):
    lock = asyncio.Lock()
    cancelled = []

    async def pay(_user, _amount):
        try:
            return await lock.acquire()
        except asyncio.CancelledError:
            cancelled.append(1)
            raise

    with pytest.raises(AssertionError, match=STUCK) as caught:
        run_check(name, pay, bank) if loop == "new" else asyncio.run(run_async_check(name, pay, bank))
    assert "threads" not in str(caught.value)
    assert len(cancelled) == 3
    assert bank.calls[-1] == "init"


def test_task_whose_cleanup_is_stuck_is_cancelled_again(bank):
    async def pay(_user, _amount):
        try:
            await asyncio.sleep(600)
        finally:
            await asyncio.sleep(600)

    with pytest.raises(AssertionError, match=STUCK):
        run_check("check_strategy", pay, bank)


def test_exception_that_left_the_lock_held_is_raised(bank):
    lock = asyncio.Lock()

    async def pay(_user, _amount):
        await lock.acquire()
        await asyncio.sleep(0)
        raise AssertionError("the user's own check")

    with pytest.raises(AssertionError, match="the user's own check"):
        run_check("check_strategy", pay, bank)
    assert bank.calls[-1] == "init"


@pytest.mark.parametrize("callers", ["threads", "tasks"])
def test_calls_may_wait_longer_than_the_timeout_while_others_end(callers, bank):
    lock, async_lock = threading.Lock(), asyncio.Lock()

    def pay(user, amount):
        with lock:
            time.sleep(0.02)
            return bank.withdraw(user, amount)

    async def pay_async(user, amount):
        async with async_lock:
            await asyncio.sleep(0.02)
            return bank.withdraw(user, amount)

    function = pay if callers == "threads" else pay_async
    report = testing.check_strategy(function, bank=bank, users=50, duration=0.01, timeout=0.5)
    assert report.latency.max > 0.5


def test_pauses_of_the_whole_process_are_no_failure():
    program = programs.start_python("""
        import time, redislock
        from redislock.testing import check_strategy

        def pay(user, amount):
            print(flush=True)
            for _ in range(10):
                time.sleep(0.001)
            return client.withdraw_lua(user, amount)

        client = redislock.Client("memory://")
        check_strategy(pay, bank=client, users=1, duration=0.5, timeout=0.5)
    """)
    for _ in range(3):
        program.stdout.readline()
    for _ in range(2):
        os.kill(program.pid, signal.SIGSTOP)
        time.sleep(0.7)
        os.kill(program.pid, signal.SIGCONT)
        time.sleep(0.002)  # enough to check the timeout, but not to end the call
    programs.finish(program)


async def test_cancelled_check_ends_and_leaves_its_account(bank):
    """Ctrl-C and pytest-timeout cancel the check. Its calls may be stuck, and so may their cleanup."""
    has_started = asyncio.Event()

    async def pay(_user, _amount):
        has_started.set()
        try:
            await asyncio.sleep(600)
        finally:
            await asyncio.sleep(600)

    check = asyncio.create_task(testing.check_strategy_async(pay, bank=bank, timeout=TIMEOUT))
    await has_started.wait()
    check.cancel()
    with pytest.raises(asyncio.CancelledError):
        await check
    assert bank.calls == ["init"]


def test_second_ctrl_c_ends_the_wait_and_leaves_the_account():
    printed = programs.run_python("""
        import os, signal, threading, time, redislock
        from redislock.testing import check_strategy

        def pay(user, amount):
            while threading.current_thread() is not threading.main_thread():
                os.kill(os.getpid(), signal.SIGINT)
                time.sleep(0.2)
            return True

        def interrupt(*_):
            signal.signal(signal.SIGINT, next_handlers.pop(0))
            raise KeyboardInterrupt

        client = redislock.Client("memory://")
        next_handlers = [interrupt, signal.SIG_IGN]
        signal.signal(signal.SIGINT, interrupt)
        try:
            check_strategy(pay, bank=client, users=1, timeout=600)
        except KeyboardInterrupt:
            print(len(list(client.accounts())))
    """)
    assert printed == "1\n"


# --- real locks


FORGETS_RELEASE = """
import pytest


def test_forgets_release(check_strategy, redislock_client):
    client = redislock_client

    def pay(user, amount):
        lock = client.lock(user)
        lock.acquire()
        if client.balance(user) < amount:
            return False
        client.withdraw(user, amount)
        lock.release()
        return True

    check_strategy(pay, duration=60, timeout=1)


def test_later(check_strategy, redislock_client):
    check_strategy(redislock_client.withdraw_lock, duration=0.05)
"""


@pytest.mark.parametrize(
    "start", ["", "from gevent import monkey; monkey.patch_all()"], ids=["threads", "gevent"]
)
def test_later_test_passes_and_pytest_exits(start, tmp_path):
    if start:
        programs.skip_without("gevent")
    (tmp_path / "test_shop.py").write_text(start + FORGETS_RELEASE, encoding="utf-8")
    result = run_pytest("test_shop.py", cwd=tmp_path)
    result.assert_outcomes(failed=1, passed=1)
    result.stdout.fnmatch_lines(["E * AssertionError: no call has ended for 1 s*"])
    assert result.ret == pytest.ExitCode.TESTS_FAILED


def test_exception_of_pytest_timeout_is_raised(tmp_path):
    """The signal of pytest-timeout arrives while the calls are stuck, but before the check has noticed it."""
    source = """
import os, signal, threading, pytest, redislock
from redislock.testing import check_strategy

@pytest.mark.timeout(600)
def test_stuck():
    def pay(user, amount):
        if threading.current_thread() is not threading.main_thread():
            os.kill(os.getpid(), signal.SIGALRM)
            threading.Event().wait()
        return True

    check_strategy(pay, bank=redislock.Client("memory://"), users=1, timeout=0.5)
"""
    (tmp_path / "test_shop.py").write_text(source, encoding="utf-8")
    result = run_pytest("-p", "pytest_timeout", "test_shop.py", cwd=tmp_path)
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["E * Failed: Timeout*"])


@pytest.mark.parametrize("has_failed", [False, True])
def test_ctrl_c_is_raised(has_failed):
    """Ctrl-C also counts after a call has failed, because pytest would otherwise run the next tests."""
    printed = programs.run_python(f"""
        import os, signal, threading, time, redislock
        from redislock.testing import check_strategy
        both_run = threading.Barrier(2)

        def pay(user, amount):
            if threading.current_thread() is threading.main_thread():
                return True
            if both_run.wait() == 0:
                assert not {has_failed}
            else:
                time.sleep(0.05)
                os.kill(os.getpid(), signal.SIGINT)
            threading.Event().wait()

        try:
            check_strategy(pay, bank=redislock.Client("memory://"), users=2, timeout=0.5)
        except KeyboardInterrupt:
            print("ended")
    """)
    assert printed == "ended\n"


class Table:
    """Balances in PostgreSQL. `pay` forgets to end its transaction if it refuses."""

    def __init__(self, connect):
        self._connect = connect
        self._admin = connect(autocommit=True)
        self._admin.execute("CREATE TABLE balances (name text PRIMARY KEY, balance bigint)")
        self._admin.execute("SET lock_timeout = '20s'")
        self._local = threading.local()

    def init(self, user, balance):
        self._admin.execute("INSERT INTO balances VALUES (%s, %s)", [user, balance])

    def balance(self, user):
        return self._admin.execute("SELECT balance FROM balances WHERE name = %s", [user]).fetchone()[0]

    def delete(self, user):
        self._admin.execute("DELETE FROM balances WHERE name = %s", [user])

    def pay(self, user, amount):
        if not hasattr(self._local, "connection"):
            self._local.connection = self._connect()
        connection = self._local.connection
        [left] = connection.execute(
            "SELECT balance FROM balances WHERE name = %s FOR UPDATE", [user]
        ).fetchone()
        if left < amount:
            return False
        connection.execute("UPDATE balances SET balance = %s WHERE name = %s", [left - amount, user])
        connection.commit()
        return True


@pytest.mark.parametrize("database", ["postgresql"], indirect=True)
def test_row_lock_without_a_rollback(database):
    import psycopg

    connections = []

    def connect(**options):
        connections.append(psycopg.connect(database, **options))
        return connections[-1]

    table = Table(connect)
    threads_before = set(threading.enumerate())
    with pytest.raises(AssertionError, match="no call has ended"):
        testing.check_strategy(table.pay, bank=table, users=2, duration=60, timeout=1)
    others = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = current_database()"
    connections[0].execute(f"{others} AND pid <> pg_backend_pid()")
    for each in set(threading.enumerate()) - threads_before:
        each.join(30)
    for each in connections:
        each.close()
