"""What gateways need from quotas: any period, and usage that comes from the application's database."""

import math
from datetime import UTC, date, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest
from shared.clients.adapters import call

import redislock

BERLIN = ZoneInfo("Europe/Berlin")
LONG_PERIOD = timedelta(days=3000)  # does not end during a test


def now():
    return datetime.now(UTC)


@pytest.fixture(params=["server", "memory"])
def gateway(request, user):
    url = f"memory://{user}" if request.param == "memory" else request.getfixturevalue("server").url
    with redislock.Client(url, prefix=user, timeout=30) as client:
        yield client


@pytest.fixture
def quota(gateway):
    return gateway.quota("acme", 10, LONG_PERIOD, create=False)


def test_each_length_is_a_quota_of_its_own(gateway):
    periods = (None, LONG_PERIOD, LONG_PERIOD + timedelta(seconds=1), "year")
    quotas = [gateway.quota("acme", 5, per) for per in periods]
    assert [each.acquire(5).used for each in quotas] == [5] * 4
    assert {each.acquire().status for each in quotas} == {"insufficient"}
    assert (quotas[0].peek().reset_at, quotas[0].acquire().retry_after) == (None, math.inf)
    assert quotas[1].peek().reset_at == quotas[1].period_start(now()) + LONG_PERIOD
    assert 0 < gateway.quota("acme", 5, "minute").acquire().reset_after <= 60


def test_windows_begin_at_midnight_of_start_and_ignore_daylight_saving_time(gateway):
    quota = gateway.quota("acme", 5, timedelta(hours=5), start=date(2026, 3, 29), tz="Europe/Berlin")
    for at, begin in [((29, 5, 59), (29, 0)), ((29, 6), (29, 6)), ((28, 23), (28, 19))]:  # 2:00 became 3:00
        assert quota.period_start(datetime(2026, 3, *at, tzinfo=BERLIN)) == datetime(
            2026, 3, *begin, tzinfo=BERLIN
        )
    assert gateway.quota("acme", 5, None).period_start(now()) == datetime(1970, 1, 1, tzinfo=UTC)


def test_requests_are_missing_until_the_period_is_loaded(gateway, quota):
    for result in (quota.acquire(), quota.peek()):
        assert (bool(result), result.status, result.remaining, result.retry_after) == (False, "missing", 0, 0)
    for result in (gateway.reserve(quota, 1, "r").result, gateway.move({quota: -1}, idempotency_key="m")):
        assert (result.status, result.refused_by) == ("missing", quota)
    assert quota.load(7, at=now())
    assert not quota.load(0, at=now())
    assert gateway.reserve(quota, 1, "r").confirm()
    assert gateway.move({quota: -1}, idempotency_key="m")
    assert [quota.acquire().status for _ in range(2)] == ["ok", "insufficient"]


@pytest.mark.parametrize("per", [None, LONG_PERIOD])
@pytest.mark.parametrize("used", [0, 11, 10**15 - 1])
def test_any_usage_can_be_loaded(gateway, per, used):
    quota = gateway.quota("acme", 10, per, create=False)
    assert quota.load(used, at=now())
    assert (quota.peek().used, quota.peek().status) == (used, "insufficient" if used else "ok")


def test_usage_of_another_period_is_not_loaded(quota):
    for at in (now() - LONG_PERIOD, now() + LONG_PERIOD, datetime(1900, 1, 1, tzinfo=UTC)):
        assert not quota.load(1, at=at)
    assert quota.peek().status == "missing"


def test_one_of_many_workers_loads(client, user):
    quota = client.client.quota(user, 1000, LONG_PERIOD, create=False)
    results = client.run_concurrently(
        [[call(quota.load, 7, at=now()), call(quota.acquire)] for _ in range(8)]
    )
    assert (results.count(True), client.run(call(quota.peek)).used) == (1, 15)


def test_reset_creates_the_period(quota):
    for _ in range(2):
        quota.reset()
        assert not quota.load(5, at=now())
        assert quota.acquire(3).used == 3


def test_quota_with_the_same_name_is_counted_apart(gateway, quota):
    other = gateway.quota("acme", 10, LONG_PERIOD)
    assert other.acquire(2)
    assert quota.peek().status == "missing"
    assert quota.load(5, at=now())
    assert len(gateway.move({quota: -1, other: -1}, idempotency_key="m").as_dict()["balances"]) == 2
    assert gateway.outcome(other, "m").balances == {quota: 4, other: 7}


@pytest.mark.parametrize("gateway", ["server"], indirect=True)
def test_only_load_creates_a_quota_whose_key_was_lost(gateway, quota, raw, user):
    gateway.init("ann", 100)
    assert quota.load(0, at=now())
    [key] = [each for each in raw.keys(f"{user}:*") if ":loaded:" in each and ":once:" not in each]
    assert abs(raw.ttl(key) - quota.peek().reset_after) < 60
    for name in ("confirmed", "cancelled", "refunded", "later"):
        assert gateway.reserve({quota: 2, "ann": 2}, name, hold=600)
    assert gateway.confirm(quota, "refunded")
    raw.delete(key)
    ended = [
        gateway.confirm(quota, "confirmed", 5),
        gateway.cancel(quota, "cancelled"),
        gateway.refund(quota, "refunded", idempotency_key="undo"),
    ]
    assert ([each.status for each in ended], gateway.balance("ann")) == (["ok"] * 3, 93)
    assert quota.peek().status == "missing"
    assert quota.load(5, at=now())
    assert gateway.cancel(quota, "later").balances[quota] == 5, "the loaded usage contains no reservation"


def test_invalid_arguments(gateway, quota):
    for error, message, mistake in [
        (ValueError, "create=False", lambda: gateway.quota("acme", 10).load(0, at=now())),
        (ValueError, "create=False", lambda: gateway.reserve((quota, "ann"), 1, "r")),
        (ValueError, "create=False", lambda: gateway.move({("ann", quota): -1})),
        (ValueError, "used", lambda: quota.load(-1, at=now())),
        (OverflowError, "used", lambda: quota.load(10**15, at=now())),
        (TypeError, "used", lambda: quota.load(None, at=now())),
        (ValueError, "at needs a time zone", lambda: quota.load(0, at=now().replace(tzinfo=None))),
        (TypeError, "at must be", lambda: quota.load(0, at=None)),
        (TypeError, "at must be", lambda: quota.period_start(now().date())),
    ]:
        with pytest.raises(error, match=message):
            mistake()
    assert quota.peek().status == "missing"
