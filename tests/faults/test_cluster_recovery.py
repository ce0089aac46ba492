"""A running client finds its cluster again after nodes were replaced, but does not follow a former master.

tests/cpp/engine/test_cluster_recovery.cpp has the cases that need an exact order of replies, or exact times.
"""

import contextlib
import itertools
import time

import pytest
from shared.cluster.pods import remove, wait_until_healthy
from shared.cluster.server_changes import fail_over, paused, replicate
from shared.servers.server_version import require_redis
from shared.timing.clocks import needs_shims
from shared.timing.waiting import wait_until

import redislock

pytestmark = [pytest.mark.ci, *needs_shims]

NAME = "nodes.test"
ACCOUNT = "{3}ann"  # on the first master
START = 1_000_000
REDIS_6 = pytest.mark.redis_6  # after a restart, it lists replicas that it has not reached

_keys = itertools.count()


class Payer:
    """Withdraws 1 at a time with its own client. After an error, it repeats this payment."""

    def __init__(self, application, *addresses):
        self.client = application.connect(f"redis+cluster://{','.join(addresses)}", timeout=30)
        self.paid = 0
        self._key = str(next(_keys))

    def open_account(self):
        self.client.init(ACCOUNT, START)
        self.pay()
        return self

    def pay(self, **options):
        assert self.client.withdraw(ACCOUNT, 1, idempotency_key=self._key, **options).status == "ok"
        self.paid += 1
        self._key = str(next(_keys))

    def try_to_pay(self):
        with contextlib.suppress(redislock.TimeoutError, redislock.OutcomeUnknownError):
            self.pay(timeout=0.3)

    def keep_trying(self, seconds):
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            self.try_to_pay()

    def try_until_asked(self, *nodes):
        """Try to pay until the client has asked one of these nodes for the slots, and then once more."""
        before = questions_to(nodes)
        wait_until(lambda: self.try_to_pay() or questions_to(nodes) > before)
        self.try_to_pay()


def questions_to(nodes):
    return sum(each.calls_of("cluster|slots") for each in nodes)


def balance_on(node):
    with redislock.Client("memory://") as client:
        return int(node.run(f"GET {client.keys(ACCOUNT)['balance']}"))


def restart_at_new_address(node, pods):
    node.kill()
    node.move_to(pods.new_host())
    node.start()


def check_payments(payer, master):
    """Check that the client works, and that this master has all its payments."""
    payer.pay()
    assert balance_on(master) == START - payer.paid


def check_ignored(payer, node, *, seconds=0.5, asked=None):
    """Check that the client asks this node (or `asked`) for the slots, but does not pay on this node."""
    node.wait_until_ready()
    before = balance_on(node)
    payer.try_until_asked(asked or node)
    payer.keep_trying(seconds)
    assert balance_on(node) == before


# --- the node id shows the new master


@pytest.mark.parametrize(("masters", "replicas"), [(3, 0), (1, 2), (3, 1), pytest.param(1, 1, marks=REDIS_6)])
def test_all_pods_restart_with_new_addresses(masters, replicas, pods, host_names, application):
    first, *others = nodes = pods.start_cluster(masters, replicas)
    host_names.set(NAME, pods.new_host(), *(each.host for each in nodes))
    payer = Payer(application, f"{NAME}:{pods.port}").open_account()
    for each in nodes:
        each.kill()
    restart_at_new_address(first, pods)
    host_names.set(NAME, first.host)
    payer.try_until_asked(first)
    for each in others:
        restart_at_new_address(each, pods)
        each.meet(first)
    host_names.set(NAME, *(each.host for each in nodes))
    wait_until_healthy(nodes, replicas=nodes[masters:])
    check_payments(payer, first)
    assert payer.client.accounts() == [ACCOUNT]


