"""A stock and its own methods: orders, limits of buyers, deliveries, races, keys and invalid arguments.

test_orders.py has the requests that name a stock together with other budgets.
"""

import itertools
import math
import time

import pytest
from shared.clients.adapters import call, on_server

import redislock
from redislock import IdempotencyMismatchError

LARGEST = 10**15 - 1
RETRY_OPTIONS = {"lua": {}, "lock": {"wait": 30}, "watch": {}}
only_on_server = pytest.mark.parametrize("backend_url", ["server"], indirect=True)


def test_each_method_in_each_api(client, user):
    stock = client.make("stock", user)
    assert (stock.level(), stock.order(1, "o1").status, stock.add(1, "d1").status) == (None, *["missing"] * 2)
    assert stock.set(10).created
    assert (stock.create(5).balance, stock.add(2, "d1").balance) == (10, 12)
    assert stock.order(3, "o1", user="ann", limit=5).balance == 9
    assert client.run(call(stock.reserve(2, "o2", user="ann", limit=5).confirm)).balance == 7
    assert client.refund(stock.wrapped, "o1", idempotency_key="undo").balance == stock.level() == 10
    assert [stock.delete().status for _ in range(2)] == ["ok", "missing"]
    assert (stock.name, repr(stock.wrapped)) == (user, f"<Stock '{user}'>")


# ---- Orders


def test_order_is_sold_once(shop, mugs, strategy):
    first = mugs.order(3, 5, strategy=strategy, user=7, memo="gift")
    assert (first.status, first.balance, first.amount, first.replayed) == ("ok", 7, -3, False)
    assert (first.balances, first.amounts, first.refused_by) == ({mugs: 7}, {mugs: -3}, None)
    assert mugs.order(1, "other", strategy=strategy)
    again = mugs.order(3, "5", strategy=strategy, user="7")
    assert (again.status, again.balance, again.replayed, mugs.level()) == ("ok", 7, True, 6)
    entry = shop.history(mugs)[1]
    assert (entry.amount, entry.action, entry.idempotency_key, entry.memo) == (-3, strategy, "5", "gift")


def test_refused_order_is_not_stored(shop, mugs, strategy):
    for refused in (mugs.order(11, "o1", strategy=strategy), mugs.reserve(11, "o1").result):
        assert (refused.status, refused.balance, refused.refused_by) == ("insufficient", 10, mugs)
    assert shop.outcome(mugs, "o1") is None
    assert mugs.order(10, "o1", strategy=strategy).balance == 0
    assert not mugs.order(1, "o2", strategy=strategy)
    assert mugs.add(1, "d1")
    assert mugs.order(1, "o2", strategy=strategy).balance == 0


def test_order_id_cannot_be_used_for_another_quantity_or_user(mugs, strategy):
    assert mugs.order(3, "o1", strategy=strategy, user="bob")
    assert mugs.order(1, "o2", strategy=strategy)
    assert mugs.reserve(3, "r1", user="bob")
    for qty, user in [(2, "bob"), (3, "eve"), (3, None)]:
        with pytest.raises(IdempotencyMismatchError, match="'o1'"):
            mugs.order(qty, "o1", strategy=strategy, user=user)
        with pytest.raises(IdempotencyMismatchError, match="'r1'"):
            mugs.reserve(qty, "r1", user=user)
    with pytest.raises(IdempotencyMismatchError):
        mugs.order(1, "o2", strategy=strategy, user="bob")
    assert mugs.reserve(3, "r1", user="bob").confirm()
    with pytest.raises(IdempotencyMismatchError):
        mugs.reserve(3, "r1", user="eve")
    assert mugs.level() == 3


def test_order_gets_the_units_of_an_expired_reservation(mugs, strategy):
    assert mugs.reserve(10, "r1", hold=0.001, user="bob", limit=10)
    time.sleep(0.003)
    assert mugs.order(9, "o1", strategy=strategy).balance == 1
    assert mugs.order(1, "o2", user="bob", limit=1)


