"""A client keeps running while masters join and leave a cluster, and while a slot is half moved."""

import contextlib

import pytest
from shared.cluster.server_changes import pause, resume, topology_requests
from shared.cluster.slot_migration import Migration
from shared.cluster.topology_load import SLOTS, names_of
from shared.servers.server_version import require_redis
from shared.timing.waiting import in_background, wait_until

import redislock
from redislock._tools.servers.cluster import TemporaryCluster
from redislock._tools.servers.redis import send_command

pytestmark = pytest.mark.ci

NAME = "{3}ann"
SLOT = 1584  # of NAME; it belongs to the first master
SETTINGS = {"cluster-allow-replica-migration": "no", "cluster-node-timeout": 15_000}


@pytest.fixture(scope="module")
def running():
    with TemporaryCluster(config=SETTINGS) as cluster:
        yield cluster


@pytest.fixture
def cluster(running):
    """A cluster with three masters. Tests must leave its slots where they are."""
    yield running
    for each in running.nodes:
        send_command(each.socket, "ACL SETUSER default +@all")
        send_command(each.socket, "FLUSHALL")


@pytest.fixture
def client(cluster):
    with redislock.Client(cluster.url, timeout=20) as client:
        client.init(NAME, 1)
        yield client


def id_of(node):
    return send_command(node.socket, "CLUSTER MYID")


def give_away_slots(cluster, source, target):
    """Move all slots of a master that has no keys. It stays in the cluster."""
    ranges = send_command(source.socket, "CLUSTER SLOTS")
    slots = [
        str(slot)
        for first, last, (_, port, *_) in ranges
        if port == source.port
        for slot in range(first, last + 1)
    ]
    send_command(target.socket, "CLUSTER BUMPEPOCH")
    with_slots = " ".join(slots)

    def has_moved():
        send_command(target.socket, f"CLUSTER DELSLOTS {with_slots}")
        # A message of the source can come in between. Then the slots are busy again.
        return send_command(target.socket, f"CLUSTER ADDSLOTS {with_slots}") == "OK"

    wait_until(has_moved)
    remaining = {each.port for each in cluster.nodes} - {source.port}
    wait_until(lambda: all(owners_of_slots(each) == remaining for each in cluster.nodes))


def owners_of_slots(node):
    """Return the ports of the masters with slots, or nothing if a slot has no master."""
    ranges = send_command(node.socket, "CLUSTER SLOTS")
    is_complete = sum(last + 1 - first for first, last, *_ in ranges) == SLOTS
    return {port for _, _, (_, port, *_) in ranges} if is_complete else set()


def forbid(cluster, command):
    for each in cluster.nodes:
        send_command(each.socket, f"ACL SETUSER default -{command}")


def test_listings_include_a_new_master():
    with TemporaryCluster(config=SETTINGS) as cluster, contextlib.ExitStack() as stack:
        _, new, last = cluster.nodes
        give_away_slots(cluster, new, last)
        # Each call has its own client, so that it cannot profit from the others. All know the new master's
        # address from the URL, but not that it has slots.
        clients = [stack.enter_context(redislock.Client(cluster.url, timeout=20)) for _ in range(4)]
        for each in clients:
            each.init(NAME, 1)
        clients[0].lock(NAME, lease=600, auto_renew=False).acquire()
        Migration(cluster, SLOT).run()
        assert send_command(new.socket, "DBSIZE") > 0
        found = (
            list(clients[1].accounts()),
            [each.name for each in clients[2].locks()],
            f":{new.port}" in clients[3].health().details["nodes"],
        )
        assert found == ([NAME], [NAME], True)


