"""Recovery with replicas, with Sentinels and on a cluster."""

import pytest
import redis
from shared.processes.command_line import USAGE, error_message, invoke
from shared.recovery.relay_steps import HASH, agree, finish, step_until
from shared.servers.sql_query import query
from shared.timing.waiting import wait_until

import redislock
from redislock._servers.cluster import TemporaryCluster
from redislock._servers.redis import TemporaryServer
from redislock._servers.sentinel import TemporarySentinel


@pytest.mark.ci
def test_new_master_is_complete_before_it_pays(make_relay, running):
    """The replica may lack the latest changes."""
    with (
        TemporarySentinel(replicas=1) as group,
        running(make_relay(group.url, switch_on=True)),
        redislock.Client(group.url, recovery=True, acks="database", timeout=60) as client,
    ):
        client.init("ann", 100)
        client.init("bob", 0)
        for number in range(50):
            assert client.transfer("ann", "bob", 1, idempotency_key=f"{number}")
        group.master.kill()
        assert client.transfer("ann", "bob", 51, idempotency_key="last").status == "insufficient"
        assert (client.balance("ann"), client.balance("bob")) == (50, 50)


@pytest.mark.ci
def test_no_epoch_begins_on_a_server_that_the_sentinels_do_not_call_the_master(make_relay):
    """The relay has missed the failover, and the old master does not know of it either."""
    with TemporarySentinel(replicas=1) as group, TemporaryServer(port=0) as successor:
        # Soon after it has subscribed, a client asks the Sentinels again, and could find the successor.
        for each in group.sentinels:
            with redis.Redis(port=each.port) as sentinel:
                sentinel.execute_command("ACL", "SETUSER", "default", "-subscribe")
        relay = make_relay(group.url, switch_on=True)
        state, service = relay.tables.state(), group.url.rpartition("/")[2]
        with redis.Redis(port=group.master.port) as raw:
            raw.flushall()
            step_until(relay, lambda: raw.exists(HASH))
        for each in group.sentinels[1:]:
            with redis.Redis(port=each.port) as sentinel:
                sentinel.sentinel_remove(service)
                sentinel.sentinel_monitor(service, "127.0.0.1", successor.port, 2)
        with pytest.raises(redislock.ServerError, match="agree on the master"):
            relay.step()
        assert relay.tables.state() == state


@pytest.mark.ci
def test_no_epoch_begins_while_most_nodes_of_a_cluster_are_silent(make_relay):
    with TemporaryCluster() as cluster:
        relay = make_relay(cluster.url, stream="{eu}", switch_on=True)
        state = relay.tables.state()
        for node in cluster.nodes:
            with redis.Redis(port=node.port) as raw:
                if raw.dbsize():
                    raw.flushall()
                else:
                    raw.execute_command("ACL", "SETUSER", "default", "-cluster|slots")
        with pytest.raises(redislock.ServerError, match="agree on the master"):
            finish(relay)
        assert relay.tables.state() == state


@pytest.mark.ci
def test_replica_that_lacks_changes_is_corrected_before_it_pays(make_relay, running):
    """The client is connected to the replica before it becomes the master."""
    with (
        TemporaryServer(port=0, config={"repl-diskless-sync-delay": 0}) as master,
        TemporaryServer(port=0) as replica,
        redis.Redis(port=replica.port, decode_responses=True) as raw,
        redislock.Client(master.url, recovery=True, timeout=30) as client,
        redislock.Client(replica.url, recovery=True, timeout=30) as later,
    ):
        with running(make_relay(master.url, switch_on=True)):
            client.init("ann", 100, acks="database")
            raw.replicaof("127.0.0.1", master.port)
            wait_until(lambda: raw.get("redislock:{ann}:balance") == "100")
            assert later.health().role == "slave"
            with pytest.raises(redislock.TimeoutError):
                later.withdraw("ann", 1, timeout=0.2)
            raw.config_set("replica-read-only", "no")
            with pytest.raises(redislock.ServerError, match="is a replica"):
                make_relay(replica.url, moved=True).step()
            raw.replicaof("NO", "ONE")
            assert client.withdraw(
                "ann", 60, idempotency_key="key", acks="database"
            )  # the replica lacks this
        finish(make_relay(replica.url, moved=True))
        assert later.withdraw("ann", 60).status == "insufficient"
        assert later.balance("ann") == 40


@pytest.mark.ci
def test_accounts_of_a_cluster_are_restored(make_relay, stack):
    cluster = stack.enter_context(TemporaryCluster())
    tags = ["{eu}", "{us}", "{asia}"]
    with redislock.Client(cluster.url) as old:
        for tag in tags:
            old.init(f"{tag}:ann", 100)
    relays = [make_relay(cluster.url, stream=tag, switch_on=True) for tag in tags]
    clients = [redislock.Client(cluster.url, change_stream=tag, recovery=True, timeout=30) for tag in tags]
    for tag, relay, client in zip(tags, relays, map(stack.enter_context, clients), strict=True):
        client.reserve(f"{tag}:ann", 10, "open", hold=100)
        assert agree(relay)
    for node in cluster.nodes:
        with redis.Redis(port=node.port) as raw:
            raw.flushall()
    for tag, relay, client in zip(tags, relays, clients, strict=True):
        finish(relay)
        assert client.confirm(f"{tag}:ann", "open", 7).balance == 93


@pytest.mark.ci
def test_streams_of_a_cluster_without_recovery(cluster, make_relay, database, user):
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
    result = invoke("reconcile", "--trust", "redis", "--database", database, "--url", cluster.url)
    assert "--stream" in error_message(result, USAGE)
