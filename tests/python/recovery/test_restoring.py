"""What clients see when Redis has lost data, and when they wait for the database."""

import asyncio
import time
from datetime import UTC, datetime, timedelta

import pytest
from shared.recovery.relay_steps import STREAM, agree, contents, crash, finish, go_back, on_both_databases
from shared.servers.sql_query import query
from shared.timing.waiting import in_background, wait_until

import redislock
import redislock.asyncio


@pytest.fixture
def lose_everything(relay, raw):
    """Copy all changes, empty the server, and restore it."""

    def lose():
        finish(relay)
        assert agree(relay)
        raw.flushall()
        finish(relay)

    return lose


def test_partial_refund_of_a_sale_is_restored(bank, lose_everything, ann_has_100):
    bank.init("bob", 0)
    bank.init("fees", 0)
    half = {"ann": 50, "bob": 45, "fees": 5}
    assert bank.move({"ann": -100, "bob": 90, "fees": 10}, idempotency_key="sale")
    assert bank.refund("ann", "sale", half, idempotency_key="half")
    lose_everything()
    assert bank.refund("ann", "sale", half, idempotency_key="half").replayed
    assert bank.refund("ann", "sale").amounts == {"ann": 50, "bob": -45, "fees": -5}
    assert [bank.reservations(name).balance for name in half] == [100, 0, 0]


@on_both_databases
def test_everything_about_accounts_is_restored(bank, lose_everything, ann_has_100):
    bank.init("{bank}:bob", -7)
    bank.init("eve", 1)
    bank.delete("eve")
    withdrawn = bank.withdraw("ann", 30, idempotency_key="w")
    moved = bank.move({"ann": -3, "{bank}:bob": 3}, idempotency_key="m")
    bank.reserve("ann", 10, "open", hold=100)
    bank.reserve("ann", 11, "extended", hold=50)
    bank.extend("ann", "extended", 1000)
    bank.reserve("ann", 12, "cancelled").cancel()
    confirmed = bank.reserve("ann", 13, "confirmed").confirm(6)
    before = bank.reservations("ann")
    lose_everything()
    assert bank.balance("ann") == 40
    assert bank.balance("{bank}:bob") == -4
    assert bank.balance("eve") is None
    assert [each.id for each in bank.reservations("ann")] == ["open", "extended"]
    for old, new in zip(before, bank.reservations("ann"), strict=True):
        assert old.expires_in - 30 < new.expires_in <= old.expires_in
    again = bank.withdraw("ann", 30, idempotency_key="w")
    assert (again.replayed, again.balance) == (True, withdrawn.balance)
    assert bank.move({"ann": -3, "{bank}:bob": 3}, idempotency_key="m").balances == moved.balances
    assert bank.confirm("ann", "confirmed", 6).balance == confirmed.balance
    assert bank.confirm("ann", "cancelled").status == "missing"
    assert bank.confirm("ann", "open")
    assert bank.cancel("ann", "extended").balance == 51
    assert [(each.amount, each.strategy) for each in bank.history("ann")] == [(-10, "confirm")]


@pytest.mark.ci
def test_everything_about_quotas_and_expiring_accounts_is_restored(bank, raw, lose_everything):
    quota = bank.quota("calls", 1000)
    bank.init("coupon", 20, expires_at=datetime.now(UTC) + timedelta(hours=1))
    bank.init("paid", 100)
    bank.init("short", 5, expires_at=datetime.now(UTC) + timedelta(seconds=1))
    budgets = {quota: 15, ("coupon", "paid"): 15}
    bank.reserve(budgets, "charged").confirm(12)
    bank.reserve(budgets, "open", hold=100)
    bank.reserve((quota, "paid"), 10, "refundable").confirm()
    quota.acquire(50)

    def state():
        found = [bank.outcome(each, name) for each in (quota, "paid") for name in ("charged", "open")]
        states = [(each.state, each.amounts) for each in found]
        return states, quota.peek().remaining, [bank.balance(each) for each in ("coupon", "paid", "short")]

    wait_until(lambda: bank.balance("short") is None)
    before = state()
    assert before[1:] == (1000 - 12 - 15 - 10 - 50, [0, 93, None])
    lose_everything()
    assert state() == before
    assert raw.pttl(bank.keys("coupon")["balance"]) > 3_000_000
    assert bank.confirm("paid", "open", 20).balances[quota] == before[1] - 5
    assert bank.refund("paid", "refundable")
    assert quota.peek().remaining == before[1] + 5


