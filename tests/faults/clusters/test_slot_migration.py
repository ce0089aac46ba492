"""Requests for a hash slot that is being moved to another master succeed, or wait and change nothing.

In such a slot, Redis refuses a script's commands on a key that this script has just deleted.
"""

import collections
import contextlib
import itertools
import random
import threading
import time
from datetime import UTC, datetime, timedelta

import pytest
import redis
from redis.crc import key_slot
from shared.cluster.slot_migration import Migration
from shared.relay.relay_steps import finish
from shared.servers.server_version import require_atomic_migration
from shared.servers.sql_query import query
from shared.suite.matrix import LONG, choose_seed
from shared.timing.waiting import in_background, wait_until

import redislock
from redislock._tools.relay.relay import Relay
from redislock._tools.servers.cluster import TemporaryCluster

pytestmark = pytest.mark.ci

with_moved_keys = pytest.mark.parametrize("moved", ["none", "some", "all"])
NAMES = iter({key_slot(f"n{each}".encode()): f"n{each}" for each in range(9000)}.values())  # one per slot
TOMORROW = datetime.now(UTC).replace(microsecond=0) + timedelta(days=1)

ON_ACCOUNTS = {
    "lua": lambda client, name: client.withdraw_lua(name, 1),
    "lock": lambda client, name: client.withdraw_lock(name, 1),
    "watch": lambda client, name: client.withdraw_watch(name, 1),
    "new id": lambda client, name: client.withdraw(name, 1, idempotency_key="new"),
    "repetition": lambda client, name: client.withdraw(name, 10, idempotency_key="paid"),
    "deposit": lambda client, name: client.deposit(name, 1),
    "change": lambda client, name: client.change(name, lambda _: -1),
    "move": lambda client, name: client.move({name: -1, client.stock(name): -1}),
    "reserve": lambda client, name: client.reserve(name, 5, "new").result,
    "reserve again": lambda client, name: client.reserve(name, 45, "reserved").result,
    "confirm": lambda client, name: client.confirm(name, "reserved", 40),
    "cancel": lambda client, name: client.cancel(name, "reserved"),
    "extend": lambda client, name: client.extend(name, "reserved", 7200),
    "refund": lambda client, name: client.refund(name, "paid", idempotency_key="undo"),
    "order": lambda client, name: client.stock(name).order(1, "new"),
    "add": lambda client, name: client.stock(name).add(1, "new"),
    "quota": lambda client, name: client.quota(name, 9, per=None).acquire().remaining,
    "init": lambda client, name: client.init(name, 7),
    "expire": lambda client, name: client.expire(name, TOMORROW),
    "delete": lambda client, name: client.delete(name),
    "balance": lambda client, name: client.balance(name),
    "history": lambda client, name: len(client.history(name)),
    "outcome": lambda client, name: client.outcome(name, "paid"),
    "reservations": lambda client, name: client.reservations(name).reserved,
    "expires_at": lambda client, name: client.expires_at(name),
}
ON_OTHER_KEYS = {
    "get": lambda client, name: client.entity(f"{name}:entity").get().value,
    "put": lambda client, name: bool(client.entity(f"{name}:entity").put("new")),
    "delete": lambda client, name: client.entity(f"{name}:entity").delete(),
    "rate limit": lambda client, name: (
        client.rate_limit(f"{name}:rate", 1, 3600, burst=9).acquire().remaining
    ),
    "stored result": lambda client, name: client.once(f"{name}:once", ttl=3600).run(lambda: 2).value,
    "once": lambda client, name: client.once(f"{name}:new", ttl=3600).run(lambda: 2).value,
    "forget": lambda client, name: client.once(f"{name}:once", ttl=3600).forget(),
}
LOCKS = {
    "mutex": lambda client, name, **options: client.lock(name, **options),
    "semaphore": lambda client, name, **options: client.semaphore(name, 1, **options),
    "writer": lambda client, name, **options: client.rw_lock(name, **options).write(),
    "several": lambda client, name, **options: client.multi_lock([name, f"{{{name}}}:second"], **options),
}


@pytest.fixture(scope="module")
def cluster():
    with TemporaryCluster(2, config={"cluster-node-timeout": 60_000}) as running:
        yield running


@pytest.fixture
def client(cluster, connect):
    return connect(cluster.url, timeout=60)


@pytest.fixture(scope="module")  # as the cluster, whose stream belongs to one database
def database(tmp_path_factory):
    return f"sqlite:///{tmp_path_factory.mktemp('relay')}/changes.db"


