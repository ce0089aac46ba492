"""Rate limits in every API and on every backend: bursts, costs, waiting and errors."""

import time

import pytest
from shared.clients.adapters import call, on_server
from shared.servers.server_version import require_redis
from shared.timing.waiting import in_background

import redislock
import redislock.asyncio
from redislock import RateLimitResult

SLOW = 1000  # seconds; no further call is allowed during a test


@pytest.fixture
def make_limit(client, user):
    """Create a limit that no other test uses."""
    return lambda *args, **kwargs: client.make("rate_limit", user, *args, **kwargs)


def acquire_repeatedly(limit, times):
    """Return for each call whether it was allowed."""
    return [limit.acquire().allowed for _ in range(times)]


def test_burst_and_one_more_are_allowed_immediately(make_limit):
    assert acquire_repeatedly(make_limit(1, SLOW, burst=4), 7) == [True] * 5 + [False] * 2


def test_default_burst_allows_the_whole_rate_immediately(make_limit):
    limit = make_limit(3, SLOW)
    assert (limit.rate, limit.per, limit.burst) == (3, SLOW, 2)
    assert acquire_repeatedly(limit, 5) == [True] * 3 + [False] * 2


def test_burst_of_zero_spaces_calls_evenly(make_limit):
    assert acquire_repeatedly(make_limit(100, SLOW * 100, burst=0), 3) == [True, False, False]


def test_result_attributes(make_limit):
    limit = make_limit(10, SLOW, burst=1)
    first, second, third = (limit.acquire() for _ in range(3))
    assert isinstance(first, RateLimitResult)
    assert first == RateLimitResult(True, 1, 0.0, 100.0)
    assert (bool(second), second.remaining, second.retry_after) == (True, 0, 0.0)
    assert 190 < second.reset_after <= 200
    assert (bool(third), third.remaining) == (False, 0)
    assert 90 < third.retry_after <= 100
    assert 190 < third.reset_after <= 200


def test_calls_with_a_cost(make_limit):
    limit = make_limit(10, SLOW)
    assert limit.acquire(4).remaining == 6
    rejected = limit.acquire(7)
    assert (rejected.allowed, rejected.remaining) == (False, 6), "a rejected call does not count"
    assert 90 < rejected.retry_after <= 100
    assert limit.acquire(6).remaining == 0


def test_peek_does_not_count(make_limit):
    limit = make_limit(2, SLOW)
    assert limit.peek() == RateLimitResult(True, 2, 0.0, 0.0)
    limit.acquire()
    assert (limit.peek().remaining, limit.peek(2).allowed) == (1, False)
    assert acquire_repeatedly(limit, 2) == [True, False]
    assert not limit.peek()


def test_reset(make_limit):
    limit = make_limit(1, SLOW)
    assert acquire_repeatedly(limit, 2) == [True, False]
    assert limit.reset() is None
    assert acquire_repeatedly(limit, 2) == [True, False]


def test_limits_with_different_keys_are_independent(client, user, make_limit):
    assert acquire_repeatedly(make_limit(1, SLOW), 2) == [True, False]
    assert client.make("rate_limit", user + "x", 1, SLOW).acquire()
    assert not client.make("rate_limit", user.encode(), 1, SLOW).acquire(), "the same key as bytes"


def test_calls_are_allowed_again_after_a_while(make_limit):
    limit = make_limit(1, 0.05)
    assert limit.acquire()
    end = time.monotonic() + 5
    while not (result := limit.acquire()):
        assert 0 < result.retry_after <= 0.05
        time.sleep(result.retry_after)
        assert time.monotonic() < end


def test_call_is_allowed_after_retry_after(make_limit):
    limit = make_limit(3, 0.1, burst=0)
    for _ in range(5):
        limit.acquire()
        if not (result := limit.acquire()):
            time.sleep(result.retry_after)
            assert limit.acquire()


