"""`refund` of a request that has added to an account: the receivers pay back, and all change or none."""

import pytest
from shared.clients.adapters import call

import redislock

# Each adds 30 to "ann", with the id "d".
DEPOSITS = {
    "deposit": lambda shop: shop.deposit("ann", 30, idempotency_key="d"),
    "rule": lambda shop: shop.change("ann", lambda _: 30, idempotency_key="d"),
}


@pytest.fixture
def sale(shop):
    """Ann has paid 30 to Bob, with the id "sale". Return both balances."""
    shop.init("bob", 0)
    assert shop.transfer("ann", "bob", 30, idempotency_key="sale")
    return lambda: (shop.balance("ann"), shop.balance("bob"))


@pytest.mark.parametrize("deposit", DEPOSITS.values(), ids=DEPOSITS)
def test_deposit_is_refunded_once_and_is_not_made_again(shop, deposit):
    assert deposit(shop)
    for replayed in (False, True):
        part = shop.refund("ann", "d", 10, idempotency_key="part")
        assert (part.state, part.amount, part.balance, part.replayed) == ("confirmed", -10, 120, replayed)
    found = shop.outcome("ann", "d")
    assert (found.amount, found.paid, found.refunded) == (30, {"ann": 0}, {"ann": 10})
    assert shop.refund("ann", "d", 21, idempotency_key="more").status == "insufficient"
    assert (shop.refund("ann", "d", idempotency_key="undo").state, deposit(shop).status) == (
        "refunded",
        "refunded",
    )
    assert [each.amount for each in shop.history("ann")] == [-20, -10, 30]
    assert shop.balance("ann") == 100


def test_two_people_reverse_one_sale_once(client, user):
    seller = f"{user}-seller"
    for each in (user, seller):
        client.init(each, 100)
    client.transfer(user, seller, 30, idempotency_key="sale")
    results = client.run_concurrently([[call("refund", user, "sale", idempotency_key=n)] for n in range(6)])
    assert sorted(each.status for each in results) == ["insufficient"] * 5 + ["ok"]
    assert (client.balance(user), client.balance(seller)) == (100, 100)


def test_receiver_pays_from_its_balance_and_a_refusal_is_not_stored(shop, sale):
    assert shop.reserve("bob", 1, "open", hold=600)
    refused = shop.refund("ann", "sale", idempotency_key="r")
    assert (refused.status, refused.state, refused.refused_by) == ("insufficient", "confirmed", "bob")
    assert (refused.balances, sale()) == ({"ann": 70, "bob": 29}, (70, 29))
    assert shop.cancel("bob", "open")
    assert shop.refund("ann", "sale", idempotency_key="r").amounts == {"ann": 30, "bob": -30}
    assert sale() == (100, 0)


def test_floor_is_that_of_the_refund_or_its_client(shop, sale, backend_url, user):
    assert shop.withdraw("bob", 30)
    assert not shop.refund("ann", "sale", 10, idempotency_key="a", floor=-9)
    assert shop.refund("ann", "sale", 10, idempotency_key="a", floor=-10)
    assert shop.refund("ann", "sale", 10, idempotency_key="a").replayed
    with redislock.Client(backend_url, prefix=user, floor=-30) as lender:
        assert not lender.refund("ann", "sale", idempotency_key="undo", floor=0)
        assert lender.refund("ann", "sale", idempotency_key="undo")
    assert sale() == (100, -30)


def test_floor_of_the_move_does_not_apply(shop):
    shop.init("bob", 0)
    assert shop.move({"ann": -30, "bob": 30}, idempotency_key="sale", floor=-500)
    assert shop.withdraw("bob", 1)
    assert shop.refund("ann", "sale", idempotency_key="undo").status == "insufficient"


@pytest.mark.parametrize("gone", ["ann", "bob", "mugs"])
def test_nothing_changes_if_an_account_or_a_stock_is_gone(shop, mugs, gone):
    changes, gone = {"ann": -30, "bob": 30, mugs: -1}, mugs if gone == "mugs" else gone
    shop.init("bob", 0)
    after = shop.move(changes, idempotency_key="sale").balances
    shop.delete(gone)
    refused = shop.refund(changes, "sale", idempotency_key="undo")
    assert (refused.status, refused.state, refused.refused_by) == ("missing", "confirmed", gone)
    assert {each: shop.balance(each) for each in changes} == {**after, gone: None}
    shop.init(gone, after[gone])
    assert shop.refund(changes, "sale", idempotency_key="undo").balances == {"ann": 100, "bob": 0, mugs: 10}


def test_quota_and_members_of_a_tuple_that_get_nothing_never_refuse(shop):
    quota = shop.quota("sales", 5, "year")
    shop.init("bob", 0)
    assert shop.move({quota: -1, ("no coupon", "ann"): -30, "bob": 30}, idempotency_key="sale")
    quota.reset()
    assert shop.refund("bob", "sale", idempotency_key="undo").amounts == {
        quota: 0,
        "no coupon": 0,
        "ann": 30,
        "bob": -30,
    }


def test_amount_is_one_number_for_budgets_that_have_changed_by_the_same_size(shop, sale):
    assert shop.move({"ann": -30, "bob": 3}, exchange=True, idempotency_key="exchange")
    for amount in ({"ann": 3}, {"ann": 3, "bob": 3}, 3):
        with pytest.raises(ValueError, match="same size"):
            shop.refund("ann", "exchange", amount, idempotency_key="r")
    assert shop.refund("bob", "sale", 5, idempotency_key="r").amounts == {"ann": 5, "bob": -5}
    assert shop.refund("bob", "exchange", idempotency_key="undo").amounts == {"ann": 30, "bob": -3}
    assert sale() == (75, 25)


def test_request_that_has_added_to_a_stock_cannot_be_refunded(shop, mugs):
    assert shop.deposit(mugs, 5, idempotency_key="d")
    with pytest.raises(redislock.IdempotencyMismatchError, match="added to a stock"):
        shop.refund(mugs, "d", idempotency_key="undo")
    assert mugs.level() == 15
