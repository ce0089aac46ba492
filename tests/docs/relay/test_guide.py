"""The queries and procedures of docs/how-to/changes.md and rebuild.md."""

import os
import re
import shlex
from collections import Counter

from shared.examples import changes_guide as guide
from shared.processes.command_line import REFUSED
from shared.relay.random_calls import RandomCalls, after
from shared.relay.rebuilds import now, state
from shared.relay.relay_steps import STREAM, changes, execute, finish, make_backup, on_both_databases, restore
from shared.servers.sql_query import query

from redislock._tools.relay.schema import account_changes

ROUNDS = 100 if os.environ.get("REDISLOCK_LONG") else 10


@on_both_databases
def test_table_explains_every_total_after_random_calls(bank, relay, database):
    calls = RandomCalls(bank)
    for _ in range(ROUNDS):
        calls.make(150)
        finish(relay)
        guide.check_table(database, bank, calls.budgets)
    rows = changes(database, "kind, account, request, action")
    requests = [(kind, account, key) for kind, account, key, action in rows if key and action != "refund"]
    assert len(requests) == len(set(requests))
    assert {action for *_, action in rows} >= {"lua", "lock", "watch", "naive", "move", "confirm", "refund"}


@on_both_databases
def test_client_without_the_stream_leaves_a_hole(bank, without_stream, relay, database):
    bank.init("ann", 100)
    without_stream.withdraw("ann", 7)
    bank.withdraw("ann", 10)
    bank.init("ann", 5)
    bank.delete("ann")
    finish(relay)
    assert guide.holes(database) == [("ann", -7)]


@on_both_databases
def test_total_is_right_after_a_cancellation(bank, relay, database):
    bank.init("ann", 100)
    bank.reserve("ann", 40, "job", hold=600)
    bank.withdraw("ann", 10)
    bank.cancel("ann", "job")
    finish(relay)
    assert changes(database, "amount, balance") == [(100, 100), (-10, None)]
    assert guide.totals(database) == {("account", "ann"): 90}
    assert guide.past_total(database, 2**60) == 90


@on_both_databases
def test_past_total_after_the_clock_has_stepped_back(raw, relay, database):
    for at, amount, balance in [(10, 100, 100), (50, -1, 99), (20, -2, ""), (30, -4, 93), (70, -8, 85)]:
        raw.xadd(STREAM, {"strategy": "lua", "at": at, "user": "ann", "amount": amount, "balance": balance})
    finish(relay)
    expected = {9: None, 10: 100, 20: 97, 60: 93, 70: 85}
    assert {at: guide.past_total(database, at) for at in expected} == expected
    assert guide.holes(database) == []


