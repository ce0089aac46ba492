"""The server's clock reaches the next day and month, or is set back. That of the client stays as it is."""

import time
from datetime import datetime
from zoneinfo import ZoneInfo

import pytest
import redis
from clocks import needs_shims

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
