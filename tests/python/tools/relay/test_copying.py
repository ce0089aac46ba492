"""The relay copies each change to the database once."""

import random
import re
import time
from pathlib import Path

import pytest
import sqlalchemy as sa
from shared.relay.relay_steps import (
    STREAM,
    before_next,
    changes,
    execute,
    finish,
    on_both_databases,
    on_postgres,
)
from shared.servers.sql_query import query

import redislock

DOCS = Path(__file__).parents[4] / "docs"
PAGE = (DOCS / "how-to" / "support.md").read_text(encoding="utf-8")


def documented(start):
    """Return the statements of the guide that begin like this."""
    [text] = re.findall(rf"^ *```sql\n *({start}[^`]*)```$", PAGE, re.MULTILINE)
    return text


@pytest.fixture(params=["json", "copy"])
def json_and_copy(request, monkeypatch):
    """PostgreSQL gets small batches as JSON, and large ones with COPY. Let all batches take one way."""
    rows = 1 if request.param == "copy" else 10**6
    monkeypatch.setattr("redislock._tools.relay.database._ROWS_FOR_COPY", rows)


@on_both_databases
def test_changes_are_copied_once_and_removed_from_the_stream(bank, relay, raw, database):
    before = time.time_ns() // 1_000_000
    bank.init("ann", 100)
    assert bank.withdraw_lua("ann", 30, idempotency_key="a\0b")
    assert bank.move({"ann": -5}, idempotency_key="ü")
    relay.batch = 2
    finish(relay)
    assert raw.xlen(STREAM) == 0
    assert changes(database, "kind, account, amount, balance, action, request") == [
        ("account", "ann", 100, 100, "init", None),
        ("account", "ann", -30, 70, "lua", "a\\0b"),
        ("account", "ann", -5, 65, "move", "ü"),
    ]
    assert all(before - 1000 <= at <= time.time() * 1000 + 1000 for (at,) in changes(database, "at"))


def test_relay_needs_no_info(own_server, raw, make_relay, database):
    raw.execute_command("ACL", "SETUSER", "default", "-info")
    with redislock.Client(own_server.url, change_stream=True) as client:
        client.init("ann", 100)
        finish(make_relay())
        assert client.withdraw("ann", 1)
    assert changes(database, "amount") == [(100,)]


@on_both_databases
def test_entries_are_stored_once_if_the_relay_crashes_before_it_trims(
    bank, relay, database, make_relay, monkeypatch, json_and_copy
):
    bank.init("ann", 100)
    for _ in range(60):
        assert bank.withdraw("ann", 1)
    before_next(monkeypatch, relay.stream, "trim", lambda: 1 / 0)
    with pytest.raises(ZeroDivisionError):
        relay.step()
    assert bank.withdraw("ann", 1)
    finish(make_relay())
    assert changes(database, "balance") == [(each,) for each in range(100, 38, -1)]


@on_both_databases
def test_slow_relay_neither_repeats_nor_deletes_newer_entries(
    bank, relay, make_relay, database, monkeypatch, ann_has_100
):
    def overtake():
        assert bank.withdraw("ann", 60)
        finish(make_relay())
        assert bank.withdraw("ann", 1)

    before_next(monkeypatch, relay.database, "insert", overtake)
    finish(relay)
    assert changes(database, "amount") == [(100,), (-60,), (-1,)]
    assert relay.moved == 1


def test_another_entry_with_the_same_id_is_not_trimmed(own_server, raw, make_relay, database, monkeypatch):
    """A new master can use an id again."""

    def fail_over():
        raw.delete(STREAM)
        raw.xadd(STREAM, {"user": "bob", "amount": 2}, id="5-0")

    relay = make_relay()
    raw.xadd(STREAM, {"user": "ann", "amount": 1}, id="5-0")
    before_next(monkeypatch, relay.stream, "trim", fail_over)
    finish(relay)
    assert sorted(changes(database, "account")) == [("ann",), ("bob",)]


@on_postgres
def test_special_characters_and_the_largest_numbers_are_stored_exactly(relay, raw, database, json_and_copy):
    text = "".join(map(chr, range(1, 256)))
    raw.xadd(STREAM, {"user": text, "amount": -(2**63), "balance": 2**63 - 1})
    finish(relay)
    assert changes(database, "account, amount, balance") == [(text, -(2**63), 2**63 - 1)]