@on_both_databases
def test_queries_do_not_need_unique_ids(bank, relay, database):
    """On a cluster, other accounts have the same ids, and smaller ones for later changes."""

    def results():
        guide.create_view(database)
        views = [
            Counter(query(database, f"SELECT * FROM {view}"))
            for view in ("account_totals", "redislock_orders")
        ]
        past_totals = [guide.past_total(database, at) for at in times[::20]]
        guide.delete_old_rows(database, times[len(times) // 2])
        guide.delete_person(database)
        assert all(views)
        assert any(past_totals)
        return views, past_totals, Counter(changes(database, "digest, n, balance"))

    bank.init("ann", 100)
    for stock in map(bank.stock, ("pen", "ink")):
        stock.set(9)
        assert stock.order(2, "same")
    assert bank.refund(bank.stock("pen"), "same", idempotency_key="undo")
    RandomCalls(bank).make(400)
    finish(relay)
    times = [at for (at,) in changes(database, "at")]
    execute(database, "CREATE TABLE original AS SELECT * FROM redislock_account_changes")
    expected = results()
    columns = ", ".join(column.name for column in account_changes.c if column.name != "entry_id")
    same_ids = "CAST(1000 + rank() OVER (PARTITION BY kind, account ORDER BY entry_id) AS text)"
    execute(
        database,
        "DELETE FROM redislock_account_changes",
        f"INSERT INTO redislock_account_changes (entry_id, {columns}) "
        f"SELECT {same_ids}, {columns} FROM original",
    )
    assert results() == expected


@on_both_databases
def test_sample_rows_and_index(bank, relay, database):
    bank.init("bob", 50)
    bank.create("ann")
    bank.deposit("ann", 500, idempotency_key="payment-7")
    bank.transfer("ann", "bob", 200, idempotency_key="gift-1")
    finish(relay)
    execute(database, guide.CREATE_INDEX)
    shown = [re.findall(r"[^\s|`]+", line)[1:] for line in re.findall(r"(?m)^\| `000.*", guide.PAGE)]
    rows = changes(database, "n, account, action, amount, balance, request")[1:]
    assert shown == [[str(cell) for cell in row if cell is not None] for row in rows]


@on_both_databases
def test_existing_balances_are_recorded(bank, without_stream, relay, raw, rebuild, cli):
    without_stream.init("ann", 100)
    without_stream.init("coupon", 5, expires_at=after(3600))
    without_stream.stock("tee").set(3)
    without_stream.init("reserving", 50)
    without_stream.reserve("reserving", 20, "job", hold=600)
    expected = state(bank, ["ann", "coupon", bank.stock("tee")])
    assert "account reserving: it has a reservation" in cli("record", "--stock", "tee", code=REFUSED)
    assert state(bank, expected) == expected
    finish(relay)
    raw.flushall()
    assert rebuild(now()) == {
        "ann": "init",
        "coupon": "init",
        "tee": "init",
        "reserving": "by_hand",
    }
    assert state(bank, expected) == expected


@on_both_databases
def test_deleting_old_rows_keeps_totals_and_expiry(bank, relay, raw, database, rebuild, audit):
    bank.create("idle", 100, expires_at=after(3600))
    for _ in range(3):
        bank.withdraw("idle", 1)
    calls = RandomCalls(bank)
    calls.make(400)
    finish(relay)
    expected = state(bank, [*calls.budgets, "idle"])
    times = [at for (at,) in changes(database, "at")]
    for limit in (times[len(times) // 2], times[-1] + 1):
        guide.delete_old_rows(database, limit)
        guide.check_table(database, bank, expected)
        assert audit() == []
        assert [at for (at,) in changes(database, "at") if at >= limit] == [at for at in times if at >= limit]
    rows = changes(database, "account, balance")
    assert [balance for account, balance in rows if account == "idle"] == [None, 97]
    raw.flushall()
    assert "by_hand" not in rebuild(now()).values()
    assert state(bank, expected) == expected


@on_both_databases
def test_deleting_old_rows_after_the_clock_has_stepped_back(raw, relay, database):
    for at, amount, balance in [(5, 101, 101), (10, -1, 100), (50, -1, 99), (20, -2, 97), (30, -4, 93)]:
        raw.xadd(STREAM, {"strategy": "lua", "at": at, "user": "ann", "amount": amount, "balance": balance})
    finish(relay)
    guide.delete_old_rows(database, 40)
    assert guide.holes(database) == []
    assert changes(database, "at") == [(10,), (50,), (20,), (30,)]


def test_command_of_the_rebuild(bank, relay, running, raw, database, cli):
    bank.init("ann", 100)
    finish(relay)
    raw.flushall()
    _, *arguments = shlex.split(guide.REBUILD.strip().splitlines()[-1])
    with running(relay):
        cli(*arguments, "--database", database, "--before", now(), "--write")
    assert bank.balance("ann") == 100


def test_deleting_a_person_keeps_a_stock_of_the_same_name(bank, relay, database):
    bank.init("ann", 100)
    bank.stock("ann").set(3)
    finish(relay)
    guide.delete_person(database)
    assert guide.totals(database) == {("stock", "ann"): 3}


def test_deletion_of_a_person_is_repeated_after_a_restore(bank, relay, raw, database, rebuild, audit):
    def delete_ann():
        assert bank.delete("ann")
        finish(relay)
        guide.delete_person(database)

    bank.init("ann", 100)
    bank.init("bob", 50)
    finish(relay)
    backup = make_backup(raw)
    delete_ann()
    before_loss = now()
    restore(raw, backup)
    assert rebuild(before_loss) == {}
    assert audit() == [("only_in_redis", "ann", 100, None)]
    delete_ann()
    assert audit() == []
    assert raw.keys("*ann*") == []


def test_retired_stream_is_no_longer_used(bank, relay, raw, cli):
    bank.init("ann", 100)
    assert relay.drain(30)
    assert "up to date" in cli("health")
    [command] = re.findall(r"`redis-cli (DEL .*?)`", guide.PAGE)
    raw.execute_command(*command.split())
    cli("deposit", "ann", 1)
    assert raw.keys(f"{STREAM}*") == []
    assert "relay" not in cli("health")
