"""With `fail_fast`, new calls do not wait for a server that is down, but calls that finish something do.

The timeouts are long, so a call that waits by mistake fails its test with `TimeoutError`.
"""

import asyncio
import contextlib
import functools
import itertools
import threading
import time

import pytest
from shared.clients.runtimes import make_runtime
from shared.cluster.server_changes import find_pair
from shared.cluster.topology_load import names_of, slot_of
from shared.servers.passwords import SECRET
from shared.timing.waiting import in_background, wait_until

import redislock
import redislock.asyncio
from redislock._tools.servers.cluster import TemporaryCluster
from redislock._tools.servers.redis import send_command
from redislock._tools.servers.sentinel import TemporarySentinel

pytestmark = pytest.mark.gate

OPTIONS = {"fail_fast": True, "timeout": 20}
IDLE = 0.02  # after this many seconds, the client checks a connection before it sends a request


def fails_fast():
    return pytest.raises(redislock.ConnectionError, match=r"nothing was sent.*fail_fast.*127\.0\.0\.1")


def cut_off(proxy):
    proxy.refuse()
    proxy.cut_all()
    time.sleep(IDLE)


def go_down(proxy, run, client):
    """Make the server unreachable, and let the client notice it. `run` runs an operation."""
    cut_off(proxy)
    with fails_fast():
        run(client._accounts.balance("nobody"))


def come_back_later(proxy):
    """Make the server reachable after two more attempts to connect."""
    accepted = proxy.accepted
    return in_background(
        lambda: (proxy.wait_for(lambda: proxy.accepted >= accepted + 2), proxy.refuse(False))
    )


def succeeds(call):
    with contextlib.suppress(redislock.ConnectionError):
        call()
        return True
    return False


@pytest.fixture
def client(connect, proxy, user):
    client = connect(proxy.url, **OPTIONS)
    client.init(user, 100)
    return client


@pytest.fixture
def down(client, proxy):
    return functools.partial(go_down, proxy, client._run, client)


def new_calls(client, user):
    withdrawals = [
        functools.partial(client.withdraw, user, 1, strategy=each) for each in ("lua", "lock", "watch")
    ]
    return [
        *withdrawals,
        lambda: client.withdraw(user, 1, acks=1),
        lambda: client.balance(user),
        lambda: client.reserve(user, 1, "id"),
        lambda: client.refund(user, "id", idempotency_key="undo"),
        lambda: client.change(user, lambda _: -1),
        lambda: client.change(user, lambda _: -1, strategy="lock"),
        client.lock(user).acquire,
        client.semaphore(user, 2).acquire,
        lambda: client.once(user, ttl=60).run(pytest.fail),
        lambda: client.entity(user).update(pytest.fail),
        client.rate_limit(user, 10, per=1).acquire,
        client.quota(user, 10, per="day").acquire,
        client.quota(user, 10, per="day").reset,
        client.stock(user).delete,
    ]


@pytest.mark.parametrize("api", ["threads", "asyncio", "gevent"])
def test_new_calls_fail_until_the_client_has_reconnected_by_itself(api, proxy, user):
    async def body(rt):
        await rt.result(rt.client.init(user, 100))
        await rt.result(rt.client.withdraw(user, 1, strategy="watch"))  # leaves a connection in the pool
        cut_off(proxy)
        with fails_fast():
            await rt.result(rt.client.balance(user))
        proxy.hold_new_connections()  # so no call can end by the failure of another attempt
        proxy.refuse(False)
        await rt.wait_until(lambda: proxy.connections == 1)
        attempts = proxy.accepted
        for call in new_calls(rt.client, user):
            with fails_fast():
                await rt.result(call())
        assert proxy.accepted == attempts
        proxy.release()
        await rt.wait_until(lambda: rt.client.stats().connections == 1)
        assert (await rt.result(rt.client.withdraw(user, 1, strategy="watch"))).balance == 98

    with contextlib.closing(make_runtime(api, proxy.url, **OPTIONS)) as runtime:
        runtime.run(body)


