"""Connections of lock clients are cut at every byte, and requests arrive late.

A released lock is given to the next waiter for 300 ms. With a second request, the *claim*, this waiter gets
the full lease.
"""

import threading
import time

import pytest
import redis
from shared.locks.lock_scripts import LockScripts
from shared.locks.native_locks import make_token, queue_key
from shared.suite.matrix import LONG
from shared.suite.sampling import sample
from shared.timing.waiting import in_background, wait_until

pytestmark = pytest.mark.gate

LEASE = 30.0


def close_mode(position):
    return "rst" if position % 2 else "fin"


def sample_bytes(proxy, direction, length):
    """Return a third of all bytes, and those around the end of each command."""
    return sample(range(length), keep=proxy.cut_positions(direction, length, sampled=True))


@pytest.mark.ci
@pytest.mark.parametrize("direction", ["request", "reply"])
def test_acquire_cut_at_every_byte_leaves_no_lock_behind(direction, proxy, locker, raw, name):
    client = locker(proxy.url)
    for _ in range(2):
        client.release(client.acquire(name))
    acquired = []
    sizes = proxy.count_bytes(lambda: acquired.append(client.acquire(name, token=make_token("t1"))))
    client.release(acquired[0])
    fence = acquired[0].fence
    for position in sample_bytes(proxy, direction, sizes[direction]):
        client.run(client.locks.list([name]))  # opens the connection
        proxy.cut(direction, position, close_mode(position))
        token = make_token("t1")
        held = client.acquire(name, token=token)
        assert not proxy.cut_pending, position
        assert held is not None, position
        assert raw.get(name).encode() == held.token == token
        assert held.fence > fence
        fence = held.fence
        assert client.release(held), position
        assert not raw.exists(name), position


@pytest.mark.ci
@pytest.mark.parametrize("direction", ["request", "reply"])
def test_release_cut_at_every_byte_releases(direction, proxy, locker, raw, name):
    client = locker(proxy.url)
    client.release(client.acquire(name))
    held = client.acquire(name)
    length = proxy.count_bytes(lambda: client.release(held))[direction]
    for position in sample_bytes(proxy, direction, length):
        held = client.acquire(name)
        proxy.cut(direction, position, close_mode(position))
        assert client.release(held), position
        assert not proxy.cut_pending, position
        assert held.released
        assert not raw.exists(name), position
        assert not client.release(held), position


@pytest.mark.ci
@pytest.mark.parametrize("direction", ["request", "reply"])
def test_extend_cut_at_every_byte_never_overstates_the_lease(direction, proxy, locker, raw, name):
    client = locker(proxy.url)
    held = client.acquire(name)
    extend = lambda: client.run(client.locks.extend(held, LEASE))  # noqa: E731
    extend()
    length = proxy.count_bytes(extend)[direction]
    for position in sample_bytes(proxy, direction, length):
        client.run(client.locks.list([name]))
        proxy.cut(direction, position, close_mode(position))
        assert extend() is True
        assert not proxy.cut_pending, position
        lease_ms = raw.pttl(name)
        assert 0 < held.remaining <= lease_ms / 1000, position
        assert not held.lost
    assert client.release(held)