def test_listing_continues_after_a_master_has_left():
    with TemporaryCluster(config=SETTINGS) as cluster, redislock.Client(cluster.url, timeout=20) as client:
        names = [names_of(client, master, 1)[0] for master in range(3)]
        for each in names:
            client.init(each, 1)
        listing = client.accounts()
        first = next(listing)
        leaving = cluster.nodes[names.index(first)]
        send_command(leaving.socket, "FLUSHALL")
        give_away_slots(cluster, leaving, cluster.nodes[names.index(first) - 1])
        client.balance(first)  # the redirection lets the client read the topology
        wait_until(lambda: f":{leaving.port}" not in client.health().details["nodes"])
        assert {first, *listing} == set(names)


def test_health_reads_the_topology_once_and_a_listing_before_and_after(cluster, client):
    require_redis(7, reason="INFO counts the subcommands of CLUSTER")
    # A listing also asks each master that seems to be empty whether it still has slots.
    for call, readings in (
        (lambda: list(client.accounts()), 2 + 2),
        (client.locks, 2 + 3),
        (client.health, 1),
    ):

        def count_requests(call=call):
            before = sum(topology_requests(cluster.nodes))
            call()
            return sum(topology_requests(cluster.nodes)) - before

        # After a pause, the client asks another node.
        assert min(count_requests() for _ in range(3)) == readings


def test_topology_cannot_be_read(cluster, client):
    forbid(cluster, "cluster")
    for call in (lambda: list(client.accounts()), client.locks):
        with pytest.raises(redislock.PermissionDeniedError, match="topology"):
            call()
    assert "topology" in client.health().error
    assert client.balance(NAME) == 1


def test_listing_waits_for_a_paused_node(cluster, client):
    pause(cluster.nodes[0])
    try:
        with pytest.raises(redislock.TimeoutError):
            list(client.accounts(timeout=0.2))
        listing = in_background(lambda: list(client.accounts()))
    finally:
        resume(cluster.nodes[0])
    assert listing.result(30) == [NAME]


def test_health_names_a_half_moved_slot(cluster, client):
    usual = client.health().warnings
    migration = Migration(cluster, SLOT)
    migration.begin()
    try:
        added = [each for each in client.health().warnings if each not in usual]
        for warning, node, state in zip(
            added, (migration.source, migration.target), ("MIGRATING", "IMPORTING"), strict=True
        ):
            for part in (f":{node.port}", f"slot {SLOT} ", state, "move-to-a-cluster.md"):
                assert part in warning
            assert "--cluster fix" not in warning
        forbid(cluster, "cluster")
        for each in cluster.nodes:
            send_command(each.socket, "ACL SETUSER default +cluster|slots")
        assert "+cluster|nodes" in client.health().error
    finally:
        for each in cluster.nodes:
            send_command(each.socket, "ACL SETUSER default +@all")
            send_command(each.socket, f"CLUSTER SETSLOT {SLOT} STABLE")
    assert client.health().warnings == usual


def test_subscription_leaves_a_removed_node():
    """The lock is on another node, so no redirection tells the client that the topology has changed."""
    with TemporaryCluster(config=SETTINGS) as cluster, contextlib.ExitStack() as stack:
        holder = stack.enter_context(redislock.Client(cluster.url, timeout=20))

        def subscribed_nodes():
            return [each for each in cluster.nodes if send_command(each.socket, "PUBSUB CHANNELS")]

        # With redis://, the client subscribes on the node of the URL.
        first, second, removed = cluster.nodes
        client = stack.enter_context(redislock.Client(removed.url, timeout=20))
        held = holder.lock(NAME, lease=600).acquire()
        waiter = in_background(lambda: client.lock(NAME, wait=60).acquire().release())
        try:
            assert wait_until(subscribed_nodes) == [removed]
            give_away_slots(cluster, removed, second)
            # This is what `redis-cli --cluster del-node` sends.
            for each in (first, second):
                send_command(each.socket, f"CLUSTER FORGET {id_of(removed)}")
            send_command(removed.socket, "CLUSTER RESET SOFT")
            wait_until(lambda: subscribed_nodes() in ([first], [second]))
        finally:
            held.release()
            waiter.result(30)
