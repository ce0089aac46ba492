"""`refund` gives back what a request has charged: once, and never more than was paid."""

import time

import pytest
from shared.clients.adapters import call, on_server
from shared.timing.waiting import wait_until

from redislock import IdempotencyMismatchError

MAX_BALANCE = 2**53 - 1

# Each charges "ann" 30, with the id "c".
CHARGES = {
    **{
        each: lambda shop, each=each: shop.withdraw("ann", 30, strategy=each, idempotency_key="c")
        for each in ("lua", "lock", "watch")
    },
    "move": lambda shop: shop.move({"ann": -30}, idempotency_key="c"),
    "rule": lambda shop: shop.change("ann", lambda _: -30, idempotency_key="c"),
    "confirm": lambda shop: shop.reserve("ann", 50, "c").confirm(30),
}


@pytest.mark.parametrize("charge", CHARGES.values(), ids=CHARGES)
def test_charge_is_refunded_once_and_is_not_made_again(shop, charge):
    assert charge(shop)
    part = shop.refund("ann", "c", 29, idempotency_key="part")
    assert (part.status, part.state, part.amount, part.balance) == ("ok", "confirmed", 29, 99)
    assert charge(shop).status == "ok"
    for replayed in (False, True):
        rest = shop.refund("ann", "c", idempotency_key="undo")
        assert (rest.status, rest.state, rest.amount, rest.replayed) == ("ok", "refunded", 1, replayed)
    again = charge(shop)
    assert (bool(again), again.status, again.replayed) == (False, "refunded", True)
    history = [(each.amount, each.action, each.idempotency_key) for each in shop.history("ann")]
    assert (history[:-1], shop.balance("ann")) == ([(1, "refund", "c"), (29, "refund", "c")], 100)


def test_refunded_reservation_cannot_be_reserved_again(shop):
    assert shop.reserve("ann", 30, "c").confirm()
    assert shop.refund("ann", "c", idempotency_key="undo")
    again = shop.reserve("ann", 30, "c")
    assert (bool(again), again.status, again.result.state) == (False, "refunded", "refunded")
    assert (shop.cancel("ann", "c").status, shop.balance("ann")) == ("missing", 100)


def test_no_budget_gets_more_than_it_has_paid(shop):
    quota = shop.quota("calls", 100, "year")
    assert quota.acquire(50)
    assert shop.move({quota: -30}, idempotency_key="c")
    results = [shop.refund(quota, "c", 20, idempotency_key=key) for key in range(3)]
    assert [each.status for each in results] == ["ok", "insufficient", "insufficient"]
    refused = shop.refund(quota, "c", 11, idempotency_key=1)
    assert (refused.status, refused.refused_by, refused.state) == ("insufficient", quota, "confirmed")
    assert shop.refund(quota, "c", 10, idempotency_key=1).state == "refunded"
    assert shop.refund(quota, "c", 1, idempotency_key=2).state == "refunded"
    assert (shop.refund(quota, "c", idempotency_key="undo").status, quota.peek().used) == ("insufficient", 50)


def test_only_one_refund_completes_a_charge(shop):
    assert shop.withdraw("ann", 30, idempotency_key="c")
    assert shop.refund("ann", "c", idempotency_key="first")
    for _ in range(2):
        refused = shop.refund("ann", "c", idempotency_key="second")
        assert (refused.status, refused.state, refused.replayed) == ("insufficient", "refunded", False)
        again = shop.refund("ann", "c", idempotency_key="first")
        assert (again.status, again.amount, again.replayed) == ("ok", 30, True)
    assert shop.refund("ann", "c", {"ann": 0}, idempotency_key="nothing").status == "insufficient"
    assert shop.balance("ann") == 100


def test_charge_of_nothing_is_refunded_once(shop):
    assert shop.reserve("ann", 30, "c").confirm(0)
    assert [shop.refund("ann", "c", idempotency_key=key).status for key in "ab"] == ["ok", "insufficient"]


def test_returns_of_an_order_add_up_to_the_order(shop, mugs):
    caps, limit = shop.stock("cap"), mugs.limit("ann", 4)
    caps.set(5)
    assert shop.reserve({mugs: 3, limit: 3, caps: 1, "ann": 45}, "o1").confirm()

    def refund(amount, key):
        result = shop.refund(caps, "o1", amount, idempotency_key=key)
        return result.status, mugs.level(), limit.peek().used, caps.level(), shop.balance("ann")

    assert refund({mugs: 1, "ann": 46}, "r1") == ("insufficient", 7, 3, 4, 55)
    assert refund({caps: 1, "ann": 5}, "r1") == ("ok", 7, 3, 5, 60)
    assert refund({mugs: 1}, "r2") == ("ok", 8, 2, 5, 60)
    assert refund({mugs: 1, limit: 0}, "r3") == ("ok", 9, 2, 5, 60)
    assert refund({limit: 1, "ann": 40}, "r4") == ("ok", 9, 1, 5, 100)
    assert shop.outcome(mugs, "o1").state == "confirmed"
    assert refund(None, "r5") == ("ok", 10, 0, 5, 100)


