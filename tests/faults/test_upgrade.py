"""This version continues the work on data that an earlier one has stored: the files in `sample`.

If a test fails, a format has changed: see "Releases" in CONTRIBUTING.md. The server's clock is set to the day
of the sample, so that nothing in it expires as the years pass.
"""

import contextlib
import json
import os
import re
import socket
import sqlite3
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import redis
from shared.relay.relay_steps import finish
from shared.servers.all_keys import read_all
from shared.servers.sql_query import query
from shared.timing.clocks import needs_shims

import redislock
from redislock._relay.relay import Relay

pytestmark = needs_shims

KEYS = Path(__file__).parent / "sample" / "redis.json"
TABLES = KEYS.with_name("relay.sql")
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
def sqlite(tmp_path):
    with contextlib.closing(sqlite3.connect(tmp_path / "relay.db")) as connection:
        yield connection


@pytest.fixture
def database(tmp_path):
    return f"sqlite:///{tmp_path / 'relay.db'}"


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


def store_with_relay(bank, database):
    with Relay(bank, database) as relay:
        bank.init("eve", 500)
        finish(relay)
    bank.withdraw("eve", 20, idempotency_key="fee")  # stays in the stream


def dump(raw):
    return {key: {"type": raw.type(key), "ttl_ms": ttl, "value": value} for key, value, ttl in read_all(raw)}


def save(keys, sqlite):
    text = json.dumps(keys, indent=1, sort_keys=True)
    KEYS.write_text(text.replace(f'"{socket.gethostname()}:', '"host:') + "\n", encoding="utf-8")
    TABLES.write_text("\n".join(sqlite.iterdump()) + "\n", encoding="utf-8")


def load_key(raw, key, stored):
    value = stored["value"]
    match stored["type"]:
        case "string":
            raw.set(key, value)
        case "hash":
            raw.hset(key, mapping=value)
        case "list":
            raw.rpush(key, *value)
        case "zset":
            raw.zadd(key, dict(zip(value[::2], value[1::2], strict=True)))
        case "stream":
            for entry_id, fields in value:
                raw.execute_command("XADD", key, entry_id, *fields)
    if stored["ttl_ms"] > 0:
        raw.pexpire(key, stored["ttl_ms"])


@pytest.fixture
def sample(raw, sqlite, go_to):
    go_to(60)
    for key, stored in json.loads(KEYS.read_bytes()).items():
        load_key(raw, key, stored)
    sqlite.executescript(TABLES.read_text(encoding="utf-8"))


def without_random_ids(keys):
    return {re.sub(r"[0-9a-f]{32}", "", key) for key in keys}


def test_sample_has_the_keys_that_this_version_writes(raw, shop, bank, database, sqlite, go_to):
    go_to(0)
    store_budgets(shop)
    store_coordination(shop)
    store_with_relay(bank, database)
    written = dump(raw)
    if os.environ.get("REDISLOCK_WRITE_SAMPLE"):
        save(written, sqlite)
    assert without_random_ids(written) == without_random_ids(json.loads(KEYS.read_bytes()))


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
    assert len(fences) == 4
    wanted = [*locks(shop), shop.rw_lock("read", wait=0).write()]
    assert not any(lock.acquire() for lock in wanted)
    go_to(1.5 * HOUR)
    for lock in wanted:
        with lock as held:
            assert held.fence > max(fences)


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
    changes = query(database, "SELECT account, amount, balance, request, memo FROM redislock_account_changes")
    assert ("ann", -30, 970, "book", "a gift") in changes
    assert query(database, "SELECT order_id, sku, qty, user_id FROM redislock_orders") == [
        ("order", "lamp", 2, "ann")
    ]


def test_relay_continues_its_table(sample, bank, database):
    with Relay(bank, database) as relay:
        finish(relay)
    changes = query(database, "SELECT amount, balance FROM redislock_account_changes ORDER BY entry_id")
    assert changes == [(500, 500), (-20, 480)]
