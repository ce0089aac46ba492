"""The checks name the likely cause: a lost lock, something that was left open, or unknown outcomes."""

import asyncio
import functools
import itertools
import sys
import threading
import uuid

import pytest
import redis
from shared.examples.own_bank import Bank
from shared.processes import programs
from shared.timing.waiting import wait_until

import redislock
import redislock.asyncio
from redislock import testing

pytestmark = pytest.mark.gate


@pytest.fixture
def client(server, user):
    with redislock.Client(server.url, prefix=user) as client:
        yield client


def test_lost_lock_is_named(client, server, user):
    def pay(account, amount):
        with locks.lock(user):
            raw.delete(user)
            return client.withdraw(account, amount)

    with (
        redislock.Client(server.url) as locks,  # with the default prefix, a lock's name is its key
        redis.Redis.from_url(server.url) as raw,
        pytest.raises(testing.LostMoneyError) as caught,
    ):
        testing.check_strategy(pay, bank=client, users=1, duration=0.01)
    assert str(caught.value).startswith(f"likely cause: the lock '{user}' was lost")


def test_lost_update_without_a_lock_has_no_likely_cause(client):
    with pytest.raises(testing.LostMoneyError) as caught:
        testing.check_strategy(lambda *_: True, bank=client, duration=0.01)
    assert "likely cause" not in str(caught.value)


# --- locks that are still held


def test_lock_that_is_never_released_gets_a_warning(client, user):
    def pay(account, amount):
        return bool(client.lock(f"{user}:{account}").acquire(wait=0.001) and client.withdraw(account, amount))

    with pytest.warns(RuntimeWarning, match=f"still held: '{user}:check-") as caught:
        report = testing.check_strategy(pay, bank=client, duration=0.01)
    [warning] = caught
    assert warning.filename == __file__
    assert report.notes == (str(warning.message),)


@pytest.mark.parametrize("loop", ["new", "running"])
def test_lock_of_a_coroutine_gets_the_warning(loop, client, server, user):
    other = redislock.asyncio.Client(server.url, prefix=user)

    async def pay(account, amount):
        held = await other.lock(f"{user}:{account}").acquire(wait=0.001)
        return bool(held and await other.withdraw(account, amount))

    def check():
        if loop == "new":
            return testing.check_strategy(pay, bank=client, duration=0.01)
        return asyncio.run(testing.check_strategy_async(pay, bank=client, duration=0.01))

    with pytest.warns(RuntimeWarning, match=f"still held: '{user}:check-"):
        check()
    asyncio.run(other.aclose())


def test_released_locks_and_earlier_ones_get_no_warning(client, user):
    def pay(account, amount):
        with client.lock(f"{user}:{account}"):
            return client.withdraw(account, amount)

    with client.lock(user):
        assert testing.check_strategy(pay, bank=client, duration=0.01).notes == ()


# --- reservations that are left open


@pytest.mark.parametrize("check", ["check_strategy", "check_strategy_async"])
def test_forgotten_confirm_gets_a_warning(client, check):
    def pay(account, amount):
        return bool(client.reserve(account, amount, uuid.uuid4(), hold=600))

    def run():
        if check == "check_strategy":
            return testing.check_strategy(pay, bank=client, duration=0.01)
        in_thread = functools.partial(asyncio.to_thread, pay)
        return asyncio.run(testing.check_strategy_async(in_thread, bank=client, duration=0.01))

    with pytest.warns(RuntimeWarning, match="reservations were left open.*confirm") as caught:
        report = run()
    [warning] = caught
    assert f"open: {report.ok:,}." in str(warning.message)
    assert report.notes == (str(warning.message),)


def test_confirmed_reservations_get_no_warning(client):
    def pay(account, amount):
        reservation = client.reserve(account, amount, uuid.uuid4(), hold=600)
        return bool(reservation and reservation.confirm())

    assert testing.check_strategy(pay, bank=client, duration=0.01).notes == ()


# --- unknown outcomes


def raise_in_most_calls(withdraw, error):
    calls = itertools.count()

    def pay(account, amount):
        return withdraw(account, amount, None if next(calls) % 8 == 1 else error)

    return pay