def test_changed_limit_continues_with_the_stored_state(make_limit):
    wide, strict = make_limit(1, SLOW, burst=999), make_limit(1, SLOW, burst=4)
    assert wide.acquire(1000)
    result = strict.acquire()
    assert not result
    assert result.retry_after <= SLOW, "at most one burst of the new limit is used up"
    assert strict.peek().reset_after <= 5 * SLOW


@pytest.mark.parametrize(
    ("old", "calls", "new", "remaining"),
    [
        pytest.param(
            {"rate": 1, "per": 100 * SLOW}, 1, {"rate": 100, "per": 100 * SLOW}, 99, id="rate raised"
        ),
        pytest.param({"rate": 100, "per": SLOW}, 3, {"rate": 10, "per": SLOW}, 7, id="rate lowered"),
        pytest.param({"rate": 10, "per": SLOW}, 3, {"rate": 10, "per": 10 * SLOW}, 7, id="longer period"),
        pytest.param({"rate": 10, "per": 10 * SLOW}, 3, {"rate": 10, "per": SLOW}, 7, id="shorter period"),
        pytest.param({"rate": 1, "per": SLOW}, 1, {"rate": 1, "per": SLOW, "burst": 9}, 9, id="burst raised"),
        pytest.param(
            {"rate": 10, "per": SLOW}, 3, {"rate": 10, "per": SLOW, "burst": 4}, 2, id="burst lowered"
        ),
        pytest.param({"rate": 10, "per": SLOW}, 10, {"rate": 5, "per": SLOW}, 0, id="more used than allowed"),
    ],
)
def test_changed_limit_takes_effect_immediately_and_earlier_calls_count(
    make_limit, old, calls, new, remaining
):
    assert acquire_repeatedly(make_limit(**old), calls) == [True] * calls
    limit = make_limit(**new)
    assert limit.peek().remaining == remaining
    assert acquire_repeatedly(limit, remaining + 1) == [True] * remaining + [False]


def test_stricter_limit_allows_a_call_after_retry_after(make_limit):
    assert make_limit(1, 0.05, burst=999).acquire(1000)
    strict = make_limit(1, 0.05, burst=1)
    for _ in range(2):
        if not (result := strict.acquire()):
            time.sleep(result.retry_after)
            assert strict.acquire()


def test_clients_with_different_limits_each_keep_their_own(make_limit):
    wide, strict = make_limit(100, SLOW), make_limit(5, SLOW)
    assert strict.acquire(2)
    assert wide.acquire(90)
    assert not strict.acquire()
    assert (strict.peek().remaining, wide.peek().remaining) == (0, 8)
    assert acquire_repeatedly(wide, 9) == [True] * 8 + [False]


def test_other_limits_do_not_reset_a_limit(make_limit):
    strict = make_limit(5, SLOW)
    assert strict.acquire(5)
    for rate in (100, 200, 300):
        assert make_limit(rate, 0.001).acquire()
    time.sleep(0.002)  # only `strict` still counts its calls
    assert not strict.acquire()
    assert make_limit(6, SLOW).peek().remaining == 1


def test_callers_that_wait_count_for_a_changed_limit(client, user, make_limit):
    core, limit = client.client._coordination, make_limit(1, SLOW)
    assert limit.acquire()
    for _ in range(2):  # without the pause of `wait`
        assert client.run(call(client.client._run, core.rate_check(user, limit.wrapped._limit, 1, None)))[0]
    assert make_limit(10, SLOW).peek().remaining == 7
    assert not make_limit(1, SLOW / 2).acquire(wait=SLOW)


# ---- Waiting


def test_wait(make_limit):
    limit = make_limit(1, 0.05)
    start = time.monotonic()
    assert [limit.wait().allowed for _ in range(4)] == [True] * 4
    assert time.monotonic() - start >= 0.149  # three intervals of 0.05 s, less a rounding error