@on_both_databases
def test_no_entry_can_be_refused(bank, relay, raw, database, json_and_copy):
    for _ in range(10):
        raw.xadd(STREAM, {"user": "", "amount": "1.5", "balance": 2**63, "at": "noon"})
        raw.xadd(STREAM, {"id": "\0" * 3000, "user": b"\xff" * 3000, "amount": -(2**63)})
        raw.xadd(STREAM, {"id": "€" * 3000, "user": "x" * 3000})
        raw.xadd(STREAM, {"order_id": "x"})
    names = [f"ann{end}" for end in ("\0x", "\\0x", "\\x", '\x7f/"', "é€")]
    names.append("".join(chr(random.randrange(0x20, 0x7B)) + "\0" for _ in range(512)))
    for name in names * 4:
        bank.init(name, 1)
    finish(relay)
    rows = changes(database, "account, request")
    assert len(rows) == 30 + 4 * len(names)
    assert max(len((text or "").encode()) for row in rows for text in row) == 2000


@on_both_databases
@pytest.mark.parametrize("accounts", [[], ["ann"]])
def test_entry_with_only_a_time_is_deleted_without_a_row(bank, relay, raw, database, accounts):
    for name in accounts:
        bank.init(name, 100)
    future = time.time_ns() // 1_000_000 + 3_600_000
    raw.xadd(STREAM, {"at": future}, id=f"{future}-0")
    finish(relay)
    assert (raw.xlen(STREAM), changes(database, "account")) == (0, [(name,) for name in accounts])
    assert raw.xinfo_stream(STREAM)["last-generated-id"] == f"{future}-0"


def test_database_error_stops_copying_until_it_is_gone(bank, relay, raw, database):
    """A skipped entry would be lost for good."""
    execute(
        database,
        "CREATE TRIGGER small BEFORE INSERT ON redislock_account_changes WHEN new.amount < -50 "
        "BEGIN SELECT raise(ABORT, 'too large'); END",
    )
    bank.init("ann", 100)
    assert bank.withdraw("ann", 60)
    with pytest.raises(redislock.ServerError, match="too large"):
        relay.step()
    assert (raw.xlen(STREAM), changes(database, "amount")) == (2, [])
    execute(database, "DROP TRIGGER small")
    finish(relay)
    assert changes(database, "amount") == [(100,), (-60,)]


def test_batch_is_limited_in_entries(relay, raw):
    for _ in range(250):
        raw.xadd(STREAM, {"user": "ann"})
    relay.batch = 150
    relay.step()
    assert raw.xlen(STREAM) == 100


def test_batch_is_limited_in_bytes(relay, raw):
    for _ in range(5):
        raw.xadd(STREAM, {"memo": "x" * 900_000, "user": "ann"})
    relay.step()
    assert raw.xlen(STREAM) == 2


def test_full_server_is_trimmed(relay, raw, database, ann_has_100):
    raw.config_set("maxmemory", 1)
    assert relay.drain(30), relay.error
    assert (raw.xlen(STREAM), changes(database, "amount")) == (0, [(100,)])
    assert raw.exists(f"{STREAM}:status")


@on_postgres
def test_session_keeps_no_batch_and_no_prepared_statement(relay, raw):
    def count(table):
        return relay.database.read(sa.select(sa.func.count()).select_from(sa.text(table)))[0][0]

    for _ in range(10):
        raw.execute_command("XADD", STREAM, "*", *["user", "ann"] * 300)
        finish(relay)
    assert (count("pg_class WHERE relpersistence = 't'"), count("pg_prepared_statements")) == (0, 0)


@on_both_databases
def test_documented_query_finds_a_past_balance(bank, relay, database):
    bank.init("ann", 100)
    for amount in range(1, 12):
        assert bank.withdraw("ann", amount)
    finish(relay)
    [*_, (at,)] = changes(database, "at")
    time.sleep(0.002)
    assert bank.withdraw("ann", 5)
    finish(relay)
    assert query(database, re.sub(r"\d{13}", str(at), documented("WITH changes"))) == [(34,)]


@on_both_databases
def test_documented_deletion_removes_only_this_person(bank, relay, raw, database):
    for name in ("ann", "bob"):
        bank.init(name, 100)
        bank.reserve(name, 5, "open", hold=100)
    finish(relay)
    bank.delete("ann")
    finish(relay)
    _begin, *anonymize, _commit = documented("BEGIN;\nUPDATE").split(";")
    execute(database, *anonymize, documented("DELETE FROM"))
    assert {name for (name,) in changes(database, "account")} == {"bob"}
    assert (bank.balance("ann"), bank.balance("bob")) == (None, 95)
    assert not raw.exists(bank.keys("ann")["history"], bank.keys("ann")["reservations"])
