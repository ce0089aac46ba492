"""Quotas in every API and on every backend: limits per period, clocks and errors."""

import enum
import functools
import time
import types
from datetime import UTC, date, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from shared.clients.adapters import call, on_server
from shared.processes.programs import run_python
from shared.suite.matrix import LONG
from shared.timing.interleavings import switch_points

import redislock
from redislock import QuotaResult
from redislock._client import quota_base
from redislock._client.quota_base import find_period

BERLIN = ZoneInfo("Europe/Berlin")


@pytest.fixture
def make_quota(client, user):
    """Create a quota that no other test uses."""
    return lambda *args, **kwargs: client.make("quota", user, *args, **kwargs)


def test_calls_are_allowed_up_to_the_limit(make_quota):
    quota = make_quota(5, per="month", tz="Europe/Berlin")
    assert [bool(quota.acquire(2)) for _ in range(3)] == [True, True, False]
    assert quota.peek().remaining == 1, "a refused call does not count"
    assert quota.acquire()
    assert not quota.peek()


@pytest.mark.parametrize("per", ["day", "month"])
def test_result_says_when_the_next_period_begins(make_quota, per):
    quota = make_quota(1, per=per, tz="Europe/Berlin")
    allowed, refused = quota.acquire(), quota.acquire()
    assert isinstance(allowed, QuotaResult)
    assert (allowed.allowed, allowed.remaining, allowed.retry_after) == (True, 0, 0.0)
    assert (refused.allowed, refused.remaining) == (False, 0)
    assert refused.retry_after == refused.reset_after <= allowed.reset_after
    assert 0 < refused.reset_after <= 31 * 86_400 + 3600
    assert refused.reset_at.tzinfo == BERLIN
    assert refused.reset_at.strftime("%H:%M:%S.%f") == "00:00:00.000000"
    assert per == "day" or refused.reset_at.day == 1


@pytest.mark.threads
def test_result_has_its_own_period_if_another_thread_finds_the_next_one(user):
    with redislock.Client("memory://", timeout=30) as client:
        for race in switch_points():
            quota = client.quota(user, 1, per="month")
            next_month = int(time.time()) + 32 * 86400
            result, _ = race(quota.peek, functools.partial(quota._set_time, next_month))
            assert result.reset_after <= 31 * 86400


def test_changed_limit_takes_effect_immediately(make_quota):
    small, large = make_quota(1), make_quota(100)
    assert small.acquire()
    assert large.peek().remaining == 99
    assert large.acquire(50)
    assert (small.peek().remaining, small.acquire().allowed) == (0, False)
    assert large.peek().remaining == 49, "clients with another limit keep theirs"
    assert not make_quota(0).acquire()


def test_each_key_period_and_time_zone_has_its_own_usage(client, user, make_quota):
    quotas = [
        make_quota(1, per="month"),
        make_quota(1, per="day"),
        make_quota(1, per="day", tz="Asia/Kathmandu"),
        client.make("quota", f"{user}x", 1),
    ]
    assert [quota.acquire().allowed for quota in quotas] == [True] * 4
    assert [quota.acquire().allowed for quota in quotas] == [False] * 4


def test_result_has_the_usage_also_beyond_the_limit(client, make_quota):
    quota = make_quota(1000)
    assert [quota.peek().used, *(quota.acquire(cost).used for cost in (100, 100, 801))] == [0, 100, 200, 200]
    assert client.reserve(quota.wrapped, 600, "estimate")
    assert quota.peek().used == 800
    assert client.confirm(quota.wrapped, "estimate", 900)
    for result in (quota.peek(), quota.acquire()):
        assert (result.allowed, result.used, result.remaining) == (False, 1100, 0)


def test_reset(make_quota):
    quota = make_quota(3)
    assert quota.acquire(3)
    assert quota.reset() is None
    assert quota.peek().remaining == 3


