"""The audit reports a request that has moved money again, because a rebuild has not restored its key."""

import json
import re
from datetime import datetime, timedelta

import pytest
import sqlalchemy as sa
from shared.processes.command_line import OK, REFUSED, USAGE, error_message, invoke
from shared.relay.rebuilds import listed
from shared.relay.relay_steps import STREAM, changes, execute, finish, on_both_databases, on_postgres
from shared.servers.sql_query import query

from redislock._tools.relay import repetitions as repetitions_module
from redislock._tools.relay.database import Database
from redislock._tools.relay.entries import parse_entry
from redislock._tools.relay.schema import to_rows

DAY = 24 * 3600 * 1000
REBUILT_AT = 100 * DAY
PAYMENT = {"strategy": "deposit", "id": "k", "user": "ann", "amount": 5}
REBUILD = {"strategy": "init", "memo": "redislock:rebuild:1", "user": "bob", "amount": 0}


@on_both_databases
def test_repeated_webhook_is_reported_until_it_is_accepted(history, bank, cli, database, rebuild, audit):
    rebuild(history("create 0; deposit 500 a; deposit 70 b; |; loss"))
    assert audit() == []
    history("|; deposit 500 a; deposit 70 b; deposit 500 c; deposit 500; deposit 500")
    rows = changes(database, "entry_id || ':' || substr(digest, 1, 12), request")
    first, again, first_b, again_b = [entry for key in "ab" for entry, request in rows if request == key]

    printed = cli("audit", "--database", database, code=REFUSED)
    assert re.search(rf"ann: {again} .*? {first} .*?deposit 500, request a.*?used again.*?--accept", printed)
    assert first_b in printed
    assert audit("--accept", again) == [("repeated", "ann", None, None)]
    assert len(audit("--accept", first)) == 2
    cli("audit", "--database", database, "--accept", again, "--accept", again_b, code=OK)


def test_repetitions_up_to_a_time_are_accepted(history, cli, database, rebuild, audit):
    rebuild(history("create 0; deposit 1 a; deposit 1 b; deposit 1 c; |; loss"))
    history("deposit 1 a; |; deposit 1 b; |")
    [last_at] = re.findall(r"--accept-before (\S+)", cli("audit", "--database", database, code=REFUSED))
    assert audit("--accept-before", last_at) == []
    assert len(audit("--accept-before", datetime.fromisoformat(last_at) - timedelta(milliseconds=1))) == 1
    history("|; deposit 1 c; hole 5")
    assert [problem for problem, *_ in audit("--accept-before", last_at)] == ["total", "repeated"]
    printed = cli("audit", "--database", database, "--accept-before", "2999-01-01T00:00Z", code=USAGE)
    assert "future" in printed


def test_only_the_plan_finds_a_repetition_if_all_accounts_were_kept(history, bank, database, rebuild, audit):
    before_loss = history("init 1000; backup; |; deposit 50 hook; withdraw 50; loss")
    assert rebuild(before_loss) == {}
    history("|; deposit 50 hook")
    assert audit() == []
    assert len(listed("check", bank.url, database, before_loss)) == 1


def test_both_sides_of_a_transfer_are_accepted_together(history, bank, relay, cli, database, rebuild, audit):
    bank.create("bob")
    history("init 100; |")
    assert bank.transfer("ann", "bob", 10, idempotency_key="gift")
    finish(relay)
    rebuild(history("|; loss"))
    assert bank.transfer("ann", "bob", 10, idempotency_key="gift")
    assert [account for _, account, *_ in audit()] == ["ann", "bob"]
    [entry] = set(re.findall(r"--accept (\S+)", cli("audit", "--database", database, code=REFUSED)))
    assert audit("--accept", entry) == []


@pytest.fixture
def repetitions(relay, bank, database):
    """Store entries, each with the times of its id and of `at`. Return the times of the reported ones."""

    def to_entry(id_time, at, fields):
        words = [str(word) for field in {"at": REBUILT_AT + at, **fields}.items() for word in field]
        return parse_entry(f"{REBUILT_AT + id_time}-0", words)

    def find(*entries):
        relay.database.insert(to_rows(STREAM, [to_entry(*entry) for entry in entries]))
        report = json.loads(invoke("audit", "--url", bank.url, "--database", database, "--json").stdout)
        found = [each["entry_id"] for each in report["differences"] if each["problem"] == "repeated"]
        return [int(entry_id.partition("-")[0]) - REBUILT_AT for entry_id in found]

    return find


