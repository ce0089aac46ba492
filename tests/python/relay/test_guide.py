"""The queries and procedures of docs/how-to/changes.md."""

import contextlib
import os
import random
import re
import sqlite3
from datetime import UTC, datetime, timedelta

import pytest
from shared.examples import changes_guide as guide
from shared.relay.relay_steps import STREAM, changes, execute, finish, on_both_databases

import redislock

ROUNDS = 100 if os.environ.get("REDISLOCK_LONG") else 10


def after(seconds):
    return datetime.now(UTC) + timedelta(seconds=seconds)


class RandomCalls:
    """Calls of every kind on a few accounts, a stock and a quota."""

    def __init__(self, client):
        self._client, self._random = client, random.Random(1)
        self._users, self._stock = ["ann", "b o%41", "ü~€", "tee"], client.stock("tee")
        self._quota = client.quota("ann", 200, "day")
        self._charges, self._reservations = [("ann", "none")], [("ann", "none")]
        self.budgets = [*self._users, self._stock]

    def make(self, count):
        for _ in range(count):
            [kind] = self._random.choices(
                [self._pay, self._reserve, self._settle, self._manage], [8, 2, 5, 2]
            )
            user, other = self._random.sample(self._users, 2)
            calls = kind(user, other, self._random.randint(1, 30), self._random.randbytes(8).hex())
            call = self._random.choice(calls)
            call()
            if self._random.random() < 0.2:  # as after a lost reply
                call()

    def _pay(self, user, other, amount, key):
        client, stock = self._client, self._stock
        strategy = self._random.choice(["lua", "lock", "watch"])
        self._charges += [(user, key), (stock, key)]
        return [
            lambda: client.withdraw(user, amount, strategy=strategy, idempotency_key=key, memo="a b"),
            lambda: client.deposit(user, amount, idempotency_key=key),
            lambda: client.change(user, lambda _: -amount, idempotency_key=key),
            lambda: client.transfer(user, other, amount, idempotency_key=key),
            lambda: client.move({stock: -1, (self._quota, user): -amount}, idempotency_key=key),
            lambda: stock.order(amount, key, strategy=strategy, user=user),
            lambda: client.withdraw(stock, amount, strategy="naive"),
            lambda: stock.add(amount, key),
        ]

    def _reserve(self, user, other, _, key):
        budgets = self._random.choice([[user], [user, other], [(user, other)], [self._stock, user]])
        hold = self._random.choice([0.002, 0.002, 600])
        self._reservations.append((budgets[0], key))
        self._charges.append((budgets[0], key))
        return [lambda: self._client.reserve(dict.fromkeys(budgets, 20), key, hold=hold)]

    def _settle(self, _user, _other, amount, _key):
        budget, key = self._random.choice(self._reservations[-2:])
        charge = self._random.choice(self._charges[-6:])

        def confirm():
            with contextlib.suppress(redislock.IdempotencyMismatchError):  # confirmed with another amount
                self._client.confirm(budget, key, None if budget is self._stock else amount)

        return [
            confirm,
            lambda: self._client.cancel(budget, key),
            lambda: self._client.extend(budget, key, 600),
            lambda: self._client.refund(*charge, idempotency_key="undo"),
        ]

    def _manage(self, *_):
        client, budget = self._client, self._random.choice(self.budgets)
        end = self._random.choice([None, after(3600), after(7200), after(-1)])
        return [
            lambda: client.init(budget, 100, expires_at=end),
            lambda: [client.create(each, 200) for each in self.budgets],
            lambda: client.expire(budget, end),
            lambda: client.delete(budget),
        ]


@pytest.fixture
def without_stream(own_server):
    with redislock.Client(own_server.url, timeout=30) as client:
        yield client


def state(client, budgets):
    return {each: (guide.total_on_redis(client, each), client.expires_at(each)) for each in budgets}


def rebuild(client, database):
    guide.create_view(database)
    if database.startswith("sqlite:///"):
        connection = sqlite3.connect(database.removeprefix("sqlite:///"))
    else:
        connection = pytest.importorskip("psycopg").connect(database)
    with contextlib.closing(connection):
        return guide.function("rebuild_balances")(client, connection)


@on_both_databases
def test_table_explains_every_total_after_random_calls(bank, relay, database):
    calls = RandomCalls(bank)
    for _ in range(ROUNDS):
        calls.make(150)
        finish(relay)
        guide.check_table(database, bank, calls.budgets)
    rows = changes(database, "kind, account, request, action")
    requests = [(kind, account, key) for kind, account, key, action in rows if key and action != "refund"]
    assert len(requests) == len(set(requests))
    assert {action for *_, action in rows} >= {"lua", "lock", "watch", "naive", "move", "confirm", "refund"}


@on_both_databases
def test_client_without_the_stream_leaves_a_hole(bank, without_stream, relay, database):
    bank.init("ann", 100)
    without_stream.withdraw("ann", 7)
    bank.withdraw("ann", 10)
    bank.init("ann", 5)
    bank.delete("ann")
    finish(relay)
    assert guide.holes(database) == [("ann", -7)]


