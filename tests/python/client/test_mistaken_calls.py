"""Calls that look right, but would charge or refund something else than the caller means."""

import time

import pytest

import redislock


def test_dict_as_the_budget_of_a_refund_is_not_taken_for_all_that_is_left(shop, mugs):
    order = {mugs: -3, "ann": -90}
    assert shop.move(order, idempotency_key="order")
    for part in ({mugs: 1, "ann": 30}, {"ann": 90}):
        with pytest.raises(ValueError, match="amount"):
            shop.refund(part, "order")
    assert shop.balance("ann") == 10
    assert shop.refund(order, "order").amounts == {mugs: 3, "ann": 90}


def test_dict_with_a_budget_of_another_request_changes_nothing(shop, mugs):
    shop.init("bob", 100)
    assert shop.reserve({mugs: 1, "ann": 40}, "order", hold=600)
    for method in (shop.confirm, shop.cancel, shop.outcome):
        with pytest.raises(redislock.IdempotencyMismatchError):
            method({mugs: 1, "bob": 40}, "order")
    assert shop.outcome(mugs, "order").state == "reserved"


def test_id_of_an_order_that_has_ended_is_not_for_another_buyer_or_quantity(mugs):
    assert mugs.reserve(1, "order", user="ann", hold=600).cancel()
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
        redislock.Client("memory://", balance_key="shop:{user}", stock_key="shop:stock:{sku}") as client,
        pytest.raises(ValueError, match="twice"),
    ):
        client.move({client.stock("tee"): -1, "stock:tee": -1})


def test_repetition_with_a_long_name_does_not_block_the_server(user):
    name = "n" * 200_000  # if the time grew with the square of the length, this would take minutes
    with redislock.Client(f"memory://{user}", timeout=600) as client:
        client.init(name, 5)
        assert client.withdraw(name, 1, idempotency_key="key")
        before = time.process_time()
        assert client.withdraw(name, 1, idempotency_key="key").replayed
        assert time.process_time() - before < 20
