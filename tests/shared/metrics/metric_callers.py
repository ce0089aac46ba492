"""Callers that note what they see, and compare it with `stats()`, the metrics and the spans."""

import contextlib
import os
import signal
import threading
import time
import warnings
from collections import Counter

import pytest
import redis
from opentelemetry.trace import StatusCode
from shared.clients.runtimes import make_runtime
from shared.metrics.otel_providers import Recorded
from shared.timing.waiting import wait_until

import redislock
from redislock import Client, otel

DURATION = "db.client.operation.duration"


class Callers:
    """Uses an instrumented client, and notes what it sees. The methods in `STEPS` are the test cases."""

    def __init__(self, api, url, name):
        self.runtime = make_runtime(api, url, timeout=30, client_name=name)
        self.recorded = Recorded()
        self.client = otel.instrument(self.runtime.client, **self.recorded.options)
        self.other = Client(url, timeout=30)
        self.raw = redis.Redis.from_url(url, decode_responses=True)
        self.name = name
        self.inherited = Counter()  # the parent's part of the histogram, which the SDK keeps in a child
        self.mutex = threading.Lock()
        self.reset()

    def reset(self):
        self.calls = Counter()  # by operation and result
        self.retries = self.reconnects = self.lost = self.locks = 0
        self.least_wait = self.least_hold = 0.0
        self.parents_connections = set(self.connections())
        self.started = time.monotonic()

    def close(self):
        for each in (self.runtime, self.other, self.raw):
            each.close()

    def connections(self):
        return [each["id"] for each in self.raw.client_list() if each["name"] == self.name]

    def run(self, step):
        self.runtime.run(lambda _: getattr(self, step)(f"{self.name}-{step}-{os.getpid()}"))

    async def call(self, operation, returned):
        """Note the status of a call. `returned` is what the method has returned."""
        result = await self.runtime.result(returned)
        with self.mutex:
            self.calls[operation, str(getattr(result, "status", "ok"))] += 1
            self.retries += getattr(result, "attempts", 1) - 1
            self.locks += operation == "lock.acquire"
        return result

    @contextlib.contextmanager
    def raises(self, operation, error):
        with pytest.raises(error):
            yield
        self.calls[operation, error.__name__] += 1

    async def acquire(self, lock):
        return await self.call("lock.acquire", lock.acquire())

    # ---- steps

    async def withdrawals(self, name):
        await self.call("withdraw", self.client.withdraw(name, 1))
        await self.call("init", self.client.init(name, 30))

        async def withdraw():
            for method in (self.client.withdraw_watch, self.client.withdraw_lock, self.client.withdraw) * 3:
                await self.call("withdraw", method(name, 1))

        await self.runtime.run_concurrently(*[withdraw] * 4)
        self.raw.set(self.client.keys(name)["lock"], "another caller")
        assert not await self.call("withdraw", self.client.withdraw_lock(name, 1, wait=0.02))
        self.raw.set(self.client.keys(name)["balance"], "no number")
        with self.raises("withdraw", redislock.CorruptBalanceError):
            await self.call("withdraw", self.client.withdraw(name, 1))

    async def conflicts_of_change(self, name):
        def rule(account):
            self.calls["read_for_rule", "ok"] += 1
            if account.balance < 13:
                self.raw.incr(self.client.keys(name)["balance"])
            return -1

        await self.call("init", self.client.init(name, 10))
        for retries, status in ((1, "conflict"), (5, "ok")):
            result = await self.call("commit_rule", self.client.change(name, rule, max_retries=retries))
            assert (result.status, result.attempts) == (status, 2)
            self.calls["commit_rule", "conflict"] += 1

    async def change_of_missing_account(self, name):
        result = await self.call("commit_rule", self.client.change(name, lambda _: 1))
        self.calls["read_for_rule", "ok"] += 1
        assert result.status == "missing"

    async def conflicts_of_entity(self, name):
        def add(value):
            if value is None:
                with warnings.catch_warnings(action="ignore"):  # a blocking call in an event loop
                    self.other.entity(name).put(1)
                self.calls["entity_put", "conflict"] += 1
                self.retries += 1
            return (value or 0) + 1

        entity = self.client.entity(name)
        self.calls["entity_get", "ok"] += 2  # one for each attempt
        assert (await self.call("entity_put", entity.update(add))).value == 2
        with pytest.raises(redislock.ConcurrencyError):
            await self.runtime.result(entity.delete(if_match="outdated"))
        self.calls["entity_delete", "conflict"] += 1

    async def busy_lock(self, name):
        async def wait():
            await self.call("lock.release", (await self.acquire(self.client.lock(name))).release())

        held = await self.acquire(self.client.lock(name))
        assert await self.runtime.result(self.client.try_lock(name)) is None
        self.calls["lock.acquire", "lock_busy"] += 1
        waiter = await self.runtime.spawn(wait)
        await self.wait_for_waiter(name)
        await self.runtime.sleep(0.02)
        self.least_wait += 0.02
        self.least_hold += 0.02
        await self.call("lock.release", held.release())
        await self.runtime.join(waiter)

    async def wait_for_waiter(self, name):
        while not (await self.call("lock.list", self.client.locks(name)))[0].waiting:
            await self.runtime.sleep(0.002)

    async def block_that_loses_its_lock(self, name):
        with self.raises("lock.release", redislock.LockLostError):
            async with self.runtime.holding(self.client.lock(name)):
                self.raw.delete(name)
        self.calls.update([("lock.acquire", "ok"), ("lock.list", "ok")])  # the error names the holder
        self.locks += 1
        self.lost += 1

    async def lock_that_is_reported_lost_twice(self, name):
        held = await self.acquire(self.client.lock(name))
        self.raw.delete(name)
        with self.raises("lock.extend", redislock.LockLostError):
            await self.runtime.result(held.extend(30))
        with self.raises("lock.release", redislock.LockLostError):
            await self.runtime.result(held.release())
        self.calls["lock.list", "ok"] += 2
        self.lost += 1

    async def locks_that_expire(self, name):
        for number, on_lost in enumerate((None, lambda _: None)):
            lock = self.client.lock(f"{name}{number}", lease=0.01, auto_renew=False, on_lost=on_lost)
            held = await self.acquire(lock)
            await self.runtime.wait_until(held.lost.is_set)
            self.lost += 1

    async def once_that_loses_its_lock(self, name):
        def work():
            self.raw.delete(redislock._core.Coordination.once_lock_name(name))
            with warnings.catch_warnings(action="ignore"):  # a blocking call in an event loop
                self.other.once(name, ttl=60).run(int)

        with self.raises("once_put", redislock.LockLostError):
            async with self.runtime.holding(self.client.once(name, ttl=60)):
                work()
        self.calls.update([("once_get", "ok"), ("once_get", "ok"), ("lock.acquire", "ok")])
        self.locks += 1
        self.lost += 1

    async def deadlock(self, name):
        async def take(first, second):
            held = await self.acquire(self.client.lock(first))
            await self.runtime.wait_until(lambda: self.raw.exists(second))
            try:
                also = await self.acquire(self.client.lock(second))
            except redislock.DeadlockError:
                self.calls["lock.acquire", "DeadlockError"] += 1
            else:
                await self.call("lock.release", also.release())
            await self.call("lock.release", held.release())

        await self.runtime.run_concurrently(lambda: take(name, name + "2"), lambda: take(name + "2", name))
        assert self.calls["lock.acquire", "DeadlockError"]

    async def cancelled_call(self, name):
        async def wait():
            await self.runtime.result(self.client.lock(name, detect_deadlocks=False).acquire())

        held = await self.acquire(self.client.lock(name))
        if hasattr(self.runtime, "cancel"):
            waiter = await self.runtime.spawn(wait)
            await self.wait_for_waiter(name)
            await self.runtime.cancel(waiter)
        else:

            async def interrupt():
                await self.wait_for_waiter(name)
                os.kill(os.getpid(), signal.SIGINT)

            sender = await self.runtime.spawn(interrupt)
            with pytest.raises(KeyboardInterrupt):
                await wait()
            await self.runtime.join(sender)
        self.calls["lock.acquire", "cancelled"] += 1
        await self.call("lock.release", held.release())

    async def lost_connection(self, name):
        await self.call("balance", self.client.balance(name))
        [own] = set(self.connections()) - self.parents_connections
        self.reconnects += self.raw.client_kill_filter(_id=own)
        await self.call("balance", self.client.balance(name))
        assert self.client.stats().connections == len(set(self.connections()) - self.parents_connections) == 1

    # ---- the comparison

    def compare(self):
        wait_until(lambda: self.client.stats().lock_holds.number >= self.locks)  # in the background thread
        stats, points = self.client.stats(), self.recorded.points()
        elapsed = time.monotonic() - self.started
        by_result = {(name, key): n for name, results in stats.calls.items() for key, n in results.items()}
        assert by_result == self.calls, set(by_result.items()) ^ set(self.calls.items())
        assert (stats.retries, stats.reconnects) == (self.retries, self.reconnects)
        assert stats.locks_lost == self.lost
        for found, least in ((stats.lock_waits, self.least_wait), (stats.lock_holds, self.least_hold)):
            assert found.number == self.locks
            assert least <= found.total <= self.locks * elapsed
            assert found.total / max(self.locks, 1) <= found.longest <= min(found.total, elapsed)

        spans = self.recorded.spans()
        assert Counter(result_of(each.attributes) for each in spans) == self.calls
        for each in spans:
            assert each.name.startswith(each.attributes["db.operation.name"] + " ")
            assert (each.status.status_code is StatusCode.ERROR) == ("error.type" in each.attributes)
        durations = Counter({result_of(each.attributes): each.count for each in points.pop(DURATION, ())})
        assert durations - self.inherited == self.calls
        assert {name: point.value for name, [point] in points.items()} == {
            "db.client.connection.count": stats.connections,
            "redislock.reconnects": self.reconnects,
            "redislock.retries": self.retries,
            "redislock.lock.lost": self.lost,
            "redislock.lock.wait.time": stats.lock_waits.total,
            "redislock.lock.hold.time": stats.lock_holds.total,
        }


STEPS = [
    "lost_connection",  # first, while the client has one connection
    "withdrawals",
    "conflicts_of_change",
    "change_of_missing_account",
    "conflicts_of_entity",
    "busy_lock",
    "block_that_loses_its_lock",
    "lock_that_is_reported_lost_twice",
    "locks_that_expire",
    "once_that_loses_its_lock",
    "deadlock",
    "cancelled_call",
]


def result_of(attributes):
    """Return the operation and its result, as `stats()` names them."""
    result = attributes.get("error.type") or attributes["redislock.status"]
    assert result.endswith("Error") <= ("error.type" in attributes)
    cancelled = result in ("CancelledError", "GreenletExit", "KeyboardInterrupt")
    return attributes["db.operation.name"], "cancelled" if cancelled else result
