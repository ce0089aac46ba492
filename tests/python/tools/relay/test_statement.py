"""The view `redislock_statement`."""

import os
import re

from shared.examples import changes_guide as guide
from shared.relay.random_calls import RandomCalls, after
from shared.relay.relay_steps import STREAM, changes, execute, finish, on_both_databases
from shared.servers.sql_query import query
from shared.suite.matrix import choose_seed

from redislock._tools.relay.totals import Row, State

ROUNDS = 100 if os.environ.get("REDISLOCK_LONG") else 10


def statement(database, account, columns="action, change, total"):
    return query(
        database, f"SELECT {columns} FROM redislock_statement WHERE account = '{account}' ORDER BY entry_id"
    )


@on_both_databases
def test_statement_of_an_account(bank, relay, database):
    bank.init("bob", 0)
    bank.create("ann", 100)
    bank.deposit("ann", 50, idempotency_key="card-1", memo="welcome")
    bank.reserve("ann", 40, "job", hold=600)
    bank.withdraw("ann", 10, idempotency_key="order-1")
    bank.confirm("ann", "job", 30)
    bank.refund("ann", "order-1", idempotency_key="undo")
    bank.transfer("ann", "bob", 20)
    bank.change("ann", lambda _: 5)
    bank.expire("ann", after(3600))
    bank.expire("ann", None)
    bank.init("ann", 70)
    bank.delete("ann")
    bank.init("ann", 8)
    bank.expire("ann", after(-1))
    bank.init("ann", 3)
    finish(relay)
    assert statement(database, "ann") == [
        ("opened", 100, 100),
        ("deposit", 50, 150),
        ("charge", -10, 140),
        ("charge", -30, 110),
        ("refund", 10, 120),
        ("transfer", -20, 100),
        ("deposit", 5, 105),
        ("expiry set", 0, 105),
        ("balance recorded", 0, 105),
        ("balance set", -35, 70),
        ("deleted", -70, 0),
        ("balance set", 8, 8),
        ("expiry set", 0, 8),
        ("balance set", 3, 3),
    ]
    entry_id, at = changes(database, "entry_id, at")[2]
    deposit = (STREAM, "account", "ann", entry_id, at, "deposit", 50, 150, "card-1", "welcome")
    assert statement(database, "ann", "*")[1] == deposit


@on_both_databases
def test_statement_of_a_stock(bank, relay, database):
    tee = bank.stock("tee")
    tee.set(10)
    tee.order(2, "web-1")
    bank.move({tee: -1})
    tee.add(5, "truck")
    tee.add(-1, "lost")
    finish(relay)
    assert statement(database, "tee") == [
        ("balance set", 10, 10),
        ("order", -2, 8),
        ("order", -1, 7),
        ("delivery", 5, 12),
        ("correction", -1, 11),
    ]


@on_both_databases
def test_unknown_total_is_null(bank, without_stream, relay, database):
    without_stream.init("ann", 100)
    bank.reserve("ann", 40, "job", hold=600)
    bank.withdraw("ann", 10)
    bank.init("ann", 5)
    finish(relay)
    assert statement(database, "ann") == [("charge", -10, None), ("balance set", None, 5)]


@on_both_databases
def test_rows_of_other_streams_do_not_count(bank, relay, database):
    bank.init("ann", 100)
    finish(relay)
    execute(database, "UPDATE redislock_account_changes SET stream = 'other:changes'")
    bank.init("ann", 30)
    finish(relay)
    assert statement(database, "ann", "change") == [(100,), (30,)]


def replay(database):
    """Yield the name, id, change and total of each row, by the rules of the audit."""
    states = {}
    for row in map(Row._make, changes(database, ", ".join(Row._fields))):
        before = states.get(row.name, State())
        state = states[row.name] = before.after(row)
        previous = 0 if before.has_ended(row.at) else before.total
        change = row.amount
        if row.replaces_total:
            change = None if previous is None else row.amount - previous
        yield *row.name, row.entry_id, change, state.total


@on_both_databases
def test_statement_agrees_with_redis_and_the_audit_after_random_calls(bank, relay, database, audit):
    def compare():
        rows = query(
            database,
            "SELECT kind, account, entry_id, change, total FROM redislock_statement ORDER BY entry_id",
        )
        assert sorted(rows) == sorted(replay(database))
        totals = {(kind, account): total for kind, account, *_, total in rows}
        for budget in calls.budgets:
            name = ("account", budget) if isinstance(budget, str) else ("stock", budget.name)
            if (total := guide.total_on_redis(bank, budget)) is not None:
                assert totals[name] == total

    calls = RandomCalls(bank, choose_seed())
    for budget in calls.budgets:
        bank.create(budget, 200)
    for _ in range(ROUNDS):
        calls.make(100)
        finish(relay)
        compare()
    assert audit() == []
    times = changes(database, "at")
    guide.delete_old_rows(database, times[len(times) // 2][0])
    compare()


@on_both_databases
def test_query_for_one_account_uses_the_index(relay, database):
    execute(
        database,
        "WITH RECURSIVE numbers(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM numbers WHERE i < 5000) "
        "INSERT INTO redislock_account_changes (stream, entry_id, digest, n, kind, account) "
        f"SELECT '{STREAM}', CAST(i AS text), '', 0, 'account', 'user-' || i FROM numbers",
        guide.CREATE_INDEX,
        "ANALYZE",
    )
    explain = "EXPLAIN QUERY PLAN" if database.startswith("sqlite:") else "EXPLAIN"
    for others in ("", f"AND kind = 'account' AND stream = '{STREAM}' AND time > 0"):
        select = f"SELECT * FROM redislock_statement WHERE account = 'user-7' {others} ORDER BY entry_id"
        plan = str(query(database, f"{explain} {select}"))
        assert re.search(r"redislock_changes_by_account.*(account=\?|Index Cond: \(account =)", plan)
        assert not re.search("(Seq Scan on|SCAN) redislock_account_changes", plan)