def test_stock_has_names_of_its_own(shop):
    stock, quota = shop.stock("ann"), shop.quota("ann", 5)
    stock.set(10)
    assert shop.move({"ann": -1, stock: -2, quota: -3}).balances == {"ann": 99, stock: 8, quota: 2}
    assert list(shop.accounts()) == ["ann"]


def test_floor_of_the_client_does_not_oversell(backend_url, user, strategy):
    with redislock.Client(backend_url, floor=-100) as client:
        stock = client.stock(user)
        stock.set(1)
        assert not stock.order(2, "o1", strategy=strategy)
        assert not stock.order(2, "o1", strategy="naive")
        assert not stock.order(2, "o1", user="bob", limit=5)
        assert not stock.reserve(2, "o1")


def test_names_may_contain_any_characters(shop):
    names = ["a b", "{x}", "%", "naïve", "a:b~c,d;e=f/*[", "\r\n", "\0", "x" * 256, 7]
    for name in names:
        stock = shop.stock(name)
        stock.set(10)
        assert stock.reserve(1, name, user=name, limit=1, memo=str(name)).confirm()
        assert stock.order(1, "o", user=name, limit=1).refused_by == stock.limit(name, 1)
        assert shop.outcome(stock, name).paid == {stock: 1, stock.limit(name, 1): 1}
        assert (stock.level(), shop.history(stock)[0].memo) == (9, str(name))
        assert stock.delete()
        assert stock.limit(name, 1).peek().used == 0


# ---- Limits of buyers


def test_limit_counts_only_the_orders_that_name_it(shop, mugs):
    limit = mugs.limit("bob", 2)
    assert mugs.order(3, "o0", user="bob")
    assert mugs.order(1, "o1", user="bob", limit=2).balances == {mugs: 6, limit: 1}
    refused = mugs.order(2, "o2", user="bob", limit=2)
    assert (refused.status, refused.refused_by, refused.balance) == ("insufficient", limit, 6)
    assert mugs.reserve(1, "o2", user="bob", limit=2)
    assert not mugs.order(1, "o3", user="bob", limit=2)
    assert mugs.order(2, "o3", user="eve", limit=2)
    assert shop.stock("cap").limit("bob", 2).peek().used == 0
    assert shop.cancel(mugs, "o2")
    assert (limit.peek().used, mugs.level()) == (1, 4)


def test_limit_begins_again_only_with_a_period(mugs):
    ever, yearly = mugs.limit("bob", 2).acquire(2), mugs.limit("bob", 2, per="year").acquire()
    assert (ever.used, ever.reset_at, ever.reset_after) == (2, None, math.inf)
    assert (yearly.used, yearly.reset_at.strftime("%m-%d")) == (1, "01-01")


@only_on_server
def test_delete_removes_the_limits_and_finishes_in_a_repetition(shop, mugs, raw, user):
    other = shop.stock("mug2").limit("bob", 1)
    assert other.acquire()
    for number in range(0, 1200, 100):
        assert shop.move({mugs.limit(number + each, 1): -1 for each in range(100)})
    assert shop.reserve(mugs.limit("bob", 1, per="year"), 1, "open")

    def limits():
        return [each for each in raw.keys(f"{user}:{{mug}}:stock:limit:*") if ":once:" not in each]

    assert raw.ttl(f"{user}:{{mug}}:stock:limit:ever:7") == -1
    assert shop.delete(mugs)  # the first step of `Stock.delete`
    assert len(limits()) > 1200
    assert mugs.delete().status == "missing"
    assert (limits(), other.peek().used) == ([], 1)


# ---- set and add


