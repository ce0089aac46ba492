"""The relay with replicas, with Sentinels and on a cluster."""

import pytest
import redis
from shared.processes.command_line import USAGE, invoke
from shared.relay.relay_steps import changes, finish
from shared.servers.sql_query import query

import redislock
from redislock._relay.relay import Relay
from redislock._servers.redis import TemporaryServer
from redislock._servers.sentinel import TemporarySentinel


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


@pytest.mark.ci
def test_streams_of_a_cluster(cluster, make_relay, database, user):
    """Accounts with a common hash tag share a stream. The streams are on different nodes."""
    accounts = {tag: f"{tag}:{user}" for tag in ("{eu}", "{us}", "{asia}")}
    for tag, name in accounts.items():
        with redislock.Client(cluster.url, prefix=user, change_stream=tag) as client:
            client.init(name, 100)
            for strategy in ("lua", "lock", "watch"):
                assert client.withdraw(name, 10, strategy=strategy)
            assert client.reserve(name, 5, "r").confirm()
            assert list(client.accounts(tag)) == [name]
            with pytest.raises(ValueError, match="common hash tag"):
                client.deposit(user, 1)
        finish(make_relay(cluster.url, prefix=user, stream=tag))
    totals = query(database, "SELECT account, sum(amount) FROM redislock_account_changes GROUP BY account")
    assert dict(totals) == dict.fromkeys(accounts.values(), 65)
    result = invoke("relay", "--once", "--database", database, "--url", cluster.url, code=USAGE)
    assert "--stream" in result.stderr
