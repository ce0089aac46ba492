"""A list of accounts or locks is complete, and has no name twice, although servers restart or slots move."""

import itertools

import pytest
import redis
from shared.cluster.slot_migration import Migration
from shared.network.proxy import Proxy

import redislock
from redislock._tools.servers.cluster import TemporaryCluster

pytestmark = [pytest.mark.gate, pytest.mark.ci]

NAMES = [f"user-{number}" for number in range(4000)]  # several pages
DURABLE = {"appendonly": "yes", "appendfsync": "always"}


def store(server, keys):
    with redis.Redis.from_url(server.url) as raw:
        raw.mset(dict.fromkeys(keys, 1))


def balance_keys(client):
    return [client.keys(name)["balance"] for name in NAMES]


class RestartingProxy(Proxy):
    """Restarts the server before the second page. Its hash table then has another order."""

    def __init__(self, server):
        super().__init__(server.port)
        self.server = server
        self.pages = 0

    def rewrite(self, request):
        if b"SCAN" in request:
            self.pages += 1
            if self.pages == 2:
                self.server.kill()
                self.server.start()
        return request


@pytest.fixture
def durable(start_server):
    return start_server(port=0, config=DURABLE)


def test_accounts_are_complete_after_a_restart(durable, connect):
    with RestartingProxy(durable) as proxy:
        client = connect(proxy.url, timeout=30)
        store(durable, balance_keys(client))
        assert sorted(client.accounts()) == sorted(NAMES)
        assert proxy.pages > 2


def test_locks_are_complete_after_a_restart(durable, connect):
    holder = connect(durable.url, timeout=30)
    held = [holder.lock(name, lease=600, auto_renew=False).acquire() for name in NAMES[:100]]
    assert all(held)
    store(durable, NAMES[100:])
    with RestartingProxy(durable) as proxy:
        assert sorted(each.name for each in connect(proxy.url, timeout=30).locks()) == sorted(NAMES[:100])
        assert proxy.pages > 2


def test_stock_is_deleted_completely_after_a_restart(durable, connect):
    stock = connect(durable.url, timeout=30).stock("shoes")
    stock.set(1000)
    for name in NAMES[:100]:
        assert stock.order(1, name, user=name, limit=1)
    store(durable, NAMES)
    with RestartingProxy(durable) as proxy:
        connect(proxy.url, timeout=30).stock("shoes").delete()
        assert proxy.pages > 2
    stock.set(1000)
    assert all(stock.order(1, f"{name} again", user=name, limit=1) for name in NAMES[:100])


def test_connection_that_keeps_breaking_gives_an_error(durable, connect):
    client = connect(durable.url, timeout=30)
    store(durable, balance_keys(client))

    class BreakingProxy(Proxy):
        pages = itertools.count(1)

        def rewrite(self, request):
            if b"SCAN" in request and next(self.pages) % 2 == 0:
                with redis.Redis.from_url(durable.url) as raw:
                    raw.client_kill_filter(_type="normal")
            return request

    found = []
    with BreakingProxy(durable.port) as proxy, pytest.raises(redislock.ConnectionError, match="incomplete"):
        found.extend(connect(proxy.url, timeout=30).accounts())
    assert 0 < len(found) == len(set(found))


def test_accounts_are_complete_after_a_slot_has_moved_to_a_finished_master():
    with TemporaryCluster(2) as cluster, redislock.Client(cluster.url, timeout=30) as client:
        slots = {"{3}ann": 1584, "{a}bob": 15495}  # one on each master
        for name in slots:
            client.init(name, 1)
        listing = client.accounts()
        first = next(listing)
        [other] = slots.keys() - {first}
        Migration(cluster, slots[other]).run()
        assert list(listing) == [other]