def test_wait_returns_immediately_if_the_timeout_is_too_short(make_limit):
    limit = make_limit(1, SLOW)
    assert limit.acquire()
    start = time.monotonic()
    for result in (limit.wait(10), limit.acquire(wait=10), limit.wait(0), limit.acquire(wait=0)):
        assert not result
        assert 0.99 * SLOW < result.retry_after <= SLOW, "rejected calls do not count"
    assert time.monotonic() - start < 5


def test_waiters_are_served_at_the_rate(client, user):
    limit = client.client.rate_limit(user, 1, 0.02)
    start = time.monotonic()
    results = client.run_concurrently([[call(limit.wait), call(limit.wait)] for _ in range(6)])
    assert [bool(each) for each in results] == [True] * 12
    assert time.monotonic() - start >= 11 * 0.02 - 0.001  # eleven intervals, less a rounding error


@pytest.mark.timing
def test_newcomer_comes_after_those_who_waited(client, user, make_limit):
    limit = make_limit(1, 0.3)
    assert limit.acquire()
    [waited] = client.run_concurrently([[call(client.client.rate_limit(user, 1, 0.3).wait, 1)]])
    assert waited
    assert 0.2 < limit.acquire().retry_after <= 0.3


@pytest.mark.parametrize("style", ["with", "decorator"])
def test_context_manager_and_decorator_wait(client, user, style):
    limit = client.client.rate_limit(user, 1, 0.03)
    times = []
    start = time.monotonic()

    def enter():
        with limit as entered:
            assert entered is limit
            times.append(time.monotonic())

    async def enter_async():
        async with limit as entered:
            assert entered is limit
            times.append(time.monotonic())

    def function(value):
        """The docstring."""
        times.append(time.monotonic())
        return value

    async def async_function(value):
        """The docstring."""
        return function(value)

    asynchronous = isinstance(client.client, redislock.asyncio.Client)
    if style == "with":
        for _ in range(3):
            client.run(call(enter_async if asynchronous else enter))
    else:
        decorated = limit(async_function if asynchronous else function)
        assert decorated.__doc__ == "The docstring."
        assert [client.run(call(decorated, i)) for i in range(3)] == [0, 1, 2]
    assert times[2] - start >= 0.059  # two intervals of 0.03 s, less a rounding error


def test_decorator_limits_each_key_separately(client, user):
    def function(first, *, name="a"):
        return first, name

    async def async_function(first, *, name="a"):
        return first, name

    asynchronous = isinstance(client.client, redislock.asyncio.Client)
    limit = client.client.rate_limit(f"{user}:{{name}}", 5, SLOW)
    decorated = limit(async_function if asynchronous else function)
    for kwargs in ({}, {"name": "a"}, {"name": "b"}):
        assert client.run(call(decorated, 1, **kwargs)) == (1, kwargs.get("name", "a"))
    left = [client.make("rate_limit", f"{user}:{name}", 5, SLOW).peek().remaining for name in "abc"]
    assert left == [3, 4, 5]


# ---- Invalid arguments and keys


def invalid_calls(client):
    """Yield a word of the expected message, the type of the error and a function that raises it."""
    create = client.client.rate_limit
    for rate, error in (
        (0, ValueError),
        (-1, ValueError),
        (0.5, TypeError),
        (True, TypeError),
        (10**10, ValueError),
    ):
        yield "rate", error, lambda rate=rate: create("k", rate, 1)
    for per, error in (
        (0, ValueError),
        (-1, ValueError),
        ("1", TypeError),
        (1e-9, ValueError),
        (1e9, ValueError),
    ):
        yield "per", error, lambda per=per: create("k", 1, per)
    for burst, error in ((-1, ValueError), (1.5, TypeError), (10**10, ValueError)):
        yield "burst", error, lambda burst=burst: create("k", 1, 1, burst=burst)
    yield "wait", ValueError, lambda: create("k", 1, 1, wait=-1)
    yield "wait", TypeError, lambda: create("k", 1, 1, wait="1")
    yield "rounder", ValueError, lambda: create("k", 999_999_937, 1.000003)
    yield "key", ValueError, lambda: create("", 1, 1)
    yield "key", TypeError, lambda: create(5, 1, 1)
    limit = client.make("rate_limit", "k", 5, 1)
    for cost, error in ((0, ValueError), (6, ValueError), (1.0, TypeError)):
        yield "cost", error, lambda cost=cost: limit.acquire(cost)
        yield "cost", error, lambda cost=cost: limit.peek(cost)
    yield "wait", ValueError, lambda: limit.acquire(wait=-1)
    yield "wait", TypeError, lambda: limit.wait("1")
    yield "timeout", ValueError, lambda: limit.acquire(timeout=0)


