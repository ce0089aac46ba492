"""Every script passes its numbers to commands as text. The relay has a script, too, so the test is here."""

from datetime import UTC, datetime, timedelta

import pytest
import redis
from shared.processes.command_line import OK, invoke
from shared.servers.checked_scripts import CheckingProxy
from shared.timing.waiting import in_background, wait_until

import redislock

LEASE = 100_000  # seconds; Redis 7.2.1 would write its milliseconds as 1e+8


def use_accounts(client, raw):
    client.init("ann", 1000, expires_at=datetime.now(UTC) + timedelta(days=1))
    client.create("bob", 0)
    for strategy in ("lua", "lock", "watch"):
        for number in range(3):  # the history is trimmed
            assert client.withdraw("ann", 1, strategy=strategy, idempotency_key=f"{strategy}-{number}")
        assert not client.withdraw("bob", 1, strategy=strategy)
    assert client.deposit("ann", 1)
    assert client.transfer("ann", "bob", 1)
    for name in ("confirmed", "cancelled", "expired"):
        assert client.reserve("ann", 5, name, hold=LEASE)
    assert client.extend("ann", "confirmed", 2 * LEASE)
    assert client.expire("ann", datetime.now(UTC) + timedelta(days=2))
    assert client.expires_at("ann")
    assert client.reservations("ann").reserved == 15
    assert client.confirm("ann", "confirmed")
    assert client.refund("ann", "confirmed", idempotency_key="undo")
    assert client.outcome("ann", "confirmed").state == "refunded"
    assert client.cancel("ann", "cancelled")
    raw.zadd(client.keys("ann")["reservations"], {"5 expired": 1})
    assert client.balance("ann") == 991
    assert client.history("ann")
    raw.rpush(client.keys("ann")["history"], *["-1 5 1800000000000 lua"] * 40_000)
    assert len(client.history("ann", 1_000_000)) > 40_000  # a script measures it first
    assert client.delete("ann")
    quota = client.quota("calls", 10, "year")
    assert quota.acquire()
    assert quota.acquire()


def acquire_and_release(lock):
    with lock:
        pass


def hand_over(client, lock, next_lock):
    with lock as held:
        held.extend(LEASE)
        waiting = in_background(lambda: acquire_and_release(next_lock))
        wait_until(lambda: waiting.done() or any(listed.waiters for listed in client.locks()))
    waiting.result(30)


def use_locks(client):
    options = {"lease": LEASE, "wait": 30}
    mutex, permit = client.lock("a", **options), client.semaphore("s", 1, **options)
    both, shared = client.multi_lock(["a", "b"], **options), client.rw_lock("rw", **options)
    hand_over(client, both, mutex)
    hand_over(client, both, client.multi_lock(["a", "b"], **options))
    hand_over(client, permit, client.semaphore("s", 1, **options))
    hand_over(client, shared.write(), shared.read())


def use_coordination(client):
    entity = client.entity("entity")
    assert entity.get().value is None
    entity.put(1)
    assert entity.delete()
    assert client.once("once", ttl=LEASE).run(int).ran
    assert client.rate_limit("rate", 10, LEASE).acquire()


@pytest.mark.ci
def test_no_script_passes_a_lua_number_to_a_command(start_server, make_relay, stack):
    server = start_server(port=0)
    raw = stack.enter_context(redis.Redis.from_url(server.url))
    proxy = stack.enter_context(CheckingProxy(server.port, raw))
    with redislock.Client(proxy.url, history_limit=1, timeout=30) as client:
        use_accounts(client, raw)
        use_locks(client)
        use_coordination(client)
        with client.lock("held", lease=3):  # the holder renews its lease, and the waiter refreshes its wait
            waiting = in_background(lambda: acquire_and_release(client.lock("held", wait=30)))
            wait_until(lambda: {"renew", "refresh"}.isdisjoint(source.stem for source in proxy.unused))
        waiting.result(30)
    raw.flushall()
    relay = make_relay(proxy.url)
    with redislock.Client(proxy.url, history_limit=1, timeout=30, change_stream=True) as client:
        use_accounts(client, raw)
    invoke("record", "--url", proxy.url, code=OK)
    assert relay.drain(30), relay.error
    assert proxy.unused == set()
    assert "errorstat_UNFORMATTED" not in raw.info("errorstats")  # also of scripts in the background