@pytest.fixture
def with_relay(cluster, database):
    """`with with_relay() as (client, relay, tag):` gives a client with the stream, and a new hash tag."""

    @contextlib.contextmanager
    def make():
        tag = f"{{{next(NAMES)}}}"
        with (
            redislock.Client(cluster.url, change_stream=True, timeout=60) as client,
            Relay(client, database) as relay,
        ):
            yield client, relay, tag

    return make


def migration_of(cluster, name):
    return Migration(cluster, key_slot(name.encode()))


def connect_to_master(cluster, name):
    return redis.Redis(port=migration_of(cluster, name).source.port)


def prepare_account(cluster, client, name, *, is_expired):
    """Create all keys of an account, because Redis refuses a whole script if one of its keys is missing."""
    client.init(name, 1010)
    client.stock(name).set(10)
    assert client.withdraw(name, 10, idempotency_key="paid")
    assert client.reserve(name, 45, "reserved", hold=3600)
    if is_expired:
        with connect_to_master(cluster, name) as raw:
            assert raw.zadd(client.keys(name)["reservations"], {"45 reserved": 1}, xx=True, ch=True)


def describe(client, name, result):
    if isinstance(result, redislock.Result):
        result = result.status, result.state, result.balance
    return result, client.balance(name), client.reservations(name).reserved, client.stock(name).level()


def copied_changes(database, name):
    rows = query(database, "SELECT account, kind, amount FROM redislock_account_changes ORDER BY entry_id, n")
    return [(kind, amount) for account, kind, amount in rows if account == name]


def call_while_moving(cluster, call, client, name, moved):
    """Return the future of a call that has begun during a migration."""
    with migration_of(cluster, name).paused(moved) as migration:
        before = migration.contents()
        future = migration.start_call(lambda: call(client, name))
        if migration.contents() != before:
            future.result(30)  # only a call that succeeds may change something
    return future


@with_moved_keys
@pytest.mark.parametrize("is_expired", [False, True], ids=["open", "expired"])
def test_requests_for_budgets(cluster, client, moved, is_expired):
    for label, call in ON_ACCOUNTS.items():
        stable, moving = next(NAMES), next(NAMES)
        for name in (stable, moving):
            prepare_account(cluster, client, name, is_expired=is_expired)
        result = call_while_moving(cluster, call, client, moving, moved).result(60)
        assert describe(client, moving, result) == describe(client, stable, call(client, stable)), label


@with_moved_keys
def test_requests_for_budgets_with_relay(cluster, with_relay, database, moved):
    for label, call in ON_ACCOUNTS.items():
        with with_relay() as (client, relay, tag):
            stable, moving = f"{tag}:stable", f"{tag}:moving"
            for name in (stable, moving):
                prepare_account(cluster, client, name, is_expired=True)
            expected = describe(client, stable, call(client, stable))
            finish(relay)
            future = call_while_moving(cluster, call, client, moving, moved)
            assert describe(client, moving, future.result(60)) == expected, label
            finish(relay)
            assert copied_changes(database, moving) == copied_changes(database, stable) != [], label


@with_moved_keys
def test_withdrawal_without_a_script(cluster, connect, moved):
    name, client = next(NAMES), connect(cluster.url, timeout=60, history_limit=0)
    prepare_account(cluster, client, name, is_expired=True)
    with migration_of(cluster, name).paused(moved) as migration:
        withdrawal = migration.start_call(lambda: client.withdraw_naive(name, 1))
    assert withdrawal.result(60).balance == client.balance(name) == 999


def test_confirm_that_times_out_can_be_repeated(cluster, client):
    name = next(NAMES)
    prepare_account(cluster, client, name, is_expired=False)
    with migration_of(cluster, name).paused() as migration:
        before = migration.contents()
        # The outcome is unknown if the timeout expires just before another refusal arrives.
        with pytest.raises((redislock.TimeoutError, redislock.OutcomeUnknownError)):
            client.confirm(name, "reserved", 40, timeout=0.2)
        assert migration.contents() == before
    assert client.confirm(name, "reserved", 40).balance == 960


@with_moved_keys
def test_entities_rate_limits_and_once(cluster, client, moved):
    for label, call in ON_OTHER_KEYS.items():
        stable, moving = f"{{{next(NAMES)}}}", f"{{{next(NAMES)}}}"
        for name in (stable, moving):
            client.entity(f"{name}:entity").put("old")
            client.once(f"{name}:once", ttl=3600).run(lambda: 1)
            ON_OTHER_KEYS["rate limit"](client, name)
        result = call_while_moving(cluster, call, client, moving, moved).result(60)
        assert [result, call(client, moving)] == [call(client, stable), call(client, stable)], label


