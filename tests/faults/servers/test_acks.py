"""Acknowledged writes (`acks`) while the only replica is stopped, and while the master refuses writes."""

import contextlib
import threading
import time

import pytest
from shared.clients.adapters import ADAPTERS
from shared.cluster.server_changes import pause, resume
from shared.locks.lock_types import EXCLUSIVE_LOCKS
from shared.network.proxy import Proxy
from shared.timing.waiting import in_background, wait_until

import redislock
from redislock._tools.servers.group import read_info
from redislock._tools.servers.redis import TemporaryServer, send_command

pytestmark = [pytest.mark.gate, pytest.mark.ci]

KEY = {"idempotency_key": "key"}

# Calls that can be repeated. Each takes 10 of 100 units from an account or a stock.
REPEATABLE = {
    **{
        f"withdraw {each}": lambda client, name, each=each: client.withdraw(name, 10, strategy=each, **KEY)
        for each in ("lua", "lock", "watch")
    },
    **{
        f"order {each}": lambda client, name, each=each: client.make("stock", name).order(
            10, "id", strategy=each
        )
        for each in ("lua", "lock", "watch")
    },
    "transfer": lambda client, name: client.transfer(name, f"{name} other", 10, **KEY),
    "change": lambda client, name: client.change(name, lambda _: -10, **KEY),
    "change under lock": lambda client, name: client.change(name, lambda _: -10, strategy="lock", **KEY),
    "reserve": lambda client, name: client.reserve(name, 10, "id"),
    "order with a limit": lambda client, name: client.make("stock", name).order(10, "id", user=1, limit=10),
}

# Calls that return the stored results of two of them.
STORED = {
    "withdraw lua": lambda client, name: client.outcome(name, "key"),
    "order lua": lambda client, name: client.outcome(client.client.stock(name), "id"),
}

# Other calls that change something.
ONCE = {
    **{
        f"withdraw {each}": lambda client, name, each=each: client.withdraw(name, 10, strategy=each)
        for each in ("lua", "lock", "watch", "naive")
    },
    "init": lambda client, name: client.init(name, 1),
    "deposit": lambda client, name: client.deposit(name, 1),
    "expire": lambda client, name: client.expire(name, None),
    "delivery": lambda client, name: client.make("stock", name).add(1, "id"),
    "lock": lambda client, name: client.try_lock(name),
    "entity": lambda client, name: client.make("entity", f"{name}-entity").put(1),
}

READS = {
    "balance": lambda client, name: client.balance(name),
    "history": lambda client, name: client.history(name),
    "outcome": lambda client, name: client.outcome(name, "key"),
    "reservations": lambda client, name: client.reservations(name),
    "level": lambda client, name: client.make("stock", name).level(),
    "order": lambda client, name: client.outcome(client.client.stock(name), "id"),
    "expiry": lambda client, name: client.expires_at(name),
    "entity": lambda client, name: client.make("entity", f"{name}-entity").get(),
    "quota": lambda client, name: client.make("quota", f"{name}-quota", 1).peek(),
    "rate limit": lambda client, name: client.make("rate_limit", f"{name}-rate", 1, 1).peek(),
}


@pytest.fixture(scope="module")
def servers():
    """A master and its replica."""
    settings = {"repl-diskless-sync-delay": 0, "hz": 100}  # WAIT times out only at a tick
    with TemporaryServer(port=0, config=settings) as master:
        settings["replicaof"] = f"127.0.0.1 {master.port}"
        with TemporaryServer(port=0, config=settings) as replica:
            wait_until(lambda: read_info(replica, "INFO replication")["master_link_status"] == "up", 20)
            yield master, replica


@pytest.fixture(params=["threads", "asyncio"])
def client(request, servers):
    """A client whose changes need one replica. Even a running replica can be too late for it."""
    adapter = ADAPTERS[request.param](f"{servers[0].url}?acks=1&acks_timeout=0.01")
    yield adapter
    adapter.close()


@pytest.fixture
def patient(client, servers):
    """A client with the same API that waits long enough for a running replica."""
    adapter = type(client)(f"{servers[0].url}?acks=1&acks_timeout=10")
    yield adapter
    adapter.close()


