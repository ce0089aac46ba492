"""`check_bank`: the plan of the bank, executed with any callables."""

import asyncio
import itertools
import threading
import time

import pytest
import redis
from shared.examples.bank_plans import EXPECTED_BALANCES, SMALL
from shared.examples.doc_snippets import last_snippet
from shared.examples.web_application import serve

import redislock
import redislock.asyncio
from redislock.demos.bank import BankFailedError, check_bank, check_bank_async
from redislock.demos.bank._plan import Batch, Plan, PlannedUser

pytestmark = pytest.mark.usefixtures("clean_environment")


class Bank:
    """Balances in a dict, with or without a lock."""

    def __init__(self, *, safe):
        self.accounts = {}
        self._lock = threading.Lock() if safe else None

    def init(self, user, balance):
        self.accounts[user] = balance

    def balance(self, user):
        return self.accounts.get(user)

    def delete(self, user):
        del self.accounts[user]

    def deposit(self, user, amount):
        if self._lock is None:
            self._change(user, amount)
        else:
            with self._lock:
                self._change(user, amount)

    def withdraw(self, user, amount):
        self.deposit(user, -amount)
        return True

    def transfer(self, source, target, amount):
        self.withdraw(source, amount)
        self.deposit(target, amount)

    def _change(self, user, amount):
        balance = self.accounts[user]
        time.sleep(0)  # lets other threads run
        self.accounts[user] = balance + amount


@pytest.fixture
def own_bank():
    return Bank(safe=True)


def test_correct_callables_pass(own_bank):
    report = check_bank(own_bank.withdraw, own_bank.deposit, bank=own_bank)
    assert report
    assert report.operations == 900  # without a function for transfers, they are withdrawals and deposits
    assert {each.planned.name: each.actual for each in report.users} == EXPECTED_BALANCES
    assert own_bank.accounts == {}
    report = check_bank(own_bank.withdraw, own_bank.deposit, transfer=own_bank.transfer, bank=own_bank)
    assert report.operations == 750


def test_fixed_names_are_those_of_the_plan_and_never_deleted(own_bank):
    own_bank.init("1", 7)
    own_bank.init("customer", 8)
    options = {"bank": own_bank, "fixed_names": True, "plan": SMALL}
    for _ in range(2):  # the balances are overwritten
        assert check_bank(own_bank.withdraw, own_bank.deposit, transfer=own_bank.transfer, **options)
        assert own_bank.accounts == {**EXPECTED_BALANCES, "customer": 8}

    async def withdraw(user, amount):
        await asyncio.sleep(0)
        return own_bank.withdraw(user, amount)

    async def deposit(user, amount):
        own_bank.deposit(user, amount)

    assert asyncio.run(check_bank_async(withdraw, deposit, **options))
    assert own_bank.accounts == {**EXPECTED_BALANCES, "customer": 8}


def test_transfer_that_loses_money_fails(own_bank):

    def lose(source, target, amount):
        return own_bank.withdraw(source, amount)

    with pytest.raises(BankFailedError, match="total: 3,450, not 3,750"):
        check_bank(own_bank.withdraw, own_bank.deposit, transfer=lose, bank=own_bank)


def test_callable_that_loses_updates_fails():
    own_bank = Bank(safe=False)

    def slow_withdraw(user, amount):
        balance = own_bank.accounts[user]
        time.sleep(0.0005)
        own_bank.accounts[user] = balance - amount

    with pytest.raises(BankFailedError, match="updates were lost") as caught:
        check_bank(slow_withdraw, own_bank.deposit, bank=own_bank)
    assert caught.value.report.ok == 900


@pytest.mark.parametrize("options", [{}, {"balance_key": "{shop}:{user}:credit"}])
def test_client_methods(cluster, user, options):
    with redislock.Client(cluster.url, prefix=user, **options) as client:
        report = check_bank(
            client.withdraw_lua, client.deposit, transfer=client.transfer, bank=client, plan=SMALL
        )
    assert report.name == "Client.withdraw_lua"


def test_coroutine_functions(server, user):
    with redislock.Client(server.url, prefix=user) as bank_client:
        client = redislock.asyncio.Client(server.url, prefix=user)

        async def run_check():
            async with client:
                return await check_bank_async(
                    client.withdraw_lua,
                    client.deposit,
                    transfer=client.transfer,
                    bank=bank_client,
                    concurrency=64,
                )

        assert asyncio.run(run_check()).overlap > 1
        with pytest.raises(BankFailedError):
            check_bank(client.withdraw_naive, client.deposit_naive, bank=bank_client, concurrency=64)


