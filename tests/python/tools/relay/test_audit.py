"""`redislock audit` finds where Redis and the table of changes disagree, and gives no false alarm."""

import contextlib
import json
import os
import re
import shlex
import threading
import time
from datetime import UTC, datetime

import pytest
import redis
from shared.examples import changes_guide as guide
from shared.examples.acl_rules import documented_rule
from shared.processes.command_line import FAULT, OK, REFUSED, USAGE, invoke
from shared.relay.random_calls import RandomCalls, after
from shared.relay.relay_steps import (
    before_next,
    before_next_call,
    execute,
    finish,
    make_backup,
    on_both_databases,
    on_postgres,
    restore,
)
from shared.suite.matrix import LONG
from shared.timing.waiting import in_background, wait_until

import redislock
from redislock._tools.relay.audit import Audit
from redislock._tools.servers.sentinel import TemporarySentinel

# Each audit reads the whole table, which grows meanwhile. So a long run repeats the test with new tables.
AUDITS = 5
SEEDS = range(1, 21) if LONG else [1]


def report_of(url, database, *arguments, code=OK):
    return json.loads(
        invoke("audit", "--database", database, "--url", url, "--json", *arguments, code=code).stdout
    )


@contextlib.contextmanager
def repeating(*actions):
    """Call each action again and again in a thread of its own."""
    stop = threading.Event()

    def repeat(action):
        while not stop.is_set():
            action()

    jobs = [in_background(lambda action=action: repeat(action)) for action in actions]
    try:
        yield
    finally:
        stop.set()
        for job in jobs:
            job.result()


# ---- No false alarms


@on_both_databases
@pytest.mark.parametrize("seed", SEEDS)
def test_no_alarm_during_random_calls_with_a_slow_relay(own_server, bank, relay, database, monkeypatch, seed):
    """The second comparison would hide most mistakes of the first, so the first one must find nothing."""
    compare, found = Audit._compare, []
    monkeypatch.setattr(Audit, "_compare", lambda *arguments: found.extend(compare(*arguments)) or [])
    calls = RandomCalls(bank, seed)
    calls.make(50)
    for budget in calls.budgets:  # with some seeds, these calls have not created all of them
        bank.create(budget, 200)

    def open_short_lived_account():
        bank.create(f"coupon-{time.monotonic_ns() % 5}", 10, expires_at=after(0.005))
        time.sleep(0.001)

    def copy_slowly():
        relay.step()
        time.sleep(0.05)

    with repeating(lambda: calls.make(1), open_short_lived_account, copy_slowly):
        reports = [report_of(own_server.url, database) for _ in range(AUDITS)]
    assert found == []
    assert all(report["compared"] >= len(calls.budgets) and not report["not_compared"] for report in reports)


@pytest.mark.ci
@on_both_databases
def test_no_alarm_through_a_failover(make_relay, running, database, monkeypatch):
    """The audit reads a payment that the failover undoes."""
    with (
        TemporarySentinel(replicas=2) as group,
        redislock.Client(group.url + "?acks=1&acks_timeout=30", change_stream=True, timeout=60) as client,
        running(make_relay(group.url + "?acks=1&acks_timeout=0.1")),
    ):
        client.init("ann", 100, acks=2)
        wait_until(lambda: report_of(group.url, database, code=None)["compared"])

        def pay_without_replicas():
            with redis.Redis(unix_socket_path=str(group.master.socket)) as raw:
                raw.execute_command("ACL", "SETUSER", "default", "-psync", "-sync")
                raw.client_kill_filter(_type="replica")
            assert client.withdraw("ann", 30, acks=0)
            before_next(monkeypatch, Audit, "_wait_for_relay", group.master.kill)

        before_next(monkeypatch, Audit, "_read_accounts", pay_without_replicas)
        assert report_of(group.url, database, "--timeout", "0.5", "--wait", "60")["compared"] == 1
        assert client.balance("ann") == 100


@on_both_databases
def test_each_audit_checks_only_its_prefix(own_server, ann_has_100, make_relay, database):
    with redislock.Client(own_server.url, prefix="redislock:eu", change_stream=True) as eu:
        eu.init("ann", 50)
        eu.init("cid", 5)
    finish(make_relay())
    finish(make_relay(prefix="redislock:eu"))
    assert report_of(own_server.url, database)["compared"] == 1
    assert report_of(own_server.url, database, "--prefix", "redislock:eu")["compared"] == 2


def test_existing_keys(own_server, raw, audit):
    with redislock.Client(own_server.url, change_stream=True, balance_key="balance:{user}") as client:
        client.init("ann", 100)
    assert audit("--balance-key", "balance:{user}") == []
    raw.set("balance:ann", 90)
    assert audit("--balance-key", "balance:{user}") == [("total", "ann", 90, 100)]


