"""A change has timed out or was cancelled. It must not reach the server after its caller has looked for it.

The proxy holds the end of the change, and delivers it later, even if the client has closed the connection.
"""

import asyncio
import contextlib
import time
from functools import partial

import pytest
import redis
from shared.clients.balance_changes import CHANGES, SHORT_TIMEOUT, change, others_in_ci
from shared.clients.stalled_server import FINAL_BALANCE, confirm_during_stall, wait_until_all_are_confirmed
from shared.cluster.server_changes import Observer, pause, resume
from shared.network.fake_server import FakeServer
from shared.timing.waiting import in_background, wait_until

import redislock.asyncio
from redislock import OutcomeUnknownError
from redislock._tools.servers.group import read_info
from redislock._tools.servers.redis import send_command
from redislock._tools.servers.sentinel import TemporarySentinel

pytestmark = pytest.mark.gate

HELD_BYTES = 10  # less than any last command, such as EXEC

CHECKS = {
    "balance": lambda client, user: client.balance(user),
    "history": lambda client, user: client.history(user),
    "outcome": lambda client, user: client.outcome(user, "key-3"),
}


@pytest.fixture
def proxy(proxy):
    proxy.keeps_held_requests = True
    return proxy


@contextlib.contextmanager
def outage(proxy, after):
    """Hold the requests that follow `after` bytes. New connections work again when the block ends."""
    proxy.refuse()
    proxy.hold_after("request", after)
    yield
    assert not proxy.cut_pending
    proxy.refuse(False)


def request_length(proxy, client, operation, user, *, with_key):
    """Make two changes, and return how many bytes the second has sent. The first loads the script."""
    first, second = ("key-1", "key-2") if with_key else (None, None)
    change(client, operation, user, first)
    return proxy.count_bytes(lambda: change(client, operation, user, second))["request"]


def deliver_held_requests(proxy, raw):
    """Return after the server has read them."""
    proxy.release()
    for _ in range(2):  # the server can read the first PING before the requests that have arrived with it
        raw.ping()


def stored_balance(raw, client, user):
    return int(raw.get(client.keys(user)["balance"]))


@pytest.mark.parametrize("operation", ["lua", "watch", *others_in_ci(["lock", "deposit"], None)])
def test_change_does_not_arrive_after_the_balance_was_read(operation, proxy, proxied, raw, user):
    proxied.init(user, 900)
    length = request_length(proxy, proxied, operation, user, with_key=False)
    with outage(proxy, length - HELD_BYTES), pytest.raises(OutcomeUnknownError):
        change(proxied, operation, user, timeout=SHORT_TIMEOUT)
    seen = proxied.balance(user)
    deliver_held_requests(proxy, raw)
    assert stored_balance(raw, proxied, user) == seen


@pytest.mark.ci
@pytest.mark.parametrize("check", CHECKS)
@pytest.mark.parametrize("operation", CHANGES)
def test_change_with_a_key_does_not_arrive_after_any_check(operation, check, proxy, proxied, raw, user):
    proxied.init(user, 900)
    length = request_length(proxy, proxied, operation, user, with_key=True)
    before = proxied.balance(user)
    with outage(proxy, length - HELD_BYTES), pytest.raises(OutcomeUnknownError):
        change(proxied, operation, user, "key-3", timeout=SHORT_TIMEOUT)
    CHECKS[check](proxied, user)
    deliver_held_requests(proxy, raw)
    assert stored_balance(raw, proxied, user) == before


@pytest.mark.ci
@pytest.mark.parametrize("call", ["init", "delete", "forget"])
def test_other_changes_do_not_arrive_after_a_read(call, proxy, proxied, raw, user):
    report = proxied.once(f"report-{user}", ttl=3600)
    calls = {
        "init": partial(proxied.init, user, 1),
        "delete": partial(proxied.delete, user),
        "forget": report.forget,
    }
    calls[call]()  # so that the server knows the script
    proxied.init(user, 900)
    report.run(lambda: "done")
    with outage(proxy, 0), pytest.raises(OutcomeUnknownError):
        calls[call](timeout=SHORT_TIMEOUT)
    seen = (proxied.balance(user), report.peek())
    deliver_held_requests(proxy, raw)
    assert (proxied.balance(user), report.peek()) == seen


@pytest.mark.ci
def test_read_does_not_overtake_a_change_whose_connection_another_caller_keeps_open(
    proxy, proxied, raw, user
):
    proxied.init(user, 901)
    proxied.withdraw_lua(user, 1)  # so that the server knows the script
    with outage(proxy, 0):
        before = proxy.received["request"]
        other = in_background(lambda: proxied.withdraw_lua(user, 10, idempotency_key="other", timeout=60))
        proxy.wait_for_bytes("request", before)
        with pytest.raises(OutcomeUnknownError):
            proxied.withdraw_lua(user, 1, timeout=SHORT_TIMEOUT)
    seen = proxied.balance(user, timeout=60)
    assert other.result(60).status == "ok"  # it was sent again, before the read
    deliver_held_requests(proxy, raw)
    assert stored_balance(raw, proxied, user) == seen == 890