def prepare(servers, names):
    """Create an account and a stock with 100 units for each name."""
    with redislock.Client(servers[0].url) as client:
        for each in names:
            client.init(each, 100)
            client.stock(each).set(100)


@contextlib.contextmanager
def stopped_replica(servers):
    """Stop the replica. At the end, let it continue, and wait until it has all changes."""
    pause(servers[1])
    try:
        yield
    finally:
        resume(servers[1])
        with redislock.Client(servers[0].url, acks=1, acks_timeout=10) as client:
            client.init("any", 1)


def taken(servers, name):
    """Return the units that were taken from the account and the stock."""
    with redislock.Client(servers[0].url) as client:
        return 200 - client.balance(name) - client.stock(name).level()


def outcome(change, client, name):
    """Return the status of a call, or the exception that it raised."""
    try:
        return change(client, name).status
    except redislock.Error as error:
        return type(error)


def test_repeated_changes(servers, client, patient, request):
    names = {each: f"{request.node.name} {each}" for each in REPEATABLE}
    prepare(servers, [*names.values(), f"{names['transfer']} other"])
    with stopped_replica(servers):
        outcomes = {
            each: [outcome(change, client, names[each]) for _ in range(2)]
            for each, change in REPEATABLE.items()
        }
        stored = [outcome(read, client, names[each]) for each, read in STORED.items()]
    assert stored == [redislock.NotReplicatedError] * 2
    assert {outcome(read, patient, names[each]) for each, read in STORED.items()} == {"ok"}
    assert outcomes == dict.fromkeys(REPEATABLE, [redislock.NotReplicatedError] * 2)
    assert [each for each in REPEATABLE if taken(servers, names[each]) > 10] == []
    assert {outcome(change, patient, names[each]) for each, change in REPEATABLE.items()} == {"ok"}
    assert {taken(servers, each) for each in names.values()} == {10}


def test_other_changes(servers, client, request):
    names = {each: f"{request.node.name} {each}" for each in ONCE}
    prepare(servers, names.values())
    with stopped_replica(servers):
        for each, change in ONCE.items():
            with pytest.raises(redislock.NotReplicatedError):
                change(client, names[each])
    wait_until(lambda: outcome(REPEATABLE["withdraw lua"], client, names["deposit"]) == "ok")
    assert client.balance(names["deposit"]) == 91


@pytest.mark.parametrize("make_lock", EXCLUSIVE_LOCKS.values(), ids=EXCLUSIVE_LOCKS)
def test_caller_that_has_waited_for_a_lock_needs_the_replicas_too(servers, make_lock, name):
    with redislock.Client(servers[0].url, acks_timeout=2) as client:
        held = make_lock(client, name).acquire()
        waiting = in_background(make_lock(client, name, acks=1).acquire)
        wait_until(lambda: client.locks(name)[0].waiting)
        client.init("any", 1, acks=1)  # so the replica has acknowledged the waiter's request, too
        with stopped_replica(servers):
            held.release()
            with pytest.raises(redislock.NotReplicatedError):
                waiting.result(30)
            wait_until(lambda: not client.locks(name)[0].holders, 10)


def test_extension_of_a_lock_needs_its_acks(servers, name):
    with redislock.Client(servers[0].url, acks_timeout=2) as client:
        held = client.lock(name, acks=1).acquire()
        with stopped_replica(servers), pytest.raises(redislock.NotReplicatedError):
            held.extend(60)


@pytest.mark.timing
def test_lock_without_acks_is_renewed_while_another_one_waits_for_a_replica(servers, name):
    with redislock.Client(servers[0].url, acks_timeout=2) as client:
        replicated = client.lock(f"{name}:replicated", acks=1, lease=1.5).acquire()
        plain = client.lock(name, lease=1.5).acquire()
        with stopped_replica(servers):
            wait_until(lambda: replicated.lost)
            time.sleep(0.3)
            assert not plain.lost
            plain.release()


def test_error_of_lock_means_applied_although_its_commit_has_changed_nothing(servers, name):
    prepare(servers, [name])
    with (
        Proxy(servers[0].port) as proxy,
        redislock.Client(proxy.url, acks_timeout=0.05, timeout=30, lock_lease=60) as client,
        redislock.Client(servers[0].url) as direct,
        stopped_replica(servers),
    ):
        client.balance(name)
        proxy.hold("reply")
        call = in_background(lambda: client.withdraw_lock(name, 10, acks=1))
        wait_until(lambda: direct.locks(direct.keys(name)["lock"])[0].holders)
        direct.deposit(name, 1)
        proxy.release()
        with pytest.raises(redislock.NotReplicatedError):
            call.result(30)
        assert direct.balance(name) == 91


