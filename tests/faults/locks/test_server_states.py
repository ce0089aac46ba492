"""Locks on a server that is out of memory, busy, or part of a cluster; and what locks leave behind."""

import time

import pytest
import redis
from shared.locks.lock_types import EXCLUSIVE_LOCKS, RENEWED, renewal_of, with_exclusive_locks
from shared.locks.native_locks import queue_key
from shared.servers.busy_server import busy_server, connect_redis
from shared.timing.waiting import at_most, in_background, wait_until

import redislock

pytestmark = pytest.mark.gate

NAME = "report"


@pytest.fixture
def server(start_server):
    """A server of its own, because the tests change its settings."""
    return start_server(port=0)


@pytest.fixture
def raw(server):
    with connect_redis(server) as client:
        yield client


@pytest.fixture
def url(server):
    return server.url


# --- out of memory


@pytest.mark.timing  # the waiter must claim the lock within 300 ms
@with_exclusive_locks
def test_lock_is_released_and_handed_over_although_the_server_is_full(make_lock, runtime, raw):
    async def body(rt):
        async def wait_for_lock():
            async with rt.holding(make_lock(rt.client, NAME)) as held:
                await rt.sleep(0.5)  # longer than the short lease of a lock that was handed over
                held.raise_if_lost()
                return True

        async with rt.holding(make_lock(rt.client, NAME)):
            waiter = await rt.spawn(wait_for_lock)
            await rt.wait_for_waiters(NAME, 1)
            raw.config_set("maxmemory", 1)
            with pytest.raises(redis.ResponseError, match="maxmemory"):
                raw.set("more", 1)
        assert await rt.join(waiter, timeout=3), "the waiter got the lock long before the lease ended"

    runtime.run(body)
    assert not raw.exists(NAME)


def test_locks_are_renewed_and_extended_although_the_server_is_full(raw, blocking_client):
    locks = [make(blocking_client, kind, lease=RENEWED).acquire() for kind, make in EXCLUSIVE_LOCKS.items()]
    raw.config_set("maxmemory", 1)
    wait_until(renewal_of(*locks))
    for held in locks:
        held.extend(50)
        wait_until(lambda held=held: held.remaining > 45)  # a renewal at the same time delays this
        held.release()


def test_commands_that_free_memory_work_on_a_full_server(raw, blocking_client):
    blocking_client.init("alice", 100)
    stock = blocking_client.stock("lamp")
    stock.set(10)
    assert stock.reserve(2, request_id="cancelled")
    assert stock.reserve(3, request_id="confirmed")
    entity = blocking_client.entity("profile")
    entity.put({"name": "Alice"})
    raw.config_set("maxmemory", 1)
    assert blocking_client.cancel(stock, "cancelled")
    assert blocking_client.confirm(stock, "confirmed")
    assert stock.level() == 7
    assert entity.delete()
    assert blocking_client.delete("alice")


# --- busy


async def test_waiting_for_a_lock_continues_while_the_server_is_busy(rt, server, raw):
    async def acquire():
        return await rt.result(rt.client.lock(NAME, wait=10).acquire())

    with busy_server(server, raw):
        waiter = await rt.spawn(acquire)
        await rt.sleep(0.1)
    assert await rt.join(waiter)


def test_wait_limit_holds_while_the_server_is_busy(server, raw, blocking_client):
    lock = blocking_client.lock(NAME, wait=0.1)
    with busy_server(server, raw), at_most(2), pytest.raises(redislock.ServerError, match="BUSY"):
        lock.acquire()


@pytest.mark.timing
def test_caller_that_gives_up_while_the_server_is_busy_leaves_the_queue(server, raw):
    with redislock.Client(server.url) as client, client.lock(NAME):
        waiting = in_background(lambda: client.lock(NAME, wait=0.5).acquire())
        wait_until(lambda: raw.zcard(queue_key(NAME)) == 1)
        with busy_server(server, raw):
            assert waiting.result(5) is None
        # With threads, the next calls also send what has to be repeated.
        wait_until(lambda: client.lock(NAME).locked() and raw.zcard(queue_key(NAME)) == 0)


@with_exclusive_locks
def test_release_is_repeated_until_the_server_is_no_longer_busy(make_lock, server, raw, blocking_client):
    held = make_lock(blocking_client, NAME).acquire()
    with busy_server(server, raw):
        released = in_background(held.release)
        time.sleep(0.05)
        assert not released.done()
    released.result(5)
    assert not raw.exists(NAME)


@pytest.mark.timing
def test_lock_is_released_later_if_the_caller_of_release_gives_up(server, raw):
    with redislock.Client(server.url, timeout=0.3) as client:
        lock = client.lock(NAME, lease=30)
        lock.acquire()
        with busy_server(server, raw), pytest.raises(redislock.TimeoutError, match="BUSY"):
            lock.release()
        wait_until(lambda: not raw.exists(NAME), 3)


# --- clusters


@pytest.mark.ci  # a new node needs 2 s until it serves its slots
def test_locks_in_several_hash_slots_are_renewed_and_handed_over(start_server):
    node = start_server(port=0, config={"cluster-enabled": "yes"})
    with connect_redis(node) as raw, redislock.Client(node.url) as client:
        raw.execute_command("CLUSTER", "ADDSLOTS", *range(16384))
        wait_until(lambda: "cluster_state:ok" in str(raw.execute_command("CLUSTER", "INFO")), 10)
        names = ["a", "b", "c"]
        held = [client.lock(each, lease=RENEWED).acquire() for each in names]
        waiters = [in_background(client.lock(each, wait=20).acquire) for each in names]
        wait_until(renewal_of(*held))
        assert {lock["name"] for lock in client._run(client._locks.list(None))} >= {b"a", b"b", b"c"}
        for each in held:
            each.release()
        assert all(each.result(3) for each in waiters)


# --- keys


def test_locks_without_a_lease_leave_no_keys_that_never_expire(raw, blocking_client):
    for lock in [blocking_client.lock(NAME, lease=None), blocking_client.semaphore("s", 2, lease=None)]:
        with lock:
            pass
    with blocking_client.semaphore("s", 2, lease=5):
        with blocking_client.semaphore("s", 2, lease=None):
            pass
        assert 0 < raw.pttl("s") <= 5000
        assert [key for key in raw.scan_iter() if raw.pttl(key) == -1] == []


def test_lock_with_a_lease_of_more_than_a_day_stays_in_listings(raw, blocking_client):
    day = 86_400
    lock = blocking_client.lock(NAME, lease=10)
    with lock as held:
        held.extend(5 * day)
        assert raw.ttl("{report}:redislock:fence") > 4 * day