def test_account_that_expires_or_changes_while_it_is_read(bank, audit, monkeypatch):
    bank.init("ann", 100)
    bank.init("bob", 100)

    def change():
        bank.expire("ann", after(0.01))
        bank.withdraw("bob", 1)
        wait_until(lambda: bank.balance("ann") is None)

    before_next_call(monkeypatch, "reservations", change)
    assert audit() == []


# ---- Differences


@on_both_databases
def test_flushall_is_found(bank, relay, raw, audit, cli, database):
    bank.init("ann", 500)
    bank.init("bob", 7)
    bank.stock("show").set(0)
    finish(relay)
    assert audit() == []
    raw.flushall()
    assert [problem for problem, *_ in audit()] == ["only_in_table"] * 3
    bank.create("ann")
    bank.deposit("ann", 20)
    bank.stock("show").create(10)
    assert audit() == [
        ("opened_again", "ann", 0, 500),
        ("only_in_table", "bob", None, 7),
        ("opened_again", "show", 10, 0),
    ]
    assert "stock show: opened again with 10 at " in cli("audit", "--database", database, code=REFUSED)


@on_both_databases
def test_old_backup_is_found(bank, relay, raw, audit):
    """The backup also has an older position of the stream, at which its totals were right."""
    bank.init("ann", 100)
    bank.init("bob", 5)
    backup = make_backup(raw)
    bank.deposit("ann", 500)
    bank.delete("bob")
    finish(relay)
    restore(raw, backup)
    assert audit() == [("total", "ann", 100, 600), ("only_in_redis", "bob", 5, None)]
    bank.deposit("ann", 20)
    assert audit() == [("hole", "ann", 120, 620), ("only_in_redis", "bob", 5, None)]


def test_new_expiry_of_an_account_that_a_backup_has_brought_back(bank, relay, raw, audit):
    bank.init("ann", 500)
    backup = make_backup(raw)
    bank.expire("ann", after(-60))
    finish(relay)
    restore(raw, backup)
    bank.expire("ann", None)
    assert audit() == [("hole", "ann", 500, 0)]


@on_both_databases
def test_changes_without_the_stream_are_found(bank, without_stream, raw, audit):
    for name in ("ann", "bob", "cid"):
        bank.init(name, 100)
    bank.reserve("ann", 40, "job", hold=600)
    without_stream.deposit("ann", 3)
    without_stream.delete("bob")
    raw.set(bank.keys("cid")["balance"], "much")
    without_stream.init("dan", 9)
    assert audit() == [
        ("total", "ann", 103, 100),
        ("only_in_table", "bob", None, 100),
        ("unreadable", "cid", None, 100),
        ("only_in_redis", "dan", 9, None),
    ]


def test_lost_account_is_found_if_the_relay_is_behind(
    bank, without_stream, relay, cli, database, monkeypatch
):
    bank.init("ann", 100)
    without_stream.delete("ann")
    before_next(monkeypatch, Audit, "_wait_for_relay", lambda: finish(relay))
    assert "account ann: Redis does not have it" in cli("audit", "--database", database, code=REFUSED)


def test_difference_is_found_while_the_account_is_busy(bank, without_stream, audit):
    bank.init("ann", 10**9)
    bank.reserve("ann", 1, "job", hold=600)  # so that no row has a balance, and shows a hole
    without_stream.deposit("ann", 1)
    with repeating(lambda: bank.withdraw("ann", 3)):
        [(problem, _, on_redis, in_table)] = audit()
    assert (problem, (on_redis - in_table) % 3) == ("total", 1)


@pytest.mark.parametrize("decide", [lambda bank: bank.init("ann", 1), lambda bank: bank.delete("ann")])
def test_holes_count_until_init_or_delete(bank, without_stream, audit, decide):
    bank.init("ann", 100)
    without_stream.withdraw("ann", 7)
    bank.withdraw("ann", 10)
    without_stream.delete("ann")
    time.sleep(0.002)
    between = datetime.now(UTC)
    bank.create("ann", 5)
    assert audit() == [("hole", "ann", 83, 90), ("opened_again", "ann", 5, 83)]
    assert audit("--since", between.isoformat()) == [("opened_again", "ann", 5, 83)]
    assert audit("--since", "2999-01-01") == []
    decide(bank)
    assert audit() == []


def test_accounts_that_cannot_be_compared_are_listed(own_server, bank, without_stream, relay, database, cli):
    without_stream.init("old", 100)
    without_stream.reserve("old", 1, "job", hold=600)
    bank.withdraw("old", 1)
    for name, count in (("busy", 999), ("busier", 1000)):
        bank.init(name, 2000)
        for number in range(count):
            bank.reserve(name, 1, number, hold=600)
    finish(relay)
    report = report_of(own_server.url, database)
    assert {each["account"] for each in report["not_compared"]} == {"old", "busier"}
    assert report["compared"] == 1
    assert "account old: not compared" in cli("audit", "--database", database)


