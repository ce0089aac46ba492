"""The relay copies each change to the database once, with or without recovery."""

import json
import random
import re
import time
from pathlib import Path

import pytest
import sqlalchemy as sa
from shared.examples.acl_rules import documented_rule
from shared.recovery.relay_steps import (
    HASH,
    STREAM,
    before_next,
    contents,
    crash,
    execute,
    finish,
    go_back,
    on_both_databases,
    on_postgres,
    refusal,
)
from shared.servers.server_version import is_older_than
from shared.servers.sql_query import query

import redislock
from redislock._recovery.entries import FOREVER
from redislock._recovery.errors import ConflictError
from redislock._recovery.reconcile import trust_database

DOCS = Path(__file__).parents[3] / "docs"
PAGE = (DOCS / "how-to" / "recovery.md").read_text(encoding="utf-8")
PAGE += (DOCS / "reference" / "relay-tables.md").read_text(encoding="utf-8")
HOUR = 3_600_000


@pytest.fixture(params=["recovery", "change_stream"])
def pair(request, own_server, make_relay):
    """A client and its relay, with and without recovery."""
    relay = make_relay(switch_on=request.param == "recovery")
    with redislock.Client(own_server.url, timeout=30, **{request.param: True}) as client:
        yield client, relay


def changes(database, columns):
    return query(database, f"SELECT {columns} FROM redislock_account_changes ORDER BY entry_id, n")


def documented(start):
    """Return the statements of the guide that begin like this."""
    [text] = re.findall(rf"^ *```sql\n *({start}[^`]*)```$", PAGE, re.MULTILINE)
    return text


@pytest.fixture(params=["json", "copy"])
def json_and_copy(request, monkeypatch):
    """PostgreSQL gets small batches as JSON, and large ones with COPY. Let all batches take one way."""
    rows = 1 if request.param == "copy" else 10**6
    monkeypatch.setattr("redislock._recovery.database._ROWS_FOR_COPY", rows)


def append_writes(raw, at, *writes):
    raw.xadd(STREAM, {"at": at, "writes": json.dumps(writes)})


def stored_names(database):
    return {bytes(name).decode() for (name,) in query(database, "SELECT name FROM redislock_redis_keys")}


@on_both_databases
def test_changes_are_copied_once_and_removed_from_the_stream(pair, raw, database):
    client, relay = pair
    before = time.time_ns() // 1_000_000
    client.init("ann", 100)
    assert client.withdraw_lua("ann", 30, idempotency_key="a\0b")
    assert client.move({"ann": -5}, idempotency_key="ü")
    relay.batch = 2
    finish(relay)
    assert raw.xlen(STREAM) == 0
    assert changes(database, "kind, account, amount, balance, action, request") == [
        ("account", "ann", 100, 100, "init", None),
        ("account", "ann", -30, 70, "lua", "a\\0b"),
        ("account", "ann", -5, 65, "move", "ü"),
    ]
    assert all(before - 1000 <= at <= time.time() * 1000 + 1000 for (at,) in changes(database, "at"))


def test_relay_without_recovery_needs_no_info_and_switches_nothing_on(own_server, raw, make_relay, database):
    raw.execute_command("ACL", "SETUSER", "default", "-info")
    with redislock.Client(own_server.url, change_stream=True) as client:
        client.init("ann", 100)
        finish(make_relay())
        assert client.withdraw("ann", 1)
    assert changes(database, "amount") == [(100,)]
    assert not raw.exists(HASH)
    assert query(database, "SELECT * FROM redislock_relay_state") == []


@on_both_databases
def test_entries_are_stored_once_if_the_relay_crashes_before_it_trims(
    pair, database, make_relay, monkeypatch, json_and_copy
):
    client, relay = pair
    client.init("ann", 100)
    for _ in range(60):
        assert client.withdraw("ann", 1)
    for method in ("trim", "acknowledge"):
        before_next(monkeypatch, relay.stream, method, lambda: 1 / 0)
    with pytest.raises(ZeroDivisionError):
        relay.step()
    assert client.withdraw("ann", 1)
    finish(make_relay())
    assert changes(database, "balance") == [(each,) for each in range(100, 38, -1)]