@on_both_databases
@pytest.mark.parametrize(
    ("payments", "rebuilds", "reported"),
    [
        ([-7 * DAY, 7 * DAY], [0], [7 * DAY]),
        ([-7 * DAY - 1, 1], [0], []),
        ([-1, 7 * DAY + 1], [0], []),
        ([-2, -1], [0], []),
        ([1, 2], [0], []),
        ([-1, 1], [], []),
        ([-2, -1, 1, 2], [0], [1, 2]),
        ([-1, 7 * DAY + 2], [0, 1, 2], [7 * DAY + 2]),
        ([-1, 1, 30 * DAY - 1, 30 * DAY + 1], [0, 30 * DAY], [1, 30 * DAY + 1]),
        ([-1, 10 * DAY + 1], [0, 10 * DAY], []),
    ],
)
def test_only_a_week_before_and_after_a_rebuild_counts(repetitions, payments, rebuilds, reported):
    entries = [(at, at, PAYMENT) for at in payments] + [(at, at, REBUILD) for at in rebuilds]
    assert repetitions(*entries) == reported


@pytest.mark.parametrize(
    ("both", "second"),
    [
        ({}, {"kind": "stock"}),
        ({}, {"user": "eve"}),
        ({}, {"strategy": "move"}),
        ({}, {"amount": 6}),
        ({}, {"id": "other"}),
        ({"id": ""}, {}),
        ({"amount": "unreadable"}, {}),
        ({"strategy": "refund"}, {}),
    ],
)
def test_other_requests_and_refunds_are_not_reported(repetitions, both, second):
    assert repetitions((-1, -1, PAYMENT | both), (0, 0, REBUILD), (1, 1, PAYMENT | both | second)) == []


@pytest.mark.parametrize(
    "times",
    [[(DAY, DAY), (DAY + 1, 0), (DAY + 2, 1)], [(DAY, -1), (0, 0), (DAY + 2, 1)]],
    ids=["clock was ahead", "ids of another part are ahead"],
)
def test_repetition_is_found_if_ids_and_times_disagree(repetitions, times):
    first, rebuild, again = times
    assert repetitions((*first, PAYMENT), (*rebuild, REBUILD), (*again, PAYMENT)) == [DAY + 2]


@on_postgres
def test_search_is_linear_with_old_statistics(repetitions, database, monkeypatch):
    def payments(times):
        return [(at, at, PAYMENT | {"id": f"payment{at}"}) for at in times]

    def work_of(node):
        rows = node["Actual Rows"] + node.get("Rows Removed by Filter", 0)
        rows += node.get("Rows Removed by Join Filter", 0)
        return max(rows, 1) * node["Actual Loops"] + sum(map(work_of, node.get("Plans", ())))

    def note_query(self, statement):
        statements.append(statement.compile(dialect=dialect, compile_kwargs={"literal_binds": True}))
        return read_in_parts(self, statement)

    statements, read_in_parts = [], Database.read_in_parts
    dialect = sa.make_url("postgresql+psycopg://").get_dialect()()
    execute(database, "ALTER TABLE redislock_account_changes SET (autovacuum_enabled = off)")
    repetitions(*payments(range(-30 * DAY, -30 * DAY + 2000)))
    execute(database, "ANALYZE redislock_account_changes")
    monkeypatch.setattr(Database, "read_in_parts", note_query)
    again = [(-at, -at, fields) for at, _, fields in payments(range(-500, 0))]
    assert len(repetitions(*payments(range(-1000, 0)), (0, 0, REBUILD), *again)) == 500
    assert statements
    for statement in statements:
        [([explained],)] = query(database, f"EXPLAIN (ANALYZE, FORMAT JSON) {statement}")
        assert work_of(explained["Plan"]) < 10 * 3500, statement


def test_search_is_linear_for_a_key_that_was_used_very_often(repetitions, monkeypatch):
    comparisons, is_between = [], repetitions_module._is_between
    monkeypatch.setattr(
        repetitions_module, "_is_between", lambda *rows: comparisons.append(None) or is_between(*rows)
    )
    payments = [(at, at, PAYMENT) for at in (*range(-300, 0), 1)]
    assert repetitions(*payments, (0, 0, REBUILD)) == [1]
    assert len(comparisons) < 10 * len(payments)


@pytest.mark.parametrize("entry", ["", "payment-7", "0001798103571902-0000000000000000"])
def test_accept_needs_the_whole_name(bank, database, entry):
    result = invoke("audit", "--url", bank.url, "--database", database, "--accept", entry)
    assert "--accept" in error_message(result)
