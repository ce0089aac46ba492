"""The relay with replicas and with Sentinels."""

import pytest
import redis
from shared.relay.relay_steps import changes, finish

import redislock
from redislock._tools.relay.relay import Relay
from redislock._tools.servers.redis import TemporaryServer
from redislock._tools.servers.sentinel import TemporarySentinel


@pytest.mark.ci
def test_relay_follows_a_failover(make_relay, database):
    with (
        TemporarySentinel(replicas=1) as group,
        redislock.Client(group.url, change_stream=True, timeout=60) as client,
    ):
        relay = make_relay(group.url)
        client.init("ann", 100)
        finish(relay)
        assert client.withdraw("ann", 60, idempotency_key="before", acks=1)
        group.master.kill()
        assert client.withdraw("ann", 1, idempotency_key="after")
        assert relay.drain(60), relay.error
    assert changes(database, "amount") == [(100,), (-60,), (-1,)]


@pytest.mark.ci
def test_nothing_is_copied_from_a_replica(database):
    """It may have entries that its master has lost."""
    with (
        TemporaryServer(port=0) as server,
        redis.Redis(port=server.port) as raw,
        redislock.Client(server.url, change_stream=True, timeout=2) as client,
        Relay(client, database) as relay,
    ):
        client.init("ann", 100)
        raw.replicaof("127.0.0.1", 1)
        with pytest.raises(redislock.Error, match="replica"):
            relay.step()
    assert changes(database, "amount") == []
