"""Locust users that withdraw with the client BENCH_CLIENT: redis-py or redislock.

Started by `bench.locust_run`. A listener measures once all users are running, and writes the figures to the
file BENCH_RESULT.
"""

import json
import os
import time
from pathlib import Path
from typing import Any, ClassVar

import gevent
import redis
from locust import User, events

from bench.loops import MAX_WINDOWS, cpu_seconds
from bench.redis_py import is_ok
from bench.work import AMOUNT, user_name, withdraw_command

WARMUP = float(os.environ.get("BENCH_WARMUP", "1"))
DURATION = float(os.environ.get("BENCH_DURATION", "3"))
RESULT = os.environ.get("BENCH_RESULT", "")
USER = user_name(0)
SPAWN_TIMEOUT = 30
DRAIN_TIMEOUT = 10
SLEEP = 0.02


class Gate:
    """Stops new calls before the end of the run. Even with --stop-timeout, Locust can kill a user of
    redis-py during a call. Its outcome would be unknown, and the balances could not be checked."""

    closed = False
    in_flight = 0


def withdraw(user: Any) -> None:
    """The task of users with redis-py and redislock."""
    if Gate.closed:
        gevent.sleep(SLEEP)
        return
    Gate.in_flight += 1
    user.client.withdraw_lua(USER, AMOUNT)
    Gate.in_flight -= 1


class MeasuredRedis:
    """A redis-py client that reports each call to Locust. Users of redis-py have to write this themselves."""

    def __init__(self, environment: Any, client: Any) -> None:
        self._fire = environment.events.request.fire
        self._client = client
        _, self._sha, count, *self._arguments = withdraw_command(USER)
        self._count = int(count)

    def withdraw_lua(self, _user: str, _amount: int) -> None:
        begin = time.perf_counter()
        failure: Exception | None = None
        reply = None
        try:
            reply = self._client.evalsha(self._sha, self._count, *self._arguments)
            if not is_ok(reply):
                failure = RuntimeError(reply)
        except redis.RedisError as error:
            failure = error
        self._fire(
            request_type="redis",
            name="withdraw_lua",
            response_time=(time.perf_counter() - begin) * 1000,
            response_length=0,
            response=reply,
            context={},
            exception=failure,
        )


if os.environ.get("BENCH_CLIENT") == "redis-py":

    class RedisPyUser(User):
        """All users of the process share one client and its pool, as with redislock."""

        tasks = [withdraw]  # noqa: RUF012  # as in Locust's documentation
        shared: ClassVar[Any] = None

        def __init__(self, environment: Any) -> None:
            super().__init__(environment)
            if RedisPyUser.shared is None:
                RedisPyUser.shared = redis.Redis.from_url(str(self.host))
            self.client = MeasuredRedis(environment, RedisPyUser.shared)

else:
    from redislock.locust import RedisLockUser

    class WithdrawingUser(RedisLockUser):
        tasks = [withdraw]  # noqa: RUF012


def successes(environment: Any) -> int:
    """Return the number of successful withdrawals. redislock reports other results under other names."""
    entries = [entry for entry in environment.stats.entries.values() if entry.name == "withdraw_lua"]
    return sum(entry.num_requests - entry.num_failures for entry in entries)


def measure(environment: Any) -> None:
    """Wait for all users and for the warm-up, then measure."""
    expected = environment.parsed_options.num_users
    deadline = time.monotonic() + SPAWN_TIMEOUT
    while environment.runner.user_count < expected and time.monotonic() < deadline:
        gevent.sleep(SLEEP)
    gevent.sleep(WARMUP)
    start, cpu, done = time.perf_counter(), cpu_seconds(), successes(environment)
    for _ in range(MAX_WINDOWS):
        gevent.sleep(DURATION)
        if successes(environment) > done:
            break
    seconds, cpu = time.perf_counter() - start, cpu_seconds() - cpu
    done = successes(environment) - done
    figures = {"rate": done / seconds, "cpu": cpu / max(1, done) * 1e6}

    Gate.closed = True
    deadline = time.monotonic() + DRAIN_TIMEOUT
    while Gate.in_flight and time.monotonic() < deadline:
        gevent.sleep(SLEEP)

    def write_figures(**_: Any) -> None:
        figures["ok"] = successes(environment)
        Path(RESULT).write_text(json.dumps(figures), encoding="ascii")

    environment.events.quitting.add_listener(write_figures)
    environment.runner.quit()


def start_measuring(environment: Any, **_: Any) -> None:
    gevent.spawn(measure, environment)


events.test_start.add_listener(start_measuring)  # type: ignore[no-untyped-call]
