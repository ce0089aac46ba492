"""Some slots have no master with an address: the other shards work, and lists omit nothing silently.

Valkey marks a master without an address as failed at once. So the others need a majority without it.
"""

import pytest
from shared.cluster.payer import ACCOUNT, Payer, check_ignored, check_payments
from shared.cluster.pods import crash_and_replace, forget
from shared.cluster.server_changes import paused
from shared.processes.command_line import FAULT, invoke
from shared.timing.clocks import needs_shims
from shared.timing.waiting import in_background, wait_until

import redislock

pytestmark = [pytest.mark.ci, *needs_shims]

ON_LAST_MASTER = "{a}bob"
# With the second setting, no node is marked as failed, and a master that is alone still accepts payments.
PARTIAL_COVERAGE = {"cluster-require-full-coverage": "no", "cluster-node-timeout": 60_000}


def timeout_of(call):
    """Return the message of the call's timeout, once the client has read the slots and has named some."""

    def message():
        with pytest.raises(redislock.TimeoutError) as caught:
            call(timeout=0.5)
        return "the slots" in str(caught.value) and str(caught.value)

    return wait_until(message)


def check_only_lists_fail(client, lost_slots):
    assert lost_slots in timeout_of(lambda timeout: list(client.accounts(timeout=timeout)))
    assert lost_slots in invoke("locks", "--url", client.url, "--timeout", "2", code=FAULT).stderr
    report = client.health()
    assert report.reachable, report
    assert any(lost_slots in warning for warning in report.warnings), report
    with client.lock("{3}door"):
        assert client.locks("{3}door")[0].holders
    seats = client.stock("{3}seat")
    seats.set(5)
    assert seats.order(1, "order", user="ann", limit=1)
    seats.delete()
    assert seats.limit("ann", 1).peek().remaining == 1


@pytest.mark.parametrize("is_running", [True, False])
def test_other_shards_work_after_a_master_has_lost_its_files(is_running, pods, this_process):
    first, second, lost, replica = pods.start_cluster(3, replicas=1, config=PARTIAL_COVERAGE)
    lost_slots = "the slots 10922-16383 have no master with an address"
    payer = Payer(this_process, first.address)
    if is_running:
        payer.client.init(ON_LAST_MASTER, 5)
    pods.restart_without_files(lost, [first, second, replica])
    payer.open_account()
    check_only_lists_fail(payer.client, lost_slots)
    with pytest.raises(redislock.TimeoutError):
        payer.client.withdraw(ON_LAST_MASTER, 1, timeout=0.3)
    if not is_running:
        assert lost_slots in timeout_of(lambda timeout: payer.client.balance(ON_LAST_MASTER, timeout=timeout))
    crash_and_replace(first, replica)
    check_payments(payer, replica)


def test_list_does_not_take_an_empty_node_for_a_listed_master(pods, this_process):
    first, emptied = pods.start_cluster(2, config=PARTIAL_COVERAGE)
    client = Payer(this_process, first.address, emptied.address).open_account().client
    assert emptied.run("CLUSTER RESET SOFT") == "OK"  # the other node keeps listing it with its slots
    with pytest.raises(redislock.TimeoutError):
        list(client.accounts(timeout=1.5))


def test_new_client_waits_for_the_only_master(pods, this_process):
    master, replica = pods.start_cluster(replicas=1, config=PARTIAL_COVERAGE)
    pods.restart_without_files(master, [replica])
    payer = Payer(this_process, master.address, replica.address)
    message = timeout_of(lambda timeout: payer.client.balance(ACCOUNT, timeout=timeout))
    assert "the slots 0-16383 have no master with an address" in message
    opening = in_background(payer.open_account)
    replica.take_over()
    check_payments(opening.result(30), replica)


def test_former_master_is_ignored_after_its_successor_has_lost_its_files(pods, this_process):
    former, *others, successor = pods.start_cluster(3, replicas=1, config=PARTIAL_COVERAGE)
    payer = Payer(this_process, former.address).open_account()
    crash_and_replace(former, successor)
    payer.pay()
    wait_until(lambda: all(successor.id in each.masters() for each in others))
    pods.restart_without_files(successor, others)
    payer.try_until_asked(*others)
    with paused(others[0]), paused(others[1]):
        check_ignored(payer, former.start(), seconds=3)


def test_lists_wait_for_the_slots_of_a_forgotten_master(pods, this_process):
    first, forgotten = pods.start_cluster(2, config=PARTIAL_COVERAGE)
    payer = Payer(this_process, first.address).open_account()
    payer.client.init(ON_LAST_MASTER, 5)
    forgotten.kill()
    forget(forgotten, [first])
    check_only_lists_fail(payer.client, "the slots 8192-16383 have no master with an address")
    listing = in_background(lambda: set(payer.client.accounts()))
    forgotten.start()
    assert forgotten.run(f"CLUSTER FORGET {first.id}") == "OK"
    assert not listing.done()
    first.meet(forgotten)
    assert listing.result(30) == {ACCOUNT, ON_LAST_MASTER}
