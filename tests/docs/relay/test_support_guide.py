"""The commands, queries and functions of docs/how-to/support.md."""

import asyncio
import csv
import io
import re
import shlex
from datetime import UTC, datetime

import pytest
from shared.examples import changes_guide as guide
from shared.examples.procedures import blocks
from shared.processes.command_line import REFUSED
from shared.relay.rebuilds import now
from shared.relay.relay_steps import STREAM, changes, finish, on_both_databases
from shared.servers.sql_query import query

import redislock.asyncio

LOOK_UP, CORRECT = (
    [shlex.split(line, comments=True)[1:] for line in block.splitlines()]
    for block in blocks(guide.SUPPORT, "sh")
)


def call(name, url, *arguments):
    async def run():
        async with redislock.asyncio.Client(url, timeout=30) as client:
            return await guide.function(name)(client, *arguments)

    return asyncio.run(run())


@on_both_databases
def test_corrections_count_once_and_appear_in_the_statement(bank, cli, relay, database):
    bank.create("ann", 1000)
    bank.withdraw("ann", 300, idempotency_key="order-17")
    balance, history, _ = [cli(*command) for command in LOOK_UP]
    assert "700" in balance
    assert "order-17" in history
    for command in CORRECT * 2:
        cli(*command)
    finish(relay)
    shown = re.findall(r"(?m)^\| \d{13} \|(.*)\|$", guide.SUPPORT)
    assert [[cell.strip() for cell in line.split("|")] for line in shown] == [
        [str(cell or "") for cell in row[1:]] for row in query(database, guide.STATEMENT)
    ]


def add_row(raw, at, user, action, amount, balance, memo="", **more):
    entry = {"strategy": action, "at": at, "memo": memo, "user": user, "amount": amount, "balance": balance}
    raw.xadd(STREAM, entry | more)


@on_both_databases
def test_statement_omits_own_memos_and_repeated_recordings(
    bank, without_stream, cli, raw, relay, database, rebuild
):
    without_stream.init("ann", 100)
    cli("record")
    cli("record")
    bank.withdraw("ann", 30, memo="lunch")
    cli("record")
    without_stream.deposit("ann", 5)
    cli("record")
    finish(relay)
    raw.flushall()
    rebuild(now())
    assert [row[1:] for row in query(database, guide.STATEMENT)] == [
        ("balance recorded", 0, 100, None, None),
        ("charge", -30, 70, None, "lunch"),
        ("balance recorded", 0, 75, None, None),
        ("balance set", 0, 75, None, None),
    ]


@on_both_databases
def test_statement_omits_repeated_recordings_of_an_account_that_expires(raw, relay, database):
    for at, balance in [(1, ""), (2, 100), (3, 100), (4, "")]:
        add_row(raw, at, "ann", "expire", 0, balance, "redislock:record:balance:{user}", expires_at=50)
    add_row(raw, 5, "ann", "expire", 0, 100, expires_at=90)
    finish(relay)
    assert [(row[0], row[-1]) for row in query(database, guide.STATEMENT)] == [(2, None), (5, None)]


@on_both_databases
def test_month_is_closed_for_all_accounts(raw, relay, database):
    opens, closes = (
        round(datetime(*day, tzinfo=UTC).timestamp() * 1000) for day in [(2026, 12, 1), (2027, 1, 1)]
    )
    add_row(raw, opens - 9, "ann", "create", 100, 100)
    add_row(raw, opens - 1, "ann", "lua", -10, "")  # during a reservation
    add_row(raw, opens, "ann", "lua", -20, 70)
    add_row(raw, closes - 1, "ann", "deposit", 5, "")
    add_row(raw, closes, "ann", "lua", -1, 74)
    add_row(raw, opens, "ann", "init", 9, 9, kind="stock")
    for user in ("deleted", "idle", "set"):
        add_row(raw, opens - 9, user, "create", 40, 40)
    add_row(raw, opens + 1, "deleted", "delete", 0, 0)
    add_row(raw, opens + 1, "set", "init", 15, 15)
    add_row(raw, opens - 9, "expired", "create", 30, 30, expires_at=opens + 5)
    add_row(raw, opens + 1, "expired", "lua", -12, 18)
    add_row(raw, opens - 9, "expired earlier", "create", 30, 30, expires_at=opens - 5)
    add_row(raw, opens + 1, "new", "create", 8, 8)
    add_row(raw, opens + 1, "recorded", "expire", 0, 60)
    add_row(raw, closes, "later", "create", 3, 3)
    finish(relay)
    assert query(database, guide.CLOSE_MONTH) == [
        ("ann", 90, -15, 0, 75),
        ("deleted", 40, -40, 0, 0),
        ("expired", 30, -12, -18, 0),
        ("expired earlier", 0, 0, 0, 0),
        ("idle", 40, 0, 0, 40),
        ("new", 0, 8, 0, 8),
        ("recorded", 0, 0, 60, 60),
        ("set", 40, -25, 0, 15),
    ]
    [last_line] = re.findall(r"`(SELECT sum.*?)`", guide.SUPPORT)
    in_one_line = "\n".join([*guide.CLOSE_MONTH.splitlines()[:-1], last_line])
    assert query(database, in_one_line) == [(240, -84, 42, 198)]