@pytest.mark.parametrize("operation", ["lua", "watch"])
async def test_cancelled_change_with_acks_does_not_arrive_after_a_read(operation, start_server, make_proxy):
    master = start_server(port=0, config={"repl-diskless-sync-delay": 0})
    replica = start_server(port=0, config={"replicaof": f"127.0.0.1 {master.port}"})
    wait_until(lambda: read_info(replica, "INFO replication")["master_link_status"] == "up")
    proxy = make_proxy(master)
    proxy.keeps_held_requests = True
    async with redislock.asyncio.Client(proxy.url, acks=1, acks_timeout=20, timeout=30) as client:
        await client.init("ann", 900)
        await change(client, operation, "ann")
        await client.balance("ann")  # opens the connection for reads
        proxy.last_requests.clear()
        await change(client, operation, "ann")
        # The change ends with EXEC, or before the script that precedes WAIT.
        end = b"EXEC" if operation == "watch" else b"ann"
        length = proxy.last_requests.index(end)
        with outage(proxy, length):
            call = asyncio.ensure_future(change(client, operation, "ann"))
            await asyncio.to_thread(proxy.wait_for, lambda: not proxy.cut_pending)
            call.cancel()
            await asyncio.wait([call])
        assert await client.balance("ann") == 898
        with redis.Redis.from_url(master.url) as raw:
            deliver_held_requests(proxy, raw)
            assert stored_balance(raw, client, "ann") == 898


# --- closing the connection, so that TCP stops sending the change


def test_idle_client_has_closed_the_connection_after_the_timeout(proxy, proxied, user):
    proxied.init(user, 100)
    with outage(proxy, 0), pytest.raises(OutcomeUnknownError):
        proxied.withdraw_lua(user, 1, timeout=SHORT_TIMEOUT)
    proxy.wait_for(lambda: proxy.connections == 0)


@pytest.mark.ci
def test_close_resets_the_connection_of_an_abandoned_change_with_a_key(connect):
    """After an ordinary close, TCP would continue to send the change."""
    with FakeServer(lambda _: b"") as peer:
        client = connect(peer.url, timeout=30)
        with pytest.raises(OutcomeUnknownError):
            client.withdraw_lua("ann", 1, idempotency_key="order", timeout=SHORT_TIMEOUT)
        assert not peer.was_reset
        client.close()
        wait_until(lambda: peer.was_reset)


@pytest.mark.parametrize("ending", ["timeout", "cancellation"])
async def test_confirmations_survive_a_stall(ending, own_server, caplog):
    async with redislock.asyncio.Client(own_server.url, timeout=30) as client:
        await confirm_during_stall(client, own_server, ending, caplog)
        resume(own_server)
        await wait_until_all_are_confirmed(client, own_server)


@pytest.mark.parametrize("knows_script", [False, True])
@pytest.mark.parametrize("by_id", [False, True])
def test_confirm_that_is_repeated_after_a_timeout_charges_once(by_id, knows_script, own_server, connect):
    """The advice in metering.md. A server that knows the script can run the first attempt after the stall."""

    def raises_timeout_error():
        with pytest.raises((OutcomeUnknownError, redislock.TimeoutError)) as caught:
            confirm(3)
        return caught.type is redislock.TimeoutError

    observer, client = connect(own_server.url), connect(own_server.url, timeout=SHORT_TIMEOUT)
    observer.init("ann", 100)
    if knows_script:
        observer.confirm("ann", "unknown", 3)
    with client.reserve("ann", 10, "job", hold=600, timeout=30) as reservation:
        confirm = partial(client.confirm, "ann", "job") if by_id else reservation.confirm
        pause(own_server)
        wait_until(raises_timeout_error)
        resume(own_server)
        result = confirm(3, timeout=30)
    assert (result.status, result.state) == ("ok", "confirmed")
    assert observer.balance("ann") == 97
    assert [entry.amount for entry in observer.history("ann")] == [-3]


@pytest.mark.timing
async def test_read_waits_until_a_stalled_server_has_run_all_confirmations(own_server, caplog):
    async with redislock.asyncio.Client(own_server.url, timeout=30) as client:
        await confirm_during_stall(client, own_server, "timeout", caplog)
        read = asyncio.ensure_future(client.balance("ann"))
        await asyncio.sleep(0.1)  # its new connection waits for the handshake
        resume(own_server)
        assert await read == FINAL_BALANCE