def test_callable_that_raises_fails(own_bank):

    def fail(user, amount):
        raise OSError("no")

    with pytest.raises(BankFailedError, match="OSError, 400 times: no") as caught:
        check_bank(fail, own_bank.deposit, bank=own_bank)
    assert (caught.value.report.unknown, caught.value.report.lost) == (400, 0)


@pytest.mark.parametrize("callers", ["threads", "tasks"])
def test_plan_may_take_longer_than_the_timeout(callers, own_bank):
    row_lock, async_row_lock = threading.Lock(), asyncio.Lock()

    def deposit(user, amount):
        with row_lock:
            time.sleep(0.02)
            own_bank.deposit(user, amount)

    async def deposit_async(user, amount):
        async with async_row_lock:
            await asyncio.sleep(0.02)
            own_bank.deposit(user, amount)

    function = deposit if callers == "threads" else deposit_async
    plan = Plan((PlannedUser("1", 0, (Batch(50, 1),)),))
    assert check_bank(function, function, bank=own_bank, plan=plan, concurrency=2, timeout=0.8).elapsed > 0.8


@pytest.mark.parametrize(
    ("applied", "verdict"),
    [(7, "the balances match the operations that ran$"), (5, "user 1 has 6 too little; updates were lost$")],
)
def test_plan_without_progress_is_judged_by_the_operations_that_ran(applied, verdict, own_bank, server, user):
    """After three deposits, each call reports a conflict."""
    with redislock.Client(server.url, prefix=user, lock_wait=0) as client:
        client.init("ann", 1)
        with redis.Redis.from_url(server.url) as raw:
            raw.set(client.keys("ann")["lock"], "another holder", ex=600)
        busy = client.withdraw_lock("ann", 1)
    turns = itertools.count()

    async def deposit(user, _amount):
        if next(turns) < 3:
            return own_bank.deposit(user, applied)
        await asyncio.sleep(0.001)
        return busy

    plan = Plan((PlannedUser("1", 0, (Batch(50, 7),)),))
    with pytest.raises(BankFailedError, match=verdict) as caught:
        check_bank(deposit, deposit, bank=own_bank, plan=plan, timeout=0.7)
    assert "ended early after 3 of 50 operations" in str(caught.value)
    assert "timeout of 0.7 s" in str(caught.value)
    assert "350" not in str(caught.value)  # the balance after the whole plan


def test_concurrency_of_one_proves_nothing():
    own_bank = Bank(safe=False)
    with pytest.raises(BankFailedError, match="no race occurred in 5 runs"):
        check_bank(own_bank.withdraw, own_bank.deposit, bank=own_bank, concurrency=1, plan=SMALL)


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"withdraw": 3}, "withdraw must be a callable"),
        ({"transfer": 3}, "transfer must be a callable"),
        ({"transfer": asyncio.sleep}, "coroutine functions, or none"),
        ({"plan": {}}, "plan must be a Plan"),
        ({"concurrency": 0}, "concurrency must be from 1"),
        ({"concurrency": 2.0}, "concurrency must be an int"),
        ({"timeout": 0}, "timeout must be a number of seconds above 0"),
    ],
)
def test_invalid_arguments_of_check_bank(options, expected, own_bank):
    with pytest.raises((TypeError, ValueError), match=expected):
        check_bank(
            **{"withdraw": own_bank.withdraw, "deposit": own_bank.deposit, "bank": own_bank, **options}
        )


@pytest.mark.ci
def test_snippet_for_a_service(server, user):
    pytest.importorskip("uvicorn")
    service, namespace = last_snippet("locust.md"), {}
    # A short plan, because HTTP is slow.
    namespace["plan"] = Plan((PlannedUser("1", 1000, (Batch(30, 1),), (Batch(30, 2),)),))
    service = service.replace("fixed_names=True", "fixed_names=True, plan=plan")
    with serve("demo_app", REDISLOCK_URL=server.url, REDISLOCK_PREFIX=user) as url:
        service = service.replace("http://localhost:8000", url)
        exec(service, namespace)
        namespace["test_service_loses_no_updates"]()
        exec(service.replace("/withdraw", "/withdraw_naive"), namespace)
        with pytest.raises(BankFailedError, match="updates were lost"):
            namespace["test_service_loses_no_updates"]()