@on_both_databases
def test_slow_relay_does_not_overwrite_newer_keys(bank, relay, make_relay, raw, monkeypatch, ann_has_100):
    def overtake():
        assert bank.withdraw("ann", 60)
        finish(make_relay())

    before_next(monkeypatch, relay.tables, "copy", overtake)
    relay.step()
    raw.flushall()
    finish(relay)
    assert bank.balance("ann") == 40


def test_another_entry_with_the_same_id_is_not_trimmed(own_server, raw, make_relay, database, monkeypatch):
    """Without recovery, a new master can use an id again."""

    def fail_over():
        raw.delete(STREAM)
        raw.xadd(STREAM, {"user": "bob", "amount": 2}, id="5-0")

    relay = make_relay()
    raw.xadd(STREAM, {"user": "ann", "amount": 1}, id="5-0")
    before_next(monkeypatch, relay.stream, "trim", fail_over)
    finish(relay)
    assert sorted(changes(database, "account")) == [("ann",), ("bob",)]


def test_relay_without_recovery_does_not_trim_after_it_was_switched_on(raw, make_relay, monkeypatch):
    relay = make_relay()
    raw.xadd(STREAM, {"user": "ann", "amount": 1})
    before_next(monkeypatch, relay.stream, "trim", lambda: raw.hset(HASH, "guard", "open:1:2"))
    relay.step()
    assert raw.xlen(STREAM) == 1


def test_running_server_that_reuses_numbers_is_noticed(bank, relay, raw, database, copied_ann):
    """Only the digest shows that its entry is not the one that the database contains."""
    earlier = contents(raw)
    assert bank.withdraw("ann", 60)
    finish(relay)
    go_back(raw, earlier)
    assert bank.withdraw("ann", 70)
    finish(relay)
    assert bank.balance("ann") == 40
    assert query(database, "SELECT amount FROM redislock_late_changes") == [(-70,)]


@on_postgres
def test_all_bytes_and_the_largest_numbers_are_stored_exactly(relay, raw, json_and_copy):
    text = bytes(range(256)).decode("latin-1")
    writes = [["set", text, str(FOREVER - 1), text], ["set", "empty", "", ""], ["add", "set", "", text, "1"]]
    for _ in ("inserted", "updated"):
        append_writes(raw, 1, *writes)
        finish(relay)
        images = relay.tables.images([text, "empty", "set"])
        assert (images[text].value, images[text].expires) == (text, FOREVER - 1)
        assert (images["empty"].value, images["empty"].expires) == ("", None)
        assert (images["set"].value, images["set"].members) == (None, {text: "1"})


@on_both_databases
def test_no_entry_can_be_refused(pair, raw, database, json_and_copy):
    client, relay = pair
    for _ in range(10):
        raw.xadd(STREAM, {"user": "", "amount": "1.5", "balance": 2**63, "at": "noon"})
        raw.xadd(STREAM, {"id": "\0" * 3000, "user": b"\xff" * 3000, "amount": -(2**63)})
        raw.xadd(STREAM, {"id": "€" * 3000, "user": "x" * 3000})
        raw.xadd(STREAM, {"order_id": "x"})
    names = [f"ann{end}" for end in ("\0x", "\\0x", "\\x", '\x7f/"', "é€")]
    names.append("".join(chr(random.randrange(0x20, 0x7B)) + "\0" for _ in range(512)))
    for name in names * 4:
        client.init(name, 1)
    finish(relay)
    rows = changes(database, "account, request")
    assert len(rows) == 30 + 4 * len(names)
    assert max(len((text or "").encode()) for row in rows for text in row) == 2000


def test_unreadable_writes_stop_the_relay(bank, relay, raw):
    append_writes(raw, 1, ["rename", "a", "", "b"])
    assert "--trust redis" in refusal(relay)
    assert raw.xlen(STREAM) == 1


