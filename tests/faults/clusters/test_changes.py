"""Withdrawals and locks while the nodes of a cluster fail, fail over, and exchange slots.

Redis itself needs time to promote a replica, and on a busy machine to answer at all. The tests measure both
with other connections (`Observer`), so that they limit only what the client adds.
"""

import asyncio
import contextlib
import itertools
import time

import pytest
from shared.cluster.server_changes import (
    Observer,
    check_late_replies,
    fail_over,
    find_pair,
    pause,
    replicate,
    resume,
    topology_requests,
)
from shared.cluster.slot_migration import Migration
from shared.cluster.topology_load import Load, names_of, slot_of
from shared.locks.lock_load import Turns
from shared.servers.server_version import require_atomic_migration, require_redis
from shared.timing.waiting import in_background, wait_until

import redislock.asyncio
from redislock._tools.servers.cluster import TemporaryCluster
from redislock._tools.servers.group import read_info
from redislock._tools.servers.redis import send_command

pytestmark = pytest.mark.timing

NODE_TIMEOUT = 2.0
TO_FIND_MASTER = 0.8  # the longest time between a promotion and the first successful call, in seconds
TAG = "{3}"  # names with this hash tag belong to the first master


@pytest.fixture(scope="module")
def running():
    settings = {"cluster-node-timeout": round(NODE_TIMEOUT * 1000), "cluster-require-full-coverage": "no"}
    with TemporaryCluster(replicas=1, config=settings) as cluster:
        yield cluster


@pytest.fixture
def cluster(running):
    """A cluster with three masters and a replica of each. Tests may stop its nodes.

    If a master and its replica change their roles three times within a few seconds, Redis 7 does not answer
    for 5 s. So only one test changes them on purpose.
    """
    return running.start()


@pytest.fixture
def client(cluster):
    with redislock.Client(cluster.url) as client:
        yield client


@contextlib.contextmanager
def locks_in_use(cluster):
    """Let callers take turns with two locks. The second one is held only when a replica has stored it."""
    with (
        Turns(f"{cluster.url}?timeout=20", f"{TAG}a") as plain,  # the servers may take 15 s for a promotion
        Turns(f"{cluster.url}?acks=1", f"{TAG}b") as replicated,
    ):
        wait_until(lambda: min(len(plain.turns), len(replicated.turns)) > 4, 20)
        yield
    assert plain.other_errors() == []
    for each in (plain, replicated):
        each.check()


def hold_writes_and_replicate(master, replica):
    """Let the master hold new writes for a second, and wait until the replica has all earlier ones.

    Redis may reply before it sends a change to the replica. If it fails in between, the change is lost,
    whatever a client without `acks` does.
    """
    assert send_command(master.socket, "CLIENT PAUSE 1000 WRITE") == "OK"
    replicate(master, replica)


@pytest.mark.parametrize(("fault", "limit"), [("killed", 4.6), ("hangs", NODE_TIMEOUT + 2)])
def test_failed_master(cluster, client, fault, limit):
    affected = names_of(client, 0, 4)
    others = names_of(client, 1, 2) + names_of(client, 2, 2)
    master, replica, healthy = find_pair(cluster, slot_of(client, affected[0]))
    idle = f"{{{affected[0]}}}idle"
    client.init(idle, 10)
    with (
        locks_in_use(cluster),
        # The recovery must not depend on the timeout, so it is long.
        Load(cluster.url, affected + others, keyed=True, timeout=20) as load,
        Observer([replica], f"{{{affected[0]}}}", healthy) as observer,
    ):
        begin = time.monotonic()
        hold_writes_and_replicate(master, replica)
        try:
            master.kill() if fault == "killed" else pause(master)
            promoted = observer.await_promotion(15)
            time.sleep(1.5)
            load.stop()
        finally:
            if fault == "hangs":
                resume(master)
        # The old master does not know yet that it was replaced. This idle client does, from others.
        assert client.withdraw_lua(idle, 1).status == "ok"
        time.sleep(1)
        assert client.balance(idle) == 9
        assert load.errors() == []
        assert load.differences() == {}
        gaps = [load.callers[each].gap for each in affected]
        assert max(end for _, end in gaps) - promoted <= TO_FIND_MASTER + observer.longest_delay
        if promoted - begin <= limit - TO_FIND_MASTER:  # otherwise the servers needed too long
            assert max(end - start for start, end in gaps) <= limit + observer.longest_delay
        assert max(load.callers[each].longest for each in others) <= 0.2 + observer.longest_delay


def test_paused_master(cluster, client):
    names = names_of(client, 0, 8)
    master, _, _ = find_pair(cluster, slot_of(client, names[0]))
    with (
        locks_in_use(cluster),
        Load(cluster.url, names[:4], keyed=False, timeout=0.8) as once,
        Load(cluster.url, names[4:], keyed=True, timeout=0.8) as keyed,
    ):
        pause(master)
        time.sleep(1.4)
        resume(master)
        time.sleep(1)
        for load in (once, keyed):
            load.stop()
            # TimeoutError: the change was not sent. `differences` checks that it was not applied.
            expected = {redislock.OutcomeUnknownError, redislock.TimeoutError}
            assert {type(each) for each in load.errors()} <= expected
            assert load.differences() == {}
        assert once.errors() != []