@pytest.mark.parametrize("strategy", ["lua", "watch"])
def test_call_that_has_sent_nothing_fails_with_the_attempt(strategy, client, proxy, user):
    proxy.hold_new_connections()
    proxy.cut_all()
    time.sleep(IDLE)
    waiting = in_background(lambda: client.withdraw(user, 1, strategy=strategy))
    proxy.wait_for(lambda: proxy.connections > 0)
    assert not waiting.done()
    cut_off(proxy)
    with fails_fast():
        waiting.result()


@pytest.mark.parametrize("gap", [0.15, 0.08])  # longer and shorter than `connect_timeout`
def test_client_reconnects_if_its_loop_runs_only_during_calls(gap, proxy, user):
    async def balance():
        await client.balance(user)

    def call_after_a_gap():
        time.sleep(gap)
        return succeeds(lambda: runner.run(balance()))

    client = redislock.asyncio.Client(proxy.url, connect_timeout=0.1, **OPTIONS)
    proxy.refuse()
    with asyncio.Runner() as runner:
        assert not call_after_a_gap()
        proxy.refuse(False)
        wait_until(call_after_a_gap)
        runner.run(client.aclose())


def test_call_that_has_sent_a_request_waits(client, proxy, user):
    client.withdraw("nobody", 1)  # so that the server knows the script
    proxy.refuse()
    proxy.cut("reply", 0)
    come_back_later(proxy)
    result = client.withdraw(user, 1, idempotency_key="key")
    assert (result.balance, result.replayed) == (99, True)


def test_calls_that_finish_something_wait(client, down, user):
    reservation, held = client.reserve(user, 10, "id"), client.lock(user).acquire()
    down()
    for call in (
        functools.partial(client.confirm, user, "id"),
        reservation.cancel,
        functools.partial(reservation.extend, 60),
        lambda timeout: client._run(client._locks.extend(held._native, 60, timeout)),
        lambda timeout: client._run(client._locks.release(held._native, timeout)),
    ):
        with pytest.raises(redislock.TimeoutError):
            call(timeout=0.02)


def test_unlock_waits_only_if_it_knows_the_holder(client, down, proxy, name):
    client.lock(name).acquire()
    [holder] = client.locks(name)[0].holders
    down()
    with fails_fast():
        client.unlock(name)
    come_back_later(proxy)
    assert client.unlock(name, holder) == [holder]


def test_end_of_a_block_waits(client, down, proxy, user):
    with client.reserve(user, 10, "id"):
        down()
        come_back_later(proxy)
    assert client.balance(user) == 100


def test_lock_is_renewed_after_an_outage(client, down, proxy, raw, name):
    with client.lock(name, lease=4) as held:
        down()
        wait_until(lambda: raw.pttl(name) < 2600)  # a renewal is due
        proxy.refuse(False)
        wait_until(lambda: raw.pttl(name) > 3000)
        assert not held.lost


SEVERAL_REQUESTS = {
    "change": lambda client, name: client.change(name, lambda _: -1),
    "change with a lock": lambda client, name: client.change(name, lambda _: -1, strategy="lock"),
    "once": lambda client, name: client.once(name, ttl=60).run(int),
    "update": lambda client, name: client.entity(name).update(lambda _: 1),
    "reset": lambda client, name: client.quota(name, 10, per="day").reset(),
    "delete": lambda client, name: client.stock(name).delete(),
}


@pytest.mark.parametrize("call", SEVERAL_REQUESTS)
def test_later_requests_of_a_call_wait(call, client, down, proxy, user):
    run, numbers = client._run, itertools.count()

    def run_during_an_outage(*arguments):
        if 0 < next(numbers) <= 3:  # a scan gives up if each of its pages needs a new connection
            down()
            come_back_later(proxy)
        return run(*arguments)

    client._run = run_during_an_outage
    SEVERAL_REQUESTS[call](client, user)
    assert next(numbers) > 1
    failed = [name for name, outcomes in client.stats().calls.items() if "ConnectionError" in outcomes]
    assert failed == ["balance"]  # by `down`; other errors may have been suppressed


