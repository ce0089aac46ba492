"""A running client does not pay on a master that has missed its replacement."""

import contextlib
import secrets

import pytest
import redis
from shared.cluster.payer import (
    ACCOUNT,
    NAME,
    REDIS_6,
    START,
    Payer,
    balance_on,
    check_ignored,
    check_payments,
    restart_at_new_address,
)
from shared.cluster.pods import (
    crash_and_replace,
    forget,
    kill_replica,
    remove,
    wait_until_healthy,
    without_ids,
)
from shared.cluster.server_changes import paused, replicate
from shared.servers.server_version import require_redis
from shared.timing.clocks import needs_shims
from shared.timing.waiting import in_background, wait_until

import redislock
from redislock._tools.servers.group import read_info

pytestmark = [pytest.mark.ci, *needs_shims]


# --- the client keeps its master


@pytest.fixture
def after_takeover(pods, application):
    """A former master that is down, its successor, and a new client whose URL has both addresses."""
    former, successor = pods.start_cluster(replicas=1)
    Payer(application, former.address).client.init(ACCOUNT, START)
    crash_and_replace(former, successor)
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
def test_former_master_returns_first_with_a_new_address(has_seen, pods, host_names, start_payer):
    former, successor = pods.start_cluster(replicas=1)
    payer = start_payer(former, successor)
    replicate(former, successor)
    if has_seen == "an answer without the replica":
        successor.kill()
        former.kill()
        former.start()  # since Redis 7, CLUSTER SLOTS omits a replica that the node has not heard from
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
def test_successor_is_a_former_master_by_now(has_seen, pods, host_names, start_payer):
    """Unlike in a rolling restart, the client waits for its previous master, which may be the newer one."""
    master, former = pods.start_cluster(replicas=1)
    payer = start_payer(master, former)
    crash_and_replace(master, former)
    if has_seen == "the first takeover":
        payer.pay()
        payer.client.accounts()  # reads the slots
    wait_until_healthy([former, master.start()], replicas=[master])
    crash_and_replace(former, master)
    master.kill()
    restart_at_new_address(former, pods)
    host_names.set(NAME, former.host)
    check_ignored(payer, former)
    former.meet(master.start())
    wait_until(lambda: former.masters() == {master.id})
    check_payments(payer, master)


@pytest.mark.parametrize("answering", ["the former master", "its replica"])
@pytest.mark.parametrize("has_seen", ["nothing", "only answers without the successor"])
def test_former_master_returns_with_its_other_replica(has_seen, answering, pods, host_names, start_payer):
    former, successor, other = nodes = pods.start_cluster(replicas=2)
    if has_seen == "only answers without the successor":
        kill_replica(successor, [former, other])
    payer = start_payer(*nodes)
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
    with pytest.raises(redislock.TimeoutError):
        payer.pay(acks=1, timeout=0.3)


@pytest.mark.parametrize("address", ["one of two behind the name", "that of its successor"])
def test_former_master_returns_at_an_unusual_address(address, pods, host_names, start_payer):
    former, successor = pods.start_cluster(replicas=1)
    payer = start_payer(former, successor)
    crash_and_replace(former, successor)
    payer.pay()
    successor.kill()
    former.move_to(successor.host if address == "that of its successor" else pods.new_host())
    former.start()
    host_names.set(NAME, former.host, pods.new_host())  # as with IPv4 and IPv6
    check_ignored(payer, former)


def slow_down_next_start(node):
    """Let the node load its data for 30 s, or until `key-load-delay` is 0. Meanwhile it answers LOADING."""
    with redis.Redis(unix_socket_path=str(node.socket)) as raw:
        raw.mset({f"{{3}}filler-{number}": secrets.token_bytes(1024) for number in range(1500)})
        raw.bgrewriteaof()
    wait_until(node.has_saved)
    node.configure("key-load-delay 20000", "loading-process-events-interval-bytes 1024")


