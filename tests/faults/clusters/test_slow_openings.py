"""A connection to a node is slow to open, because the node hangs, or DNS or the credentials are slow.

The client waits then. If it asked other nodes for the master, it would pay on a wrong server in these cases.
"""

import contextlib
import threading
import time

import pytest
from shared.cluster.payer import ACCOUNT, NAME, START, Payer, balance_on
from shared.cluster.pods import crash_and_replace, remove, wait_until_healthy
from shared.cluster.server_changes import paused, replicate
from shared.servers.passwords import EVERYTHING
from shared.timing.clocks import needs_shims
from shared.timing.waiting import in_background, wait_until

import redislock

pytestmark = [pytest.mark.ci, *needs_shims]

NO_FAILOVER = {"cluster-node-timeout": 60_000}


# --- a master hangs


@pytest.mark.parametrize("other_master", ["none", "stalls", "is down", "has missed the failback"])
def test_client_that_has_missed_a_failback_waits_for_its_master(pods, this_process, other_master):
    masters = 1 if other_master == "none" else 2
    master, *others, former = nodes = pods.start_cluster(masters, replicas=1, config=NO_FAILOVER)
    payer = Payer(this_process, master.address).open_account()
    for _ in range(50):  # until the client has stopped asking for the slots
        payer.client.balance(ACCOUNT)
        time.sleep(0.02)
    replicate(master, former)
    former.take_over()
    wait_until_healthy(nodes, replicas=[master])
    stalled = others if other_master == "stalls" else []
    if others and not stalled:
        others[0].kill()
    crash_and_replace(former, master)
    with paused(master, *stalled):
        if other_master == "has missed the failback":
            others[0].start()
        former.start().wait_until_ready()
        payment = in_background(lambda: payer.pay(strategy="watch"))
        time.sleep(4)
        assert balance_on(former) == START - 1
    payment.result(30)
    assert balance_on(master) == START - 2


# --- all connections are slow to open


@pytest.fixture
def cluster(pods):
    """Two masters and two replicas, with an account."""
    config = {**NO_FAILOVER, "user": f"shop on >first {EVERYTHING}"}
    nodes = pods.start_cluster(masters=2, replicas=2, config=config)
    with redislock.Client(f"redis+cluster://{nodes[0].address}") as client:
        client.init(ACCOUNT, START)
    return nodes


def start_payment_and_move_node(payer, cluster):
    """Let the last node join another cluster with the same account, after it has named the masters."""
    *others, replica = cluster
    asked = replica.calls_of("cluster|slots")
    payment = in_background(lambda: payer.pay(acks=1))
    wait_until(lambda: replica.calls_of("cluster|slots") > asked)
    remove(replica, others)
    assert replica.run(f"CLUSTER ADDSLOTS {' '.join(map(str, range(16384)))}") == "OK"
    replica.wait_until_ready()
    with redislock.Client(f"redis+cluster://{replica.address}") as client:
        client.init(ACCOUNT, START)
    return payment


def test_slow_dns_does_not_lead_to_another_cluster(cluster, pods, host_names, application):
    *masters, _, replica = cluster
    for master in masters:
        host_names.set(f"{master.id}.test", master.host, delay=13)
    names = {master.address: f"{master.id}.test:{pods.port}" for master in masters}
    start_payment_and_move_node(Payer(application, replica.address, address_map=names), cluster).result(40)
    assert (balance_on(masters[0]), balance_on(replica)) == (START - 1, START)


def test_slow_credentials_do_not_lead_to_another_cluster(cluster, this_process):
    *masters, _, replica = cluster
    for master in masters:
        assert master.run("ACL SETUSER shop resetpass >second") == "OK"
    has_answered = threading.Event()

    def credentials():
        if not has_answered.is_set():
            has_answered.set()
            return "shop", "first"
        time.sleep(13)
        return "shop", "second"

    payer = Payer(this_process, replica.address, credentials=credentials)
    start_payment_and_move_node(payer, cluster).result(40)
    assert (balance_on(masters[0]), balance_on(replica)) == (START - 1, START)


# --- an address of the name hangs


def test_second_call_works_if_dns_rotates_and_one_address_hangs(pods, host_names, application):
    master, replica = pods.start_cluster(replicas=1, config=NO_FAILOVER)
    host_names.set(NAME, replica.host, master.host)
    client = application.connect(f"redis+cluster://{NAME}:{pods.port}", timeout=30, connect_timeout=2)
    with paused(replica):
        with contextlib.suppress(redislock.ConnectionError):
            client.balance(ACCOUNT)
        assert client.init(ACCOUNT, START)
    assert balance_on(master) == START