@pytest.mark.ci
def test_account_with_many_reservations_is_restored(bank, lose_everything):
    bank.init("ann", 10_000)
    for number in range(5100):
        bank.reserve("ann", 1, f"r{number}", hold=1000)
    lose_everything()
    assert bank.balance("ann") == 4900
    assert bank.reservations("ann").total == 5100


def test_cancelling_does_not_bring_a_deleted_account_back(bank, lose_everything, ann_has_100):
    with bank.reserve("ann", 10, "r"):
        bank.delete("ann")
    lose_everything()
    assert bank.balance("ann") is None


def test_extended_reservation_does_not_hide_expired_ones(bank, lose_everything, ann_has_100):
    bank.reserve("ann", 20, "long", hold=60)
    bank.reserve("ann", 10, "short", hold=0.05)
    time.sleep(0.1)
    bank.extend("ann", "long", 100)
    lose_everything()
    assert bank.balance("ann") == 80


def test_members_of_an_expired_set_do_not_return(bank, raw, lose_everything, ann_has_100):
    bank.reserve("ann", 10, "old", hold=100)
    raw.delete(bank.keys("ann")["reservations"])  # like an expiry, this adds no entry
    bank.reserve("ann", 1, "new", hold=100)
    lose_everything()
    assert [each.id for each in bank.reservations("ann")] == ["new"]


@pytest.mark.parametrize("strategy", ["lua", "lock", "watch"])
def test_nothing_is_paid_twice_after_an_old_snapshot(own_server, raw, bank, relay, running, strategy):
    with running(relay):
        bank.init("ann", 100, acks="database")
        raw.save()
        assert bank.withdraw("ann", 60, strategy=strategy, acks="database")
        crash(own_server)
        assert bank.balance("ann") == 40
        assert bank.withdraw("ann", 60, strategy=strategy).status == "insufficient"


def test_late_changes_of_quotas_do_not_count(bank, relay, raw):
    quota = bank.quota("calls", 100)
    assert quota.acquire(60)
    old_master = contents(raw)
    raw.flushall()
    finish(relay)
    go_back(raw, old_master)
    finish(relay)
    assert quota.peek().remaining == 100


@pytest.mark.ci
@pytest.mark.timing
def test_calls_wait_for_the_relay_until_their_timeout(own_server):
    with redislock.Client(own_server.url, recovery=True, timeout=0.2) as client:
        calls = {
            "init": lambda: client.init("ann", 1),
            "balance": lambda: client.balance("ann"),
            "deposit": lambda: client.deposit("ann", 1),
            "lua": lambda: client.withdraw_lua("ann", 1),
            "lock": lambda: client.withdraw_lock("ann", 1, idempotency_key="key"),
            "watch": lambda: client.withdraw_watch("ann", 1),
            "change": lambda: client.change("ann", lambda _: 1),
            "move": lambda: client.transfer("ann", "bob", 1),
            "reserve": lambda: client.reserve("ann", 1, "id"),
            "confirm": lambda: client.confirm("ann", "id"),
            "cancel": lambda: client.cancel("ann", "id"),
            "extend": lambda: client.extend("ann", "id", 1),
            "refund": lambda: client.refund("ann", "id"),
            "expire": lambda: client.expire("ann", None),
            "expires_at": lambda: client.expires_at("ann"),
            "order": lambda: client.stock("shoes").order(1, "id"),
            "reservations": lambda: client.reservations("ann"),
            "history": lambda: client.history("ann"),
            "outcome": lambda: client.outcome("ann", "key"),
            "delete": lambda: client.delete("ann"),
        }
        for name, call in calls.items():
            with pytest.raises(redislock.TimeoutError, match=r"relay --database.*recovery enable"):
                pytest.fail(f"{name} returned {call()}")
        with client.lock("ann"):  # locks do not wait
            pass


