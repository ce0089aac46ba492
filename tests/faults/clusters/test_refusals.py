"""A client that refuses a node of its cluster says why, and uses the node as soon as the reason has gone."""

import dataclasses
import logging

import pytest
from shared.cluster.payer import ACCOUNT, Payer, balance_on, check_ignored, check_payments
from shared.cluster.pods import Pod, Pods, crash_and_replace, forget
from shared.timing.clocks import needs_shims
from shared.timing.waiting import in_background, wait_until

import redislock
from redislock._tools.servers.redis import ServerProgram, find_server

pytestmark = [pytest.mark.ci, *needs_shims]


@pytest.fixture
def pods(clock):
    """Starts nodes whose uptime grows when a test sets the `clock`."""
    with Pods(ServerProgram(clock.wrap(find_server().path))) as started:
        yield started


@dataclasses.dataclass
class Refusal:
    payer: Payer
    refused: Pod
    stopped: Pod


@pytest.fixture
def unconfirmed(pods, this_process):
    """A master has restarted with a new address, which the URL contains. Its replica is down."""
    master, replica = pods.start_cluster(replicas=1)
    new_host = pods.new_host()
    payer = Payer(this_process, master.address, f"{new_host}:{pods.port}").open_account()
    replica.kill()
    master.kill()
    master.move_to(new_host)
    master.start().wait_until_ready()
    return Refusal(payer, refused=master, stopped=replica)


@pytest.fixture
def outdated(pods, this_process):
    """A former master has restarted while its successor is down."""
    former, successor = pods.start_cluster(replicas=1)
    payer = Payer(this_process, former.address).open_account()
    crash_and_replace(former, successor)
    payer.pay()
    successor.kill()
    former.start().wait_until_ready()
    return Refusal(payer, refused=former, stopped=successor)


@pytest.fixture
def stranger(pods, this_process):
    """Another cluster has got the master's address. The URL names only the replica, which is down."""
    master, replica = pods.start_cluster(replicas=1)
    [other] = pods.start_cluster()
    Payer(this_process, other.address).open_account()
    payer = Payer(this_process, replica.address).open_account()
    for each in (replica, master, other):
        each.kill()
    other.move_to(master.host)
    other.start().wait_until_ready()
    return Refusal(payer, refused=other, stopped=master)


def check_explained(refusal, caplog, *words):
    """Check that each timeout and `health` contain the refused address and the words, and the log once."""
    client = refusal.payer.client
    before = balance_on(refusal.refused)

    def explains(text):
        return all(each in text for each in (refusal.refused.address, *words))

    def warnings():
        return [each for each in caplog.records if each.levelno == logging.WARNING and explains(each.message)]

    wait_until(lambda: refusal.payer.try_to_pay() or warnings())
    for call in (
        lambda: client.withdraw(ACCOUNT, 1, timeout=0.3),
        lambda: client.withdraw(ACCOUNT, 1, timeout=0.3, acks=1),
        lambda: client.withdraw_watch(ACCOUNT, 1, timeout=0.3),
        lambda: client.balance(ACCOUNT, timeout=0.3),
        lambda: list(client.accounts(timeout=0.3)),
    ):
        with pytest.raises(redislock.TimeoutError) as caught:
            call()
        assert explains(str(caught.value)), caught.value
    report = client.health(timeout=1)
    assert explains(report.error), report
    assert len(warnings()) == 1
    assert balance_on(refusal.refused) == before


def test_missing_replica_is_explained_until_it_is_forgotten(unconfirmed, caplog):
    payer, master, replica = unconfirmed.payer, unconfirmed.refused, unconfirmed.stopped
    check_explained(unconfirmed, caplog, "new address", replica.id, "120 s", "CLUSTER FORGET")
    forget(replica, [master])
    check_payments(payer, master)
    assert payer.client.health().error == ""


def test_former_master_is_explained(outdated, caplog):
    check_explained(outdated, caplog, "former master", outdated.stopped.address, "restart")


def test_node_of_another_cluster_is_explained(stranger, caplog):
    check_explained(stranger, caplog, "belongs to another cluster")


def test_accounts_wait_for_a_confirmation(unconfirmed):
    payer, master, replica = unconfirmed.payer, unconfirmed.refused, unconfirmed.stopped
    listing = in_background(lambda: list(payer.client.accounts()))
    wait_until(lambda: listing.done() or master.calls_of("cluster|slots") > 1)
    assert not listing.done()
    replica.start().meet(master)
    assert listing.result(30) == [ACCOUNT]
    check_payments(payer, master)


def test_master_confirms_itself_when_it_has_run_for_two_minutes(unconfirmed, clock):
    payer, master = unconfirmed.payer, unconfirmed.refused
    clock.set(80)
    check_ignored(payer, master)
    clock.set(120)
    check_payments(payer, master)
