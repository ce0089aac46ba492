"""The commands, queries and functions of docs/how-to/support.md."""

import asyncio
import csv
import io
import re
import shlex

import pytest
from shared.examples import changes_guide as guide
from shared.examples.procedures import blocks
from shared.processes.command_line import REFUSED
from shared.relay.rebuilds import now
from shared.relay.relay_steps import changes, finish, on_both_databases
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
