"""Calls that look right, but would charge or refund something else than the caller means."""

import time

import pytest

import redislock


def test_dict_as_the_budget_of_a_refund_is_not_taken_for_all_that_is_left(shop, mugs):
    order = {mugs: -3, "ann": -90}
    assert shop.move(order, idempotency_key="order")
    for part in ({mugs: 1, "ann": 30}, {"ann": 90}):
        with pytest.raises(ValueError, match="amount"):
            shop.refund(part, "order", idempotency_key="undo")
    assert shop.balance("ann") == 10
    assert shop.refund(order, "order", idempotency_key="undo").amounts == {mugs: 3, "ann": 90}


def test_dict_as_the_budget_of_a_confirmation_is_not_taken_for_its_charge(shop):
    shop.init("bob", 100)
    assert shop.reserve("ann", 50, "one", hold=600)
    assert shop.reserve({"ann": 20, "bob": 20}, "two", hold=600)
    for budgets, request in (({"ann": 9}, "one"), ({"ann": 20}, "two"), ({"ann": 20, "bob": 9}, "two")):
        with pytest.raises(ValueError, match="not that of the request"):
            shop.confirm(budgets, request)
    assert shop.confirm({"ann": 50}, "one", 9).balance == 71
    assert shop.confirm({"bob": 20, "ann": 20}, "two").amounts == {"ann": 20, "bob": 20}


def test_reservation_is_confirmed_although_its_id_was_reserved_again_with_other_amounts(shop):
    first = shop.reserve({"ann": 5}, "r", hold=0.001)
    time.sleep(0.003)
    assert shop.reserve({"ann": 9}, "r", hold=600)
    assert first.confirm(2).balance == 98


@pytest.fixture
def caps(shop):
    stock = shop.stock("cap")
    stock.set(10)
    return stock


def test_cancel_of_one_item_does_not_cancel_the_order(shop, mugs, caps):
    assert shop.reserve({caps: 1, mugs: 1}, "order", hold=600)
    for part in ({caps: 1}, {mugs: 1}, {caps: 1, mugs: 2}):
        with pytest.raises(ValueError, match=r"not that of the request.*whole request"):
            shop.cancel(part, "order")
    assert (shop.outcome(caps, "order").state, caps.level(), mugs.level()) == ("reserved", 9, 9)
    for replayed in (False, True):
        result = shop.cancel({mugs: 1, caps: 1}, "order")
        assert (result.balances, result.replayed) == ({caps: 10, mugs: 10}, replayed)


def test_cancel_of_a_lower_amount_does_not_cancel_the_reservation(shop):
    assert shop.reserve("ann", 50, "r", hold=600)
    with pytest.raises(ValueError, match="not that of the request"):
        shop.cancel({"ann": 20}, "r")
    assert shop.balance("ann") == 50


def test_reservation_and_its_block_cancel_without_amounts(shop):
    with shop.reserve({"ann": 5}, "r", hold=0.001) as first:
        time.sleep(0.003)
        second = shop.reserve({"ann": 9}, "r", hold=600)
    assert shop.balance("ann") == 91
    assert first.cancel().status == "missing"
    assert shop.reserve({"ann": 9}, "r", hold=600).replayed  # now any object can cancel it
    assert first.cancel().balance == 100
    assert second.cancel().state == "cancelled"


@pytest.mark.parametrize("method", ["move", "reserve"])
def test_refund_of_one_item_does_not_restock_the_others(shop, mugs, caps, method):
    if method == "move":
        assert shop.move({caps: -1, mugs: -1}, idempotency_key="order")
    else:
        assert shop.reserve({caps: 1, mugs: 1}, "order").confirm()
    for budget in (caps, {caps: 1, mugs: 1}):
        with pytest.raises(ValueError, match=r"several stocks.*amount must be a dict"):
            shop.refund(budget, "order", 1, idempotency_key="return")
    assert shop.refund(caps, "order", {caps: 1}, idempotency_key="return").balances == {caps: 10, mugs: 9}
    assert shop.refund(caps, "order", idempotency_key="undo").balances == {caps: 10, mugs: 10}