@with_moved_keys
@pytest.mark.parametrize("kind", LOCKS)
def test_lock_is_handed_over(cluster, client, kind, moved):
    name = next(NAMES)

    def take_turn():
        with LOCKS[kind](client, name, wait=60) as held:
            return held.fence

    def hold():
        with LOCKS[kind](client, name, lease=600) as held:
            assert may_release.wait(60)
            return held.fence

    may_release = threading.Event()
    first = in_background(hold)
    wait_until(LOCKS[kind](client, name).locked)
    second = in_background(take_turn)
    wait_until(lambda: client.locks(name)[0].waiters)
    with migration_of(cluster, name).paused(moved) as migration:
        may_release.set()
        migration.start_call(first.result)
        third = migration.start_call(take_turn)
    assert len({first.result(60), second.result(60), third.result(60)}) == 3


@pytest.mark.timing
@pytest.mark.parametrize("kind", ["mutex", "semaphore"])
def test_lock_is_renewed_while_its_keys_are_on_one_node(cluster, client, kind):
    tag = f"{{{next(NAMES)}}}"
    with (
        LOCKS[kind](client, f"{tag}:stays", lease=0.9) as stays,
        LOCKS[kind](client, f"{tag}:moves", lease=0.9) as moves,
        migration_of(cluster, tag).paused() as migration,
    ):
        migration.move([each for each in migration.keys_on(migration.source) if ":moves" in each])
        time.sleep(1.5)
        for each in (stays, moves):
            each.extend(30)  # raises if the lock was lost


def test_relay_copies_and_reports_during_a_migration(cluster, with_relay):
    with with_relay() as (client, relay, tag):
        client.init(f"{tag}:ann", 100)
        with migration_of(cluster, tag).paused():
            finish(relay)
            assert relay.stream.lengths().of_all() == {}
        relay.stream.report("old relay", "")
        with migration_of(cluster, f"{relay.stream.key}:status").paused():
            relay.stream.report("new relay", "a problem")
            assert "a problem" in relay.stream.reports()


def use_accounts(client, names, rng, stop):
    """Make random calls until `stop` is set. Return what they have charged to each account."""
    charged = collections.Counter()
    while not stop.is_set():
        name, request = rng.choice(names), f"{rng.getrandbits(64)}"
        assert client.reserve(name, 45, request, hold=rng.choice([0.001, 0.01, 0.1]))
        time.sleep(rng.uniform(0, 0.02))
        match rng.choice(["confirm", "refund", "cancel", "withdraw", "balance"]):
            case "confirm":
                assert client.confirm(name, request, 40)
                charged[name] += 40
            case "refund":
                assert client.confirm(name, request)
                assert client.refund(name, request, idempotency_key="undo")
            case "cancel":
                client.cancel(name, request)
            case "withdraw":
                charged[name] += bool(client.withdraw(name, 1, strategy=rng.choice(["lua", "lock", "watch"])))
            case "balance":
                client.balance(name)
    return charged


@pytest.mark.parametrize("has_relay", [False, True], ids=["plain", "relay"])
@pytest.mark.parametrize("is_atomic", [False, True], ids=["classic", "atomic"])
def test_totals_are_right_after_migrations_under_load(cluster, client, with_relay, has_relay, is_atomic):
    if is_atomic:
        require_atomic_migration()
    rng, stop, stop_relay = random.Random(choose_seed()), threading.Event(), threading.Event()
    with contextlib.ExitStack() as stack:
        names = list(itertools.islice(NAMES, 3))
        if has_relay:
            client, relay, tag = stack.enter_context(with_relay())
            names = [f"{tag}:{each}" for each in names]
            stack.callback(in_background(lambda: relay.run(stop_relay)).result, 60)
            stack.callback(stop_relay.set)
        stack.callback(stop.set)
        for name in names:
            client.init(name, 10**9)
        generators = [random.Random(rng.random()) for _ in range(4)]
        callers = [
            in_background(lambda each=each: use_accounts(client, names, each, stop)) for each in generators
        ]
        end = time.monotonic() + (30 if LONG else 3)
        while time.monotonic() < end:
            name = rng.choice(names)
            client.balance(name)  # waits until the slot is served again
            time.sleep(0.1)
            if is_atomic:
                migration_of(cluster, name).run_atomically()
                continue
            with migration_of(cluster, name).paused(rng.choice(["none", "some", "all"])):
                time.sleep(0.03)
        stop.set()
        charged = sum((each.result(60) for each in callers), collections.Counter())
        wait_until(lambda: not any(client.reservations(name).reserved for name in names))
        assert [client.balance(name) + charged[name] for name in names] == [10**9] * len(names)