@pytest.mark.parametrize("name_had_several_addresses", [False, True])
def test_only_node_restarts_with_a_new_address(name_had_several_addresses, pods, host_names, application):
    [node] = pods.start_cluster()
    host_names.set(NAME, node.host, *[pods.new_host()] * name_had_several_addresses)
    payer = Payer(application, f"{NAME}:{pods.port}").open_account()
    restart_at_new_address(node, pods)
    host_names.set(NAME, node.host)
    if name_had_several_addresses:  # the other pod may have replaced it
        check_ignored(payer, node)
    else:
        check_payments(payer, node)


def restart_all(nodes, pods, host_names, *, replicas=()):
    """Give all nodes new addresses. The name lists only the first one."""
    for each in nodes:
        each.kill()
    for each in nodes:
        restart_at_new_address(each, pods)
    for each in nodes[1:]:
        each.meet(nodes[0])
    wait_until_healthy(nodes, replicas)
    host_names.set(NAME, nodes[0].host)


def test_all_pods_restart_after_an_answer_of_the_replica(pods, host_names, application):
    master, replica = nodes = pods.start_cluster(replicas=1)
    host_names.set(NAME, master.host, replica.host)
    payer = Payer(application, f"{NAME}:{pods.port}").open_account()
    with paused(master):
        payer.try_until_asked(replica)
    payer.pay()
    restart_all(nodes, pods, host_names, replicas=[replica])
    check_payments(payer, master)


def test_only_master_is_replaced_while_the_client_is_idle(pods, application):
    old, new = pods.start_cluster(replicas=1)
    payer = Payer(application, old.address).open_account()
    fail_over(new)
    wait_until(lambda: old.masters() == {new.id})
    remove(old, [new])
    check_payments(payer, new)


def test_restarted_replica_replaces_the_only_master(pods, application):
    master, replica = pods.start_cluster(replicas=1)
    payer = Payer(application, master.address).open_account()
    replicate(master, replica)
    master.kill()
    replica.kill()
    replica.start()
    payer.try_until_asked(replica)  # its answer omits itself
    replica.take_over()
    check_payments(payer, replica)


# --- the client keeps its master


@pytest.fixture
def after_takeover(pods, application):
    """A former master that is down, its successor, and a new client whose URL has both addresses."""
    former, successor = pods.start_cluster(replicas=1)
    Payer(application, former.address).client.init(ACCOUNT, START)
    replicate(former, successor)
    former.kill()
    successor.take_over()
    payer = Payer(application, former.address, successor.address)
    payer.pay()
    return former, successor, payer


def test_former_master_starts_while_its_successor_is_down(after_takeover):
    former, successor, payer = after_takeover
    successor.kill()
    former.start()
    check_ignored(payer, former)
    successor.start()
    check_payments(payer, successor)


def test_former_master_is_cut_off_from_its_stalled_successor(after_takeover):
    former, successor, payer = after_takeover
    assert successor.run(f"CLUSTER FORGET {former.id}") == "OK"
    former.lose_address_of(successor)
    former.start().wait_until_ready()
    with paused(successor):
        check_ignored(payer, former, seconds=1.2)
    check_payments(payer, successor)


def test_url_also_names_the_master_of_another_cluster(pods, application):
    [ours], [other] = pods.start_cluster(), pods.start_cluster()
    Payer(application, other.address).open_account()
    with paused(other):
        payer = Payer(application, ours.address, other.address).open_account()
    with paused(ours):
        check_ignored(payer, other, seconds=1.2)
    check_payments(payer, ours)


@pytest.mark.parametrize(
    "has_seen",
    ["the takeover", "nothing", pytest.param("nothing", marks=REDIS_6), "an answer without the replica"],
)
def test_former_master_returns_first_with_a_new_address(has_seen, pods, host_names, application):
    former, successor = pods.start_cluster(replicas=1)
    host_names.set(NAME, former.host, successor.host)
    payer = Payer(application, f"{NAME}:{pods.port}").open_account()
    replicate(former, successor)
    if has_seen == "an answer without the replica":
        successor.kill()
        assert former.run(f"CLUSTER FORGET {successor.id}") == "OK"  # a failed replica is omitted, too
        payer.client.accounts()  # reads the slots
    former.kill()
    successor.start().take_over()
    if has_seen == "the takeover":
        payer.pay()
    successor.kill()
    restart_at_new_address(former, pods)
    host_names.set(NAME, former.host)
    check_ignored(payer, former)
    successor.start()
    former.meet(successor)
    wait_until(lambda: former.masters() == {successor.id})
    check_payments(payer, successor)


