"""Calls that look right, but would charge or refund something else than the caller means."""

import time

import pytest

import redislock


@pytest.fixture
def client(backend_url, user):
    with redislock.Client(backend_url, prefix=user, timeout=60) as client:
        yield client


@pytest.fixture
def shop(client):
    tickets = client.stock("ticket")
    tickets.set(10)
    client.init("ann", 100)
    client.init("bob", 100)
    return tickets


def test_dict_as_the_budget_of_a_refund_is_not_taken_for_all_that_is_left(client, shop):
    order = {shop: -3, "ann": -90}
    assert client.move(order, idempotency_key="order")
    for part in ({shop: 1, "ann": 30}, {"ann": 90}):
        with pytest.raises(ValueError, match="amount"):
            client.refund(part, "order")
    assert client.balance("ann") == 10
    assert client.refund(order, "order").amounts == {shop: 3, "ann": 90}


def test_dict_with_a_budget_of_another_request_changes_nothing(client, shop):
    assert client.reserve({shop: 1, "ann": 40}, "order", hold=600)
    for method in (client.confirm, client.cancel, client.outcome):
        with pytest.raises(redislock.IdempotencyMismatchError):
            method({shop: 1, "bob": 40}, "order")
    assert client.outcome(shop, "order").state == "reserved"


def test_id_of_an_order_that_has_ended_is_not_for_another_buyer_or_quantity(shop):
    assert shop.reserve(1, "order", user="ann", hold=600).cancel()
    for qty, user in ((1, "bob"), (5, "ann")):
        with pytest.raises(redislock.IdempotencyMismatchError):
            shop.reserve(qty, "order", user=user)
    assert shop.reserve(1, "order", user="ann")


def test_none_is_no_amount(client, shop):
    for call in (
        lambda: client.reserve({shop: None}, "order"),
        lambda: client.reserve("ann", None, "order"),
        lambda: client.move({"ann": None}),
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
