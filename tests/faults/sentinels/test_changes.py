"""Withdrawals and locks while Sentinels replace the master.

Redis itself needs time to promote a replica, see clusters/test_changes.py.
"""

import asyncio
import bisect
import time

import pytest
from shared.cluster.server_changes import Observer, check_late_replies
from shared.cluster.topology_load import INITIAL_BALANCE, Load
from shared.locks.lock_load import Turns

import redislock
from redislock._tools.servers.redis import send_command
from redislock._tools.servers.sentinel import TemporarySentinel

pytestmark = pytest.mark.timing

NAMES = [f"user{number}" for number in range(12)]
TO_FIND_MASTER = 0.8  # the longest time between a promotion and the first successful call, in seconds


@pytest.fixture
def deployment():
    with TemporarySentinel(replicas=2) as running:
        yield running


def url_of_first_sentinel(deployment):
    """Return a URL with which a client must find the other Sentinels by itself."""
    return f"redis+sentinel://127.0.0.1:{deployment.sentinels[0].port}/redislock"


def withdrawn(load):
    """Return what was withdrawn from all accounts."""
    return sum(INITIAL_BALANCE - load.client.balance(each) for each in load.callers)


def in_one_second(ends):
    """Return the highest number of calls that ended in the same second."""
    return max(bisect.bisect(ends, end + 1) - index for index, end in enumerate(ends))


def test_killed_master(deployment):
    with (
        Turns(deployment.url, "plain") as plain,
        Turns(f"{deployment.url}?acks=2", "replicated") as replicated,
        Load(deployment.url, NAMES, keyed=True, timeout=20) as load,
        Observer(deployment.replicas, "key", deployment.sentinels) as observer,
    ):
        begin = time.monotonic()
        deployment.master.kill()
        promoted = observer.await_promotion(15)
        time.sleep(2)
        load.stop()
        assert load.errors() == []
        assert withdrawn(load) <= sum(each.ok for each in load.callers.values())
        gaps = [each.gap for each in load.callers.values()]
        assert max(end for _, end in gaps) - promoted <= TO_FIND_MASTER + observer.longest_delay
        if promoted - begin <= 3 - TO_FIND_MASTER:  # otherwise the servers needed too long
            assert max(end - start for start, end in gaps) <= 3 + observer.longest_delay
        # Only one replica is left, so that the other lock cannot be acquired.
        deployment.master.start()
    assert len(plain.losses()) <= 1
    assert len(replicated.losses()) <= 1
    assert plain.other_errors() == replicated.overlaps() == []


def test_killed_master_and_sentinel(deployment):
    # If both remaining Sentinels start an election, each votes for itself, and they try again after 20 s.
    # With this quorum, one of them only votes.
    assert send_command(deployment.sentinels[2].socket, "SENTINEL SET redislock quorum 3") == "OK"
    with redislock.Client(url_of_first_sentinel(deployment), timeout=20, acks=2) as client:
        client.init("user", 10)
        deployment.sentinels[0].kill()
        deployment.master.kill()
        assert client.withdraw_lua("user", 1, acks=0, idempotency_key="1").balance == 9


def test_new_master_lacks_replicas():
    """With min-replicas-to-write, the new master refuses changes until the other replica has found it."""
    with (
        TemporarySentinel(config={"min-replicas-to-write": 1}) as deployment,
        Load(deployment.url, NAMES, keyed=True, timeout=20) as load,
        Observer(deployment.replicas, "key", deployment.sentinels) as observer,
    ):
        deployment.master.kill()
        observer.await_promotion(15)
        time.sleep(1)
        load.stop()
        assert load.errors() == []


def test_planned_failover(deployment):
    url = url_of_first_sentinel(deployment)
    replicated_url = f"{url}?acks=2"
    with (
        Turns(url, "plain") as plain,
        Turns(replicated_url, "replicated") as replicated,
        Load(url, NAMES[:4], keyed=True) as load,
        Load(replicated_url, NAMES[4:8], keyed=True) as replicated_load,
        Load(replicated_url, NAMES[8:], keyed=False) as replicated_once,
        Observer(deployment.replicas, "key", deployment.sentinels) as observer,
    ):
        # Only this Sentinel announces the failover.
        assert send_command(deployment.sentinels[1].socket, "SENTINEL FAILOVER redislock") == "OK"
        observer.await_promotion(15)
        time.sleep(4)  # the old master becomes a replica
        load.stop()
        lost = sum(each.ok for each in load.callers.values()) - withdrawn(load)
        assert 0 <= lost <= in_one_second(sorted(end for each in load.callers.values() for end in each.ends))
        assert load.errors() == []
        for each in (replicated_load, replicated_once):
            each.stop()
            assert each.differences() == {}
    assert len(plain.losses()) <= 1
    assert len(replicated.losses()) <= 1
    assert replicated.overlaps() == []


def test_planned_failover_with_short_lived_clients(deployment):
    url = url_of_first_sentinel(deployment)
    with redislock.Client(url) as client:
        client.init("user", INITIAL_BALANCE)
    # A client has to find this Sentinel, the only one that knows the new master at first.
    assert send_command(deployment.sentinels[1].socket, "SENTINEL FAILOVER redislock") == "OK"
    begin = time.monotonic()
    ends = []
    while time.monotonic() < begin + 5:  # until the old master is a replica
        with redislock.Client(url, timeout=20) as client:
            # Without a key, the outcome is unknown if the master changes before the reply arrives.
            assert client.withdraw_lua("user", 1, idempotency_key=str(len(ends)))
        ends.append(time.monotonic())
    with redislock.Client(url) as client:
        lost = len(ends) - (INITIAL_BALANCE - client.balance("user"))
    assert 0 <= lost <= in_one_second(ends) / 2  # with the old master, it would be a whole second


def test_late_replies(caplog, deployment):
    asyncio.run(
        check_late_replies(
            deployment.url,
            "user",
            [deployment.master, *deployment.replicas],
            lambda: send_command(deployment.sentinels[0].socket, "SENTINEL FAILOVER redislock"),
            caplog,
        )
    )
