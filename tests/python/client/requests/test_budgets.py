"""Requests over several budgets, in every API and on every backend."""

import enum
import time
from datetime import UTC, datetime, timedelta

import pytest
from shared.clients.adapters import call, on_server

import redislock


@pytest.fixture
def quota(client, user):
    """A quota of 100 per month."""
    return client.client.quota(user, 100)


def balances_of(client, *users):
    return [client.balance(each) for each in users]


def test_request_charges_all_budgets_or_none(client, user, quota):
    free, paid = f"{user}-free", f"{user}-paid"
    client.init(user, 50)
    client.init(free, 10)
    client.init(paid, 100)
    budgets = {user: 30, quota: 30, (free, paid): 30}
    reserved = client.reserve(budgets, "r").result
    assert reserved.balances == {user: 20, quota: 70, (free, paid): 80}
    assert reserved.amounts == {user: 30, quota: 30, free: 10, paid: 20}
    refused = client.reserve(budgets, "s").result
    assert (refused.status, refused.refused_by) == ("insufficient", user)
    assert refused.balances == reserved.balances
    result = client.confirm(paid, "r", 55)
    assert (result.status, result.shortfalls, result.shortfall) == ("partial", {user: 5}, 5)
    assert result.amounts == {user: 50, quota: 55, free: 10, paid: 45}
    assert balances_of(client, user, free, paid) == [0, 0, 55]
    assert client.outcome(quota, "r").amounts == result.amounts


def test_expired_money_returns_to_quotas_and_expiring_accounts(client, user, quota):
    client.init(user, 100, expires_at=datetime.now(UTC) + timedelta(days=30))
    client.reserve({quota: 10, user: 10}, "r", hold=0.01)
    time.sleep(0.02)
    assert client.balance(user) == 100
    assert client.move({quota: -100}, idempotency_key="all")
    assert client.confirm(user, "r").amounts == {user: 10, quota: 10}
    assert client.balance(user) == 90


def test_charge_for_another_budget_is_an_error(client, user):
    other = f"{user}-2"
    client.init(user, 5000)
    client.init(other, 5000)
    client.reserve(user, 5000, "r")
    client.cancel(user, "r")
    client.reserve({user: 1, other: 500}, "s")
    for budget in (user, {user: 1, other: 500}):
        with pytest.raises(ValueError, match="'nobody'"):
            client.confirm(budget, "s", {"nobody": 900})
        with pytest.raises(ValueError, match=r"amounts .* differ"):
            client.confirm(budget, "s", 900)
    assert balances_of(client, user, other) == [4999, 4500]
    assert client.confirm(user, "s", {other: 100}).amounts == {user: 1, other: 100}


def test_floor_of_confirm_records_a_debt(client, user):
    own, quota = (f"{user}-own",), client.client.quota(user, 10**6)
    for each in (user, *own):
        client.init(each, 100)
    assert client.reserve({user: 100, own: 100, quota: 100}, "r")
    result = client.confirm(user, "r", 1200, floor=-1000)
    assert (result.balances[user], result.shortfalls) == (-1000, {user: 100, own[0]: 1100})
    assert result.amounts[quota] == 1200
    for floor in (None, 0, -5000):
        assert client.confirm(user, "r", 1200, floor=floor) == result._replace(replayed=True)
    assert client.reserve(user, 1, "next").status == "insufficient"


@pytest.mark.parametrize(("floor", "balance"), [(None, -50), (0, -20), (-30, -30), (-70, -70)])
def test_floor_of_confirm_replaces_that_of_reserve(shop, floor, balance):
    assert shop.reserve("ann", 120, "r", floor=-50).confirm(200, floor=floor).balance == balance


def test_other_amount_is_a_mismatch_even_if_the_tuple_has_changed(client, user):
    old, new, paid = (f"{user}-{each}" for each in ("old", "new", "paid"))
    for each in (old, new, paid):
        client.init(each, 1000)
    client.reserve((old, paid), 5, "r")
    again = client.reserve((new, paid), 5, "r").result
    assert (again.replayed, again.amounts) == (True, {old: 5, paid: 0})
    with pytest.raises(redislock.IdempotencyMismatchError):
        client.reserve((new, paid), 900, "r")
    client.cancel(paid, "r")
    assert client.reserve((new, paid), 900, "r").result.amounts == {new: 900, paid: 0}


def test_reservation_does_not_depend_on_the_dict_of_the_caller(client, user):
    budgets = {user: 10}
    client.init(user, 100)
    reservation = client.reserve(budgets, "r")
    budgets.clear()
    assert client.run(call(reservation.confirm, 7))
    assert client.balance(user) == 93


def test_refund_finds_a_quota_inside_a_tuple(client, user, quota, user_has_100):
    client.reserve((quota, user), 50, "r")
    assert client.confirm(user, "r").amounts == {quota: 50, user: 0}
    client.move({(quota, user): -60}, idempotency_key="m")
    own = client.make("quota", user, 100)
    assert own.peek().remaining == 0
    for request in ("r", "m"):
        for _ in range(2):
            assert client.refund(user, request, 20, idempotency_key="refund")
    assert (own.peek().remaining, client.balance(user)) == (30, 100)


