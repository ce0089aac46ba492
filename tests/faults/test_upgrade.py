"""This version continues the work on the data of each stored format: the folders in `sample`.

If a test fails, see "Stored formats" in CONTRIBUTING.md. Never change a sample. The server's clock is set to
the day of the samples, so that nothing in them expires as the years pass.
"""

import contextlib
import json
import os
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import redis
from shared.relay.relay_steps import changes, execute, finish, on_both_databases
from shared.servers.samples import (
    describe_keys,
    describe_tables,
    dump_keys,
    dump_tables,
    load_keys,
    load_tables,
)
from shared.servers.sql_query import query
from shared.timing.clocks import needs_shims
from shared.timing.waiting import in_background, wait_until

import redislock
from redislock import sql
from redislock._tools.relay.relay import Relay
from redislock._tools.servers.cluster import TemporaryCluster

pytestmark = [pytest.mark.gate, *needs_shims]

FORMAT = 1
"""The format that this version writes."""
SAMPLES = Path(__file__).parent / "sample"
NEWEST = SAMPLES / f"format-{FORMAT}"
WRITTEN_AT = datetime(2026, 6, 15, 12, tzinfo=UTC)
NEXT_WEEK = WRITTEN_AT + timedelta(days=7)
HOUR = 3600


@pytest.fixture
def raw(server_with_clock):
    with redis.Redis.from_url(server_with_clock.url, decode_responses=True, protocol=2) as raw:
        yield raw


@pytest.fixture
def go_to(set_clock):
    """Set the server's clock to this many seconds after the sample was written."""
    return lambda seconds: set_clock(WRITTEN_AT.timestamp() + seconds - time.time())


@pytest.fixture
def shop(server_with_clock):
    with redislock.Client(server_with_clock.url, prefix="shop", change_stream=True, timeout=30) as client:
        yield client


@pytest.fixture
def bank(server_with_clock):
    with redislock.Client(server_with_clock.url, prefix="bank", change_stream=True, timeout=30) as client:
        yield client


@pytest.fixture
def cluster_of_one():
    """A client of a cluster with one master, and a redis-py client of this master."""
    with (
        TemporaryCluster(masters=1) as cluster,
        redislock.Client(cluster.url, prefix="bank", change_stream=True, timeout=30) as client,
        redis.Redis(port=cluster.nodes[0].port, decode_responses=True, protocol=2) as master,
    ):
        yield client, master


def dialect_of(database):
    return database.partition(":")[0]


def read_json(path):
    return json.loads(path.read_bytes())


# ---- This version writes the newest format


def store_budgets(shop):
    shop.init("ann", 1000)
    shop.init("bob", 0, expires_at=NEXT_WEEK)
    shop.withdraw("ann", 30, idempotency_key="book", memo="a gift")
    shop.refund("ann", "book", 10, idempotency_key="discount")
    shop.withdraw("bob", 5, idempotency_key="refused")
    shop.transfer("ann", "bob", 100, idempotency_key="rent")
    for name in ("open", "confirmed", "cancelled"):
        shop.reserve("ann", 45, name, hold=HOUR)
    shop.confirm("ann", "confirmed", 40)
    shop.cancel("ann", "cancelled")
    shop.quota("calls", 10).acquire(3)
    shop.reserve((shop.quota("calls", 10), "bob"), 12, "job", hold=HOUR)
    lamps = shop.stock("lamp")
    lamps.set(5)
    lamps.add(5, "delivery")
    lamps.order(2, "order", user="ann", limit=3)


def locks(shop):
    options = {"lease": HOUR, "wait": 0, "auto_renew": False}
    return [
        shop.lock("mutex", **options),
        shop.semaphore("semaphore", 1, **options),
        shop.rw_lock("written", **options).write(),
    ]


def store_coordination(shop):
    for lock in [*locks(shop), shop.rw_lock("read", lease=HOUR, auto_renew=False).read()]:
        assert lock.acquire()
    with shop.once("report", ttl=HOUR) as turn:
        turn.result = {"pages": 3}
    shop.entity("settings").put({"theme": "dark"})
    shop.rate_limit("mails", 3, per=24 * HOUR).acquire(2)


@contextlib.contextmanager
def lock_with_waiters(shop):
    """Two threads wait for a lock."""

    def wait():
        with shop.lock("wanted", wait=60):
            pass

    waiters = []
    with shop.lock("wanted", lease=HOUR, auto_renew=False):
        for _ in range(2):
            waiters.append(in_background(wait))
            wait_until(lambda: count_waiters(shop) == len(waiters))
        yield
    for waiter in waiters:
        waiter.result(60)


def count_waiters(shop):
    return sum(lock.waiting for lock in shop.locks())


