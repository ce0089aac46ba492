"""What a lock raises while its server is down or silent."""

import pytest
from shared.timing.waiting import in_background, wait_until

import redislock
import redislock.asyncio
from redislock._tools.servers.cluster import TemporaryCluster

TIMEOUT = 1.5  # seconds; a call that must succeed survives a pause

pytestmark = [pytest.mark.gate, pytest.mark.ci]  # each test waits for the timeout


@pytest.fixture(params=[{"port": 0}, {}], ids=["tcp", "unix"])
def server(start_server, request):
    return start_server(**request.param)


@pytest.fixture
def client(server, connect):
    return connect(server.url, timeout=TIMEOUT)


@pytest.mark.parametrize("method", ["acquire", "release"])
def test_call_times_out_if_connections_are_refused(server, client, method):
    lock = client.lock("report", auto_renew=False)
    assert lock.acquire()
    if method == "acquire":
        lock.release()
    server.kill()
    with pytest.raises(redislock.TimeoutError):
        getattr(lock, method)()


@pytest.mark.parametrize("wait", [None, 2])
def test_queued_waiter_times_out(server, client, wait):
    def acquire():
        with pytest.raises(redislock.TimeoutError):
            client.lock("report").acquire(wait=wait)

    assert client.lock("report", lease=None).acquire()
    waiter = in_background(acquire)
    wait_until(lambda: client.locks("report")[0].waiting)
    server.kill()
    waiter.result()


async def test_release_times_out_in_asyncio(own_server):
    async with redislock.asyncio.Client(own_server.url, timeout=TIMEOUT) as client:
        held = await client.lock("report", auto_renew=False).acquire()
        own_server.kill()
        with pytest.raises(redislock.TimeoutError):
            await held.release()


def test_call_times_out_if_the_cluster_is_down(connect):
    with TemporaryCluster() as cluster:
        lock = connect(cluster.url, timeout=TIMEOUT).lock("report")
        assert not lock.locked()
        for node in cluster.nodes:
            node.kill()
        with pytest.raises(redislock.TimeoutError):
            lock.acquire()


def test_call_times_out_if_the_server_is_silent(own_server, make_proxy, connect):
    proxy = make_proxy(own_server)
    lock = connect(proxy.url, timeout=TIMEOUT, connect_timeout=TIMEOUT / 2).lock("report")
    assert not lock.locked()
    proxy.drop("request", "reply")
    for _ in ("on the old connection", "on new ones"):
        with pytest.raises(redislock.TimeoutError):
            lock.acquire()
