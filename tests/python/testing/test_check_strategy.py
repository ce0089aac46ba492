"""`redislock.testing.check_strategy`: which losses it finds, and when it reports that nothing was proven."""

import asyncio
import collections
import decimal
import pickle
import threading
import time

import pytest
import redis
from shared.examples.own_bank import Bank
from shared.processes.programs import python, run, run_python
from shared.timing.counted_clock import counted_clock  # noqa: F401 - a fixture for all tests

import redislock
import redislock.asyncio
from redislock import testing
from redislock.testing import LostMoneyError

pytestmark = pytest.mark.threads

SHORT = {"users": 4, "duration": 0.15}


@pytest.fixture
def bank(redislock_server):
    with redislock.Client(redislock_server.url, timeout=30) as client:
        yield client


@pytest.fixture
def own_bank():
    return Bank()


@pytest.mark.parametrize("strategy", ["lua", "lock", "watch"])
def test_safe_strategies_pass(check_strategy, bank, strategy):
    report = check_strategy(getattr(bank, f"withdraw_{strategy}"), bank=bank, users=16, duration=0.3)
    assert report.consistency.passed
    assert report.withdrawn == report.deducted == 3 * report.ok > 0
    assert report.raised == 0
    assert report.latency.count == report.ok
    assert report.name == f"Client.withdraw_{strategy}"
    assert str(report).startswith(f"{report.name}: consistency check: passed; 16 users withdrew 3 ")


def test_naive_strategy_fails(check_strategy, bank):
    with pytest.raises(AssertionError, match=r"withdraw_naive: consistency check: lost \d+") as caught:
        check_strategy(bank.withdraw_naive, bank=bank, users=8, duration=0.3)
    report = caught.value.report
    assert not report.consistency.passed
    assert report.lost == report.consistency.lost == report.withdrawn - report.deducted > 0