def test_database_error_stops_copying_until_it_is_gone(bank, relay, raw, database):
    """A skipped entry would be acknowledged, but could not be restored."""
    execute(
        database,
        "CREATE TRIGGER small BEFORE INSERT ON redislock_account_changes WHEN new.amount < -50 "
        "BEGIN SELECT raise(ABORT, 'too large'); END",
    )
    bank.init("ann", 100)
    assert bank.withdraw("ann", 60)
    with pytest.raises(redislock.ServerError, match="too large"):
        relay.step()
    assert (raw.xlen(STREAM), stored_names(database)) == (2, set())
    execute(database, "DROP TRIGGER small")
    finish(relay)
    assert changes(database, "amount") == [(100,), (-60,)]


def test_documented_permissions_are_enough(make_relay, own_server, raw):
    guarantees = (DOCS / "reference" / "guarantees-servers.md").read_text(encoding="utf-8")
    [for_clients] = re.findall(r"accounts also need `\+xadd.*?`\.", guarantees, re.DOTALL)
    [for_relays] = re.findall(r"`reconcile` also need `(.*?)`", PAGE)
    if is_older_than(7):
        for_clients = for_clients.partition("since Redis 7")[0]
    more = re.findall(r"\+\w+", for_clients + for_relays)
    raw.execute_command("ACL", "SETUSER", "shop", *documented_rule("shop"), *more)
    url = own_server.url.replace("://", "://shop:secret@")
    with redislock.Client(url) as old:
        old.init("ann", 100)
        old.reserve("ann", 60, "job", hold=100)
    relay = make_relay(url, switch_on=True)
    trust_database(relay, print)
    assert relay.drain(30)
    with redislock.Client(url, recovery=True) as client:
        assert client.balance("ann") == 40


def test_batch_is_limited_in_entries(relay, raw):
    for _ in range(250):
        append_writes(raw, 1, ["set", "key", "", "x"])
    relay.batch = 150
    relay.step()
    assert raw.xlen(STREAM) == 100


def test_batch_is_limited_in_bytes(relay, raw):
    for number in range(5):
        append_writes(raw, 1, ["set", f"key-{number}", "", "x" * 900_000])
    relay.step()
    assert raw.xlen(STREAM) == 2


def test_full_server_is_trimmed_and_restored(bank, relay, raw, ann_has_100):
    raw.config_set("maxmemory", 1)
    finish(relay)
    raw.flushall()
    finish(relay)
    raw.config_set("maxmemory", 0)
    assert bank.balance("ann") == 100


@on_both_databases
def test_rows_remain_an_hour_after_their_latest_expiry_by_the_time_of_entries(relay, raw, database):
    append_writes(
        raw,
        1,
        ["set", "short", "1000", "a"],
        ["set", "shortened", str(5 * HOUR), "reserved"],
        ["set", "deleted", "", "b"],
        ["delete", "set", "0"],
        ["add", "set", "1000", "member", "1"],
    )
    finish(relay)  # by the clock, these keys have expired decades ago
    append_writes(raw, HOUR + 1000, ["set", "shortened", "1000", "confirmed"], ["delete", "deleted", "0"])
    finish(relay)
    assert stored_names(database) == {"short", "shortened", "deleted", "set"}
    append_writes(raw, HOUR + 1001)
    finish(relay)
    assert stored_names(database) == {"shortened", "deleted"}
    assert query(database, "SELECT * FROM redislock_redis_members") == []
    append_writes(raw, 6 * HOUR + 1)
    finish(relay)
    assert query(database, "SELECT keep FROM redislock_redis_keys") == [(FOREVER,)]


def test_expired_rows_are_deleted_in_small_steps(relay, raw, database):
    """Otherwise, millions of them would stall all calls that wait for the database."""
    append_writes(raw, 1, *(["set", f"key-{number}", "1000", ""] for number in range(500)))
    finish(relay)
    append_writes(raw, 2 * HOUR, ["set", "new", "", ""])
    finish(relay)
    assert len(stored_names(database)) == 500 - (2 + 100) + 1


