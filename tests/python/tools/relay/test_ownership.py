"""A stream belongs to one database. A relay with another one copies nothing; the right one never stops."""

import contextlib
import json
import shutil
import threading

import pytest
from redis.crc import key_slot
from shared.cluster.server_changes import pause, resume
from shared.examples.acl_rules import documented_rule
from shared.processes.command_line import FAULT, OK, REFUSED, USAGE, invoke
from shared.relay.relay_steps import (
    STREAM,
    add_role,
    before_next,
    changes,
    execute,
    finish,
    on_both_databases,
    on_postgres,
)
from shared.servers.sql_query import query
from shared.timing.waiting import in_background, wait_until

import redislock
from redislock._tools.relay.relay import Relay
from redislock._tools.servers.cluster import TemporaryCluster

OWNER = f"{STREAM}:database"


@pytest.fixture
def other(tmp_path):
    return f"sqlite:///{tmp_path}/other.db"


def id_of(database):
    [(found,)] = query(database, "SELECT id FROM redislock_database")
    return found


def is_refused(relay):
    return not relay.drain(0) and "belongs to another database" in relay.error


@on_both_databases
def test_relay_with_another_database_copies_nothing_and_health_says_why(
    bank, relay, make_relay, running, cli, database, other
):
    finish(relay)
    with running(make_relay(database=other)):
        wait_until(lambda: "belongs to another database" in cli("health"))  # although the stream is empty
        with running(relay):
            for number in range(300):
                bank.init("ann", number)
            wait_until(lambda: len(changes(database, "amount")) == 300)
        wait_until(lambda: "other.db" in cli("health"))
        cli("health", "--strict", code=REFUSED)
        [problem] = json.loads(cli("health", "--json"))["relay"]["problems"]
    assert "--claim-stream" in problem
    assert changes(other, "amount") == []


def test_flag_gives_the_stream_to_a_database_and_exits(bank, relay, make_relay, cli, raw, database, other):
    finish(relay)
    bank.init("ann", 100)
    assert "another database" in cli("relay", "--once", "--timeout", "1", "--database", other, code=FAULT)
    waiting = make_relay(database=other)
    assert is_refused(waiting)
    cli("relay", "--claim-stream", "--once", "--database", other, code=USAGE)
    assert raw.hget(OWNER, "id") == id_of(database)

    assert "now belongs to" in cli("relay", "--claim-stream", "--database", other)
    assert raw.xlen(STREAM) == 1
    assert is_refused(relay)
    raw.delete(OWNER)
    assert is_refused(relay)
    cli("relay", "--claim-stream", "--database", other)
    finish(waiting)
    assert (changes(database, "amount"), changes(other, "amount")) == ([], [(100,)])


def test_claim_for_a_database_without_rows_warns(ann_has_100, relay, own_server, raw, database, other):
    def claim(url):
        return invoke("relay", "--claim-stream", "--url", own_server.url, "--database", url, code=OK).stderr

    assert claim(database) == ""  # no database has the stream
    assert claim(database) == ""  # this one has it
    finish(relay)
    warning = claim(other)
    assert other in warning
    assert "go back" in warning
    assert raw.hget(OWNER, "id") == id_of(other)
    assert claim(database) == ""  # it has rows
    assert raw.hget(OWNER, "id") == id_of(database)


@on_postgres
def test_claim_needs_no_right_to_read_the_rows(relay, make_relay, cli, raw, database, other, user):
    finish(relay)
    limited = add_role(database, user)
    execute(database, f'GRANT SELECT ON redislock_database TO "{user}"')
    make_relay(database=other).ownership.claim()
    assert "go back" in cli("relay", "--claim-stream", "--database", limited)
    assert raw.hget(OWNER, "id") == id_of(database)


def test_entry_that_is_newer_than_a_claim_is_not_taken(bank, relay, make_relay, raw, other, monkeypatch):
    def claim_and_pay():
        make_relay(database=other).ownership.claim()
        raw.delete(STREAM)
        bank.deposit("ann", 1)

    bank.init("ann", 100)
    before_next(monkeypatch, relay.stream, "read", claim_and_pay)
    assert is_refused(relay)
    assert raw.xlen(STREAM) == 1


@on_both_databases
def test_existing_stream_and_table_get_an_id_on_a_full_server(
    relay, make_relay, own_server, raw, database, ann_has_100, caplog
):
    raw.execute_command("ACL", "SETUSER", "relay", *documented_rule("relay", "production.md"))
    raw.config_set("maxmemory", 1)
    finish(make_relay(own_server.url.replace("://", "://relay:relay-password@")))
    assert (raw.hget(OWNER, "id"), raw.pttl(OWNER)) == (id_of(database), -1)
    assert (changes(database, "amount"), caplog.messages) == ([(100,)], [])


@on_both_databases
def test_relays_that_start_together_agree(make_relay, raw, database, ann_has_100, caplog):
    relays = [make_relay() for _ in range(4)]
    start = threading.Barrier(len(relays))

    def run(relay):
        start.wait(30)
        return relay.drain(30)

    assert all(job.result(60) for job in [in_background(lambda each=each: run(each)) for each in relays])
    assert (raw.hget(OWNER, "id"), caplog.messages) == (id_of(database), [])


def test_only_one_of_two_databases_gets_a_new_stream(relay, make_relay, other, monkeypatch):
    before_next(monkeypatch, relay.stream, "offer_owner", lambda: finish(make_relay(database=other)))
    assert is_refused(relay)