@pytest.mark.timing
@pytest.mark.parametrize("short_call", ["lua", "lock"])
def test_short_timeout_on_a_stopped_server_fails_no_other_caller(short_call, own_server, own_raw, connect):
    client = connect(own_server.url, timeout=20, lock_lease=60)
    for name in ("ann", "bob"):
        client.init(name, 100)
    change(client, "lua", "ann")  # so that the server knows the script
    pause(own_server)
    others = [in_background(lambda: client.withdraw_lua("ann", 1)) for _ in range(16)]
    short_calls = [
        in_background(lambda each=each: change(client, each, "bob", timeout=0.3))
        for each in ("lua", short_call)
    ]
    time.sleep(2)
    resume(own_server)
    assert all(isinstance(each.exception(), redislock.Error) for each in short_calls)
    assert sorted(each.result(20).balance for each in others) == list(range(83, 99))
    wait_until(lambda: not own_raw.exists(client.keys("bob")["lock"]), 5)


@pytest.mark.timing
def test_idle_client_leaves_no_lock_on_a_stopped_server(own_server, own_raw, connect):
    client = connect(own_server.url, lock_lease=60)
    client.init("ann", 100)
    change(client, "lua", "ann")
    own_raw.config_resetstat()
    pause(own_server)
    calls = [
        in_background(lambda each=each: change(client, each, "ann", timeout=0.3)) for each in ("lua", "lock")
    ]
    time.sleep(2)
    assert all(isinstance(each.exception(), redislock.Error) for each in calls)
    resume(own_server)
    wait_until(lambda: "cmdstat_set" in own_raw.info("commandstats"), 5)  # the server has granted the lock
    wait_until(lambda: not own_raw.exists(client.keys("ann")["lock"]), 5)


@pytest.mark.timing
def test_lock_with_acks_is_released_on_a_stopped_server(own_server, own_raw, connect):
    client = connect(own_server.url, acks=1, acks_timeout=0.1, timeout=0.4)
    with connect(own_server.url).lock("first"):  # so that the server knows the scripts
        client.balance("nobody", timeout=10)
    with pytest.raises(redislock.NotReplicatedError):  # opens the connection for changes with acks
        client.init("ann", 1, timeout=10)
    own_raw.config_resetstat()
    pause(own_server)
    with pytest.raises(redislock.TimeoutError):
        client.lock("report", lease=60).acquire()
    with pytest.raises(redislock.TimeoutError):
        client.balance("nobody", timeout=0.6)
    resume(own_server)
    wait_until(lambda: "cmdstat_set" in own_raw.info("commandstats"), 5)
    wait_until(lambda: not own_raw.exists("report"), 5)


# With 0.25, the timeout and the check of the connection's silence are due at the same time.
@pytest.mark.timing
@pytest.mark.parametrize("timeout", [0.25, 0.3])
def test_reservation_that_times_out_on_a_stopped_server_is_cancelled(timeout, own_server, own_raw, connect):
    client = connect(own_server.url)
    client.init("ann", 100, timeout=timeout)
    client.reserve("ann", 10, "first", timeout=timeout).cancel(timeout=timeout)
    own_raw.config_resetstat()
    pause(own_server)
    with pytest.raises(OutcomeUnknownError):
        client.reserve("ann", 10, "second", hold=60, timeout=timeout)
    resume(own_server)
    wait_until(lambda: "cmdstat_zadd" in own_raw.info("commandstats"), 5)  # the server has reserved
    wait_until(lambda: stored_balance(own_raw, client, "ann") == 100, 5)


@pytest.mark.timing
def test_change_abandoned_on_a_dead_master_does_not_delay_calls_to_the_new_one(connect):
    with (
        TemporarySentinel(replicas=1) as deployment,
        Observer(deployment.replicas, "key", deployment.sentinels) as observer,
    ):
        client = connect(deployment.url, timeout=30)
        client.init("ann", 100, acks=1)
        client.withdraw_lua("ann", 1, acks=1)
        client.balance("ann")  # opens the connection for calls without acks
        old_master = deployment.master
        pause(old_master)
        # This caller keeps the old connection open, and ends when the client has found the new master.
        waiting = in_background(lambda: client.withdraw_lua("ann", 10, idempotency_key="waiting"))
        with pytest.raises(OutcomeUnknownError):
            client.withdraw_lua("ann", 1, timeout=0.3)
        held_back = in_background(lambda: client.balance("nobody"))
        promoted = observer.await_promotion(20)
        assert waiting.result(30).balance == 89
        assert held_back.result(30) is None
        assert client.withdraw_lua("ann", 1).balance == 88
        assert time.monotonic() - promoted <= 1 + observer.longest_delay
        old_master.kill()


def test_client_on_a_unix_socket_closes_no_other_connection_after_a_restart(start_server, connect):
    """All such clients have the same address, and a new server gives out the same ids again."""
    server = start_server()
    client = connect(f"unix://{server.socket}", timeout=30)
    client.init("ann", 10)
    send_command(server.socket, "CLIENT PAUSE 60000 WRITE")
    withdrawal = in_background(lambda: client.withdraw("ann", 1))
    wait_until(lambda: read_info(server, "INFO clients")["blocked_clients"] == "1")
    server.kill()
    with pytest.raises(OutcomeUnknownError):
        withdrawal.result(30)
    server.start()
    assert client.balance("ann") is None
    assert "cmdstat_client|kill" not in read_info(server, "INFO commandstats")
