"""The server's clock reaches the next day and month, or is set back. That of the client stays as it is."""

import time
from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import pytest
import redis
from shared.timing.clocks import needs_shims

import redislock
from redislock._client import requests

pytestmark = needs_shims

BERLIN = ZoneInfo("Europe/Berlin")


def test_quota_is_available_again_when_the_servers_next_period_begins(
    set_clock, server_with_clock, connect, user
):
    client = connect(server_with_clock.url)
    quotas = [client.quota(user, 1, per=per, tz="Europe/Berlin") for per in ("day", "month")]
    midnight = datetime(2031, 4, 1, tzinfo=BERLIN)
    set_clock(midnight.timestamp() - 590 - time.time())
    for quota in quotas:
        assert quota.acquire().reset_at == midnight
        refused = quota.acquire()
        assert not refused
        assert 0 < refused.retry_after <= 600
    set_clock(midnight.timestamp() + 1 - time.time())
    assert [bool(quota.acquire()) for quota in quotas] == [True, True]
    assert [quota.peek().reset_at.strftime("%m-%d") for quota in quotas] == ["04-02", "05-01"]
    assert [bool(quota.acquire()) for quota in quotas] == [False, False]


@pytest.mark.parametrize("method", ["move", "reserve"])
def test_request_for_another_period_gets_only_the_rest_of_the_timeout(
    set_clock, server_with_clock, connect, user, monkeypatch, method
):
    client = connect(server_with_clock.url)
    quota = client.quota(user, 10, per="day")
    set_clock(10 * 86_400)
    update_quotas = requests.update_quotas

    def update_slowly(*arguments):
        time.sleep(0.2)
        update_quotas(*arguments)

    monkeypatch.setattr(requests, "update_quotas", update_slowly)
    calls = {
        "move": lambda: client.move({quota: -1}, idempotency_key="id", timeout=0.2),
        "reserve": lambda: client.reserve(quota, 1, "id", timeout=0.2),
    }
    with pytest.raises((redislock.TimeoutError, redislock.OutcomeUnknownError)):
        calls[method]()
    assert quota.peek().used == 0


def test_peek_does_not_create_the_key_of_a_period_that_is_over(set_clock, server_with_clock, connect, user):
    client = connect(server_with_clock.url)
    quota = client.quota(user, 10, per="day", tz="Europe/Berlin")
    midnight = datetime(2031, 4, 1, tzinfo=BERLIN).timestamp()
    set_clock(midnight - 590 - time.time())
    assert client.reserve(quota, 4, "expires", hold=700)
    assert client.reserve(quota, 1, "keeps the sorted set", hold=7000)
    with redis.Redis.from_url(server_with_clock.url) as raw:
        (old_key,) = raw.keys(f"*:quota:day:*-{midnight:.0f}")
        set_clock(midnight + 600 - time.time())
        assert raw.zcard(old_key + b":reservations") == 2
        assert quota.peek().remaining == 10  # first asks for the old period
        assert raw.get(old_key) is None


def test_orders_and_refunds_after_the_hour_of_a_limit_is_over(set_clock, server_with_clock, connect):
    client = connect(server_with_clock.url)
    mugs = client.stock("mug")
    limit = mugs.limit("ann", 9, per="hour", tz="Asia/Kolkata")
    end = datetime(2031, 4, 1, 10, 30, tzinfo=UTC)
    set_clock(end.timestamp() - 590 - time.time())
    mugs.set(10)
    assert client.move({mugs: -1, limit: -1}, idempotency_key="sold")
    assert client.reserve({mugs: 2, limit: 2}, "reserved", hold=7000)
    assert client.reserve({mugs: 3, limit: 3}, "expired", hold=600)
    assert (limit.peek().used, limit.peek().reset_at) == (6, end)
    set_clock(end.timestamp() + 600 - time.time())
    assert limit.acquire(4).used == 4
    assert client.confirm(mugs, "reserved").amounts == {mugs: 2, limit: 2}
    assert client.confirm(mugs, "expired").refused_by == limit
    refunded = client.refund(mugs, "sold", idempotency_key="undo")
    assert (refunded.status, refunded.state, refunded.amounts) == ("ok", "refunded", {mugs: 1, limit: 0})
    assert (mugs.level(), limit.peek().used) == (8, 4)


def test_no_unit_is_lost_if_an_expired_reservation_outlives_its_record(set_clock, server_with_clock, connect):
    stock = connect(server_with_clock.url, idempotency_ttl=1).stock("mug")
    stock.set(10)
    assert stock.reserve(3, "o1", hold=60)
    set_clock(10_000)  # the record is gone, and nobody has returned the units yet
    again = stock.reserve(3, "o1", hold=60)
    assert (again.result.balance, again.cancel().balance) == (7, 10)


@pytest.mark.parametrize("method", ["acquire", "peek"])
def test_exhausted_rate_limit_opens_after_the_clock_was_set_back(
    set_clock, server_with_clock, connect, user, method
):
    limit = connect(server_with_clock.url).rate_limit(user, 2, per=600)
    assert [bool(limit.acquire()) for _ in range(3)] == [True, True, False]
    set_clock(-3600)
    refused = getattr(limit, method)()
    assert not refused
    assert 0 < refused.retry_after <= 300
    set_clock(-3600 + 301)
    assert [bool(limit.acquire()) for _ in range(2)] == [True, False]
