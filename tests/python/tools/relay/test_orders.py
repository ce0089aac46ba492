"""Stock in the database: the view of orders, and memos."""

import time

import pytest
from shared.relay.relay_steps import STREAM, finish, on_both_databases
from shared.servers.sql_query import query

from redislock._base.strategies import ON_REDIS


@pytest.fixture
def shop(bank, relay, database):
    """A client, and a function that returns the rows of the view."""

    def orders(columns="order_id, sku, qty, user_id, returned_qty"):
        finish(relay)
        return query(database, f"SELECT {columns} FROM redislock_orders ORDER BY sku, qty")

    bank.stock("mug").set(100)
    return bank, orders


def test_view_has_the_orders_of_every_strategy(shop):
    client, orders = shop
    for qty, strategy in enumerate(ON_REDIS, 1):
        assert client.stock("mug").order(qty, strategy, strategy=strategy)
    assert orders("order_id") == [(strategy,) for strategy in ON_REDIS]


@on_both_databases
def test_view_has_one_row_for_each_item_of_each_order(shop, database):
    client, orders = shop
    mugs, caps = client.stock("mug"), client.stock("cap")
    assert caps.set(50)
    assert client.init("mug", 100)
    for qty, strategy in enumerate(("lua", "lock", "watch"), 1):
        assert mugs.order(qty, strategy, strategy=strategy, user="ann")
    assert mugs.order(4, "limit", user="bob", limit=4)
    assert client.reserve(
        {mugs: 9, caps: 2, caps.limit("e ve:~", 2, "day"): 2, "mug": 30}, "both", memo="cart"
    ).confirm({mugs: 5})
    assert mugs.reserve(8, "paid", user="ann").confirm(memo="paid")
    assert client.withdraw(mugs, 6)
    assert client.change(mugs, lambda _: -7)
    assert client.refund(mugs, "both", {mugs: 2, "mug": 7}, idempotency_key=1, memo="broken")
    assert client.refund(mugs, "both", {mugs: 1}, idempotency_key=2)
    assert client.refund(mugs, "limit", idempotency_key="undo")
    # These are no orders.
    assert mugs.reserve(1, "open")
    assert mugs.reserve(1, "cancelled").cancel()
    assert not mugs.order(1000, "refused")
    assert mugs.add(-1, "lua")
    assert mugs.add(8, "lock")
    assert mugs.set(3)
    assert caps.delete()
    assert orders() == [
        ("both", "cap", 2, "e ve:~", 0),
        ("lua", "mug", 1, "ann", 0),
        ("lock", "mug", 2, "ann", 0),
        ("watch", "mug", 3, "ann", 0),
        ("limit", "mug", 4, "bob", 4),
        ("both", "mug", 5, None, 3),
        (None, "mug", 6, None, 0),
        (None, "mug", 7, None, 0),
        ("paid", "mug", 8, "ann", 0),
    ]
    assert all(abs(at / 1000 - time.time()) < 60 for (at,) in orders("created_at"))
    refunds = "SELECT memo FROM redislock_account_changes WHERE action = 'refund' AND amount > 0"
    assert query(database, f"{refunds} AND kind = 'stock' ORDER BY entry_id") == [
        ("broken",),
        ("cart",),
        (None,),
    ]


@on_both_databases
def test_refund_belongs_to_the_latest_order_with_its_id(shop, raw):
    client, orders = shop
    mugs = client.stock("mug")
    for qty, returned in ((2, 1), (3, 0), (4, 3)):
        assert raw.delete(client.keys(mugs)["once"] + "id") == (qty > 2)  # the record expires
        assert mugs.order(qty, "id")
        assert not returned or client.refund(mugs, "id", returned, idempotency_key="return")
    assert orders("qty, returned_qty") == [(2, 1), (3, 0), (4, 3)]


def test_no_refund_belongs_to_a_naive_order(shop):
    client, orders = shop
    mugs = client.stock("mug")
    for qty, strategy in enumerate(("naive", "lua", "naive"), 1):
        assert mugs.order(qty, "id", strategy=strategy, user="ann")
    assert client.refund(mugs, "id", idempotency_key="undo")
    assert orders("qty, user_id, returned_qty") == [(1, "ann", 0), (2, "ann", 2), (3, "ann", 0)]


@on_both_databases
def test_refund_belongs_to_its_order_after_the_clock_was_set_back(shop, raw):
    _, orders = shop
    for action, amount, at in (("lua", -3, 2000), ("refund", 2, 1000)):
        raw.xadd(
            STREAM,
            {"strategy": action, "id": "a", "at": at, "user": "mug", "amount": amount, "kind": "stock"},
        )
    assert orders("qty, returned_qty") == [(3, 2)]