def test_number_applies_to_each_budget_if_all_have_paid_the_same(shop, mugs):
    assert shop.move({mugs: -3, "ann": -3}, idempotency_key="same")
    assert shop.refund("ann", "same", {"ann": 1}, idempotency_key="r1")
    assert shop.refund("ann", "same", 2, idempotency_key="r2").amounts == {mugs: 2, "ann": 2}
    assert shop.reserve({mugs: 3, "ann": 3}, "other").confirm({"ann": 2})
    with pytest.raises(ValueError, match="dict"):
        shop.refund("ann", "other", 1, idempotency_key="r1")


def test_each_repetition_returns_its_first_result(shop):
    keys = ["a b", "a/b;c", "%", "key=a", 7]
    assert shop.withdraw("ann", 30, idempotency_key="c")
    first = [shop.refund("ann", "c", 1, idempotency_key=each).balance for each in keys]
    assert shop.refund("ann", "c", idempotency_key="rest").amount == 25
    again = [shop.refund("ann", "c", 1, idempotency_key=str(each)) for each in keys]
    assert [each.balance for each in again] == first == [71, 72, 73, 74, 75]
    assert {(each.replayed, each.state) for each in again} == {(True, "confirmed")}
    for amount in (2, None):
        with pytest.raises(IdempotencyMismatchError, match="'a b'"):
            shop.refund("ann", "c", amount, idempotency_key="a b")
    assert shop.withdraw("ann", 30, idempotency_key=7)
    assert shop.refund("ann", 7, 2, idempotency_key=7).balance == 72, "each charge has its own keys"


@pytest.mark.parametrize("rest", [None, 100, {"ann": 100, "bob": 100}])
def test_only_the_whole_rest_follows_a_hundred_partial_refunds(shop, rest):
    def refund(amount, key):
        return shop.refund("ann", "c", amount, idempotency_key=key)

    shop.init("ann", 200)
    shop.init("bob", 200)
    assert shop.move({"ann": -200, "bob": -200}, idempotency_key="c")
    assert all(refund(1, key) for key in range(100))
    for part in (1, 99, {"ann": 0}, {"ann": 100}, {"bob": 100}):
        with pytest.raises(ValueError, match=r"100 partial refunds.*omit amount"):
            refund(part, "rest")
    for replayed in (False, True):
        assert [refund(1, key).balances["ann"] for key in range(100)] == list(range(1, 101))
        result = refund(rest, "rest")
        assert (result.status, result.state, result.replayed) == ("ok", "refunded", replayed)
    for amount in (None, rest, {"ann": 0}):
        assert refund(amount, "another").status == "insufficient"
    assert shop.balance("ann") == shop.balance("bob") == 200


@on_server
def test_refund_keeps_the_charge_and_no_call_shortens_this(make_client, raw, user):
    client = make_client(idempotency_ttl=1000)
    record = client.client.keys(user)["once"] + "c"
    client.init(user, 100)
    client.withdraw(user, 30, idempotency_key="c", idempotency_ttl=100)
    for key, (ttl, expected) in enumerate([(10, 1000), (5000, 5000), (None, 5000)]):
        assert client.refund(user, "c", 1, idempotency_key=key, idempotency_ttl=ttl)
        assert client.withdraw(user, 30, idempotency_key="c", idempotency_ttl=10).replayed
        assert expected - 60 < raw.ttl(record) <= expected
    raw.delete(record)  # as if it had expired; it contains the keys of the refunds
    assert (
        client.refund(user, "c", idempotency_key="undo").status
        == client.refund(user, "c", 1, idempotency_key=0).status
        == "missing"
    )
    assert client.balance(user) == 73


def test_last_member_of_a_tuple_that_has_paid_is_refunded_first(shop):
    quota = shop.quota("calls", 10, "year")
    shop.init("bob", 50)
    assert shop.move({(quota, "ann", "bob"): -30}, idempotency_key="c")
    for key, (amount, to_quota, to_ann) in enumerate([(15, 0, 15), (8, 3, 5), (None, 7, 0)]):
        result = shop.refund("bob", "c", amount, idempotency_key=key)
        assert result.amounts == {quota: to_quota, "ann": to_ann, "bob": 0}
    assert result.balances == {"bob": 160}