@pytest.mark.timing  # the claim must be repeated within 300 ms
@pytest.mark.parametrize("kind", ["m", "p"])
@pytest.mark.parametrize("direction", ["request", "reply"])
def test_claim_cut_at_any_byte_is_repeated(direction, kind, proxy, server, locker, raw, name):
    holder, client = locker(server.url), locker(proxy.url)

    def hand_over(cut=None):
        held = holder.acquire(name, kind=kind)
        assert held is not None, cut
        waiting = in_background(lambda: client.acquire(name, kind=kind, wait=20))
        wait_until(lambda: raw.zcard(queue_key(name)) == 1)
        if cut is not None:
            proxy.cut(direction, cut, close_mode(cut))
        assert holder.release(held)
        new_lock = waiting.result(20)
        assert new_lock.fence > held.fence
        start, remaining = time.monotonic(), new_lock.remaining
        assert 20 < remaining <= raw.pttl(name) / 1000 + time.monotonic() - start + 0.001, cut
        proxy.cancel_cut()
        holders = [raw.get(name)] if kind == "m" else raw.zrange(name, 0, -1)
        assert holders == [new_lock.token.decode()], cut
        lease_ms = raw.pttl(name)
        assert new_lock.remaining <= lease_ms / 1000, cut
        assert client.release(new_lock), cut
        assert not raw.exists(name, queue_key(name)), cut

    hand_over()
    length = proxy.count_bytes(hand_over)[direction]
    # Cutting the notification forces a new subscription, which takes long, so test only some of its bytes.
    notification_size = length - 40 if direction == "reply" else 0  # replies to claim and release follow
    step = 1 if LONG or direction == "reply" else 17  # saves time
    for position in [
        *range(0, notification_size, 11),
        *range(max(notification_size, 0), length, step if kind == "m" else 7 * step),
        length - 1,
    ]:
        hand_over(position)


def test_delayed_acquire_leaves_no_lock_behind(proxy, locker, server, raw, name):
    client = locker(proxy.url)
    client.release(client.acquire(name))
    length = proxy.count_bytes(lambda: client.acquire("another one" + name))["request"]
    for position in (1, length // 2, length - 1):
        client.run(client.locks.list([name]))
        proxy.cut("request", position, late=True)
        held = client.acquire(name)
        assert held is not None
        assert client.release(held)
        proxy.release()
        wait_until(lambda: proxy.connections <= 1)
        assert not raw.exists(name)


def test_delayed_claim_does_not_take_the_next_holders_lock(server, locker, raw, name):
    # The claim arrives again when another client already holds the lock.
    client, other = locker(server.url), locker(server.url)
    held = client.acquire(name)
    client.release(held)
    next_lock = other.acquire(name)
    with redis.Redis.from_url(server.url) as bytes_client:
        assert LockScripts(bytes_client).claim(name.encode(), held.token) == [b"lost"]
    assert raw.get(name).encode() == next_lock.token
    assert other.release(next_lock)


def test_release_after_the_lease_reports_the_loss(server, locker, name):
    client, other = locker(server.url), locker(server.url)
    held = client.acquire(name, lease=0.05, wait=30)  # tries again if the reply arrives after the lease
    next_lock = other.acquire(name, wait=30)
    assert held.lost
    assert held.remaining == 0
    assert client.release(held) is False
    assert next_lock.fence > held.fence
    assert other.release(next_lock)


@pytest.mark.timing
def test_release_does_not_wait_for_a_blocked_renewal(proxy, server, locker, name, raw):
    client, direct = locker(proxy.url), locker(server.url)
    held = client.acquire(name, lease=4.5, renew=True)  # renewed after 1.5 s, with a timeout of 1.5 s
    proxy.hold()
    connections = proxy.accepted
    proxy.wait_for(lambda: proxy.accepted > connections, 20)
    assert direct.run(client.locks.release(held, timeout=1.0))
    assert not raw.exists(name)
    proxy.release()


def test_repeatedly_cut_subscription_does_not_stop_waiters(own_server, locker, name, own_raw):
    clients = [locker(own_server.url) for _ in range(2)]
    stop = threading.Event()
    acquired = [0] * 6

    def work(number):
        client = clients[number % 2]
        while not stop.is_set():
            held = client.acquire(name, wait=30)
            acquired[number] += 1
            assert client.release(held)

    calls = [in_background(lambda number=number: work(number)) for number in range(len(acquired))]
    for _ in range(8):
        before = list(acquired)
        own_raw.client_kill_filter(_type="pubsub")
        wait_until(lambda before=before: all(a > b for a, b in zip(acquired, before, strict=True)), 20)
    stop.set()
    for each in calls:
        each.result(20)