@pytest.mark.parametrize("number", [0, 1, 2])
def test_confirmation_of_one_item_does_not_restock_the_others(shop, mugs, caps, number):
    assert shop.reserve({caps: 2, mugs: 2}, "order", hold=600)
    for budget in (caps, {caps: 2, mugs: 2}):
        with pytest.raises(ValueError, match=r"several stocks.*amount must be a dict"):
            shop.confirm(budget, "order", number)
    assert (caps.level(), mugs.level(), shop.outcome(caps, "order").state) == (8, 8, "reserved")
    assert shop.confirm(caps, "order", {caps: 1}).balances == {caps: 9, mugs: 8}


def test_number_confirms_an_order_with_one_stock_and_its_limit(shop, mugs):
    assert mugs.reserve(2, "order", user="ann", limit=2)
    assert shop.confirm(mugs, "order", 1).balance == 9


def test_limit_of_a_buyer_is_no_second_stock(shop, mugs):
    assert mugs.order(2, "order", user="ann", limit=2)
    assert shop.refund(mugs, "order", 1, idempotency_key="return").balance == 9


def test_buyer_with_a_limit_has_at_most_256_bytes(mugs):
    with pytest.raises(ValueError, match="user must be at most 256"):
        mugs.order(1, "order", user="x" * 257, limit=1)


def test_reserve_after_a_partial_confirmation_is_false(shop):
    assert shop.reserve("ann", 50, "r").confirm(120).status == "partial"
    again = shop.reserve("ann", 50, "r")
    assert (bool(again), again.status, again.result.state, again.result.shortfall) == (
        False,
        "partial",
        "confirmed",
        20,
    )


def test_repetitions_do_not_keep_the_reservation_of_a_dead_caller_open(shop):
    assert shop.reserve("ann", 50, "r", hold=600)
    assert shop.reserve("ann", 50, "r", hold=6000).replayed
    assert shop.outcome("ann", "r").expires_in <= 600
    assert shop.extend("ann", "r", 6000)
    assert shop.outcome("ann", "r").expires_in > 600


def test_dict_with_a_budget_of_another_request_changes_nothing(shop, mugs):
    shop.init("bob", 100)
    assert shop.reserve({mugs: 1, "ann": 40}, "order", hold=600)
    for method in (shop.confirm, shop.cancel, shop.outcome):
        with pytest.raises(redislock.IdempotencyMismatchError):
            method({mugs: 1, "bob": 40}, "order")
    assert shop.outcome(mugs, "order").state == "reserved"


def test_id_of_an_order_that_has_ended_is_not_for_another_buyer_or_quantity(mugs):
    with mugs.reserve(1, "order", user="ann", hold=600):
        pass
    for qty, user in ((1, "bob"), (5, "ann")):
        with pytest.raises(redislock.IdempotencyMismatchError):
            mugs.reserve(qty, "order", user=user)
    assert mugs.reserve(1, "order", user="ann")


def test_none_is_no_amount(shop, mugs):
    for call in (
        lambda: shop.reserve({mugs: None}, "order"),
        lambda: shop.reserve("ann", None, "order"),
        lambda: shop.move({"ann": None}),
    ):
        with pytest.raises(TypeError, match="amount"):
            call()


def test_account_and_stock_with_the_same_key_are_not_two_budgets():
    with (
        redislock.Client("memory://", balance_key="redislock:{{user}}:stock") as client,
        pytest.raises(ValueError, match="twice"),
    ):
        client.move({client.stock("tee"): -1, "tee": -1})


def test_repetition_with_the_longest_names_does_not_block_the_server(user):
    amounts = {str(each).rjust(1024, "n"): -1 for each in range(100)}
    with redislock.Client(f"memory://{user}", timeout=600) as client:
        for name in amounts:
            client.init(name, 5)
        assert client.move(amounts, idempotency_key="key")
        before = time.process_time()
        assert client.move(amounts, idempotency_key="key").replayed
        assert time.process_time() - before < 20
