"""What a lock that was made from a client of redis-py raises while its server is down or silent."""

import pytest
import redis
import redis.asyncio
from shared.locks.native_locks import queue_key
from shared.timing.waiting import in_background, wait_until

import redislock
import redislock.asyncio
from redislock._servers.cluster import TemporaryCluster

TIMEOUT = 1.5  # seconds; a call that must succeed survives a pause

pytestmark = pytest.mark.ci  # each test waits for the timeout


@pytest.fixture(params=[{"port": 0}, {}], ids=["tcp", "unix"])
def server(start_server, request):
    return start_server(**request.param)


@pytest.fixture
def given(server):
    with redis.Redis.from_url(server.url, socket_timeout=TIMEOUT) as client:
        yield client


def check_refused(error):
    assert isinstance(error, redis.ConnectionError)
    assert isinstance(error, redis.TimeoutError)
    assert isinstance(error, redislock.TimeoutError)


@pytest.mark.parametrize("method", ["acquire", "release"])
def test_refused_connections_raise_connection_error(server, given, method):
    lock = redislock.Lock(given, "report", timeout=60)
    assert lock.acquire()
    if method == "acquire":
        lock.release()
    server.kill()
    with pytest.raises(redis.ConnectionError) as caught:
        getattr(lock, method)()
    check_refused(caught.value)


@pytest.mark.parametrize("blocking_timeout", [None, 2])
def test_queued_waiter_gets_connection_error(server, given, blocking_timeout):
    def wait():
        with pytest.raises(redis.ConnectionError) as caught:
            redislock.Lock(given, "report").acquire(blocking_timeout=blocking_timeout)
        return caught.value

    given.set("report", "another token")
    waiter = in_background(wait)
    wait_until(lambda: given.zcard(queue_key("report")))
    server.kill()
    check_refused(waiter.result())


async def test_release_raises_connection_error_in_asyncio(own_server):
    async with redis.asyncio.Redis.from_url(own_server.url, socket_timeout=TIMEOUT) as given:
        lock = redislock.asyncio.Lock(given, "report", timeout=60)
        assert await lock.acquire()
        own_server.kill()
        with pytest.raises(redis.ConnectionError) as caught:
            await lock.release()
    check_refused(caught.value)


def test_cluster_that_is_down_raises_connection_error():
    with TemporaryCluster() as cluster:
        with redis.RedisCluster("127.0.0.1", cluster.nodes[0].port, socket_timeout=TIMEOUT) as given:
            lock = redislock.Lock(given, "report")
            assert not lock.locked()
        for node in cluster.nodes:
            node.kill()
        with pytest.raises(redis.ConnectionError):
            lock.acquire()


def test_silent_server_raises_only_timeout_error(own_server, make_proxy):
    proxy = make_proxy(own_server)
    options = {"socket_timeout": TIMEOUT, "socket_connect_timeout": TIMEOUT / 2}
    with redis.Redis.from_url(proxy.url, **options) as given:
        lock = redislock.Lock(given, "report")
        assert not lock.locked()
        proxy.drop("request", "reply")
        for _ in ("on the old connection", "on new ones"):
            with pytest.raises(redis.TimeoutError) as caught:
                lock.acquire()
            assert not isinstance(caught.value, redis.ConnectionError)


def test_lock_of_another_client_raises_only_timeout_error(own_server, connect):
    lock = redislock.Lock(connect(own_server.url, timeout=TIMEOUT), "report")
    assert not lock.locked()
    own_server.kill()
    with pytest.raises(redislock.TimeoutError) as caught:
        lock.acquire()
    assert caught.type is redislock.TimeoutError
