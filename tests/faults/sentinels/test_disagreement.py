"""The Sentinels that a URL lists name different masters."""

import pytest
from shared.cluster.sentinels import (
    SERVICE,
    balance_on,
    make_replica,
    pay_for,
    start_sentinel,
    url_of,
)
from shared.cluster.server_changes import paused, replicate
from shared.timing.waiting import wait_until

import redislock
from redislock._tools.servers.redis import send_command

pytestmark = [pytest.mark.gate, pytest.mark.ci]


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
