"""A connection to a node is slow to open, because the node hangs, or DNS or the credentials are slow."""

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

OTHER_ACCOUNT = "{a}bob"  # on the second master
NO_FAILOVER = {"cluster-node-timeout": 60_000}


# --- a master hangs


@pytest.mark.parametrize("call", ["acks", "lock", "watch"])
def test_call_goes_to_the_successor_of_a_master_that_hangs(pods, connect, call):
    master, other, successor, replica = pods.start_cluster(masters=2, replicas=2, config=NO_FAILOVER)
    url = f"redis+cluster://{other.address}"
    with redislock.Client(url) as first:
        first.init(ACCOUNT, START)
    replicate(master, successor, replica)
    client = connect(url, timeout=15, connect_timeout=60)
    for _ in range(50):  # until the client has stopped asking for the slots
        client.balance(ACCOUNT if call == "watch" else OTHER_ACCOUNT)
        time.sleep(0.02)
    with paused(master):
        successor.take_over()
        wait_until_healthy([other, successor, replica], replicas=[replica])
        if call == "lock":
            with client.lock(ACCOUNT):
                assert successor.run(f"EXISTS {ACCOUNT}") == 1
        else:
            options = {"acks": 1} if call == "acks" else {"strategy": "watch"}
            assert client.withdraw(ACCOUNT, 1, **options).balance == balance_on(successor) == START - 1


@pytest.mark.parametrize("masters", [1, 2])
def test_client_that_has_missed_a_failback_waits_for_its_master(pods, this_process, masters):
    *shards, former = nodes = pods.start_cluster(masters, replicas=1, config=NO_FAILOVER)
    master = shards[0]
    payer = Payer(this_process, master.address).open_account()
    replicate(master, former)
    former.take_over()
    wait_until_healthy(nodes, replicas=[master])
    crash_and_replace(former, master)
    with paused(*shards):
        former.start().wait_until_ready()
        payment = in_background(lambda: payer.pay(strategy="watch"))
        time.sleep(3)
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


@pytest.mark.parametrize("rotates", [False, True], ids=["fixed order", "rotating"])
def test_new_client_skips_the_address_of_a_node_that_hangs(pods, host_names, application, rotates):
    master, replica = pods.start_cluster(replicas=1, config=NO_FAILOVER)
    refusing = [] if rotates else [pods.new_host()]
    host_names.set(NAME, *refusing, replica.host, master.host, rotates=rotates)
    client = application.connect(f"redis+cluster://{NAME}:{pods.port}", timeout=2)
    with paused(replica):
        with contextlib.suppress(redislock.TimeoutError, redislock.ConnectionError):
            client.balance(ACCOUNT)
        assert client.init(ACCOUNT, START, timeout=10)
    assert balance_on(master) == START


def test_name_of_a_single_server_keeps_its_first_address(pods, host_names, application):
    first, second = (pods.start_single_server(pods.new_host()) for _ in range(2))
    host_names.set(NAME, first.host, second.host, rotates=False)
    client = application.connect(f"redis://{NAME}:{pods.port}", timeout=0.3)
    with paused(first):
        for _ in range(4):
            with pytest.raises((redislock.TimeoutError, redislock.ConnectionError)):
                client.init(ACCOUNT, START)
    assert second.run("DBSIZE") == 0