def store_with_relay(bank, database):
    with Relay(bank, database) as relay:
        bank.init("eve", 500)
        finish(relay)
    bank.withdraw("eve", 20, idempotency_key="fee")  # stays in the stream


def store_sql_accounts(database):
    with sql.connect(database, timeout=30) as client:
        client.migrate()
        client.reset({"ann": 1000, "bob": 0})
        client.withdraw("ann", 30, idempotency_key="book")
        client.withdraw("bob", 5, idempotency_key="refused")
        client.transfer("ann", "bob", 100, idempotency_key="rent")
        client.deposit("bob", 7, idempotency_key="gift")


def save_if_new(name, text):
    """Write a file of a new format's sample, if the developer asks for it."""
    if os.environ.get("REDISLOCK_WRITE_SAMPLE") and not (NEWEST / name).exists():
        NEWEST.mkdir(exist_ok=True)
        (NEWEST / name).write_text(text, encoding="utf-8")


def check_format(name, written, sampled):
    """Compare the formats of the keys or tables that this version writes with those of a sample's file."""
    additions = read_json(SAMPLES / "additions.json").get(name, {})
    expected = additions | sampled
    kept = {item: written.get(item) for item in expected}
    assert kept == expected, 'a format has changed; see "Stored formats" in CONTRIBUTING.md'
    added = {item: written[item] for item in written.keys() - expected.keys()}
    assert not added, f"if older versions can ignore it, add to additions.json: {json.dumps({name: added})}"


def check_keys(name, keys):
    save_if_new(name, json.dumps(keys, indent=1, sort_keys=True) + "\n")
    check_format(name, describe_keys(keys), describe_keys(read_json(NEWEST / name)))


def test_this_version_writes_the_keys_of_the_sample(raw, shop, go_to):
    go_to(0)
    store_budgets(shop)
    store_coordination(shop)
    with redislock.Client(shop.url, prefix="shop") as load_test:
        load_test._accounts.join_load_test()
        load_test.init("marked", 0)
        load_test.stock("marked").set(0)
    with lock_with_waiters(shop):
        keys = dump_keys(raw)
    check_keys("server.json", keys)


@pytest.mark.ci
def test_this_version_writes_the_parts_of_the_sample(cluster_of_one):
    bank, master = cluster_of_one
    for name in ("ann", "bob"):
        bank.init(name, 500)
        bank.withdraw(name, 20, idempotency_key="fee")
    check_keys("cluster.json", dump_keys(master))


@on_both_databases
def test_this_version_writes_the_tables_of_the_sample(raw, bank, database, go_to, tmp_path):
    go_to(0)
    store_with_relay(bank, database)
    store_sql_accounts(database)
    dialect, written = dialect_of(database), describe_tables(database)
    save_if_new(f"{dialect}.sql", dump_tables(database, tmp_path / "dump.sql"))
    check_keys(f"{dialect}.json", dump_keys(raw))

    if dialect == "sqlite":
        database = f"sqlite:///{tmp_path}/sample.db"
    else:
        execute(database, "DROP SCHEMA public CASCADE", "CREATE SCHEMA public")
    load_tables(database, (NEWEST / f"{dialect}.sql").read_text(encoding="utf-8"))
    check_format(f"{dialect}.sql", written, describe_tables(database))


# ---- This version opens every format


@pytest.fixture(params=[f"format-{number}" for number in range(1, FORMAT + 1)])
def folder(request):
    return SAMPLES / request.param


@pytest.fixture
def sample(folder, raw, go_to):
    go_to(60)
    load_keys(raw, read_json(folder / "server.json"))


@pytest.fixture
def sample_with_tables(folder, raw, database, go_to):
    go_to(60)
    load_keys(raw, read_json(folder / f"{dialect_of(database)}.json"))
    load_tables(database, (folder / f"{dialect_of(database)}.sql").read_text(encoding="utf-8"))


def test_balances_and_histories(sample, shop):
    assert (shop.balance("ann"), shop.balance("bob")) == (795, 95)
    assert abs(shop.expires_at("bob") - NEXT_WEEK) < timedelta(minutes=5)
    assert shop.deposit("ann", 5).balance == 800
    history = shop.history("ann")
    assert [each.amount for each in history[:5]] == [5, -40, -100, 10, -30]
    assert (history[4].balance, history[4].memo) == (970, "a gift")


def test_stored_results(sample, shop):
    assert shop.withdraw("ann", 30, idempotency_key="book").balance == 970
    assert shop.refund("ann", "book", 10, idempotency_key="discount").balance == 980
    assert shop.transfer("ann", "bob", 100, idempotency_key="rent")
    assert not shop.withdraw("bob", 5, idempotency_key="refused")
    assert shop.confirm("ann", "confirmed", 40)
    assert not shop.confirm("ann", "cancelled")
    assert (shop.balance("ann"), shop.balance("bob")) == (795, 95)
    assert shop.refund("ann", "book", idempotency_key="undo").balance == 795 + 20