def test_concurrent_calls_do_not_exceed_the_limit(client, user, make_quota):
    quota = client.client.quota(user, 20)
    results = client.run_concurrently([[call(quota.acquire), call(quota.acquire, 2)] for _ in range(16)])
    used = sum(cost for cost, result in zip([1, 2] * 16, results, strict=True) if result.allowed)
    assert used >= 19, "while 1 is left, only calls with cost 2 are refused"
    assert make_quota(20).peek().remaining == 20 - used


# ---- Clocks and periods


@pytest.mark.parametrize("days", [-20_000, -1, 40, 50_000])
def test_clock_of_the_client_does_not_matter(monkeypatch, make_quota, days):
    quota = make_quota(3, per="day")
    assert quota.acquire()
    wrong_clock = types.SimpleNamespace(time=lambda: time.time() + days * 86_400)
    monkeypatch.setattr(quota_base, "time", wrong_clock)
    misled = make_quota(3, per="day")
    assert misled.acquire().remaining == 1
    assert misled.acquire().reset_at == quota.peek().reset_at
    misled = make_quota(3, per="day")
    misled.reset()
    assert quota.peek().remaining == 3


def test_server_decides_whether_a_period_has_begun_or_ended(client, user):
    quota = client.client.quota(user, 5)

    def count(begin, end):
        quota._source = quota._source._replace(begin=begin, end=end)
        operation = client.client._accounts.quota(quota, 1)
        return client.run(call(client.client._run, operation))

    reply = count(0, 2**32)
    now = reply.server_ms // 1000
    assert (reply.status, reply.used, reply.has_other_period) == ("ok", 1, False)
    assert abs(now - time.time()) < 60
    assert count(0, now).has_other_period, "the period does not include its end"
    assert count(now + 1000, now + 2000).has_other_period
    assert count(now, now + 1000).used == 1


ZONES = [
    "UTC",
    "Europe/Berlin",
    "Asia/Kathmandu",  # UTC+5:45
    "Australia/Lord_Howe",  # daylight saving time is half an hour
    "America/Havana",  # midnight is skipped in spring, and comes twice in autumn
    "Asia/Beirut",
    "America/Santiago",
    "Africa/Cairo",
    "America/St_Johns",  # until 2011, clocks were set back at 0:01
    "America/Nuuk",
    "Pacific/Apia",  # 2011-12-30 was skipped
]


@settings(max_examples=2000 if LONG else 300)
@given(
    per=st.sampled_from(["minute", "day", "week", "month", "year", timedelta(hours=5), timedelta(seconds=7)]),
    zone=st.sampled_from(ZONES).map(ZoneInfo),
    at=st.integers(0, 4_102_444_800),  # until 2100
    start=st.none() | st.dates(date(1990, 1, 1), date(2100, 12, 31)),
)
def test_periods_follow_each_other_without_a_gap(per, zone, at, start):
    period = find_period(per, zone, at, start)
    assert period.begin <= at < period.end
    assert find_period(per, zone, period.begin, start) == period
    assert find_period(per, zone, period.end - 1, start) == period
    assert find_period(per, zone, period.end, start).begin == period.end


@pytest.mark.parametrize(
    ("per", "start", "at", "begin", "end"),
    [
        ("week", None, "2026-12-24", "2026-12-21", "2026-12-28"),  # from Monday
        ("week", date(2026, 12, 24), "2027-01-06", "2026-12-31", "2027-01-07"),
        ("month", date(2026, 1, 17), "2026-12-16", "2026-11-17", "2026-12-17"),
        ("month", date(2026, 1, 31), "2026-02-28", "2026-02-28", "2026-03-31"),
        ("month", date(2026, 1, 31), "2026-02-27", "2026-01-31", "2026-02-28"),
        ("month", date(2026, 2, 28), "2026-02-28", "2026-02-28", "2026-03-28"),  # not as from January 31st
        ("month", date(2028, 1, 31), "2025-12-24", "2025-11-30", "2025-12-31"),  # before `start`
        ("year", None, "2026-12-24", "2026-01-01", "2027-01-01"),
        ("year", date(2024, 2, 29), "2027-02-28", "2027-02-28", "2028-02-29"),
    ],
)
def test_start_sets_the_first_day(per, start, at, begin, end):
    seconds = [int(datetime.fromisoformat(f"{each}T00:00+00:00").timestamp()) for each in (at, begin, end)]
    assert find_period(per, UTC, seconds[0], start) == tuple(seconds[1:])