def test_invalid_arguments(client):
    for name, error, function in invalid_calls(client):
        with pytest.raises(error, match=name):
            function()


@pytest.mark.parametrize("rate", [1, 7, 999_983, 10**9])
@pytest.mark.parametrize("per", [0.001, 1, 60, 86400])
def test_common_rates_and_periods_are_accepted(make_limit, rate, per):
    limit = make_limit(rate, per)
    assert limit.acquire()
    assert limit.peek().remaining <= rate


@on_server
@pytest.mark.parametrize("text", ["", "x", "1 2 3", "list"])
def test_invalid_key_is_reported_and_left_unchanged(client, user, raw, text):
    key = f"{{{user}}}:redislock:rate"
    if text == "list":
        raw.rpush(key, "x")
    else:
        raw.set(key, text)
    limit = client.make("rate_limit", user, 1, 1)
    for method in (limit.acquire, limit.peek, limit.wait):
        with pytest.raises(redislock.WrongTypeError, match="nothing was changed"):
            method()
    assert text == "list" or raw.get(key) == text
    limit.reset()
    assert limit.acquire()


@on_server
def test_state_expires(client, user, raw):
    require_redis(7, reason="the test calls PEXPIRETIME")
    client.make("rate_limit", user, 1, 60).acquire()
    key = f"{{{user}}}:redislock:rate"
    written = int(raw.get(key).split()[0]) / 1000
    assert 60_900 < raw.pexpiretime(key) - written < 61_900  # one second more than `per`


def test_key_and_repr(make_limit, user):
    limit = make_limit(5, 60, burst=1)
    assert limit.key == user
    assert repr(limit.wrapped).endswith(f"RateLimit {user!r}: 5 in 60 s, burst 1>")


# ---- Threads


@pytest.mark.threads
@pytest.mark.parametrize(
    "api_and_backend", [("threads", "server"), ("threads", "memory")], indirect=True, ids=["server", "memory"]
)
def test_concurrent_threads_do_not_exceed_the_limit(client, user):
    limit = client.client.rate_limit(user, 50, 0.1, burst=9)
    times = []

    def acquire_often():
        while len(times) < 100:
            allowed, *_, now = client.client._run(limit._core.rate_check(user, limit._limit))
            if allowed:
                times.append(now)  # by the server's clock, in microseconds

    for each in [in_background(acquire_often) for _ in range(8)]:
        each.result()
    times.sort()
    for first in range(len(times)):
        for last in range(first, len(times)):
            max_allowed = 10 + (times[last] - times[first]) * 50 // 100_000  # burst + 1 + rate * time / per
            assert last - first + 1 <= max_allowed


def test_decorator_rejects_unsuitable_functions():
    async def coroutine():
        pass

    def function():
        pass

    for client_class in (redislock.Client, redislock.asyncio.Client):
        limit = client_class("memory://").rate_limit("key", 1, per=1)
        with pytest.raises(ValueError, match=r"placeholder {user}"):
            client_class("memory://").rate_limit("api:{user}", 1, per=1)(function)
        for value in (5, None, RateLimitResult):
            with pytest.raises(TypeError, match="decorates functions"):
                limit(value)
    with pytest.raises(TypeError, match="coroutine function; use"):
        redislock.Client("memory://").rate_limit("key", 1, per=1)(coroutine)
