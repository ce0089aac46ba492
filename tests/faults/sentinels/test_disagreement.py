"""The Sentinels that a URL lists name different masters."""

import time

import pytest
from shared.cluster.sentinels import (
    SERVICE,
    balance_on,
    has_subscriber,
    make_replica,
    pay_for,
    start_sentinel,
    url_of,
)
from shared.cluster.server_changes import paused, replicate
from shared.timing.waiting import in_background, wait_until

import redislock
from redislock._tools.servers.redis import send_command
from redislock._tools.servers.sentinel import TemporarySentinel

pytestmark = pytest.mark.gate

# ---- One of three Sentinels is wrong
# These tests need real time, because the client waits only briefly for further answers after the first one.


@pytest.fixture
def deployment():
    """All epochs are 0, because there has been no failover."""
    with TemporarySentinel(replicas=0, service=SERVICE, down_after=30) as running:
        with redislock.Client(running.master.url) as direct:
            direct.init("alice", 1000)
        yield running


@pytest.fixture(params=["a wrong master", "a dead address"])
def restart_first_sentinel(request, deployment, start_server):
    """Restart the first Sentinel of the URL with another master, as a pod that finds no other Sentinels."""
    other = start_server(port=0)
    with redislock.Client(other.url) as direct:
        direct.init("alice", 1000)
    if request.param == "a dead address":
        other.kill()

    def restart():
        deployment.sentinels[0].kill()
        return start_sentinel(start_server, other, port=deployment.sentinels[0].port)

    return restart


@pytest.mark.timing
@pytest.mark.parametrize("has_two_addresses", [False, True], ids=["one address", "two addresses"])
def test_new_client_believes_two_sentinels(
    deployment, restart_first_sentinel, connect, caplog, has_two_addresses
):
    caplog.set_level("INFO", "redislock")
    wrong = restart_first_sentinel()
    alias = f"localhost:{wrong.port}," if has_two_addresses else ""
    client = connect(deployment.url.replace("://", f"://{alias}"), timeout=2)
    with paused(*deployment.sentinels[1:]):
        with paused(wrong):
            payment = in_background(lambda: client.withdraw("alice", 1))
            time.sleep(0.15)  # the client will wait twice as long for the others
        time.sleep(0.03)  # the wrong answer is the first one
    assert payment.result(30)
    assert balance_on(deployment.master) == 999
    assert "replaces the master" not in caplog.text


@pytest.mark.timing
def test_running_client_keeps_its_master(deployment, restart_first_sentinel, connect, caplog):
    caplog.set_level("INFO", "redislock")
    client = connect(deployment.url, timeout=2)
    assert client.withdraw("alice", 1, idempotency_key="order")
    wrong = restart_first_sentinel()
    payments = 1
    for _ in range(4):
        wait_until(lambda: client.balance("alice") and has_subscriber(wrong))
        payments += pay_for(client, 0.3)
        assert client.withdraw("alice", 1, idempotency_key="order").replayed
        send_command(wrong.socket, "CLIENT KILL TYPE pubsub")  # the client subscribes again, and asks all
    assert balance_on(deployment.master) == 1000 - payments
    assert "replaces the master" not in caplog.text


# ---- Two masters


@pytest.mark.ci
def test_acks_prevent_payments_on_the_master_of_a_cut_off_sentinel(start_server, connect):
    former, master = (start_server(port=0) for _ in range(2))
    informed = start_sentinel(start_server, master, f"config-epoch {SERVICE} 1")
    cut_off = start_sentinel(start_server, former)
    connect(former.url).init("alice", 1000)
    connect(master.url).init("alice", 500)
    client = connect(url_of(informed, cut_off), acks=1, timeout=30)
    with paused(cut_off):
        assert client.balance("alice") == 500
    with paused(informed):
        send_command(master.socket, "CLIENT KILL TYPE normal")
        wait_until(lambda: client.balance("alice") == 1000)
        with pytest.raises(redislock.NotReplicatedError):
            client.withdraw("alice", 1)


@pytest.mark.ci
def test_client_follows_a_move_although_the_old_master_runs_on(start_server, connect):
    """The old master keeps a replica, so `acks` does not prevent payments there."""
    config = {"repl-diskless-sync-delay": 0}
    old_master, old_replica, new_master, new_replica = (start_server(port=0, config=config) for _ in range(4))
    make_replica(old_replica, old_master)
    make_replica(new_master, old_master)
    make_replica(new_replica, new_master)
    old_sentinel = start_sentinel(start_server, old_master, f"config-epoch {SERVICE} 2")
    new_sentinel = start_sentinel(start_server, new_master)
    new_sentinel.kill()
    client = connect(url_of(old_sentinel, new_sentinel), acks=1, acks_timeout=20, timeout=30)
    client.init("alice", 1000)
    before = pay_for(client, 0.1)

    assert send_command(old_master.socket, "CLIENT PAUSE 60000 WRITE") == "OK"
    replicate(old_master, new_master)
    assert send_command(new_master.socket, "REPLICAOF NO ONE") == "OK"
    old_sentinel.kill()
    new_sentinel.start()
    assert send_command(old_master.socket, "CLIENT UNPAUSE") == "OK"
    with redislock.Client(new_master.url) as direct:
        direct.init("moved", 1)
    wait_until(lambda: client.balance("moved"))

    after = pay_for(client, 0.1)
    assert (balance_on(old_master), balance_on(new_master)) == (1000 - before, 1000 - before - after)