@on_postgres
def test_search_for_expired_rows_skips_the_deleted_ones(relay, raw, database):
    """They remain in the index until a vacuum, so each step would be slower than the one before."""
    append_writes(raw, 1, *(["set", f"key-{number}", str(1 + number), ""] for number in range(20_000)))
    finish(relay)
    execute(database, "ALTER TABLE redislock_redis_keys SET (autovacuum_enabled = off)")
    append_writes(raw, 2 * HOUR, *(["set", f"new-{number}", "", ""] for number in range(9000)))
    finish(relay)
    pages = []

    @sa.event.listens_for(relay.tables.database._engine, "before_cursor_execute")
    def explain(_connection, cursor, statement, parameters, _context, _many):
        if statement.startswith("SELECT") and "keep <" in statement:
            cursor.execute(f"EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) {statement}", parameters)
            plan = cursor.fetchone()[0][0]["Plan"]
            pages.append(plan["Shared Hit Blocks"] + plan["Shared Read Blocks"])

    append_writes(raw, 2 * HOUR + 1)
    finish(relay)
    assert max(pages) < 120  # at most one for each of 100 rows, and a few of the index


@on_postgres
@pytest.mark.parametrize(("batch", "entries"), [(1, 50), (5000, 5000)])
def test_table_of_keys_stops_growing(relay, raw, database, batch, entries):
    """In each hour, the same number of new keys is written. They expire half an hour later."""
    relay.batch, sizes = batch, []
    for hour in range(1, 6):
        with raw.pipeline(transaction=False) as pipeline:
            for number in range(entries):
                at = hour * HOUR + number
                append_writes(pipeline, at, ["set", f"key-{hour}-{number}", str(at + HOUR // 2), ""])
            pipeline.execute()
        finish(relay)
        sizes.append(len(stored_names(database)))
    assert sizes == [entries] + [2 * entries] * 4


@on_postgres
def test_session_keeps_only_the_last_batch_and_no_prepared_statement(relay, raw):
    def count(table):
        return relay.tables.database.read(sa.select(sa.func.count()).select_from(sa.table(table)))[0][0]

    for batch in range(10):
        append_writes(raw, 1, *(["set", f"key-{batch}-{number}", "", ""] for number in range(300)))
        finish(relay)
    assert (count("redislock_redis_keys_batch"), count("pg_prepared_statements")) == (300, 0)


@on_both_databases
def test_write_is_refused_if_any_field_of_the_state_has_changed(relay):
    state = relay.tables.state()
    for field in state._fields:
        with pytest.raises(ConflictError):
            relay.tables.update(state._replace(**{field: "other"}), stale="written")
    assert relay.tables.state() == state


def test_row_that_expires_before_the_deleted_ones_is_deleted_too(relay, raw, database):
    append_writes(raw, 2 * HOUR, ["set", "first", "2000", ""])
    finish(relay)
    append_writes(raw, 2 * HOUR, ["set", "second", "1000", ""])
    finish(relay)
    append_writes(raw, 2 * HOUR + 5000)
    finish(relay)
    assert stored_names(database) == set()


@on_both_databases
def test_documented_query_finds_a_past_balance(pair, database):
    client, relay = pair
    client.init("ann", 100)
    for amount in range(1, 12):
        assert client.withdraw("ann", amount)
    finish(relay)
    [*_, (at,)] = changes(database, "at")
    time.sleep(0.002)
    assert client.withdraw("ann", 5)
    finish(relay)
    assert query(database, re.sub(r"\d{13}", str(at), documented("SELECT balance"))) == [(34,)]


@on_both_databases
def test_documented_deletion_leaves_only_what_keeps_a_backup_from_undoing_it(
    bank, relay, raw, own_server, database
):
    for name in ("ann", "bob"):
        bank.init(name, 100)
        bank.reserve(name, 5, "open", hold=100)
    finish(relay)
    raw.save()
    bank.delete("ann")
    finish(relay)
    execute(database, *documented("DELETE FROM").split(";"))
    assert {name for (name,) in changes(database, "account")} == {"bob"}
    crash(own_server)
    finish(relay)
    assert (bank.balance("ann"), bank.balance("bob")) == (None, 95)
    assert not raw.exists(bank.keys("ann")["history"], bank.keys("ann")["reservations"])