@pytest.mark.parametrize("has_seen", ["the first takeover", "nothing"])
def test_successor_is_a_former_master_by_now(has_seen, pods, host_names, application):
    master, former = pods.start_cluster(replicas=1)
    host_names.set(NAME, master.host, former.host)
    payer = Payer(application, f"{NAME}:{pods.port}").open_account()
    replicate(master, former)
    master.kill()
    former.take_over()
    if has_seen == "the first takeover":
        payer.pay()
        payer.client.accounts()  # reads the slots
    wait_until_healthy([former, master.start()], replicas=[master])
    former.kill()
    master.take_over()
    master.kill()
    restart_at_new_address(former, pods)
    host_names.set(NAME, former.host)
    check_ignored(payer, former)


@pytest.mark.parametrize("answering", ["the former master", "its replica"])
@pytest.mark.parametrize("has_seen", ["nothing", "an answer without the successor"])
def test_former_master_returns_with_its_other_replica(has_seen, answering, pods, host_names, application):
    former, successor, other = nodes = pods.start_cluster(replicas=2)
    host_names.set(NAME, *(each.host for each in nodes))
    payer = Payer(application, f"{NAME}:{pods.port}").open_account()
    if has_seen == "an answer without the successor":
        successor.kill()
        assert former.run(f"CLUSTER FORGET {successor.id}") == "OK"  # a failed replica is omitted, too
        with paused(other):
            payer.client.accounts()  # reads the slots
    former.kill()
    other.kill()
    successor.start().take_over()
    successor.kill()
    for each in (former, other):
        restart_at_new_address(each, pods)
    other.meet(former)
    wait_until_healthy([former, other], replicas=[other])
    asked = former if answering == "the former master" else other
    host_names.set(NAME, asked.host)
    check_ignored(payer, former, asked=asked)


@pytest.mark.parametrize("address", ["one of two behind the name", "that of its successor"])
def test_former_master_returns_at_an_unusual_address(address, pods, host_names, application):
    former, successor = pods.start_cluster(replicas=1)
    host_names.set(NAME, former.host, successor.host)
    payer = Payer(application, f"{NAME}:{pods.port}").open_account()
    replicate(former, successor)
    former.kill()
    successor.take_over()
    payer.pay()
    successor.kill()
    former.move_to(successor.host if address == "that of its successor" else pods.new_host())
    former.start()
    host_names.set(NAME, former.host, pods.new_host())  # as with IPv4 and IPv6
    check_ignored(payer, former)


def test_former_master_returns_after_a_takeover_by_a_replica_that_was_never_listed(
    pods, host_names, application
):
    [former] = pods.start_cluster()
    host_names.set(NAME, former.host, pods.new_host())
    payer = Payer(application, f"{NAME}:{pods.port}").open_account()
    successor, other = pods.add_replica(former), pods.add_replica(former)
    wait_until_healthy([former, successor, other], replicas=[successor, other])
    former.kill()
    successor.take_over()
    wait_until_healthy([successor, other], replicas=[other])
    host_names.set(NAME, other.host)
    check_payments(payer, successor)
    successor.kill()
    other.kill()
    former.start()
    host_names.set(NAME, former.host)
    check_ignored(payer, former)