@pytest.mark.parametrize(("end", "used"), [("cancel", 0), ("expire", 0), ("confirm", 4)])
def test_usage_of_a_quota_never_falls_below_zero(shop, end, used):
    quota = shop.quota("calls", 100, "year")
    for key in "ab":
        assert shop.move({quota: -30}, idempotency_key=key)
    quota.reset()
    assert (shop.refund(quota, "a", idempotency_key="undo").status, quota.peek().used) == ("ok", 0)
    assert shop.reserve(quota, 20, "open", hold=600)
    assert quota.acquire(5)
    if end == "expire":
        assert shop.reserve(quota, 10, "brief", hold=0.1)
    refunded = shop.refund(quota, "b", idempotency_key="undo")
    assert (refunded.amount >= 25, shop.outcome(quota, "b").refunded) == (True, {quota: 30})
    if end == "expire":
        wait_until(lambda: shop.outcome(quota, "brief").state == "expired")
    else:
        assert (
            shop.cancel(quota, "open") if end == "cancel" else shop.confirm(quota, "open", 4)
        ).balance == 100 - used
    assert (quota.acquire(101 - used).status, quota.acquire(100 - used).used) == ("insufficient", 100)


@pytest.mark.parametrize("backend_url", ["server"], indirect=True)
def test_refund_does_not_read_the_open_reservations_of_a_quota(shop, raw, user):
    quota = shop.quota("calls", 100, "year")
    assert shop.move({quota: -30}, idempotency_key="c")
    assert shop.reserve(quota, 20, "open", hold=600)
    [key] = raw.keys(f"{user}:*:reservations")
    raw.zadd(key, {"reading this member is an error": 2**50})
    assert shop.refund(quota, "c", idempotency_key="undo").balance == 80


def test_deleted_budgets_are_not_created_again(shop, mugs):
    shop.init("coupon", 10)
    assert shop.move({mugs: -2, ("coupon", "ann"): -30}, idempotency_key="o1")
    mugs.delete()
    shop.delete("coupon")
    assert shop.refund("ann", "o1", {"ann": 20}, idempotency_key="r1").status == "ok"
    one = shop.refund("ann", "o1", {mugs: 1}, idempotency_key="r2")
    assert (one.status, one.shortfalls) == ("partial", {mugs: 1})
    rest = shop.refund("ann", "o1", idempotency_key="undo")
    assert (rest.status, rest.state, rest.shortfalls) == ("partial", "refunded", {mugs: 1, "ann": 10})
    assert (mugs.level(), shop.balance("coupon"), shop.balance("ann")) == (None, None, 100)
    mugs.set(5)
    assert (shop.refund("ann", "o1", idempotency_key="undo").shortfalls, mugs.level()) == (rest.shortfalls, 5)


def test_partial_confirmation_is_refunded_by_what_it_has_paid(shop):
    assert shop.reserve("ann", 50, "c").confirm(120).shortfall == 20
    assert shop.refund("ann", "c", idempotency_key="undo").balance == 100


def test_refund_that_overflows_changes_nothing(shop):
    assert shop.withdraw("ann", 30, idempotency_key="c")
    shop.init("ann", MAX_BALANCE - 29)
    assert shop.refund("ann", "c", idempotency_key="undo").status == "overflow"
    assert shop.refund("ann", "c", 29, idempotency_key="r").balance == MAX_BALANCE


def test_only_charges_can_be_refunded(shop):
    shop.withdraw("ann", 101, idempotency_key="refused")
    shop.reserve("ann", 1, "reserved")
    shop.reserve("ann", 1, "cancelled").cancel()
    shop.reserve("ann", 1, "expired", hold=0.001)
    time.sleep(0.003)
    for request in ("unknown", "refused", "reserved", "cancelled", "expired"):
        result = shop.refund("ann", request, idempotency_key="undo")
        assert (result.status, result.state) == (
            "missing",
            None if request in ("unknown", "refused") else request,
        )
    assert shop.balance("ann") == 99


def test_invalid_arguments(shop):
    assert shop.withdraw("ann", 30, idempotency_key="c")
    for amount, key, error, message in [
        (None, None, ValueError, "idempotency_key"),
        (None, "", ValueError, "idempotency_key"),
        (5, None, ValueError, "idempotency_key"),
        ({"ann": 5}, None, ValueError, "idempotency_key"),
        (5, "", ValueError, "idempotency_key"),
        (-5, "r", ValueError, "amount"),
        (1.5, "r", TypeError, "amount"),
        ({}, "r", ValueError, "amount"),
        ({"bob": 5}, "r", ValueError, "'bob'"),
    ]:
        with pytest.raises(error, match=message):
            shop.refund("ann", "c", amount, idempotency_key=key)
    with pytest.raises(TypeError, match="idempotency_key"):
        shop.refund("ann", "c")
    assert shop.balance("ann") == 70


def test_concurrent_refunds_give_back_what_was_paid(client, user, user_has_100):
    client.withdraw(user, 30, idempotency_key="c")
    results = client.run_concurrently(
        [[call("refund", user, "c", 7, idempotency_key=n // 2)] for n in range(12)]
    )
    assert (sum(bool(each) for each in results), client.balance(user)) == (8, 98)