def test_planned_failover(cluster, client):
    require_redis(7, reason="the old master of Redis 6.2.6 can hold requests for 5 s")
    pairs = [names_of(client, master, 6) for master in (0, 1)]
    with (
        locks_in_use(cluster),
        Load(cluster.url, [name for names in pairs for name in names[:3]], keyed=False) as once,
        Load(cluster.url, [name for names in pairs for name in names[3:]], keyed=True) as keyed,
    ):
        for names in pairs:
            _, replica, healthy = find_pair(cluster, slot_of(client, names[0]))
            with Observer([replica], f"{{{names[0]}}}", healthy) as observer:
                begin = time.monotonic()
                fail_over(replica)
                took = observer.await_promotion(5) - begin
                time.sleep(0.7)
                gaps = [each.longest_gap_since(begin) for each in (once.callers | keyed.callers).values()]
            # The old master can delay the first request, and the new one its repetition.
            assert max(gaps) <= 0.1 + took + 2 * observer.longest_delay
        for load in (once, keyed):
            load.stop()
            assert load.errors() == []
            assert load.differences() == {}


@pytest.mark.parametrize("atomic", [False, True], ids=["classic", "atomic"])
def test_migrating_slot(cluster, client, atomic):
    if atomic:
        require_atomic_migration()
    names = [f"{TAG}user{number}" for number in range(12)]
    with (
        locks_in_use(cluster),
        Load(cluster.url, names[:4], keyed=False, timeout=10) as once,
        Load(cluster.url, names[4:8], keyed=True, timeout=10) as keyed,
        Load(cluster.url, names[8:], keyed=False, timeout=10, acks=1) as replicated,
    ):
        for _ in range(3):  # the last time, the slot returns to its first master
            migration = Migration(cluster, slot_of(client, names[0]))
            migration.run_atomically() if atomic else migration.run()
            time.sleep(0.3)
        for load in (once, keyed, replicated):
            load.stop()
            assert load.errors() == []
            assert load.differences() == {}


def test_acks_in_a_slot_that_is_being_migrated(cluster, client):
    """The call waits until the migration has ended, even if all keys of its account exist."""
    [name] = names_of(client, 0, 1)
    slot = slot_of(client, name)
    source, _, [target, _] = find_pair(cluster, slot)
    client.init(name, 6)
    client.withdraw_watch(name, 1)
    client.reserve(name, 1, "open")  # now all keys of the account exist
    send_command(
        source.socket, f"CLUSTER SETSLOT {slot} MIGRATING {send_command(target.socket, 'CLUSTER MYID')}"
    )
    try:
        call = Migration(cluster, slot).start_call(lambda: client.withdraw_watch(name, 1, acks=1))
        assert send_command(source.socket, f"GET {client.keys(name)['balance']}") == "4"
    finally:
        send_command(source.socket, f"CLUSTER SETSLOT {slot} STABLE")
    assert call.result(10).balance == 3


def test_acks_beside_a_slot_that_is_being_migrated(cluster, client):
    """Concurrent calls share one WAIT. The helper key before it is in the slot of the first call."""
    moving, other = names_of(client, 0, 2)
    slot = slot_of(client, moving)
    source, replica, [target, _] = find_pair(cluster, slot)
    for each in (moving, other):
        client.init(each, 10)
    # An earlier call has left the helper key. This one does not expire, so that a pause cannot remove it.
    helper_key = f"{client.keys(moving)['balance']}:redislock:t:replicated"
    send_command(source.socket, f"SET {helper_key} 1")

    async def withdraw_together():
        async with redislock.asyncio.Client(cluster.url, acks=1, acks_timeout=30, timeout=60) as caller:
            await caller.withdraw(other, 1)  # connects, and loads the script
            pause(replica)  # so the next WAIT lasts until both later calls are queued
            try:
                calls = [asyncio.create_task(caller.withdraw(other, 1))]
                await asyncio.to_thread(
                    wait_until, lambda: read_info(source, "INFO clients")["blocked_clients"] == "1"
                )
                calls += [
                    asyncio.create_task(caller.withdraw(each, 1, idempotency_key="shared"))
                    for each in (moving, other)
                ]
                await asyncio.sleep(0)
            finally:
                resume(replica)
            try:
                return await calls[-1]
            finally:
                send_command(source.socket, f"CLUSTER SETSLOT {slot} STABLE")
                await asyncio.gather(*calls, return_exceptions=True)

    send_command(
        source.socket, f"CLUSTER SETSLOT {slot} MIGRATING {send_command(target.socket, 'CLUSTER MYID')}"
    )
    assert asyncio.run(withdraw_together()).balance == 7
    assert client.balance(moving) == 9
    assert send_command(source.socket, f"PTTL {helper_key}") != -1  # it was the right key