def test_lost_id_is_set_again_but_not_by_a_refused_relay(bank, relay, make_relay, raw, database, other):
    finish(relay)
    wrong = make_relay(database=other)
    assert is_refused(wrong)
    raw.flushall()
    bank.init("ann", 100)
    assert is_refused(wrong)
    assert not raw.exists(OWNER)
    finish(relay)
    assert (raw.hget(OWNER, "id"), changes(database, "amount")) == (id_of(database), [(100,)])
    raw.flushall()
    wait_until(lambda: relay.step() or raw.exists(OWNER))  # also while the stream is empty


def test_database_that_is_replaced_under_a_running_relay_is_another_one(bank, relay, raw, tmp_path):
    finish(relay)
    for file in tmp_path.glob("bank.db*"):
        file.unlink()
    bank.init("ann", 100)
    wait_until(lambda: is_refused(relay))
    assert raw.xlen(STREAM) == 1


def test_copy_of_a_database_has_its_id(bank, relay, make_relay, database, other):
    finish(relay)
    relay.database.close()
    shutil.copy(database.removeprefix("sqlite:///"), other.removeprefix("sqlite:///"))
    bank.init("ann", 100)
    finish(make_relay(database=other))
    assert changes(other, "amount") == [(100,)]


@on_postgres
def test_id_is_in_the_schema_of_the_table(bank, relay, make_relay, database):
    def with_path(path):
        return make_relay(database=f"{database}&options=-csearch_path%3D{path}")

    execute(database, "CREATE SCHEMA tenant")
    finish(with_path("tenant,public"))  # finds the table in `public`
    bank.init("ann", 100)
    finish(relay)
    assert is_refused(with_path("tenant"))


@on_postgres
@pytest.mark.parametrize("has_id", [False, True])
def test_relay_that_cannot_create_or_read_the_id_copies_and_warns(
    bank, relay, make_relay, database, user, other, has_id, caplog, monkeypatch
):
    execute(database, "REVOKE CREATE ON SCHEMA public FROM PUBLIC")
    if has_id:
        finish(relay)
    monkeypatch.setattr("redislock._tools.relay.ownership._DATABASE_RETRY_INTERVAL", 0)
    limited = make_relay(database=add_role(database, user))
    bank.init("ann", 100)
    finish(limited)
    assert changes(database, "amount") == [(100,)]
    [warning] = caplog.messages
    assert "redislock_database" in warning
    assert "permission denied" in warning

    finish(relay)
    make_relay(database=other).ownership.claim()
    execute(database, f'GRANT SELECT ON redislock_database TO "{user}"')
    bank.init("ann", 5)
    assert is_refused(limited)
    execute(database, f'REVOKE SELECT ON redislock_database FROM "{user}"')
    assert not limited.drain(0)
    assert is_refused(limited)


@on_postgres
def test_other_database_is_refused_after_it_was_read_only(relay, make_relay, database, other, ann_has_100):
    make_relay(database=other).ownership.claim()
    [(name,)] = query(database, "SELECT current_database()")
    execute(database, f'ALTER DATABASE "{name}" SET default_transaction_read_only = on')
    relay.database.close()
    assert not relay.drain(0)
    assert "read-only" in relay.error
    execute(database, "SET default_transaction_read_only = off", f'ALTER DATABASE "{name}" RESET ALL')
    assert is_refused(relay)


@on_postgres
def test_relay_needs_no_further_right_without_a_standby(bank, relay, make_relay, raw, database, user):
    finish(relay)
    limited = make_relay(database=add_role(database, user))
    [(name,)] = query(database, "SELECT current_database()")
    execute(
        database,
        f'REVOKE TEMPORARY ON DATABASE "{name}" FROM PUBLIC',
        f'GRANT SELECT ON redislock_database TO "{user}"',
    )
    raw.delete(OWNER)
    bank.init("ann", 100)
    finish(limited)
    assert (raw.hget(OWNER, "id"), changes(database, "amount")) == (id_of(database), [(100,)])


@on_postgres
def test_flag_fails_without_the_id(relay, cli, raw, database, user):
    finish(relay)
    arguments = ("relay", "--claim-stream", "--database", add_role(database, user))
    assert "permission denied" in cli(*arguments, code=FAULT)
    assert raw.hget(OWNER, "id") == id_of(database)


def test_relay_that_may_not_use_the_key_copies_and_warns(cli, own_server, raw, database, ann_has_100):
    raw.execute_command("ACL", "SETUSER", "few", "on", ">secret", f"~{STREAM}", f"~{STREAM}:status", "+@all")
    url = own_server.url.replace("://", "://few:secret@")
    assert cli("relay", "--once", "--url", url, "--database", database).count("cannot check") == 1
    assert changes(database, "amount") == [(100,)]


@pytest.mark.ci
def test_last_answer_counts_while_the_master_of_the_id_is_down(stack, database, other):
    cluster = stack.enter_context(TemporaryCluster(config={"cluster-require-full-coverage": "no"}))
    client = stack.enter_context(redislock.Client(cluster.url, change_stream=True, timeout=2))
    right, wrong, restarted = (stack.enter_context(Relay(client, url)) for url in (database, other, database))
    assert right.drain(30), right.error
    wait_until(lambda: is_refused(wrong))

    def master_of(key):
        return cluster.nodes[key_slot(key.encode()) * 3 // 16384]

    name = next(name for name in ("ann", "bob", "eve", "tom") if master_of(name) != master_of(OWNER))
    stack.callback(resume, master_of(OWNER))
    pause(master_of(OWNER))
    for amount, relay in enumerate((wrong, right, restarted)):
        client.init(name, amount)
        with contextlib.suppress(redislock.Error):
            relay.step()
    assert (wrong.moved, right.moved, restarted.moved) == (0, 2, 1)