def test_new_client_keeps_trying_and_shows_no_password(acl_server, make_proxy, connect):
    proxy = make_proxy(acl_server[0])
    proxy.refuse()
    client = connect(proxy.url.replace("//", f"//bob:{SECRET}@") + "?fail_fast=true")
    with pytest.raises(redislock.ConnectionError):
        client.balance("user")
    with fails_fast() as caught:
        client.balance("user")
    assert SECRET not in str(caught.value)
    proxy.refuse(False)
    wait_until(lambda: client.stats().connections == 1)
    assert client.balance("user") is None


def test_wrong_password_keeps_its_exception(acl_server, make_proxy, connect):
    client = connect(make_proxy(acl_server[0]).url, password="wrong", **OPTIONS)
    for _ in range(2):
        with pytest.raises(redislock.AuthenticationError):
            client.balance("user")


@pytest.mark.ci
def test_only_calls_for_the_failed_node_of_a_cluster_fail(connect):
    config = {"cluster-require-full-coverage": "no", "cluster-node-timeout": 60_000}
    with TemporaryCluster(config=config) as cluster:
        client = connect(cluster.url, **OPTIONS)
        [affected], [other] = names_of(client, 0, 1), names_of(client, 1, 1)
        client.init(other, 10)
        cluster.nodes[0].kill()
        time.sleep(IDLE)
        for strategy in ("lua", "watch"):
            with fails_fast():
                client.withdraw(affected, 1, strategy=strategy)
            assert client.withdraw(other, 1, strategy=strategy)
        for each in cluster.nodes[1:]:
            each.kill()
        new = connect(cluster.url, **OPTIONS)
        assert not succeeds(lambda: new.balance(other))
        with fails_fast():
            new.balance(other)


@pytest.mark.ci
def test_calls_fail_until_a_replica_has_replaced_the_node(connect):
    with TemporaryCluster(replicas=1, config={"cluster-node-timeout": 60_000}) as cluster:
        client = connect(cluster.url, **OPTIONS)
        [name] = names_of(client, 0, 1)
        master, replica, _ = find_pair(cluster, slot_of(client, name))
        master.kill()
        with fails_fast():
            client.init(name, 1)
        send_command(replica.socket, "CLUSTER FAILOVER TAKEOVER")
        wait_until(lambda: succeeds(lambda: client.init(name, 1)))


@pytest.mark.ci
def test_calls_fail_until_the_sentinels_have_replaced_the_master(connect):
    with TemporarySentinel(sentinels=1, replicas=1, down_after=60) as deployment:
        client = connect(deployment.url, **OPTIONS)
        client.init("user", 1)
        deployment.master.kill()
        time.sleep(IDLE)
        with fails_fast():
            client.init("user", 1)
        send_command(deployment.sentinels[0].socket, "SENTINEL FAILOVER redislock")
        wait_until(lambda: succeeds(lambda: client.init("user", 1)))


@pytest.mark.threads
def test_threads_count_exactly_during_outages(client, proxy, connect, server, user):
    """The background thread and the callers take turns in running the connections."""
    numbers, ended = itertools.count(), threading.Event()

    def deposit():
        done = 0
        while not ended.wait(0.001):
            done += succeeds(lambda: client.deposit(user, 1, idempotency_key=next(numbers)))
        return done

    callers = [in_background(deposit) for _ in range(4)]
    try:
        for _ in range(5):
            cut_off(proxy)
            come_back_later(proxy).result()
            wait_until(lambda: succeeds(lambda: client.balance(user)))
    finally:
        ended.set()
    deposited = sum(each.result() for each in callers)
    assert connect(server.url).balance(user) == 100 + deposited