@pytest.mark.parametrize("masters", [1, 3])
def test_former_master_returns_alone_and_its_replica_was_never_listed(masters, pods, host_names, application):
    # A master refuses requests when the others have been missing for this time.
    former, *others = nodes = pods.start_cluster(masters, config={"cluster-node-timeout": 60_000})
    host_names.set(NAME, pods.new_host(), *(each.host for each in nodes))
    payer = Payer(application, f"{NAME}:{pods.port}").open_account()
    successor = pods.add_replica(former)
    former.kill()
    successor.take_over()
    for each in (successor, *others):
        each.kill()
    restart_at_new_address(former, pods)
    host_names.set(NAME, former.host)
    check_ignored(payer, former)


def test_removed_replica_becomes_the_master_of_another_cluster(pods, application):
    master, remaining, removed = pods.start_cluster(replicas=2)
    payer = Payer(application, master.address).open_account()
    remove(removed, [master, remaining])
    with paused(master, removed):
        payer.try_until_asked(remaining)
    assert removed.run(f"CLUSTER ADDSLOTS {' '.join(map(str, range(16384)))}") == "OK"
    Payer(application, removed.address).open_account()
    with paused(master, remaining):
        check_ignored(payer, removed, seconds=2.2)
    check_payments(payer, master)


# --- a successor that the client does not know as a replica


def return_cut_off(former, successor):
    assert successor.run(f"CLUSTER FORGET {former.id}") == "OK"
    former.lose_address_of(successor)
    former.start().wait_until_ready()


def test_replica_that_was_rebuilt_with_a_new_id_takes_over(pods, application):
    former, successor = nodes = pods.start_cluster(replicas=1)
    payer = Payer(application, former.address).open_account()
    assert former.run(f"CLUSTER FORGET {successor.id}") == successor.run("CLUSTER RESET HARD") == "OK"
    successor.id = successor.run("CLUSTER MYID")
    successor.meet(former)
    wait_until(lambda: successor.run(f"CLUSTER REPLICATE {former.id}") == "OK")
    wait_until_healthy(nodes, replicas=[successor])
    replicate(former, successor)
    former.kill()
    successor.take_over()
    check_payments(payer, successor)
    return_cut_off(former, successor)
    check_payments(payer, successor)


@pytest.mark.parametrize("is_busy", [True, False])
def test_replaced_master_returns_as_a_replica_and_takes_over_again(is_busy, pods, application):
    first, second = nodes = pods.start_cluster(replicas=1)
    payer = Payer(application, first.address).open_account()
    replicate(first, second)
    first.kill()
    second.take_over()
    payer.pay()
    payer.client.accounts()  # reads the slots
    first.start()
    wait_until_healthy(nodes, replicas=[first])
    if is_busy:
        payer.try_until_asked(second)
        payer.pay()
    replicate(second, first)
    second.kill()
    first.take_over()
    if is_busy:
        check_payments(payer, first)
    else:  # it cannot tell which of the two is the former master
        check_ignored(payer, first)
    return_cut_off(second, first)
    before = balance_on(second)
    payer.keep_trying(1.5)
    assert balance_on(second) == before


# --- an address belongs to the cluster that it was learned from


def test_another_cluster_gets_the_address_of_a_master(pods, host_names, application):
    master, replica = pods.start_cluster(replicas=1)
    [other] = pods.start_cluster()
    host_names.set(NAME, master.host, replica.host)
    payer = Payer(application, f"{NAME}:{pods.port}").open_account()
    Payer(application, other.address).open_account()
    replicate(master, replica)
    host_names.set(NAME, replica.host)
    master.kill()
    other.kill()
    other.move_to(master.host)
    replica.take_over()  # or else it would copy the data of the other server
    with paused(replica):
        check_ignored(payer, other.start())
    check_payments(payer, replica)