def test_health_of_other_masters(cluster, client):
    master, _, others = find_pair(cluster, 0)
    client.health()
    pause(master)
    try:
        error = client.health(timeout=1.5).error
    finally:
        resume(master)
    assert str(master.port) in error
    assert [each.port for each in others if str(each.port) in error] == []


def test_slow_and_stopped_nodes(cluster, client):
    """A new client waits for a node that does not answer yet, even if another one cannot be reached."""
    slow, stopped = find_pair(cluster, 0)[:2]
    url = f"redis+cluster://127.0.0.1:{slow.port},127.0.0.1:{stopped.port}"
    stopped.kill()
    pause(slow)
    try:
        with redislock.Client(url, timeout=10) as new_client:
            call = in_background(lambda: new_client.balance(f"{TAG}any"))
            time.sleep(1.7)
            resume(slow)
            assert call.result() is None
    finally:
        resume(slow)


def test_slot_without_master(cluster, client):
    """For a while, a slot can belong to no master, for example when a cluster is created."""
    [name] = names_of(client, 1, 1)
    slot = slot_of(client, name)
    master, *_ = find_pair(cluster, slot)
    for each in [master, *cluster.nodes]:
        send_command(each.socket, f"CLUSTER DELSLOTS {slot}")
    with redislock.Client(cluster.url, timeout=20) as new_client:
        call = in_background(lambda: new_client.init(name, 1))
        time.sleep(0.5)
        assert not call.done()
        send_command(master.socket, f"CLUSTER ADDSLOTS {slot}")
        assert call.result(5).status == "ok"


def test_late_replies(caplog):
    # A new cluster, because this test can be repeated, and Redis 7 undoes the third failover in a row.
    with TemporaryCluster(replicas=1) as cluster:
        master, replica, others = find_pair(cluster, 0)
        url = f"redis+cluster://127.0.0.1:{others[0].port}"
        asyncio.run(check_late_replies(url, TAG, [master, replica], lambda: fail_over(replica), caplog))


def test_many_clients(cluster, client, user):
    count = 200
    names = [f"many{number}" for number in range(count)]
    master, replica, _ = find_pair(cluster, 0)
    others = [each for each in cluster.nodes if each is not master]

    async def withdraw(first, stop):
        """Withdraw 1 from one account after the other, and return the number of withdrawals."""
        number = 0
        async with redislock.asyncio.Client(cluster.url, timeout=20) as caller:
            while not stop.is_set():
                name = names[(first + number) % count]
                result = await caller.withdraw_lua(name, 1, idempotency_key=f"{user}-{first}-{number}")
                assert result.status == "ok"
                number += 1
                await asyncio.sleep(0.1)
        return number

    async def run():
        stop = asyncio.Event()
        callers = [asyncio.create_task(withdraw(first, stop)) for first in range(count)]
        await asyncio.sleep(1.5)
        samples = [topology_requests(others)]
        with Observer([replica], TAG) as observer:
            await asyncio.to_thread(hold_writes_and_replicate, master, replica)
            master.kill()
            while not observer.promoted_at or time.monotonic() < observer.promoted_at + 1.5:
                await asyncio.sleep(0.1)
                samples.append(await asyncio.to_thread(topology_requests, others))
        stop.set()
        return samples, sum(await asyncio.gather(*callers))

    for each in names:
        client.init(each, 1000)
    samples, withdrawn = asyncio.run(run())
    assert sum(1000 - client.balance(each) for each in names) == withdrawn
    assert sum(samples[-1]) - sum(samples[0]) <= 5 * count
    by_node = dict(zip(others, zip(*samples, strict=True), strict=True))
    on_successor = by_node.pop(replica)
    at_once = [now - before for counts in by_node.values() for before, now in itertools.pairwise(counts)]
    assert max(at_once) <= count / 2
    # Before a client follows the successor, it asks this node once whether it knows any slots.
    most_on_others = max(counts[-1] - counts[0] for counts in by_node.values())
    assert on_successor[-1] - on_successor[0] <= most_on_others + 1.25 * count


def port_of_first_master(node):
    """Return the port of the master that has slot 0, as far as this node knows."""
    ranges = send_command(node.socket, "CLUSTER SLOTS")
    return next((master[1] for first, _, master, *_ in ranges if first == 0), None)


async def test_many_redirected_calls_count_as_one_failover(caplog):
    """A failover routes all queued requests again, so one for each MOVED would take quadratic time."""
    calls = 1000
    caplog.set_level("INFO", "redislock")
    with TemporaryCluster(replicas=1) as cluster:
        _, replica, _ = find_pair(cluster, 0)
        async with redislock.asyncio.Client(cluster.url, timeout=30) as client:
            await client.init(TAG, calls)
            fail_over(replica)
            wait_until(lambda: all(port_of_first_master(node) == replica.port for node in cluster.nodes))
            results = await asyncio.gather(*(client.withdraw_lua(TAG, 1) for _ in range(calls)))
    assert sorted(result.balance for result in results) == list(range(calls))
    assert caplog.text.count("replaces the master") == 1
