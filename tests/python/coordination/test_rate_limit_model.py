"""Rate limits compared with a model in exact fractions, which uses the times that the server returns.

The model is the virtual scheduling algorithm of ITU-T I.371 with a theoretical arrival time (TAT): a call at
time `t` is allowed if ``t >= TAT - L``, and then ``TAT = max(t, TAT) + I``. `I` is the interval between
calls, and `L` the tolerance for bursts.
"""

import itertools
import math
from fractions import Fraction
from typing import NamedTuple

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from shared.suite.matrix import LONG

import redislock
from redislock import _core

SETTINGS = settings(max_examples=400 if LONG else 50)

SECOND = 10**6  # µs

rates = st.integers(1, 12) | st.sampled_from([997, 30_011, 10**6, 999_983])
periods = st.sampled_from([10, 333, 1000, 7919, 10**6, 86_400 * 10**6])  # µs


class Limit(NamedTuple):
    """A rate limit: the interval between calls in microseconds, and how many calls are allowed at once."""

    interval: Fraction
    capacity: int


class Model:
    """The calls of all clients that use one key. Times are in microseconds.

    Clients can have different limits. The TATs of the last four are stored. A call advances all of them,
    those of the other limits only as far as they have room.
    """

    def __init__(self):
        self.written = 0
        self.tats = {}  # the latest limit first

    def find_tat(self, limit, now):
        """Return the TAT of a limit. A new limit takes over the calls that the others count."""
        if max(self.tats.values(), default=0) + SECOND < now:
            self.tats.clear()  # the key has expired
        if limit in self.tats or not self.tats:
            return max(Fraction(now), self.tats.get(limit, 0))
        used = 0
        for other, tat in self.tats.items():
            if tat >= now:
                counted = math.ceil((tat - self.written) / other.interval)
                waiting = max(0, counted - other.capacity)
                used = max(used, min(counted - waiting, limit.capacity) + waiting)
        return max(Fraction(now), self.written + used * limit.interval)

    def acquire(self, now, limit, cost, timeout, peek):
        """Return allowed, remaining, retry_after, reset_after and the wait."""
        tat = self.find_tat(limit, now)
        next_tat = tat + cost * limit.interval
        wait = max(0, math.ceil(next_tat - limit.capacity * limit.interval) - now)
        allowed = wait <= timeout
        if allowed and not peek:
            tat = next_tat
            others = [each for each in self.tats if each != limit][:3]
            self.tats = {limit: tat} | {each: self.advance_other(each, now, cost) for each in others}
            self.written = now
        return (
            allowed,
            count_remaining(limit, tat, now),
            0 if allowed else wait,
            math.ceil(tat) - now,
            wait if allowed else 0,
        )

    def advance_other(self, limit, now, cost):
        tat = max(Fraction(now), self.tats[limit])
        return tat + min(cost, count_remaining(limit, tat, now)) * limit.interval


def count_remaining(limit, tat, now):
    return max(0, math.floor((now + limit.capacity * limit.interval - tat) / limit.interval))


@pytest.mark.parametrize("backend", ["server", "memory"])
@pytest.mark.parametrize("most_limits", [1, 3, 6])
def test_rate_limits_behave_like_the_model(request, backend, user, most_limits):
    url = request.getfixturevalue("server").url if backend == "server" else "memory://"
    numbers = itertools.count()
    arguments = st.tuples(rates, periods, st.none() | st.integers(0, 20))
    with redislock.Client(url) as client:
        core = client._coordination

        @SETTINGS
        @given(arguments=st.lists(arguments, min_size=1, max_size=most_limits), data=st.data())
        def compare(arguments, data):
            key = f"{user}-{next(numbers)}"
            limits = [
                (_core.Rate(rate, per / 1e6, burst), Fraction(per, rate)) for rate, per, burst in arguments
            ]
            model = Model()
            for _ in range(data.draw(st.integers(1, 12))):
                limit, interval = data.draw(st.sampled_from(limits))
                cost = data.draw(st.integers(1, min(limit.burst + 1, 30)))
                timeout = data.draw(st.sampled_from([0, 0, 0, 50, 1000, 10**9]))  # µs
                peek = data.draw(st.booleans())
                *result, now = client._run(core.rate_check(key, limit, cost, timeout / 1e6, peek))
                expected = model.acquire(now, Limit(interval, limit.burst + 1), cost, timeout, peek)
                assert tuple(result) == expected

        compare()


def read_state(raw, key):
    return [int(each) for each in raw.get(f"{{{key}}}:redislock:rate").split()]


def test_clock_set_back_does_not_change_the_limit(raw, user, blocking_client):
    hour = 3600 * 10**6
    limit = blocking_client.rate_limit(user, 1, 100, burst=9)
    for _ in range(7):
        assert limit.acquire()
    # Pretend that the state was written an hour later, before the clock was set back.
    written, tat, *rest = read_state(raw, user)
    state = " ".join(map(str, [written + hour, tat + hour, *rest]))
    raw.set(f"{{{user}}}:redislock:rate", state, px=10**7)
    result = limit.peek()
    assert result.remaining == 3
    assert 690 < result.reset_after <= 700
    assert [bool(limit.acquire()) for _ in range(4)] == [True, True, True, False]
    assert read_state(raw, user)[0] < written + hour


def test_rounding_errors_do_not_accumulate(raw, user, blocking_client):
    """The interval is 333 1/3 microseconds."""
    limit = blocking_client.rate_limit(user, 3, 0.001, burst=3 * 10**6)
    start = None
    for _ in range(900):
        assert limit.acquire(3001)
        _, tat, fraction, *rest = read_state(raw, user)
        start = start or (tat, fraction)
    assert rest == [333, 1, 3, 3 * 10**6]
    elapsed = Fraction(tat - start[0]) + Fraction(fraction - start[1], 3)
    assert elapsed == 899 * Fraction(3001 * 1000, 3)
