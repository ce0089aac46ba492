"""A running client finds its cluster again after nodes were replaced.

tests/cpp/engine/test_cluster_recovery.cpp has the cases that need an exact order of replies, or exact times.
"""

import contextlib

import pytest
from shared.cluster.payer import (
    ACCOUNT,
    NAME,
    REDIS_6,
    Payer,
    check_ignored,
    check_payments,
    restart_all,
    restart_at_new_address,
)
from shared.cluster.pods import remove, wait_until_healthy, without_ids
from shared.cluster.server_changes import fail_over, paused, replicate
from shared.timing.clocks import needs_shims
from shared.timing.waiting import wait_until

import redislock

pytestmark = [pytest.mark.ci, *needs_shims]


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
    check_payments(payer, node)


def test_all_pods_restart_after_an_answer_of_the_replica(pods, host_names, start_payer):
    master, replica = nodes = pods.start_cluster(replicas=1)
    payer = start_payer(master, replica)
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


def test_replica_takes_over_while_its_master_waits_at_a_new_address(pods, host_names, start_payer):
    former, successor = pods.start_cluster(replicas=1)
    payer = start_payer(former, successor)
    replicate(former, successor)
    for each in (successor, former):
        each.kill()
    former.lose_address_of(successor)
    restart_at_new_address(former, pods)
    host_names.set(NAME, former.host)
    check_ignored(payer, former)
    successor.start().take_over()
    payer.pay(timeout=90)  # after each question without an answer, a node comes late for 15 s
    check_payments(payer, successor)


def test_busy_client_without_node_ids_accepts_a_new_cluster_at_the_same_addresses(pods, this_process):
    *_, replica = nodes = pods.start_cluster(2, replicas=1, config=without_ids())
    client = Payer(this_process, replica.address).open_account().client
    for each in nodes:
        each.kill()
    pods.start_cluster(2, replicas=1, config=without_ids(), addresses_of=nodes)

    def change_and_list():
        client.init(ACCOUNT, 1)  # succeeds, although rule 3 refuses the answer of this master
        with contextlib.suppress(redislock.TimeoutError):
            return list(client.accounts(timeout=1))
        return None

    assert wait_until(change_and_list) == [ACCOUNT]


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