def test_set_after_counting_sells_no_more_than_was_counted(shop, mugs):
    assert mugs.order(1, "sold", user="bob", limit=1)
    late, too_late = mugs.reserve(3, "late"), mugs.reserve(1, "too late")
    assert mugs.set(10).balance == 10
    assert (shop.reservations(mugs).reserved, shop.history(mugs)) == (0, [])
    assert late.confirm().balance == 7
    assert mugs.order(7, "rest")
    assert (too_late.confirm().status, mugs.level()) == ("insufficient", 0)
    assert mugs.limit("bob", 1).peek().used == 1


def test_delivery_is_added_once_and_is_no_order(shop, mugs):
    assert [mugs.add(5, "id").replayed for _ in range(2)] == [False, True]
    with pytest.raises(IdempotencyMismatchError, match="'id'"):
        mugs.add(6, "id")
    assert mugs.add(-1, "lost")
    assert [shop.refund(mugs, each, idempotency_key="undo").status for each in ("id", "lost")] == [
        "missing"
    ] * 2
    assert mugs.order(2, "id").balance == 12


@pytest.mark.parametrize("strategy", ["lua", "lock", "watch", "naive"])
def test_negative_level_is_sold_out(mugs, strategy):
    reserved = mugs.reserve(2, "r1")
    assert mugs.add(-9, "lost").balance == -1
    assert reserved.confirm().balance == -1
    assert mugs.add(-LARGEST, "all lost").balance == -1 - LARGEST
    assert mugs.add(LARGEST, "found").balance == -1
    refused = mugs.order(1, "o1", strategy=strategy)
    assert (refused.status, refused.balance, refused.refused_by) == ("insufficient", -1, mugs)
    assert not mugs.reserve(1, "o1")


# ---- Concurrent orders


