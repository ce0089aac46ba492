"""`expire` changes or removes the expiry of an account, and keeps everything else."""

import time
from datetime import UTC, datetime, timedelta

import pytest

only_on_server = pytest.mark.parametrize("backend_url", ["server"], indirect=True)


def in_hours(hours):
    return datetime.now(UTC).replace(microsecond=0) + timedelta(hours=hours)


def test_expiry_changes_and_the_rest_stays(shop):
    shop.withdraw("ann", 1)
    shop.reserve("ann", 10, "open", hold=600)
    shop.reserve("ann", 20, "expired", hold=0.001)
    time.sleep(0.003)
    history = shop.history("ann")
    assert shop.expires_at("ann") is None
    for at in (in_hours(2), in_hours(1), None, in_hours(3)):
        assert shop.expire("ann", at).balance == shop.balance("ann") == 89
        assert (shop.history("ann"), shop.reservations("ann").reserved) == (history, 10)
        found = shop.expires_at("ann")  # before Redis 7, it is calculated from the remaining time
        assert found == at or abs(found - at) < timedelta(seconds=1)
    assert shop.cancel("ann", "open").balance == 99


@only_on_server
@pytest.mark.parametrize("has_history", [False, True])
def test_history_and_reservations_expire_with_the_account(shop, raw, has_history):
    keys = shop.keys("ann")

    def hours_left():
        found = [raw.ttl(keys[each]) for each in ("balance", "history", "reservations")]
        return [None if each == -1 else round(each / 3600) for each in found]

    shop.reserve("ann", 1, "short", hold=600)
    shop.reserve("ann", 1, "long", hold=2 * 3600)
    if has_history:
        shop.withdraw("ann", 1)
    for at, expected in [(in_hours(3), [3, 3, 3]), (None, [None] * 3), (in_hours(1), [1, 1, 2])]:
        assert shop.expire("ann", at)
        shop.withdraw("ann", 1)
        assert hours_left() == expected
    # An empty history cannot expire, so it gets an entry, as with `init`.
    assert [each.amount for each in shop.history("ann")] == [-1, -1, -1, -1 if has_history else 0]


@pytest.mark.parametrize("year", [2020, 1970, 1960])
def test_time_in_the_past_ends_the_account_but_not_its_reservations(shop, year):
    shop.withdraw("ann", 5, idempotency_key="c")
    shop.reserve("ann", 10, "open", hold=600)
    assert shop.expire("ann", datetime(year, 1, 1, tzinfo=UTC))
    assert (shop.balance("ann"), shop.history("ann"), shop.expires_at("ann")) == (None, [], None)
    assert shop.expire("ann", None).status == shop.expire("ann", in_hours(1)).status == "missing"
    assert shop.confirm("ann", "open").amount == 10
    assert (shop.refund("ann", "c", idempotency_key="undo").shortfalls, shop.balance("ann")) == (
        {"ann": 5},
        None,
    )


def test_invalid_times(shop):
    for at, error in ((in_hours(1).replace(tzinfo=None), ValueError), (time.time(), TypeError)):
        with pytest.raises(error, match=r"\bat\b"):
            shop.expire("ann", at)