@pytest.mark.parametrize("strategy", ["lua", "watch"])
def test_error_means_applied_although_the_first_script_has_changed_nothing(servers, name, strategy):
    prepare(servers, [name])
    with redislock.Client(servers[0].url, acks_timeout=0.05, timeout=30) as client, stopped_replica(servers):
        assert client.reserve(name, 5, "expires", hold=0.001)
        wait_until(lambda: client.outcome(name, "expires").state == "expired")  # this returns no money
        with pytest.raises(redislock.NotReplicatedError):
            client.withdraw(name, 10, strategy=strategy, acks=1)
        assert client.balance(name) == 90


@contextlib.contextmanager
def full_memory(server):
    send_command(server.socket, "CONFIG SET maxmemory 1")
    try:
        yield
    finally:
        send_command(server.socket, "CONFIG SET maxmemory 0")


def test_repetition_shows_that_an_unacknowledged_withdrawal_was_refused(servers, name):
    prepare(servers, [name])
    with redislock.Client(servers[0].url, acks=2, acks_timeout=0.01) as client:
        with pytest.raises(redislock.NotReplicatedError, match="applied or refused"):
            client.withdraw(name, 101, **KEY)
        assert client.withdraw(name, 101, acks=0, **KEY).status == "insufficient"


def test_full_server_can_refuse_a_withdrawal_with_acks(servers, name):
    prepare(servers, [name])
    with full_memory(servers[0]), redislock.Client(servers[0].url, acks=1, acks_timeout=10) as client:
        assert client.withdraw_watch(name, 101).status == "insufficient"


def test_full_server_finishes_what_has_begun(servers, name):
    prepare(servers, [name])
    with redislock.Client(servers[0].url, acks=1, acks_timeout=10) as client:
        client.withdraw(name, 10, **KEY)
        kept, returned = (client.reserve(name, 10, order) for order in ("kept", "returned"))
        with client.lock(name, lease=3) as held, full_memory(servers[0]):
            for strategy in ("lua", "lock", "watch"):
                assert client.withdraw(name, 10, strategy=strategy, **KEY).replayed
            assert client.outcome(name, "key").status == "ok"
            assert kept.confirm().status == returned.cancel().status == "ok"
            wait_until(lambda: held.remaining < 2.5)
            wait_until(lambda: held.remaining > 2.5, 5)  # it was renewed
        assert client.balance(name) == 80


def test_repetition_on_a_full_server_waits_for_the_replica(servers, name):
    prepare(servers, [name])
    with stopped_replica(servers):
        with redislock.Client(servers[0].url) as first:
            first.withdraw(name, 10, **KEY)
        with (
            full_memory(servers[0]),
            redislock.Client(servers[0].url, acks=1, acks_timeout=0.05) as client,
            pytest.raises(redislock.NotReplicatedError, match="only 0 of 1"),
        ):
            client.withdraw(name, 10, **KEY)


@contextlib.contextmanager
def as_replica(server):
    """Let a master be the replica of a server that does not exist, so that it keeps its data."""
    send_command(server.socket, "REPLICAOF 127.0.0.1 1")
    try:
        yield
    finally:
        send_command(server.socket, "REPLICAOF NO ONE")


WRITE_NOTHING = {
    "repetition": lambda client, name: client.withdraw(name, 10, **KEY),
    "outcome": lambda client, name: client.outcome(name, "key"),
    "refusal": lambda client, name: client.withdraw(name, 1000),
}


@pytest.mark.parametrize("call", WRITE_NOTHING.values(), ids=WRITE_NOTHING)
def test_answer_of_a_replica_is_discarded(servers, name, call):
    def count_connections():
        return int(read_info(servers[0], "INFO stats")["total_connections_received"])

    prepare(servers, [name])
    with redislock.Client(servers[0].url, acks=1, acks_timeout=10, timeout=30) as client:
        client.withdraw(name, 10, **KEY)
        expected = call(client, name).status
        with as_replica(servers[0]):
            before = count_connections()
            waiting = in_background(lambda: call(client, name))
            time.sleep(0.5)
            assert not waiting.done()
            assert count_connections() - before < 20  # there are pauses between the attempts
        assert waiting.result(30).status == expected
        assert client.balance(name) == 90


