"""Nothing uses a state or a recovery hash that another version has written."""

import pytest
from shared.processes.command_line import OK, invoke
from shared.recovery.relay_steps import HASH, agree, contents, execute, on_both_databases, refusal
from shared.servers.sql_query import query

CHANGES = {
    "other state": "UPDATE redislock_relay_state SET format = '2'",
    "old state": "ALTER TABLE redislock_relay_state DROP COLUMN format",
    "old table": "ALTER TABLE redislock_late_changes DROP COLUMN buyer",
    "other hash": ("HSET", HASH, "format", "2"),
    "old hash": ("HDEL", HASH, "format"),
}


@pytest.fixture(params=CHANGES)
def other_version(request, copied_ann, bank, raw, database):
    bank.withdraw("ann", 1)  # this entry waits
    if request.param.endswith("hash"):
        raw.execute_command(*CHANGES[request.param])
    else:
        execute(database, CHANGES[request.param])


@on_both_databases
def test_relay_and_commands_refuse_and_write_nothing(other_version, make_relay, own_server, raw, database):
    def read_all():
        tables = ("relay_state", "redis_keys", "account_changes")
        return contents(raw), [query(database, f"SELECT * FROM redislock_{each}") for each in tables]

    before = read_all()
    assert "another version" in refusal(make_relay())
    trusting = [f"reconcile --trust {side} --yes --force" for side in ("redis", "database")]
    for command in ("recovery enable", "reconcile", *trusting):
        result = invoke(*command.split(), "--url", own_server.url, "--database", database)
        assert result.exit_code != OK
        assert "another version" in result.output
    assert read_all() == before


def test_advice_of_the_message_works(other_version, make_relay, own_server, cli, bank, raw, database):
    result = invoke("recovery", "disable", "--url", own_server.url, "--database", database)
    message = " ".join(result.output.split())
    assert "disable` with that version" in message
    assert "until this command has succeeded" not in message
    assert not raw.exists(HASH)
    cli("recovery", "enable", "--database", f"{database}2")
    assert bank.balance("ann") == 99
    assert agree(make_relay(database=f"{database}2"))


def test_no_relay_restores_another_format_or_adds_tables(copied_ann, relay, make_relay, raw, database):
    execute(database, CHANGES["other state"], "DROP TABLE redislock_relay_epochs")
    raw.flushall()
    for each in (relay, make_relay()):
        assert "format 2, not 1" in refusal(each)
    assert not contents(raw)
    assert not query(database, "SELECT 1 FROM sqlite_master WHERE name = 'redislock_relay_epochs'")