def test_asyncio_calls_continue_after_the_recovery(own_server, raw, relay):
    async def pay():
        async with redislock.asyncio.Client(own_server.url, recovery=True, timeout=30) as client:
            calls = [asyncio.create_task(client.init(f"ann-{number}", number)) for number in range(50)]
            await asyncio.sleep(0.05)
            assert not any(each.done() for each in calls)
            await asyncio.to_thread(finish, relay)
            assert all(await asyncio.gather(*calls))
            return [name async for name in client.accounts("ann-")]

    raw.flushall()
    assert len(asyncio.run(pay())) == 50


# ---- acks="database"


@pytest.mark.timing
def test_each_result_waits_for_the_database(own_server, bank, ann_has_100):
    """A loss would undo what a caller has learned."""
    bank.reserve("ann", 1, "open")
    with redislock.Client(own_server.url, recovery=True, acks="database", timeout=0.1) as client:
        calls = [
            lambda: client.withdraw("ann", 1, idempotency_key="key"),
            lambda: client.withdraw("ann", 1, idempotency_key="key"),
            lambda: client.withdraw("ann", 1000),
            lambda: client.outcome("ann", "key"),
            lambda: client.outcome("ann", "unknown"),
            lambda: client.outcome("ann", "open"),
        ]
        for call in calls:
            with pytest.raises(redislock.NotReplicatedError, match="database"):
                call()
    assert bank.balance("ann") == 98


@pytest.fixture
def waiting(bank, relay, raw):
    """Start a call on an account with 100, and return when it waits for the database."""

    def start(call):
        bank.init("ann", 100)
        finish(relay)
        result = in_background(call)
        wait_until(lambda: raw.xlen(STREAM))
        return result

    return start


@pytest.mark.parametrize("call", ["withdraw", "init"])
def test_lost_change_without_an_id_is_neither_acknowledged_nor_repeated(bank, relay, raw, waiting, call):
    result = waiting(lambda: getattr(bank, call)("ann", 60, acks="database"))
    raw.flushall()
    finish(relay)
    assert isinstance(result.exception(30), redislock.NotReplicatedError)
    assert bank.balance("ann") == 100


def test_lost_change_with_an_id_is_repeated(bank, relay, raw, waiting, running, database):
    result = waiting(lambda: bank.withdraw("ann", 60, idempotency_key="key", acks="database"))
    raw.flushall()
    with running(relay):
        assert result.result(30).balance == 40
    assert query(database, "SELECT amount FROM redislock_account_changes WHERE request = 'key'") == [(-60,)]


def test_database_as_default_does_not_affect_locks(own_server):
    with redislock.Client(own_server.url, recovery=True, acks="database") as client:
        client.lock("a").acquire().release()
        with pytest.raises((TypeError, ValueError), match="acks"):
            client.lock("a", acks="database").acquire()


def test_invalid_acks():
    with pytest.raises(ValueError, match="recovery=True"):
        redislock.Client("memory://", acks="database")
    with redislock.Client("memory://") as client, pytest.raises(ValueError, match="recovery=True"):
        client.init("ann", 1, acks="database")
    with redislock.Client("memory://", recovery=True, acks="database") as client:
        assert client.init("ann", 1)
        assert client.withdraw("ann", 1, acks="database")
        with pytest.raises(TypeError, match="'database'"):
            client.deposit("ann", 1, acks="all")