def test_reservations(sample, shop, go_to):
    assert [(each.request_id, each.amount) for each in shop.reservations("ann").open] == [("open", 45)]
    assert shop.confirm((shop.quota("calls", 10), "bob"), "job", 4)
    assert (shop.quota("calls", 10).peek().remaining, shop.balance("bob")) == (3, 100)
    go_to(1.5 * HOUR)
    assert shop.balance("ann") == 795 + 45


def test_stock(sample, shop):
    lamps = shop.stock("lamp")
    assert lamps.add(5, "delivery")
    assert lamps.order(2, "order", user="ann", limit=3)
    assert not lamps.order(2, "too many", user="ann", limit=3)
    assert lamps.order(1, "last", user="ann", limit=3)
    assert lamps.level() == 7


def test_locks(sample, shop, go_to):
    fences = [holder.fence for lock in shop.locks() for holder in lock.holders]
    assert len(fences) == 5
    wanted = [*locks(shop), shop.rw_lock("read", wait=0).write()]
    assert not any(lock.acquire() for lock in wanted)
    go_to(1.5 * HOUR)
    for lock in wanted:
        with lock as held:
            assert held.fence > max(fences)


def test_waiters_keep_their_places(sample, shop, raw):
    lock = "shop:redislock:{wanted}"
    [channel] = raw.zrange(f"{lock}:redislock:t:alive", 0, -1)
    raw.zadd(f"{lock}:redislock:t:alive", {channel: NEXT_WEEK.timestamp() * 1000})  # their process still runs
    assert count_waiters(shop) == 2
    with raw.pubsub() as process:
        process.subscribe(channel)
        assert process.get_message(timeout=30)["type"] == "subscribe"
        raw.delete(lock)  # the lease ends
        assert not shop.lock("wanted", wait=0).acquire()
        assert process.get_message(timeout=30)["type"] == "message"


def test_once_entities_and_rate_limits(sample, shop):
    with shop.once("report", ttl=HOUR) as turn:
        assert (turn.mine, turn.result) == (False, {"pages": 3})
    assert shop.entity("settings").update(lambda old: old | {"size": 2}).value == {"theme": "dark", "size": 2}
    limit = shop.rate_limit("mails", 3, per=24 * HOUR)
    assert [limit.acquire().allowed for _ in range(2)] == [True, False]


def test_relay_copies_the_stream(sample, shop, tmp_path):
    database = f"sqlite:///{tmp_path / 'shop.db'}"
    with Relay(shop, database) as relay:
        finish(relay)
    rows = query(database, "SELECT account, amount, balance, request, memo FROM redislock_account_changes")
    assert ("ann", -30, 970, "book", "a gift") in rows
    assert query(database, "SELECT order_id, sku, qty, user_id FROM redislock_orders") == [
        ("order", "lamp", 2, "ann")
    ]


@pytest.mark.ci
def test_relay_copies_the_parts_of_a_cluster(folder, cluster_of_one, database):
    bank, master = cluster_of_one
    load_keys(master, read_json(folder / "cluster.json"))
    assert bank.withdraw("ann", 20, idempotency_key="fee").replayed
    assert bank.deposit("bob", 1)
    with Relay(bank, database) as relay:
        finish(relay)
    rows = changes(database, "account, balance")
    assert [balance for account, balance in rows if account == "ann"] == [500, 480]
    assert [balance for account, balance in rows if account == "bob"] == [500, 480, 481]


@on_both_databases
def test_relay_continues_its_table(sample_with_tables, bank, database):
    with Relay(bank, database) as relay:
        finish(relay)
    assert changes(database, "amount, balance") == [(500, 500), (-20, 480)]


@on_both_databases
def test_sql_accounts(sample_with_tables, database):
    # The database has the real clock.
    execute(database, f"UPDATE redislock_requests SET expires_ms = {round((time.time() + HOUR) * 1000)}")
    with sql.connect(database, timeout=30) as client:
        client.migrate()
        assert client.withdraw("ann", 30, idempotency_key="book").balance == 970
        assert client.withdraw("bob", 5, idempotency_key="refused").status == "insufficient"
        assert client.transfer("ann", "bob", 100, idempotency_key="rent").replayed
        assert client.outcome("bob", "gift").balance == 107
        assert client.deposit("ann", 5).balance == 875
        assert [entry.amount for entry in client.history("ann")] == [5, -100, -30]