def test_former_master_loads_its_data_at_the_address_of_its_successor(pods, start_payer):
    require_redis(7, reason="CONFIG SET while the server loads its data")
    former, successor = pods.start_cluster(replicas=1)
    payer = start_payer(former, successor)
    slow_down_next_start(former)
    crash_and_replace(former, successor)
    payer.pay()
    successor.kill()
    former.move_to(successor.host)

    def has_connected():
        payer.try_to_pay()
        with contextlib.suppress(OSError):  # it does not listen yet
            return former.calls_of("cluster|myid") > 0
        return False

    def connect_during_the_start():
        wait_until(has_connected)
        assert read_info(former, "INFO persistence")["loading"] == "1"
        assert former.run("CONFIG SET key-load-delay 0") == "OK"

    connecting = in_background(connect_during_the_start)
    former.start()
    connecting.result(30)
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


@REDIS_6  # with a later version, rule 2 refuses the former master for 120 s
def test_replica_that_has_missed_a_failback_does_not_lower_the_masters_epoch(pods, application):
    master, former, outdated = pods.start_cluster(replicas=2)
    payer = Payer(application, master.address).open_account()
    outdated.kill()
    crash_and_replace(master, former)
    wait_until_healthy([former, master.start()], replicas=[master])
    crash_and_replace(former, master)
    payer.pay()
    payer.client.accounts()  # reads the slots
    master.kill()
    outdated.start()  # it names the right master, but with its first epoch
    payer.keep_trying(7)  # for 5 s, the client asks only for its ROLE
    check_ignored(payer, former.start())
    wait_until_healthy([master.start(), former, outdated], replicas=[former, outdated])
    check_payments(payer, master)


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
    crash_and_replace(former, successor)
    check_payments(payer, successor)
    return_cut_off(former, successor)
    check_payments(payer, successor)


@pytest.mark.parametrize("may_read_ids", [True, False])
@pytest.mark.parametrize("is_busy", [True, False])
def test_replaced_master_returns_as_a_replica_and_takes_over_again(is_busy, may_read_ids, pods, application):
    first, second = nodes = pods.start_cluster(replicas=1, config=None if may_read_ids else without_ids())
    payer = Payer(application, first.address).open_account()
    crash_and_replace(first, second)
    payer.pay()
    payer.client.accounts()  # reads the slots
    first.start()
    wait_until_healthy(nodes, replicas=[first])
    if is_busy:
        payer.pay()
    crash_and_replace(second, first)
    check_payments(payer, first)
    return_cut_off(second, first)
    before = balance_on(second)
    payer.keep_trying(1.5)
    assert balance_on(second) == before


def test_idle_client_is_told_of_a_takeover_by_a_replica_that_was_not_listed(pods, application):
    first, second = nodes = pods.start_cluster(replicas=1)
    busy = Payer(application, first.address).open_account()
    idle = Payer(application, first.address)
    idle.pay()
    crash_and_replace(first, second)
    busy.pay()
    idle.pay()
    first.start()  # no call fails, so neither client reads the slots
    wait_until_healthy(nodes, replicas=[first])
    crash_and_replace(second, first)
    busy.pay()
    return_cut_off(second, first)
    idle.paid += busy.paid
    check_payments(idle, first)


def test_idle_client_is_told_only_of_the_second_of_two_takeovers(pods, application):
    first, second = pods.start_cluster(replicas=1)
    idle = Payer(application, first.address).open_account()
    crash_and_replace(first, second)
    forget(first, [second])
    busy = Payer(application, first.address, second.address)
    busy.pay()
    third = pods.add_replica(second)
    busy.client.accounts()  # reads the slots
    crash_and_replace(second, third)
    busy.pay()
    first.start()
    idle.paid += busy.paid
    check_payments(idle, third)
    third.kill()
    check_ignored(idle, first, seconds=1.2)


@pytest.mark.parametrize("may_read_ids", [True, False])
def test_successor_is_used_again_when_its_rival_has_become_its_replica(may_read_ids, pods, application):
    first, second = nodes = pods.start_cluster(replicas=1, config=None if may_read_ids else without_ids())
    payer = Payer(application, first.address).open_account()
    crash_and_replace(first, second)
    payer.pay()
    second.kill()
    first.start()
    check_ignored(payer, first)
    second.start()
    wait_until_healthy(nodes, replicas=[first])
    check_payments(payer, second)
