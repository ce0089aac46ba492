"""Answers and announcements of Sentinels that a client must not follow."""

import asyncio
import contextlib
import time

import pytest
from shared.cluster.sentinels import (
    SERVICE,
    balance_on,
    fail_over,
    has_subscriber,
    make_replica,
    pay_for,
    port_of_master,
    start_sentinel,
)
from shared.cluster.server_changes import is_master, pause, resume
from shared.timing.waiting import wait_until

import redislock
import redislock.asyncio
from redislock._tools.servers.redis import HOST, send_command
from redislock._tools.servers.sentinel import TemporarySentinel

pytestmark = [pytest.mark.gate, pytest.mark.ci]


@pytest.fixture
def deployment():
    with TemporarySentinel(replicas=1, service=SERVICE, down_after=2) as running:
        yield running


@pytest.fixture
def client(deployment, connect):
    """A client that has discovered two of the three Sentinels, and has subscribed to all."""
    made = connect(f"redis+sentinel://{HOST}:{deployment.sentinels[0].port}/{SERVICE}", timeout=30)
    made.init("alice", 1000)
    wait_until(lambda: made.balance("alice") and all(map(has_subscriber, deployment.sentinels)))
    return made


def known_sentinel(port):
    return f"known-sentinel {SERVICE} {HOST} {port} {port:040x}"


def listed_by(sentinel):
    """Return the flags of the Sentinels that this one knows, by port."""
    entries = send_command(sentinel.socket, f"SENTINEL SENTINELS {SERVICE}")
    fields = [dict(zip(entry[::2], entry[1::2], strict=True)) for entry in entries]
    return {int(entry["port"]): entry["flags"] for entry in fields}


@pytest.mark.parametrize("is_first_down", [False, True], ids=["all answer", "the one of the URL is down"])
def test_sentinel_of_another_system_gets_the_address_of_one_that_has_moved(
    deployment, client, start_server, is_first_down
):
    *staying, moving = deployment.sentinels
    moving.kill()
    start_sentinel(start_server, deployment.master, f"myid {moving.port:040x}")
    wait_until(lambda: all(moving.port not in listed_by(sentinel) for sentinel in staying))
    if is_first_down:
        staying[0].kill()

    foreign_master = start_server(port=0)
    with redislock.Client(foreign_master.url) as direct:
        direct.init("alice", 1000)
    epoch = f"config-epoch {SERVICE} 9"
    partner = start_sentinel(start_server, foreign_master, epoch)
    foreign = start_sentinel(
        start_server, foreign_master, epoch, known_sentinel(partner.port), port=moving.port
    )
    payments = pay_for(client, 3)

    assert (balance_on(deployment.master), balance_on(foreign_master)) == (1000 - payments, 1000)
    wait_until(lambda: client.balance("alice") and not has_subscriber(foreign))
    assert not has_subscriber(partner)


def test_sentinel_that_the_others_cannot_reach_is_kept(deployment, client):
    first, _, unreachable = deployment.sentinels
    pause(unreachable)
    try:
        wait_until(
            lambda: all("s_down" in listed_by(other)[unreachable.port] for other in deployment.sentinels[:2])
        )
        send_command(first.socket, "CLIENT KILL TYPE pubsub")  # the client subscribes again, and asks all
        pay_for(client, 2)
    finally:
        resume(unreachable)
    assert has_subscriber(unreachable)


def test_partition_leaves_only_a_discovered_sentinel(deployment, client):
    *cut_off, reachable = deployment.sentinels
    with contextlib.ExitStack() as stack:
        for sentinel in cut_off:
            pause(sentinel)
            stack.callback(resume, sentinel)
        fail_over(reachable, deployment.replicas[0])
        time.sleep(1.1)  # the announcement becomes old, so that the client depends on the answer
        assert client.withdraw("alice", 1)
    assert balance_on(deployment.replicas[0]) == 999


def test_sentinel_of_the_url_restarts_with_an_old_configuration(deployment, client, start_server):
    first, second, third = deployment.sentinels
    first.kill()
    fail_over(second, deployment.replicas[0])
    wait_until(lambda: port_of_master(third) == deployment.replicas[0].port)
    old_master = start_server(port=0)  # on which no other Sentinel tells it the new configuration
    start_sentinel(start_server, old_master, known_sentinel(1), port=first.port)
    time.sleep(1.1)
    payments = pay_for(client, 2)
    assert balance_on(deployment.replicas[0]) == 1000 - payments
    assert has_subscriber(second)
    assert has_subscriber(third)


def test_failover_and_failback_while_a_client_is_idle(deployment, client, connect):
    original, [other] = deployment.master, deployment.replicas
    sentinel = deployment.sentinels[0]
    fail_over(sentinel, other)
    make_replica(original, other)
    fail_over(sentinel, original)
    wait_until(lambda: all(port_of_master(known) == original.port for known in deployment.sentinels))
    assert is_master(other)  # for some more seconds, it accepts changes that it will discard

    busy = connect(deployment.url, timeout=30)
    payments = pay_for(busy, 0.2)
    for _ in range(5):
        payments += pay_for(client, 0.05) + pay_for(busy, 0.05)
    assert (balance_on(original), balance_on(other)) == (1000 - payments, 1000)
    assert busy.stats().reconnects == 0


# In the first iteration of the loop, the call queues its first request. In the second, the client sends it.
@pytest.mark.parametrize(("strategy", "iterations"), [("lua", 1), ("watch", 2)])
def test_failover_while_the_event_loop_is_blocked_during_a_call(deployment, client, strategy, iterations):
    original, [other] = deployment.master, deployment.replicas
    sentinel = deployment.sentinels[0]
    wait_until(lambda: balance_on(other) == 1000)

    async def pay():
        async with redislock.asyncio.Client(deployment.url, timeout=30) as shop:
            while not has_subscriber(sentinel):
                await shop.balance("alice")
            await shop.withdraw("alice", 2000, strategy=strategy)  # opens the connection
            payment = asyncio.ensure_future(shop.withdraw("alice", 1, strategy=strategy))
            for _ in range(iterations):
                await asyncio.sleep(0)
            fail_over(sentinel, other)
            time.sleep(1.1)  # noqa: ASYNC251 - so that the announcement is old
            return await payment

    client.close()
    wait_until(lambda: not has_subscriber(sentinel))
    assert asyncio.run(pay())
    assert (balance_on(original), balance_on(other)) == (1000, 999)