# ---- When the audit is not possible


def test_audit_needs_a_relay(ann_has_100, relay, database, cli):
    assert "no relay" in cli("audit", "--database", database, "--wait", "0.1", code=FAULT)


def test_audit_needs_the_stream(ann_has_100, relay, database, cli):
    finish(relay)
    assert "--prefix" in cli("audit", "--database", database, "--prefix", "other", code=FAULT)


@on_both_databases
def test_audit_creates_no_table(database, cli):
    for _ in range(2):
        assert re.search("has no table|is not available", cli("audit", "--database", database, code=FAULT))
    assert not os.path.exists(database.removeprefix("sqlite:///"))  # noqa: PTH110


@on_postgres
def test_audit_does_not_wait_for_ever_for_a_locked_table(ann_has_100, relay, database, cli):
    finish(relay)
    with pytest.importorskip("psycopg").connect(database) as other:
        other.execute("LOCK TABLE redislock_account_changes")
        assert "holds a lock" in cli("audit", "--database", database, "--timeout", "2", code=FAULT)


def test_audit_refuses_a_replica(start_server, make_relay, database):
    server = start_server(port=0)
    with redislock.Client(server.url, change_stream=True) as client, redis.Redis(port=server.port) as raw:
        client.init("ann", 100)
        finish(make_relay(server.url))
        raw.replicaof("127.0.0.1", 1)
    assert "replica" in invoke("audit", "--database", database, "--url", server.url, code=FAULT).stderr


def test_unreachable_server_is_reported_at_once(database):
    url = "redis://:s3same@127.0.0.1:1"
    result = invoke(
        "audit", "--database", database, "--url", url, "--wait", "600", "--timeout", "0.2", code=FAULT
    )
    assert "s3same" not in result.output


@pytest.mark.parametrize(
    ("arguments", "name"),
    [
        ("", "--database"),
        ("--database mysql://ann:s3same@db", "--database"),
        ("--database sqlite:///a.db --since yesterday", "--since"),
        ("--database sqlite:///a.db --url memory://", "--url"),
    ],
)
def test_invalid_option(cli, arguments, name):
    output = cli("audit", *arguments.split(), code=USAGE)
    assert name in output
    assert "s3same" not in output


# ---- The guide


@pytest.mark.ci
def test_documented_user_can_only_read(own_server, bank, relay, raw, database):
    raw.execute_command("ACL", "SETUSER", "audit", *documented_rule("audit", "production.md"))
    bank.init("ann", 2000)
    for number in range(1100):  # more than one call returns
        bank.reserve("ann", 1, number, hold=1)
    bank.reserve("ann", 40, "open", hold=600)
    redislock.Client(own_server.url).init("bob", 1)
    finish(relay)
    wait_until(lambda: raw.zcount(bank.keys("ann")["reservations"], time.time() * 1000, "+inf") == 1)
    data = make_backup(raw)
    url = own_server.url.replace("://", "://audit:audit-password@")
    report = report_of(url, database, code=REFUSED)
    assert (report["compared"], [each["account"] for each in report["differences"]]) == (2, ["bob"])
    assert make_backup(raw) == data
    raw.execute_command("ACL", "SETUSER", "audit", "-xinfo")
    invoke("audit", "--database", database, "--url", url, code=FAULT)


@on_postgres
def test_database_user_needs_only_select(own_server, ann_has_100, relay, database, user):
    finish(relay)
    role = user.replace("-", "_")
    execute(database, f"CREATE ROLE {role} LOGIN", f"GRANT SELECT ON redislock_account_changes TO {role}")
    url = f"{database}{'&' if '?' in database else '?'}user={role}"
    assert report_of(own_server.url, url)["compared"] == 1


def test_output_of_the_guide(own_server, bank, relay, raw, database):
    bank.init("ann", 300)
    bank.init("bob", 250)
    finish(relay)
    raw.flushall()
    bank.create("ann")
    finish(relay)
    _, *command, _ = shlex.split(guide.AUDIT.splitlines()[1])
    output = invoke(*command, database, REDISLOCK_URL=own_server.url, code=REFUSED).stdout
    assert re.sub(r"\d{4}-\S+Z", "", output) in re.sub(r"\d{4}-\S+Z", "", guide.PAGE)


def test_key_that_is_not_utf8_is_not_compared(own_server, raw, relay, cli, database):
    with redislock.Client(own_server.url, balance_key="wallet:{user}", change_stream=True) as client:
        client.init("real \\xfe", 1)
    finish(relay)
    raw.set(b"wallet:j\xf6rg", 100)
    report = json.loads(cli("audit", "--database", database, "--balance-key", "wallet:{user}", "--json"))
    assert report["compared"] == 1
    [found] = report["not_compared"]
    assert found["account"] == "j\\xf6rg"
    assert "UTF-8" in found["reason"]