def test_function_that_mostly_raises_after_its_write_gets_a_warning(client):
    def withdraw(account, amount, error):
        result = client.withdraw(account, amount)
        if error:
            raise error
        return result

    pay = raise_in_most_calls(withdraw, KeyError)
    with pytest.warns(RuntimeWarning, match="has checked little.*KeyError") as caught:
        report = testing.check_strategy(pay, bank=client, duration=0.1)
    [warning] = caught
    assert f"{report.raised:,} of {report.raised + report.ok + report.refused:,} calls" in str(
        warning.message
    )
    assert warning.filename == __file__


def test_errors_with_a_known_outcome_get_no_warning(client):
    def withdraw(account, amount, error):
        if error:
            raise error("not today")
        return client.withdraw(account, amount)

    pay = raise_in_most_calls(withdraw, redislock.ClosedError)
    report = testing.check_strategy(pay, bank=client, duration=0.1)
    assert report.raised > report.ok + report.refused
    assert report.notes == ()


# --- a bank that hangs


FORGETS_COMMIT = """
import sqlite3
from redislock.demos.bank import check_bank
from redislock.testing import check_strategy

def connect(**options):
    return sqlite3.connect("bank.db", timeout=600, check_same_thread=False, **options)

admin, connection = connect(isolation_level=None), connect()
admin.execute("CREATE TABLE balances (name, balance)")

class Bank:
    def init(self, user, balance):
        admin.execute("INSERT INTO balances VALUES (?, ?)", [user, balance])

    def balance(self, user):
        return admin.execute("SELECT balance FROM balances WHERE name = ?", [user]).fetchone()[0]

    def delete(self, user):
        admin.execute("DELETE FROM balances WHERE name = ?", [user])

def pay(user, amount):
    connection.execute("UPDATE balances SET balance = balance - ? WHERE name = ?", [amount, user])
    return True

def test_it():
"""
# Lets the check continue and fail, so that no worker of pytest-xdist is left behind.
ENDS_WHEN_SEEN = """
import os
from redislock._base.waiters import find_unpatched

def roll_back():
    while not os.path.exists("seen"):
        os.system("sleep 0.02")  # gevent does not patch this
    connection.close()

find_unpatched("start_new_thread")(roll_back, ())
"""
STRATEGY = "check_strategy(pay, bank=Bank(), timeout=1)"


@pytest.mark.ci
@pytest.mark.parametrize(
    ("start", "check", "arguments"),
    [
        ("", STRATEGY, []),
        ("", STRATEGY, ["-p", "xdist", "-n1"]),
        ("from gevent import monkey; monkey.patch_all()", STRATEGY, []),
        ("", "check_bank(pay, pay, bank=Bank(), concurrency=1, timeout=1)", []),
    ],
    ids=["threads", "xdist", "gevent", "check_bank"],
)
def test_forgotten_commit_is_printed_while_pytest_still_hangs(start, check, arguments, tmp_path):
    if start or arguments:
        programs.skip_without("gevent" if start else "xdist")
    source = f"{start}\n{ENDS_WHEN_SEEN}\n{FORGETS_COMMIT}    {check}\n"
    (tmp_path / "test_shop.py").write_text(source, encoding="utf-8")
    command = [sys.executable, "-m", "pytest", "-p", "redislock", *arguments]
    program = programs.start(command, cwd=tmp_path, PYTEST_DISABLE_PLUGIN_AUTOLOAD="1")
    line = next(line for line in program.stderr if line.startswith("redislock:"))
    assert "for 1 s" in line
    assert "commit or roll back" in line
    (tmp_path / "seen").touch()
    programs.finish(program, pytest.ExitCode.TESTS_FAILED)


def test_slow_bank_stays_in_its_thread_and_passes(capfd, monkeypatch):
    monkeypatch.setattr("pytest_redislock._uncaptured_stderr", [])  # as without pytest
    threads, printed = set(), []

    class SlowBank(Bank):
        def delete(self, _user):
            threads.add(threading.current_thread())
            wait_until(lambda: printed.append(capfd.readouterr().err) or "bank.delete" in "".join(printed))

    bank = SlowBank()
    assert testing.check_strategy(bank.withdraw, bank=bank, duration=0.01, timeout=0.7).ok
    assert threads == {threading.current_thread()}
