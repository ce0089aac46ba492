"""The audit and the rebuild refuse another `balance_key` than that of the latest recording."""

import shlex

import pytest
from shared.processes.command_line import FAULT, OK, invoke
from shared.relay.rebuilds import now, plan, run
from shared.relay.relay_steps import STREAM, changes, finish, on_both_databases

WALLETS = ("--balance-key", "wallet:{user}")


@pytest.fixture
def recorded(raw, cli, relay):
    """Record the key of Ann with a pattern, and return a time after this."""

    def record(pattern=WALLETS[1]):
        raw.set(pattern.replace("{user}", "ann"), 100)
        cli("record", "--balance-key", pattern)
        finish(relay)
        return now()

    return record


@on_both_databases
@pytest.mark.parametrize("keys", [(), ("--balance-key", "walet:{user}")], ids=["none", "mistyped"])
def test_commands_stop_and_name_the_option(recorded, own_server, raw, database, keys):
    before_loss = recorded()
    raw.flushall()
    rebuild = ("rebuild", "--before", before_loss)
    for command in (["audit"], ["audit", "--json"], rebuild, [*rebuild, "--write"]):
        result = invoke(*command, "--url", own_server.url, "--database", database, *keys, code=FAULT)
        assert result.stdout == ""
        assert shlex.join(WALLETS) in result.stderr
        assert "--other-keys" in result.stderr
        assert "record" not in result.stderr
    assert raw.keys() == []


def test_pattern_of_the_url_counts(recorded, own_server, raw, database, rebuild, audit):
    before_loss = recorded()
    assert changes(database, "action, memo") == [("expire", "redislock:record:wallet:{user}")]
    raw.flushall()
    url = ("--url", f"{own_server.url}?balance_key={WALLETS[1]}")
    assert rebuild(before_loss, *url) == {"ann": "init"}
    assert raw.get("wallet:ann") == "100"
    assert audit(*url) == []


def test_pattern_is_refused_for_default_keys(ann_has_100, relay, cli, database):
    cli("record")
    finish(relay)
    assert "remove --balance-key" in cli("audit", "--database", database, *WALLETS, code=FAULT)
    cli("audit", "--database", database, code=OK)


def test_other_keys_overrides_the_check(recorded, bank, rebuild, audit):
    before_loss = recorded()
    assert audit("--other-keys") == [("only_in_table", "ann", None, 100)]
    assert rebuild(before_loss, "--other-keys") == {"ann": "init"}
    assert bank.balance("ann") == 100


@on_both_databases
def test_only_the_newest_recording_of_an_account_counts(recorded, raw, relay, make_relay, cli, database):
    recorded("old:{user}")
    recorded()
    row = {"strategy": "expire", "at": 1, "memo": "redislock:record:other:{user}", "user": "ann"}
    for fields in ({"strategy": "deposit"}, {"memo": "REDISLOCK:RECORD:"}, {"memo": ""}):
        raw.xadd(STREAM, row | fields)
    raw.xadd(STREAM, row | {"kind": "stock"})
    raw.xadd("other:changes", row)
    finish(relay)
    finish(make_relay(prefix="other"))
    arguments = ("rebuild", "--database", database, "--before", now())
    cli(*arguments, *WALLETS, code=OK)
    assert shlex.join(WALLETS) in cli(*arguments, "--balance-key", "old:{user}", code=FAULT)


def test_audit_waits_for_a_recording_that_is_not_copied_yet(recorded, raw, cli, audit):
    recorded("old:{user}")
    raw.rename("old:ann", "wallet:ann")
    cli("record", *WALLETS)
    assert audit(*WALLETS) == []


def test_table_without_a_recording_accepts_all_keys(ann_has_100, audit):
    assert audit(*WALLETS) == [("only_in_table", "ann", None, 100)]


@on_both_databases
@pytest.mark.parametrize("start", ["w" * 300, "w" * 1894, "w" + "é" * 1500, "a b%20'"], ids=len)
def test_long_and_unusual_patterns(recorded, cli, database, start):
    pattern = start + "{user}"
    recorded(pattern)
    cli("audit", "--database", database, "--balance-key", pattern, code=OK)
    message = cli("audit", "--database", database, "--balance-key", f"{pattern}:2", code=FAULT)
    assert shlex.quote(pattern)[:900] in message


def test_plan_shows_an_example_of_its_keys(bank, relay, raw, database):
    for user in ("ann", "bob", "eve"):
        bank.init(user, 100)
    bank.stock("tee").set(3)
    finish(relay)
    assert plan(bank.url, database, now())["example_keys"] == []
    raw.delete(bank.keys("bob")["balance"])
    assert plan(bank.url, database, now())["example_keys"] == [
        {"kind": "account", "account": "bob", "key": "redislock:{bob}:balance"}
    ]
    printed = run(bank.url, database, now(), *WALLETS, "--stock-key", "shelf:{sku}").stdout
    examples = [line.split()[-1] for line in printed.splitlines() if line.startswith("example:")]
    assert examples == ["wallet:ann", "shelf:tee"]