@on_both_databases
def test_total_is_right_after_a_cancellation(bank, relay, database):
    bank.init("ann", 100)
    bank.reserve("ann", 40, "job", hold=600)
    bank.withdraw("ann", 10)
    bank.cancel("ann", "job")
    finish(relay)
    assert changes(database, "amount, balance") == [(100, 100), (-10, None)]
    assert guide.totals(database) == {("account", "ann"): 90}
    assert guide.past_total(database, 2**60) == 90


@on_both_databases
def test_past_total_after_the_clock_has_stepped_back(raw, relay, database):
    for at, amount, balance in [(10, 100, 100), (50, -1, 99), (20, -2, ""), (30, -4, 93), (70, -8, 85)]:
        raw.xadd(STREAM, {"strategy": "lua", "at": at, "user": "ann", "amount": amount, "balance": balance})
    finish(relay)
    expected = {9: None, 10: 100, 20: 97, 60: 93, 70: 85}
    assert {at: guide.past_total(database, at) for at in expected} == expected
    assert guide.holes(database) == []


@on_both_databases
@pytest.mark.parametrize("has_backup", [False, True])
def test_balances_are_rebuilt(bank, relay, raw, database, has_backup):
    calls = RandomCalls(bank)
    others = ["deleted", "expired", "expiring", "reserving"]
    for name in others:
        bank.init(name, 50)
    calls.make(200)
    backup = {key: raw.dump(key) for key in raw.scan_iter()} if has_backup else {}  # with uncopied entries
    calls.make(200)
    bank.delete("deleted")
    bank.expire("expired", after(-1))
    bank.expire("expiring", after(3600))
    bank.reserve("reserving", 20, "job", hold=600)
    bank.withdraw("reserving", 1)
    expected = state(bank, calls.budgets + others)
    finish(relay)

    raw.flushall()
    for key, value in backup.items():
        raw.restore(key, 0, value)
    for _ in range(2):  # it can be repeated
        finish(relay)
        assert rebuild(bank, database) == []
        assert state(bank, expected) == expected
    assert bank.balance("reserving") == 49
    guide.check_table(database, bank, expected)


@on_both_databases
def test_existing_balances_are_recorded(bank, without_stream, relay, raw, database):
    without_stream.init("ann", 100)
    without_stream.init("coupon", 5, expires_at=after(3600))
    without_stream.stock("tee").set(3)
    without_stream.init("reserving", 50)
    without_stream.reserve("reserving", 20, "job", hold=600)
    expected = state(bank, ["ann", "coupon", bank.stock("tee")])
    guide.function("record_balances")(bank, ["tee"])
    assert state(bank, expected) == expected
    finish(relay)
    raw.flushall()
    assert rebuild(bank, database) == ["reserving"]
    assert state(bank, expected) == expected


@on_both_databases
def test_deleting_old_rows_keeps_totals_and_expiry(bank, relay, raw, database):
    bank.init("idle", 100, expires_at=after(3600))
    for _ in range(3):
        bank.withdraw("idle", 1)
    calls = RandomCalls(bank)
    calls.make(400)
    finish(relay)
    expected = state(bank, [*calls.budgets, "idle"])
    times = [at for (at,) in changes(database, "at")]
    for limit in (times[len(times) // 2], times[-1] + 1):
        guide.delete_old_rows(database, limit)
        guide.check_table(database, bank, expected)
        assert [at for (at,) in changes(database, "at") if at >= limit] == [at for at in times if at >= limit]
    rows = changes(database, "account, balance")
    assert [balance for account, balance in rows if account == "idle"] == [None, 97]
    raw.flushall()
    assert rebuild(bank, database) == []
    assert state(bank, expected) == expected


@on_both_databases
def test_deleting_old_rows_after_the_clock_has_stepped_back(raw, relay, database):
    for at, amount, balance in [(5, 101, 101), (10, -1, 100), (50, -1, 99), (20, -2, 97), (30, -4, 93)]:
        raw.xadd(STREAM, {"strategy": "lua", "at": at, "user": "ann", "amount": amount, "balance": balance})
    finish(relay)
    guide.delete_old_rows(database, 40)
    assert guide.holes(database) == []
    assert changes(database, "at") == [(10,), (50,), (20,), (30,)]


def test_deleting_a_person_keeps_a_stock_of_the_same_name(bank, relay, database):
    bank.init("ann", 100)
    bank.stock("ann").set(3)
    finish(relay)
    execute(database, guide.DELETE_PERSON)
    assert guide.totals(database) == {("stock", "ann"): 3}


def test_retired_stream_is_no_longer_used(bank, relay, raw, cli):
    bank.init("ann", 100)
    assert relay.drain(30)
    assert "up to date" in cli("health")
    [command] = re.findall(r"`redis-cli (DEL .*?)`", guide.PAGE)
    raw.execute_command(*command.split())
    cli("deposit", "ann", 1)
    assert not raw.exists(STREAM)
    assert "relay" not in cli("health")