@pytest.mark.parametrize(
    ("per", "tz", "at", "begin", "hours"),
    [
        ("day", "Europe/Berlin", "2026-03-29T12:00+00:00", "2026-03-28T23:00+00:00", 23),
        ("day", "Europe/Berlin", "2026-10-25T12:00+00:00", "2026-10-24T22:00+00:00", 25),
        ("day", "Asia/Kathmandu", "2026-06-01T18:14:59+00:00", "2026-05-31T18:15+00:00", 24),
        ("day", "America/Havana", "2026-03-08T12:00+00:00", "2026-03-08T05:00+00:00", 23),
        ("day", "America/St_Johns", "2010-11-07T03:00+00:00", "2010-11-07T02:30+00:00", 25),
        ("day", "Pacific/Apia", "2011-12-30T10:00+00:00", "2011-12-30T10:00+00:00", 24),
        ("minute", "Asia/Kathmandu", "2026-06-01T18:14:59+00:00", "2026-06-01T18:14+00:00", 1 / 60),
        (timedelta(hours=5), "Asia/Kolkata", "1970-01-02T00:59+00:00", "1970-01-01T20:00+00:00", 5),
        ("hour", "UTC", "2026-06-01T18:00+00:00", "2026-06-01T18:00+00:00", 1),
        ("hour", "Asia/Kolkata", "2026-06-01T18:29:59+00:00", "2026-06-01T17:30+00:00", 1),
        ("hour", "Asia/Kathmandu", "2026-06-01T18:15+00:00", "2026-06-01T18:15+00:00", 1),
        ("hour", "America/St_Johns", "2026-06-01T18:00+00:00", "2026-06-01T17:30+00:00", 1),
        ("month", "Europe/Berlin", "2026-10-31T22:59:59+00:00", "2026-09-30T22:00+00:00", 31 * 24 + 1),
        ("month", "UTC", "2028-02-29T23:59:59+00:00", "2028-02-01T00:00+00:00", 29 * 24),
    ],
)
def test_periods_follow_the_clocks_of_their_time_zone(per, tz, at, begin, hours):
    period = find_period(per, ZoneInfo(tz), int(datetime.fromisoformat(at).timestamp()))
    assert datetime.fromtimestamp(period.begin, UTC) == datetime.fromisoformat(begin)
    assert timedelta(seconds=period.end - period.begin) == timedelta(hours=hours)


@pytest.mark.parametrize("tz", ["Europe/Berlin", "Europe/Dublin", "Australia/Lord_Howe", "America/St_Johns"])
def test_hours_have_no_gap_and_no_overlap_when_daylight_saving_time_changes(tz):
    zone = ZoneInfo(tz)
    period = find_period("hour", zone, int(datetime(2026, 3, 1, tzinfo=UTC).timestamp()))
    for _ in range(250 * 24):  # until November
        assert find_period("hour", zone, period.end - 1) == period
        period, end = find_period("hour", zone, period.end), period.end
        assert period == (end, end + 3600)


# ---- Invalid arguments and keys