def test_quota_in_a_tuple_never_exceeds_its_limit(client, user, quota):
    client.reserve((quota,), 50, "r")
    result = client.confirm((quota,), "r", 120)
    assert (result.status, result.shortfalls, result.balances) == ("partial", {(quota,): 20}, {(quota,): 0})
    client.make("quota", user, 100).reset()
    client.reserve(quota, 50, "s")
    assert client.confirm(quota, "s", 120).amounts == {quota: 120}


def test_tuple_with_a_nearly_unlimited_account(client, user, user_has_100):
    client.init("unlimited", 2**53 - 1)
    assert client.reserve((user, "unlimited"), 5, "r").result.balances[user, "unlimited"] >= 10**15


def test_quota_name_is_equal_to_its_quota_and_no_budget(client, user, quota, user_has_100):
    client.reserve({quota: 5, user: 5}, "r")
    [name] = [each for each in client.outcome(user, "r").amounts if each == quota]
    assert (name.name, name.kind, hash(name)) == (user, "quota:month", hash(quota))
    for budget in (name, (name, user)):
        with pytest.raises(TypeError, match="BudgetName"):
            client.move({budget: -5})
        with pytest.raises(TypeError, match="BudgetName"):
            client.reserve(budget, 5, "s")
    assert client.confirm(name, "r", {name: 2}).amounts == {quota: 2, user: 5}


def test_results_of_single_accounts(client, user):
    other = f"{user}-2"
    client.init(user, 100)
    client.init(other, 50)
    assert client.change(user, lambda _: -7, idempotency_key="c").amount == -7
    assert client.change(user, lambda _: -8, idempotency_key="c").amount == -7
    client.move({(user, other): -100}, idempotency_key="m")
    found = client.outcome(other, "m")
    assert (found.balance, found.amount, found.paid) == (43, -7, {user: 93, other: 7})


@on_server
def test_idempotency_ttl_of_a_call(client, user, quota, raw):
    keys = client.client.keys(user)
    client.init(user, 100)
    with pytest.raises(ValueError, match=r"idempotency_ttl .* 1 second"):
        client.withdraw(user, 1, idempotency_key="k", idempotency_ttl=0.5)
    client.withdraw(user, 1, idempotency_key="k", idempotency_ttl=100)
    assert 50 < raw.ttl(keys["once"] + "k") <= 100
    for request, budgets in (("one", {user: 5}), ("two", {user: 5, quota: 5})):
        client.reserve(budgets, request, idempotency_ttl=40 * 86_400)
        client.confirm(user, request, 3)
        assert raw.ttl(keys["once"] + request) > 39 * 86_400, "as long as reserve demanded"
        assert client.confirm(user, request, 3).replayed


def test_expired_account_cannot_be_created(client, user):
    past = datetime.now(UTC) - timedelta(seconds=1)
    assert client.init(user, 5, expires_at=past).status == "missing"
    assert client.balance(user) is None
    for value, error in ((past.replace(tzinfo=None), ValueError), (time.time(), TypeError)):
        with pytest.raises(error, match="expires_at"):
            client.init(user, 5, expires_at=value)


@pytest.mark.timing
def test_reserved_credits_can_be_charged_after_the_account_has_expired(client, user):
    client.init(user, 30, expires_at=datetime.now(UTC) + timedelta(seconds=0.2))
    client.withdraw(user, 5)
    client.reserve(user, 20, "r", hold=30)
    time.sleep(0.3)
    assert (client.balance(user), client.history(user)) == (None, [])
    result = client.confirm(user, "r", 25)
    assert (result.status, result.amounts, result.shortfalls) == ("partial", {user: 20}, {user: 5})
    assert client.balance(user) is None


@pytest.mark.parametrize("method", ["confirm", "cancel"])
def test_budgets_of_two_requests_with_the_same_id_are_refused(client, user, method):
    amounts = {f"{user}-a": 5, f"{user}-b": 7}
    for name, amount in amounts.items():
        client.init(name, 100)
        client.reserve(name, amount, "x")
    with pytest.raises(redislock.IdempotencyMismatchError):
        getattr(client, method)(amounts, "x")
    assert [client.outcome(name, "x").state for name in amounts] == ["reserved", "reserved"]


def test_tuples_that_share_a_member_can_use_the_same_id(client, user):
    free, ann, bob = (f"{user}-{each}" for each in ("free", "ann", "bob"))
    for each in (free, ann, bob):
        client.init(each, 10)
    assert client.reserve((free, ann), 5, "r", hold=600)
    assert client.reserve((free, bob), 5, "r", hold=600)
    assert client.cancel((free, ann), "r")
    assert (client.balance(free), client.reservations(free).reserved) == (5, 5)


def test_result_of_a_stored_request_finds_an_account_that_is_an_int_enum(shop):
    fees = enum.Enum("Accounts", {"fees": 7}, type=int).fees
    shop.init(fees, 100)
    assert shop.reserve({fees: 10, "ann": 5}, "job")
    result = shop.confirm(fees, "job")
    assert (result.balance, result.amount, result.balances) == (90, 10, {fees: 90, "ann": 95})