def test_accounts_are_deleted(bank, monkeypatch):
    testing.check_strategy(bank.withdraw_lua, bank=bank, **SHORT)
    with pytest.raises(LostMoneyError):
        testing.check_strategy(bank.withdraw_naive, bank=bank, users=8, duration=0.3)
    monkeypatch.setattr(redislock.Client, "balance", lambda *_: 1 // 0)
    with pytest.raises(ZeroDivisionError):
        testing.check_strategy(bank.withdraw_lua, bank=bank, **SHORT)
    with redis.Redis.from_url(bank.url) as raw:
        assert raw.keys("*check-*:balance") == []


@pytest.mark.parametrize("delay", [0, 0.05])
def test_callers_compete_for_the_last_money_of_each_account(own_bank, monkeypatch, delay):
    def pay(user, amount):
        withdrawn = own_bank.withdraw(user, amount)
        if withdrawn and own_bank.balance(user) < amount:
            time.sleep(delay)
        return withdrawn

    # A second passes with each account. A clock that counts calls could end the check at the first account:
    # until the last withdrawal has returned, the other callers are refused any number of times.
    monkeypatch.setattr("redislock.testing._check.monotonic", lambda: len(own_bank.balances))
    report = testing.check_strategy(pay, bank=own_bank, users=4, duration=3)
    assert report.accounts == 3
    assert report.refused >= 2 * report.users
    assert report.consistency.passed
    _trial, first, second, _last = own_bank.balances.values()
    assert first == second == 2, "an account is used until less than one withdrawal is left"


def test_tasks_that_move_in_step_compete_for_the_last_withdrawal(bank):
    async def pay(user, amount):
        if await client.balance(user) < amount:
            return False
        return await client.withdraw(user, amount, floor=-1_000_000)

    client = redislock.asyncio.Client(bank.url, timeout=30)
    with pytest.raises(LostMoneyError, match="the balance is negative"):
        testing.check_strategy(pay, bank=bank, duration=0.2)
    asyncio.run(client.aclose())


@pytest.mark.parametrize("is_correct", [False, True])
def test_slow_users_compete_for_the_last_withdrawal_after_the_time_is_over(own_bank, is_correct):
    all_have_read = threading.Barrier(4)

    def pay(user, amount):
        if own_bank.balance(user) < amount:
            return False
        if amount == 3:  # not in the single call that shows whether this is a coroutine function
            all_have_read.wait(30)
        if is_correct:
            return own_bank.withdraw(user, amount)
        with own_bank.lock:
            own_bank.balances[user] -= amount
        return True

    options = {"bank": own_bank, "users": 4, "duration": 0.001}  # each user makes one call for each account
    if is_correct:
        report = testing.check_strategy(pay, **options)
        assert (report.accounts, report.ok, report.refused) == (2, 4 + 1, 3)
    else:
        with pytest.raises(LostMoneyError, match="the balance is negative"):
            testing.check_strategy(pay, **options)


def test_accounts_allow_many_withdrawals_and_one_in_turn(own_bank, monkeypatch):
    withdrawals = collections.Counter()

    def pay(user, amount):
        with own_bank.lock:
            is_enough = own_bank.balances[user] >= amount
            own_bank.balances[user] -= amount * is_enough
            withdrawals[user] += is_enough
        return is_enough

    monkeypatch.setattr("redislock.testing._check.monotonic", lambda: len(own_bank.balances))
    testing.check_strategy(pay, bank=own_bank, users=4, duration=5)
    _trial, *emptied, _last = withdrawals.values()
    assert emptied == [63, 1, 63, 1]


def test_withdrawal_that_returns_false_is_found(own_bank):

    def pay(user, amount):
        return own_bank.withdraw(user, amount) and not own_bank.balances[user] % 2

    with pytest.raises(AssertionError, match="missing "):
        testing.check_strategy(pay, bank=own_bank, **SHORT)


def test_callable_that_never_refuses_is_found(own_bank):

    def pay(user, amount):
        with own_bank.lock:
            own_bank.balances[user] -= amount
        return True

    with pytest.raises(AssertionError, match="the balance is negative: -"):
        testing.check_strategy(pay, bank=own_bank, **SHORT)


# --- unknown outcomes and invalid callables


def test_exception_makes_the_outcome_unknown(own_bank):
    calls = iter(range(10**9))

    def pay(user, amount):
        withdrawn = own_bank.withdraw(user, amount)
        if next(calls) % 8 == 0:
            raise OSError("no answer")
        return withdrawn

    report = testing.check_strategy(pay, bank=own_bank, users=1, duration=0.5)
    assert report.consistency.summary == f"passed, {report.raised:,} unknown"
    assert report.errors == {"OSError": {"count": report.raised, "first": "no answer"}}
    assert f"OSError, {report.raised:,} times: no answer" in str(report)


def test_redislock_errors_can_mean_that_nothing_was_applied(bank):
    calls = iter(range(10**9))

    def pay(user, amount):
        if next(calls) % 8 == 0:
            raise redislock.ClosedError("not today")
        return bank.withdraw_lua(user, amount)

    report = testing.check_strategy(pay, bank=bank, **SHORT)
    assert report.raised > 0
    assert report.consistency.summary == "passed"


def test_protocol_error_makes_the_outcome_unknown(bank):
    calls = iter(range(10**9))

    def pay(user, amount):
        result = bank.withdraw_lua(user, amount)
        if next(calls) % 8 == 0:
            raise redislock.ProtocolError("the server's answer makes no sense")
        return result

    report = testing.check_strategy(pay, bank=bank, **SHORT)
    assert report.consistency.summary == f"passed, {report.raised:,} unknown"


@pytest.mark.parametrize("result", [None, 0, 7, "ok", b"refused", 1.0])
def test_result_must_be_a_bool(result):
    with pytest.raises(TypeError, match="must return True"):
        testing.check_strategy(lambda *_: result, bank=Bank(), **SHORT)


@pytest.mark.parametrize("balance", [b"2", "2", (2,)])
def test_balance_must_be_a_number(own_bank, balance):
    own_bank.balance = lambda _user: balance
    with pytest.raises(TypeError, match=r"bank\.balance must return an int.*not .*2"):
        testing.check_strategy(own_bank.withdraw, bank=own_bank, **SHORT)


def test_balance_may_be_a_decimal(own_bank):
    own_bank.balance = lambda user: decimal.Decimal(own_bank.balances[user])
    assert testing.check_strategy(own_bank.withdraw, bank=own_bank, **SHORT).consistency.passed


def test_bank_must_not_be_async(own_bank):
    client = redislock.asyncio.Client("memory://")
    with pytest.raises(TypeError, match=r"bank\.balance must return an int.*blocking bank"):
        testing.check_strategy(client.withdraw, bank=client, **SHORT)
    asyncio.run(client.aclose())
    own_bank.balance = lambda _user: asyncio.sleep(0)
    with pytest.raises(TypeError, match=r"bank\.balance must return an int.*coroutine"):
        testing.check_strategy(own_bank.withdraw, bank=own_bank, **SHORT)


def test_check_without_a_successful_withdrawal_fails(own_bank):
    def pay(user, amount):
        raise OSError("the server is down")

    with pytest.raises(AssertionError, match=r"no withdrawal succeeded(?s:.*)the server is down"):
        testing.check_strategy(pay, bank=own_bank, users=4, duration=100)
    assert len(own_bank.balances) == 2, "one account to try the callable, and only one for the check"
    with pytest.raises(AssertionError, match="no withdrawal succeeded"):
        testing.check_strategy(lambda *_: False, bank=Bank(), **SHORT)


def test_assertion_in_the_callable_ends_the_check():
    def pay(user, amount):
        assert amount == 4, "three"
        return True

    with pytest.raises(AssertionError, match="three"):
        testing.check_strategy(pay, bank=Bank(), **SHORT)

    def fail(user, amount):
        pytest.fail("enough")

    with pytest.raises(pytest.fail.Exception, match="enough"):
        testing.check_strategy(fail, bank=Bank(), **SHORT)


def test_async_callable_that_blocks_is_refused(own_bank):

    async def pay(user, amount):
        return own_bank.withdraw(user, amount)

    with pytest.raises(AssertionError, match="blocks the event loop"):
        testing.check_strategy(pay, bank=own_bank, **SHORT)


def test_assertion_in_an_async_callable_ends_the_check():
    async def pay(user, amount):
        await asyncio.sleep(0)
        assert amount == 4, "three"

    with pytest.raises(AssertionError, match="three"):
        testing.check_strategy(pay, bank=Bank(), **SHORT)


@pytest.mark.parametrize(
    ("options", "error"),
    [
        ({"users": 0}, ValueError),
        ({"users": 1001}, ValueError),
        ({"users": True}, TypeError),
        ({"users": 2.0}, TypeError),
        ({"amount": 0}, ValueError),
        ({"amount": 2**40}, ValueError),  # with 1,000 users, the initial balance would be too large
        ({"amount": "3"}, TypeError),
        ({"duration": 0}, ValueError),
        ({"duration": float("inf")}, ValueError),
        ({"duration": float("nan")}, ValueError),
        ({"duration": "1"}, TypeError),
        ({"timeout": 0}, ValueError),
        ({"timeout": "1"}, TypeError),
        ({"fn": "withdraw"}, TypeError),
    ],
)
def test_invalid_arguments_are_refused_before_anything_starts(options, error):
    class Untouchable:
        """Has no methods, so any use would fail."""

    with pytest.raises(error, match=next(iter(options))):
        testing.check_strategy(**{"fn": lambda *_: True, "bank": Untouchable(), **options})


def test_single_user_gets_a_note(own_bank):
    report = testing.check_strategy(own_bank.withdraw, bank=own_bank, users=1, duration=0.05)
    assert report.notes == ("no conflict possible: one user",)
    assert report.notes[0] in str(report)


def test_ctrl_c_ends_the_check(redislock_server):
    code = f"""
import itertools, os, signal
from redislock import Client
from redislock.testing import check_strategy
with Client({redislock_server.url!r}) as bank:
    calls = itertools.count()

    def pay(user, amount):
        if next(calls) == 100:
            os.kill(os.getpid(), signal.SIGINT)
        return bank.withdraw_lua(user, amount)

    try:
        check_strategy(pay, bank=bank, duration=600)
    except KeyboardInterrupt:
        print("ended")
"""
    result = run(python(code))
    assert (result.stdout, result.stderr) == ("ended\n", "")


# --- module


def test_names_are_imported_lazily():
    code = "import sys, redislock.testing as t; print([n for n in sys.modules if n.startswith(t.__name__)])"
    assert run_python(code) == "['redislock.testing']\n"
    assert all(getattr(testing, name) is not None for name in testing.__all__)
    assert set(testing.__all__) <= set(dir(testing))
    with pytest.raises(AttributeError, match="nonsense"):
        testing.nonsense  # noqa: B018


def test_error_can_be_pickled(own_bank):
    with pytest.raises(LostMoneyError) as caught:
        testing.check_strategy(lambda *_: True, bank=own_bank, **SHORT)
    copy = pickle.loads(pickle.dumps(caught.value))
    assert str(copy) == str(caught.value)
    assert copy.report == caught.value.report