def test_concurrent_orders_do_not_oversell(client, user, strategy):
    stock = client.make("stock", user)
    stock.set(30)
    ids, options = itertools.count(), {"strategy": strategy, **RETRY_OPTIONS[strategy]}
    results = client.run_concurrently(
        [[call(stock.wrapped.order, 1, next(ids) // 2, **options) for _ in range(15)] for _ in range(6)]
    )
    assert {each.status for each in results} <= {"ok", "insufficient", "conflict"}
    sold = [each.balance for each in results if each and not each.replayed]
    assert sorted(sold) == list(range(stock.level(), 30))
    assert len(sold) == 30 or (strategy == "watch" and len(sold) >= 10)


def test_naive_strategy_oversells(client, user, api_and_backend):
    stock = client.make("stock", user)
    stock.set(10)
    assert [stock.order(1, "o1", strategy="naive").balance for _ in range(2)] == [9, 8]
    assert client.outcome(stock.wrapped, "o1") is None
    results = client.run_concurrently([[call(stock.wrapped.order, 1, "o", strategy="naive")] * 5] * 8)
    # Tasks and greenlets run in turns, and all orders of a turn read the same level.
    assert sum(bool(each) for each in results) >= (8 if api_and_backend[0] == "threads" else 9)


def test_concurrent_reservations_respect_the_limit(client, user):
    stock = client.make("stock", user)
    stock.set(60)
    results = client.run_concurrently(
        [[call(stock.wrapped.reserve, 1, number, user="bob", limit=3)] for number in range(10)]
    )
    assert [each.result.refused_by for each in results if not each] == [stock.wrapped.limit("bob", 3)] * 7


# ---- Keys


@on_server
def test_stock_key_uses_existing_levels(make_client, raw, user, strategy):
    name = f"stock:product:{user}"
    raw.set(name, "3")
    client = make_client(stock_key="stock:product:{sku}")
    stock = client.make("stock", user)
    assert stock.order(1, "o1", strategy=strategy).balance == 2
    assert stock.order(1, "o2", user="bob", limit=1)
    assert raw.get(name) == "1"
    assert all(key == name or key.startswith(f"{{{name}}}:") for key in raw.keys(f"*{user}*"))
    assert stock.delete()
    assert stock.wrapped.limit("bob", 1) in client.outcome(stock.wrapped, "o2").paid
    assert not raw.keys(f"*{user}*:bob")
    with pytest.raises(ValueError, match="sku must not contain braces"):
        client.make("stock", "a{b")


@only_on_server
@pytest.mark.parametrize("level", ["007", "1.5", "", "x", None])
def test_invalid_level_is_reported_and_left_unchanged(shop, raw, user, level):
    stock, key = shop.stock("mug"), f"{user}:{{mug}}:stock"
    raw.rpush(key, "x") if level is None else raw.set(key, level)
    before = raw.dump(key)
    for name, args, kwargs in (
        *(call("order", 1, "o1", strategy=each) for each in ("lua", "lock", "watch", "naive")),
        call("reserve", 1, "o1"),
        call("add", 1, "d1"),
        call("level"),
        call("create", 3),
    ):
        with pytest.raises(redislock.CorruptBalanceError, match="mug"):
            getattr(stock, name)(*args, **kwargs)
    assert raw.dump(key) == before
    assert stock.set(3)


# ---- Invalid arguments


def invalid_calls():
    """Yield a call of a stock's method, the type of its error, and a part of the message."""
    for method in ("order", "reserve"):
        yield call(method, 0, "o"), ValueError, "qty must be at least 1"
        yield call(method, -1, "o", user="u", limit=1), ValueError, "qty must be at least 1"
        yield call(method, LARGEST + 1, "o"), OverflowError, "qty must be at most"
        yield call(method, 1.0, "o"), TypeError, "qty must be an int"
        yield call(method, True, "o"), TypeError, "qty must be an int"
        yield call(method, 1, ""), ValueError, "request_id must not be empty"
        yield call(method, 1, "x" * 1025), ValueError, "request_id .* 1024 bytes"
        yield call(method, 1, None), TypeError, "request_id .* str, an int or a UUID"
        yield call(method, 1, "o", user=""), ValueError, "user must not be empty"
        yield call(method, 1, "o", user=1.5), TypeError, "user .* str, an int or a UUID"
        yield call(method, 1, "o", user="x" * 257), ValueError, "user .* 256 bytes"
        yield call(method, 1, "o", limit=1), ValueError, "limit needs a user"
        yield call(method, 1, "o", user="u", limit=-1), ValueError, "limit must be"
        yield call(method, 1, "o", timeout=0), ValueError, "timeout must be"
    for strategy in ("lock", "watch", "naive"):
        yield call("order", 1, "o", user="u", limit=1, strategy=strategy), ValueError, "limit needs .*lua"
    yield call("order", 1, "o", strategy="magic"), ValueError, "strategy must be"
    yield call("reserve", 1, "o", hold=0), ValueError, "hold must be"
    yield call("set", 1.5), TypeError, "level must be"
    yield call("set", 2**53), OverflowError, "level must be"
    yield call("add", 0, "d"), ValueError, "qty must not be 0"
    yield call("add", -LARGEST - 1, "d"), ValueError, "qty must be at least"
    yield call("add", 1.5, "d"), TypeError, "qty must be an int"
    yield call("add", 1, ""), ValueError, "request_id must not be empty"
    yield call("add", 1, None), TypeError, "request_id must be a str, an int or a UUID"
    yield call("limit", "u", 1, per="ever"), ValueError, "per must be"


def test_invalid_arguments(shop, mugs):
    for (name, args, kwargs), error, message in invalid_calls():
        with pytest.raises(error, match=message):
            getattr(mugs, name)(*args, **kwargs)
    with pytest.raises(ValueError, match="sku must not be empty"):
        shop.stock("")
    with pytest.raises(TypeError, match=r"sku .* str, an int or a UUID"):
        shop.stock(b"x")
    with pytest.raises(ValueError, match="tuple cannot contain a stock"):
        shop.reserve(("ann", mugs), 1, "o")
    assert mugs.level() == 10