def demote_for_a_moment(server):
    send_command(server.socket, "REPLICAOF 127.0.0.1 1")
    threading.Timer(0.3, send_command, [server.socket, "REPLICAOF NO ONE"]).start()


def test_conflict_of_a_rule_is_repeated_on_a_replica(servers, name):
    """Without a key. The balance changes while the rule runs, so the commit writes nothing."""
    prepare(servers, [name])
    balances = []

    def rule(balance):
        balances.append(balance)
        if len(balances) == 1:
            client.init(name, 50)
            demote_for_a_moment(servers[0])
        return -10

    with redislock.Client(servers[0].url, acks=1, acks_timeout=10, timeout=30) as client:
        assert client.change(name, rule).balance == 40


def test_extension_of_a_deleted_lock_is_repeated_on_a_replica(servers, name):
    with redislock.Client(servers[0].url, acks=1, acks_timeout=10, timeout=30) as client:
        held = client.lock(name, lease=60, auto_renew=False).acquire()
        send_command(servers[0].socket, "FLUSHALL")
        with as_replica(servers[0]):
            extending = in_background(lambda: held.extend(10))
            time.sleep(0.5)
            assert not extending.done()
        with pytest.raises(redislock.LockError):
            extending.result(30)


def test_commit_under_a_lock_is_repeated_on_a_replica(servers, name):
    class DemotingProxy(Proxy):
        has_demoted = False

        def rewrite(self, request):
            if b"DECRBY" in request and not self.has_demoted:
                self.has_demoted = True
                demote_for_a_moment(servers[0])
            return request

    prepare(servers, [name])
    with (
        DemotingProxy(servers[0].port) as proxy,
        redislock.Client(proxy.url, acks=1, acks_timeout=10, timeout=30) as client,
    ):
        assert client.withdraw_lock(name, 10, lease=30).balance == 90
        assert proxy.has_demoted


def test_process_with_renewed_locks_survives_on_a_replica(servers, name):
    """Both locks are renewed in one request, which writes nothing after their keys were deleted."""
    with redislock.Client(servers[0].url, acks=1, acks_timeout=10) as client:
        locks = [client.lock(f"{name}:{number}", lease=2).acquire() for number in range(2)]
        send_command(servers[0].socket, "FLUSHALL")
        with as_replica(servers[0]):
            wait_until(lambda: all(held.lost for held in locks), 10)
        with client.lock(name) as held:
            assert not held.lost


def test_reads(servers, client, request):
    prepare(servers, [request.node.name])
    with stopped_replica(servers):
        for read in READS.values():
            read(client, request.node.name)  # raises no error


@pytest.mark.parametrize("as_option", [False, True], ids=["URL parameter", "option"])
def test_two_replicas(servers, as_option):
    """There is only one replica, so two cannot confirm a change."""
    url = f"{servers[0].url}?acks_timeout=0.1"
    prepare(servers, ["two"])
    with (
        redislock.Client(url, acks=2) if as_option else redislock.Client(f"{url}&acks=2") as client,
        pytest.raises(redislock.NotReplicatedError, match="of 2 replicas"),
    ):
        client.withdraw_lua("two", 1)


@pytest.mark.parametrize("strategy", ["lua", "lock", "watch"])
def test_lost_connection(servers, strategy):
    """A connection can be lost while the master waits for its replica."""
    name = f"lost {strategy}"
    prepare(servers, [name])
    with (
        Proxy(servers[0].port) as proxy,
        redislock.Client(f"{proxy.url}?acks=1&acks_timeout=1", timeout=10) as client,
    ):
        client.withdraw(name, 1, strategy=strategy)
        with stopped_replica(servers):
            call = in_background(lambda: client.withdraw(name, 9, strategy=strategy, **KEY))
            wait_until(lambda: taken(servers, name) == 10)
            proxy.drop(new_connections=False)
        assert call.result(10).balance == 90
