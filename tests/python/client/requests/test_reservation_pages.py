"""`reservations` reads in pages. A reservation that stays open meanwhile appears exactly once."""

import pickle

import pytest
from shared.clients.adapters import call
from shared.timing.waiting import in_background

from redislock import Client, OpenReservations
from redislock._tools.servers.proxy import Proxy

PAGE = 1_000
LATER = 4_000_000_000_000  # ms since 1970


def make_ids(count):
    """Return ids in the order of their bytes. Some need encoding, and locales sort them differently."""
    starts = ["a", "B", "a b", "c%20 =", "c\0", "é", "_"]
    return sorted((f"{starts[each % len(starts)]}{each}" for each in range(count)), key=str.encode)


@pytest.fixture
def key(blocking_client, user, raw):
    key = blocking_client.keys(user)["reservations"]
    yield key
    raw.delete(key)


@pytest.fixture
def list_in_pages(server, user):
    """Return a function that lists reservations, and calls `change(last_member)` after each full page."""

    def run(change):
        with (
            Proxy(("127.0.0.1", server.port)) as proxy,
            Client(f"redis://127.0.0.1:{proxy.port}", timeout=60) as client,
        ):
            client.reservations(f"{user}-other")  # loads the script
            proxy.holding = True
            listing = in_background(lambda: client.reservations(user))
            while forward_page(proxy, change):
                pass
            return listing.result(30)

    return run


def forward_page(proxy, change):
    """Return whether another page follows."""
    assert proxy.wait(lambda: proxy.held, 30)
    [items] = proxy.forward(proxy.held[0])
    if not isinstance(items, list):  # after a pause, the client checks its connection
        return True
    assert len(items) // 2 <= PAGE
    is_full = len(items) // 2 == PAGE
    if is_full:
        change(items[2 * PAGE - 2])
    return is_full


@pytest.mark.parametrize("with_equal_score", [1, 300, 5_000])
@pytest.mark.parametrize("change", ["none", "last ends", "last is extended", "first ten end", "one begins"])
def test_each_reservation_appears_once(list_in_pages, raw, key, with_equal_score, change):
    ids = make_ids(4 * PAGE)
    raw.zadd(key, {f"1 {each}": LATER + index // with_equal_score for index, each in enumerate(ids)})
    raw.zadd(key, {"1 expired": 1})
    changes = {
        "none": lambda _: None,
        "last ends": lambda last: raw.zrem(key, last),
        "last is extended": lambda last: raw.zincrby(key, 60_000, last),
        "first ten end": lambda _: raw.zremrangebyrank(key, 0, 9),
        "one begins": lambda last: raw.zadd(key, {last + b" new": LATER - 1}),
    }
    found = list_in_pages(changes[change])
    assert [each.request_id for each in found.open] == ids
    assert [each.expires_in for each in found.open] == sorted(each.expires_in for each in found.open)


def test_account_is_deleted_after_a_page(list_in_pages, raw, key):
    raw.zadd(key, {f"1 {each}": LATER for each in make_ids(2 * PAGE)})
    assert list_in_pages(lambda _: raw.delete(key)).reserved == PAGE


def test_balance_is_that_of_the_first_page(list_in_pages, blocking_client, user, raw, key):
    blocking_client.init(user, 100)
    raw.zadd(key, {f"1 {name}": LATER for name in make_ids(PAGE + 1)})
    found = list_in_pages(lambda _: blocking_client.deposit(user, 5))
    assert (found.balance, found.reserved, blocking_client.balance(user)) == (100, PAGE + 1, 105)


def test_balance_contains_the_money_of_many_expired_reservations(blocking_client, user, raw, key):
    blocking_client.init(user, 100)
    raw.zadd(key, {f"1 {name}": 1 for name in make_ids(3 * PAGE)} | {"7 open": LATER})
    found = blocking_client.reservations(user)
    assert (found.balance, found.reserved, raw.zcard(key)) == (100 + 3 * PAGE, 7, 1)


def test_balance_and_total_come_from_one_moment(client, user, user_has_100):
    ids = range(50)
    changes = [step for name in ids for step in (call("reserve", user, 30, name), call("cancel", user, name))]
    results = client.run_concurrently([changes, [call("reservations", user) for _ in changes]])
    sums = [found.balance + found.reserved for found in results if isinstance(found, OpenReservations)]
    assert sums == [100] * len(changes)


def test_balance_can_be_negative_or_none_and_is_pickled(shop, mugs):
    assert (shop.reservations("nobody").balance, shop.reservations(mugs).balance) == (None, 10)
    assert shop.reserve("ann", 130, "open", floor=-30)
    copy = pickle.loads(pickle.dumps(shop.reservations("ann")))
    assert (copy.balance, copy.reserved) == (-30, 130)


def test_result_is_a_frozen_record(shop):
    found = shop.reservations("ann")
    assert found
    assert (found.balance, found.reserved, found.open) == (100, 0, ())
    assert {found} == {shop.reservations("ann")}
    assert found != shop.reservations("nobody")
    assert repr(found) == "OpenReservations(balance=100, reserved=0, open=())"
    with pytest.raises(AttributeError):
        found.balance = 5
    with pytest.raises(TypeError):
        len(found)


def test_pages_in_memory(user):
    with Client("memory://") as client:
        client.init(user, 2 * PAGE)
        for each in range(PAGE + 10):
            client.reserve(user, 1, each, hold=600)
        assert sorted(int(each.request_id) for each in client.reservations(user).open) == list(
            range(PAGE + 10)
        )