def test_single_server_gets_the_address_of_a_master(pods, host_names, application):
    master, replica = pods.start_cluster(replicas=1)
    host_names.set(NAME, master.host, replica.host)
    payer = Payer(application, f"{NAME}:{pods.port}").open_account()
    replicate(master, replica)
    host_names.set(NAME, replica.host)
    master.kill()
    replica.take_over()
    other = pods.start_single_server(master.host)
    with paused(replica):
        with pytest.raises(redislock.TimeoutError):
            payer.client.balance(ACCOUNT, timeout=0.5)  # not None
        payer.keep_trying(0.5)
    assert other.calls_of("cluster|myid") > 0
    assert other.calls_of("evalsha") == other.calls_of("eval") == 0
    check_payments(payer, replica)


def test_new_node_of_the_cluster_gets_the_address_of_its_master(pods, host_names, application):
    old, replica = pods.start_cluster(replicas=1)
    host_names.set(NAME, old.host, replica.host)
    payer = Payer(application, f"{NAME}:{pods.port}").open_account()
    new = pods.add_replica(old)
    wait_until_healthy([old, replica, new], replicas=[replica, new])
    old.kill()
    new.take_over()
    wait_until_healthy([new, replica], replicas=[replica])
    assert replica.run(f"CLUSTER FORGET {old.id}") == new.run(f"CLUSTER FORGET {old.id}") == "OK"
    new.kill()
    new.move_to(old.host)
    wait_until_healthy([new.start(), replica], replicas=[replica])
    host_names.set(NAME, replica.host)
    check_payments(payer, new)


# --- a removed replica is no successor


def close_connections(node):
    assert node.run("CLIENT KILL TYPE normal") > 0


@pytest.mark.parametrize(("masters", "fault"), [(1, "stall"), (1, "closed connection"), (3, "stall")])
def test_removed_replica_is_no_successor(masters, fault, pods, application):
    *others, removed = pods.start_cluster(masters, replicas=1)
    master = others[0]
    payer = Payer(application, master.address).open_account()
    # For 5 s after an answer that has changed nothing, a client asks the replicas before it reads the slots.
    close_connections(master)
    payer.try_until_asked(*others, removed)
    remove(removed, others)
    if fault == "stall":
        with paused(master):
            payer.keep_trying(1.2)
    else:
        close_connections(master)
        payer.keep_trying(1.2)
    assert removed.calls_of("evalsha") == 0
    check_payments(payer, master)


# --- a name that has had several addresses


def test_accounts_are_complete_after_the_name_has_listed_one_pod(pods, host_names, application):
    nodes = pods.start_cluster(masters=3)
    host_names.set(NAME, *(each.host for each in nodes))
    payer = Payer(application, f"{NAME}:{pods.port}").open_account()
    accounts = [ACCOUNT, *(f"user-{number}" for number in range(30))]
    for account in accounts[1:]:
        payer.client.init(account, 1)
    restart_all(nodes, pods, host_names)
    check_payments(payer, nodes[0])
    host_names.set(NAME, nodes[1].host, nodes[2].host)
    for each in nodes:
        each.run("CLIENT KILL TYPE normal")
    assert sorted(payer.client.accounts()) == sorted(accounts)


@pytest.mark.parametrize("announces", ["its address", "the name"])
def test_name_that_has_listed_only_the_master_leads_to_a_former_one(announces, pods, host_names, application):
    former, successor = nodes = pods.start_cluster(replicas=1)
    host_names.set(NAME, former.host, successor.host)
    payer = Payer(application, f"{NAME}:{pods.port}").open_account()
    restart_all(nodes, pods, host_names, replicas=[successor])
    check_payments(payer, former)
    if announces == "the name":
        former.announce(NAME)
    former.kill()
    successor.take_over()
    successor.kill()
    restart_at_new_address(former, pods)
    host_names.set(NAME, former.host)
    check_ignored(payer, former)