def invalid_calls(client):
    """Yield a word of the expected message, the type of the error and a function that raises it."""
    create = client.client.quota
    for limit, error in ((-1, ValueError), (10**15, OverflowError), (1.5, TypeError), (True, TypeError)):
        yield "limit", error, lambda limit=limit: create("k", limit)
    for start, error in (("2026-01-17", TypeError), (datetime(2026, 1, 17, tzinfo=UTC), TypeError)):
        yield "start", error, lambda start=start: create("k", 1, start=start)
    yield "create", TypeError, lambda: create("k", 1, create="no")
    for per in ("second", "Month", 60, "", ["day"], *map(timedelta, (0, -1, 1.5 / 86_400, 4000))):
        yield "per", ValueError, lambda per=per: create("k", 1, per=per)
    for tz in ("Europe/Atlantis", "Europe", "", "../UTC", "/etc/passwd", "\0", "\ud800"):
        yield "tz=.*pip install tzdata", ValueError, lambda tz=tz: create("k", 1, tz=tz)
    yield "tz", TypeError, lambda: create("k", 1, tz=BERLIN)
    yield "name", ValueError, lambda: create("", 1)
    yield "name .* str, an int or a UUID", TypeError, lambda: create(1.5, 1)
    quota = client.make("quota", "k", 5)
    for cost, error in ((0, ValueError), (-1, ValueError), (10**15, OverflowError), (1.0, TypeError)):
        yield "cost", error, lambda cost=cost: quota.acquire(cost)
        yield "cost", error, lambda cost=cost: quota.peek(cost)
    yield "timeout", ValueError, lambda: quota.acquire(timeout=0)


def test_invalid_arguments(client):
    for name, error, function in invalid_calls(client):
        with pytest.raises(error, match=name):
            function()


def test_machine_without_a_time_zone_database():
    program = """
import sys
sys.modules["tzdata"] = None  # as if it were not installed
import redislock
client = redislock.Client("memory://")
assert client.quota("k", 1, tz="UTC").acquire()
try:
    client.quota("k", 1, tz="Europe/Berlin")
except ValueError as error:
    print(error)
"""
    message = run_python(program, PYTHONTZPATH="")
    assert "tz='Europe/Berlin'" in message
    assert "pip install tzdata" in message


@on_server
@pytest.mark.parametrize("text", ["", "x", "-1.5", "list"])
def test_invalid_key_is_reported_and_left_unchanged(client, user, raw, text):
    quota = client.make("quota", user, 5)
    quota.acquire()
    [key] = [each for each in raw.keys(f"*{{{user}}}:quota:month:*") if ":once:" not in each]
    raw.delete(key)
    if text == "list":
        raw.rpush(key, "x")
    else:
        raw.set(key, text)
    for method in (quota.acquire, quota.peek):
        with pytest.raises(redislock.CorruptBalanceError, match="nothing was changed"):
            method()
    assert text == "list" or raw.get(key) == text


@on_server
def test_usage_expires_after_the_period(client, user, raw):
    result = client.make("quota", user, 5).acquire()
    lifetimes = {":once:" in key: raw.pttl(key) / 1000 for key in raw.keys(f"*{{{user}}}:quota:*")}
    assert result.reset_after - 60 < lifetimes[False] <= result.reset_after + 1
    assert 0 < lifetimes[True] <= 10  # the record by which the server recognizes a repeated request


def test_name_and_repr(make_quota, user):
    quota = make_quota(5, per="day", tz="Europe/Berlin")
    assert (quota.name, quota.per, quota.limit) == (user, "day", 5)
    assert repr(quota.wrapped).endswith(f"Quota {user!r}: 5 per day, Europe/Berlin>")


def test_accounts_do_not_include_quotas():
    with redislock.Client("memory://", balance_key="{user}") as client:
        client.init("ann", 7)
        client.quota("calls", 100).acquire()
        assert list(client.accounts()) == ["ann"]


def test_period_that_is_an_enum_names_the_same_quota(make_quota):
    year = enum.Enum("Per", {"YEAR": "year"}, type=str).YEAR
    assert make_quota(2, per="year").acquire(2)
    assert not make_quota(2, per=year).acquire(2)