def test_correction_can_leave_a_debt(bank, cli):
    bank.create("ann", 0)
    cli(*CORRECT[-1], code=REFUSED)
    cli(*CORRECT[-1], "--idempotency-key", "new", "--floor", "-200")
    assert bank.balance("ann") == -200


def test_export(bank, raw):
    expected = {f"user, {number}": [str(number), "0"] for number in range(450)}
    raw.mset({bank.keys(user)["balance"]: balance for user, (balance, _) in expected.items()})
    bank.reserve("user, 9", 4, "job", hold=600)
    call("export_balances", bank.url, file := io.StringIO())
    _, *rows = csv.reader(io.StringIO(file.getvalue()))
    assert {user: values for user, *values in rows} == expected | {"user, 9": ["5", "4"]}


def test_export_writes_no_formula(bank):
    names = ["=1+1", "@SUM(A1)", "+1", "-1+1", "\t=1", " =1", "'=1"]
    for name in [*names, "a;=1"]:
        bank.create(name, -5)
    call("export_balances", bank.url, file := io.StringIO())
    _, *lines = file.getvalue().splitlines()
    assert set(lines) == {f'"\'{name}",-5,0' for name in names} | {'"a;=1",-5,0'}


def test_as_text_accepts_the_missing_memo_of_a_row():
    assert list(map(guide.function("as_text"), [None, "", "=1"])) == [None, "", "'=1"]


@on_both_databases
def test_campaign_is_completed_after_a_rebuild(bank, raw, relay, database, rebuild):
    users, url = ["ann", "bob", "cat"], f"{bank.url}?change_stream=yes"
    for user in users:
        bank.create(user)
    bank.deposit("cat", 1, idempotency_key="winter")
    call("give_credits", url, users[:2], 50, "spring")
    finish(relay)
    raw.flushall()
    rebuild(now())
    [with_row] = re.findall(r"`give_credits`.*`(SELECT .*?)`", guide.REBUILDING)
    paid = {user for (user,) in query(database, with_row)}
    assert call("give_credits", url, [user for user in users if user not in paid], 50, "spring") == {}
    assert [bank.balance(user) for user in users] == [50, 50, 51]


def test_credits_are_given_once(bank, raw):
    users = [f"user-{number}" for number in range(450)]
    keys = [bank.keys(user)["balance"] for user in users]
    raw.mset(dict.fromkeys(keys[1:], 0))
    assert call("give_credits", bank.url, users[:300], 50, "spring") == {users[0]: "missing"}
    bank.create(users[0])
    assert call("give_credits", bank.url, users, 50, "spring") == {}
    assert set(raw.mget(keys)) == {"50"}


@pytest.fixture
def deleted_ann(bank, relay):
    bank.init("ann", 100)
    bank.create("bob", 0)
    bank.stock("tee").set(5)
    bank.transfer("ann", "bob", 30, idempotency_key="gift-1", memo="from Ann Lee")
    bank.stock("tee").order(1, "order-1", user="ann", memo="to Ann Lee")
    bank.deposit("bob", 1, memo="for Bob")
    bank.delete("ann")
    finish(relay)


def test_what_remains_in_redis(deleted_ann, bank, raw):
    texts = {key: raw.get(key) for key in raw.scan_iter(_type="string")}
    remaining = [key for key, text in texts.items() if re.search(r"\bann\b", f"{key} {text}")]
    assert len(remaining) == 3  # the stored results of Ann, Bob and the stock
    assert all("Ann%20Lee" in texts[key] and 0 < raw.ttl(key) <= 86_400 for key in remaining)
    assert "from Ann Lee" in [entry.memo for entry in bank.history("bob")]


@on_both_databases
def test_anonymized_rows_keep_all_sums(deleted_ann, database, audit, rebuild):
    amounts = changes(database, "amount, balance")
    guide.anonymize(database)
    assert not re.search(r"(?i)\bann\b", str(changes(database, "*")))
    assert ("for Bob",) in changes(database, "memo")
    assert changes(database, "amount, balance") == amounts
    assert audit() == []
    assert rebuild(now()) == {}
    guide.delete_person(database)
    assert set(changes(database, "account")) == {("bob",), ("tee",)}
    assert audit() == []