def test_master_and_replica_behind_one_address(pods, host_names, application):
    require_redis(7, reason="unknown-endpoint")
    master, replica = nodes = pods.start_cluster(replicas=1)
    for each in nodes:
        assert each.run("CONFIG SET cluster-preferred-endpoint-type unknown-endpoint") == "OK"
    host_names.set(NAME, master.host, replica.host)  # each lookup has another one first, as a load balancer
    payer = Payer(application, f"{NAME}:{pods.port}").open_account()
    for _ in range(12):
        for each in nodes:
            each.run("CLIENT KILL TYPE normal")
        time.sleep(0.05)  # only an idle connection is probed
        assert payer.client.withdraw(ACCOUNT, 1).status == "ok"
    assert replica.calls_of("evalsha") > 0
    assert balance_on(master) == START - payer.paid - 12


# --- a host name that has passed to another node


def wait_until_listed(nodes, master, *replicas):
    """Wait until all nodes list these names for the first master and its replicas."""

    def names_on(node):
        return [each[0] for slots in node.run("CLUSTER SLOTS") if slots[0] == 0 for each in slots[2:]]

    wait_until(lambda: all(names_on(node) == [master, *replicas] for node in nodes))


@pytest.mark.parametrize("former_is", ["removed", "a replica"])
def test_name_passes_to_a_node_that_the_client_does_not_know(former_is, pods, host_names, application):
    [former] = pods.start_cluster()
    former.announce(NAME)
    host_names.set(NAME, former.host)
    payer = Payer(application, f"{NAME}:{pods.port}").open_account()
    successor = pods.add_replica(former)
    fail_over(successor)
    former.announce("former.test")  # it cannot be resolved
    successor.announce(NAME)
    wait_until_listed([former, successor], NAME, "former.test")
    if former_is == "removed":
        remove(former, [successor])
    host_names.set(NAME, successor.host)
    check_payments(payer, successor)


@pytest.fixture
def same_name(pods, host_names):
    """Two masters, and a replica of the first one that has the host name of its master."""
    nodes = pods.start_cluster(masters=2, replicas=1, config={"cluster-node-timeout": 5000})
    for node, name in zip(nodes, [NAME, "second.test", NAME], strict=True):
        node.announce(name)
    host_names.set(NAME, nodes[0].host)
    host_names.set("second.test", nodes[1].host)
    wait_until_listed(nodes, NAME, NAME)
    return nodes


def test_accounts_include_a_master_whose_replacement_has_its_name(same_name, pods, host_names, application):
    _, _, successor = same_name
    payer = Payer(application, f"{NAME}:{pods.port}").open_account()
    payer.client.init("{a}bob", 1)  # on the second master
    fail_over(successor)
    wait_until(lambda: all(successor.id in each.masters() for each in same_name))
    wait_until_listed(same_name, NAME, NAME)
    host_names.set(NAME, successor.host)
    check_payments(payer, successor)
    assert sorted(payer.client.accounts()) == [ACCOUNT, "{a}bob"]


def test_no_connection_to_a_former_master_with_the_same_name_is_trusted(pods, host_names, application):
    former, successor = pods.start_cluster(replicas=1)
    for each in (former, successor):
        each.announce(NAME)
    wait_until_listed([former, successor], NAME, NAME)
    host_names.set(NAME, former.host)
    payer = Payer(application, f"{NAME}:{pods.port}").open_account()
    payer.pay(strategy="watch")  # leaves an idle connection
    second = Payer(application, f"{NAME}:{pods.port}")
    second.pay()
    replicate(former, successor)
    before = balance_on(former)
    # `acks` opens another connection. It leads to the replica, which redirects to its own name.
    host_names.set(NAME, successor.host)
    while successor.calls_of("evalsha") == 0:
        with pytest.raises((redislock.TimeoutError, redislock.OutcomeUnknownError)):
            payer.client.withdraw("{3}nobody", 1, acks=1, timeout=0.3)
    # The former master does not learn of the takeover, and would confirm payments.
    successor.kill()
    successor.lose_address_of(former)
    restart_at_new_address(successor, pods)
    successor.take_over()
    host_names.set(NAME, successor.host)
    second.pay()
    payer.pay(strategy="watch")
    assert (balance_on(former), balance_on(successor)) == (before, before - 2)
