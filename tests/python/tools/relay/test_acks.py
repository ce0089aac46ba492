"""With `acks`, the relay copies only changes that the replica has."""

import contextlib
import re

import pytest
import redis
from shared.cluster.server_changes import pause, resume
from shared.examples import changes_guide
from shared.examples.acl_rules import documented_rule
from shared.processes.command_line import FAULT, OK, invoke
from shared.relay.relay_steps import STREAM, before_next, changes, finish
from shared.servers.sql_query import query
from shared.timing.waiting import wait_until

import redislock
from redislock._tools.servers.cluster import TemporaryCluster
from redislock._tools.servers.sentinel import TemporarySentinel

PATIENT = "?acks=1&acks_timeout=20"
IMPATIENT = "?acks=1&acks_timeout=0.01"


@pytest.fixture
def own_server(start_server):
    return start_server(port=0, config={"repl-diskless-sync-delay": 0})


@pytest.fixture
def replica(start_server, own_server, raw):
    server = start_server(config={"replicaof": f"127.0.0.1 {own_server.port}"})
    wait_until(lambda: raw.set("written", 1) and raw.wait(1, 50))
    return server


def promote(replica):
    with redis.Redis.from_url(replica.url) as raw:
        raw.replicaof("NO", "ONE")


@pytest.mark.parametrize(("options", "total"), [(IMPATIENT, 70), ("", 40)], ids=["acks", "no acks"])
def test_payment_that_is_repeated_after_a_failover(own_server, replica, make_relay, database, options, total):
    with redislock.Client(own_server.url + PATIENT, change_stream=True, timeout=30) as client:
        client.init("ann", 100)
        promote(replica)
        assert client.withdraw("ann", 30, idempotency_key="order", acks=0)
    with contextlib.suppress(redislock.NotReplicatedError):
        make_relay(own_server.url + options).step()
    own_server.kill()
    with redislock.Client(replica.url, change_stream=True) as client:
        assert client.withdraw("ann", 30, idempotency_key="order").balance == 70
    finish(make_relay(replica.url))
    assert sum(amount for (amount,) in changes(database, "amount")) == total


def test_copying_pauses_while_the_replica_is_missing(own_server, bank, make_relay, database, cli, request):
    relay = make_relay(own_server.url + IMPATIENT)
    assert relay.drain(0), "an empty stream needs no replica"
    bank.init("ann", 100)
    assert not relay.drain(0)
    assert "0 of 1 replicas" in relay.error
    assert "idempotency_key" not in relay.error
    assert relay.error in cli("health")
    assert changes(database, "amount") == []
    request.getfixturevalue("replica")
    assert relay.drain(30), relay.error
    assert changes(database, "amount") == [(100,)]


def test_claim_waits_for_the_replica(own_server, database, cli, request):
    claim = ("relay", "--claim-stream", "--database", database, "--url")
    message = cli(*claim, own_server.url + IMPATIENT, code=FAULT)
    assert "0 of 1 replicas" in message
    assert "idempotency_key" not in message
    request.getfixturevalue("replica")
    cli(*claim, own_server.url + PATIENT)


@pytest.mark.parametrize("prefix", ["redislock", "shop-a"])
def test_documented_user_claims_the_stream(own_server, replica, raw, database, prefix):
    rule = [word.replace("redislock", prefix) for word in documented_rule("relay", "production.md")]
    raw.execute_command("ACL", "SETUSER", "relay", *rule)
    key = f"{prefix}:changes:database"
    raw.hset(key, "id", "another database")
    url = own_server.url.replace("://", "://relay:relay-password@") + PATIENT
    invoke("relay", "--claim-stream", "--database", database, "--url", url, "--prefix", prefix, code=OK)
    [(database_id,)] = query(database, "SELECT id FROM redislock_database")
    with redis.Redis.from_url(replica.url, decode_responses=True) as on_replica:
        assert on_replica.hget(key, "id") == database_id


def test_trimming_needs_no_replica(own_server, replica, ann_has_100, make_relay, raw, monkeypatch):
    relay = make_relay(own_server.url + PATIENT)
    before_next(monkeypatch, relay.stream, "trim", replica.kill)
    finish(relay)
    assert (relay.moved, raw.xlen(STREAM)) == (1, 0)


def test_full_server_is_trimmed(own_server, replica, ann_has_100, make_relay, raw, database):
    raw.config_set("maxmemory", 1)
    finish(make_relay(own_server.url + PATIENT))
    assert (raw.xlen(STREAM), changes(database, "amount")) == (0, [(100,)])


def test_documented_permissions_are_enough(own_server, replica, make_relay, raw, database):
    def add_user(name, rule):
        raw.execute_command("ACL", "SETUSER", name, *rule)
        return own_server.url.replace("://", f"://{name}:{name}-password@") + PATIENT

    shop = add_user("shop", documented_rule("shop", "production.md"))
    with redislock.Client(f"{shop}&change_stream=yes") as client:
        client.init("ann", 100)
        assert client.reserve("ann", 60, "job", hold=100).confirm()
    invoke("deposit", "ann", 1, "--url", f"{shop}&change_stream=yes", code=OK)
    invoke("deposit", "ann", 2, "--url", shop, code=OK)
    with pytest.raises(redislock.Error):
        make_relay(shop).step()
    raw.hset(f"{STREAM}:status", "ended relay", '{"at": 0}')
    relay = make_relay(add_user("relay", documented_rule("relay", "production.md")))
    assert relay.drain(10), relay.error
    assert changes(database, "amount") == [(100,), (-60,), (1,), (2,)]
    assert raw.pttl(f"{STREAM}:status") > 0
    [for_commands] = re.findall(r"`(\+hgetall .*?)`", changes_guide.PAGE)
    add_user("shop", for_commands.split())
    assert "1 running, up to date" in invoke("health", "--url", shop).output


@pytest.mark.ci
@pytest.mark.parametrize("prefix", ["redislock", "shop-a"])
@pytest.mark.parametrize("kind", ["sentinel", "cluster"])
def test_documented_user_waits_for_a_frozen_replica(stack, make_relay, database, kind, prefix):
    group = TemporaryCluster(1, replicas=1) if kind == "cluster" else TemporarySentinel(replicas=1)
    master, replica = stack.enter_context(group).servers[:2]
    rule = documented_rule("relay", "production.md")
    if kind == "cluster":
        rule += ["+cluster|slots", "+cluster|nodes", "+asking", "+role"]
    with redis.Redis(unix_socket_path=str(master.socket)) as raw:
        raw.execute_command("ACL", "SETUSER", "relay", *(word.replace("redislock", prefix) for word in rule))
    url = group.url.replace("://", "://relay:relay-password@") + IMPATIENT
    relay = make_relay(url, prefix=prefix)
    with redislock.Client(group.url, prefix=prefix, change_stream=True, timeout=30) as client:
        client.init("ann", 100)
        assert relay.drain(10), relay.error
        pause(replica)
        try:
            client.withdraw("ann", 30)
            assert not relay.drain(0)
            assert changes(database, "amount") == [(100,)]
        finally:
            resume(replica)
    assert relay.drain(30), relay.error
    assert changes(database, "amount") == [(100,), (-30,)]
