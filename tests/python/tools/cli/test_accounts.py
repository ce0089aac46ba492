"""The commands for accounts: output, streams and exit codes."""

import json
import re

import pytest
from shared.processes.command_line import OK, REFUSED, USAGE, error_message, invoke

import redislock


@pytest.fixture
def user_has_10(cli):
    cli("init", "USER", "10")


def test_init_with_and_without_if_missing(cli, user):
    result = cli("init", "USER", "100")
    assert (result.exit_code, result.stdout) == (OK, f"ok: {user} has 100\n")
    result = cli("init", "USER", "5", "--if-missing")
    assert (result.exit_code, result.stdout) == (OK, f"ok: {user} already has 100\n")
    for created in (True, False):
        result = json.loads(cli("init", f"{user}-new", "7", "--if-missing", "--json").stdout)
        assert (result["balance"], result["created"]) == (7, created)


@pytest.mark.parametrize(
    ("command", "read", "advice"),
    [("init USER", "balance USER", "deposit"), ("stock set SKU", "stock level SKU", "stock add")],
)
@pytest.mark.parametrize("balance", ["0", "17"])
def test_only_force_overwrites(cli, command, read, advice, balance):
    words = command.split()
    cli(*words, balance, code=OK)
    message = error_message(cli(*words, "5"), REFUSED)
    for part in (f"has {balance}", f"redislock {advice}", "--force"):
        assert part in message
    refusal = json.loads(cli(*words, "5", "--json", code=REFUSED).stdout)
    assert (refusal["status"], refusal["balance"], refusal["created"]) == ("exists", int(balance), False)
    assert "--if-missing" in error_message(cli(*words, "5", "--force", "--if-missing"), USAGE)
    assert cli(*read.split()).stdout == f"{balance}\n"
    cli(*words, "5", "--force", code=OK)
    assert cli(*read.split()).stdout == "5\n"


def test_balances_can_be_negative_and_withdrawals_have_a_floor(cli, user):
    assert cli("init", "USER", "-1000").stdout == f"ok: {user} has -1,000\n"
    assert cli("balance", "USER").stdout == "-1000\n"
    withdraw = ("withdraw", "USER", "500")
    assert cli(*withdraw).stdout.startswith(f"insufficient: {user} has only -1,000 (")
    assert cli(*withdraw, "--floor", "-1500").stdout.startswith(
        f"ok: withdrew 500 from {user}, balance -1,500 ("
    )
    assert cli(*withdraw, "--floor", "-1500").exit_code == REFUSED


def test_user_can_start_with_a_dash(cli):
    assert cli("init", "--prefix", "--p", "--", "--if-missing", "5").exit_code == OK
    assert cli("balance", "--prefix", "--p", "--", "--if-missing").stdout == "5\n"
    assert cli("init", "-17", "5").exit_code == OK


def test_balance(cli, user):
    cli("init", "USER", "9007199254740991")
    assert cli("balance", "USER").stdout == "9007199254740991\n"
    found = json.loads(cli("balance", "USER", "--json").stdout)
    assert found == {"user": user, "balance": 2**53 - 1, "reserved": 0, "reservations": []}


def test_balance_of_a_missing_account(cli, user):
    message = error_message(cli("balance", "USER"), REFUSED)
    assert f"{user} has no account" in message
    assert f"redislock init {user} BALANCE" in message
    result = cli("balance", "USER", "--json", code=REFUSED)
    assert json.loads(result.stdout) == {"user": user, "balance": None, "reserved": 0, "reservations": []}


def test_hint_is_quoted_for_the_shell(cli):
    assert "redislock init 'some body' BALANCE" in error_message(cli("balance", "some body"), REFUSED)


@pytest.mark.parametrize("strategy", ["lua", "lock", "watch", "naive"])
def test_withdraw(cli, user, strategy, user_has_10):
    result = cli("withdraw", "USER", "3", "--strategy", strategy, code=OK)
    assert re.fullmatch(rf"ok: withdrew 3 from {user}, balance 7 \(1 attempt, .+s\)\n", result.stdout)
    record = json.loads(cli("withdraw", "USER", "3", "--strategy", strategy, "--json").stdout)
    assert record.pop("elapsed") > 0
    assert redislock.Result(**record) == redislock.Result(
        "ok", 4, amount=-3, balances={user: 4}, amounts={user: -3}
    )
    result = cli("withdraw", "USER", "5", "--strategy", strategy, code=REFUSED)
    assert result.stdout.startswith(f"insufficient: {user} has only 4 (")
    result = cli("withdraw", "nobody", "5", "--strategy", strategy, "--json", code=REFUSED)
    assert json.loads(result.stdout)["status"] == "missing"


def test_deposit(cli, user, user_has_10):
    assert cli("deposit", "USER", "5").stdout.startswith(f"ok: deposited 5 to {user}, balance 15 (")
    cli("init", "USER", str(2**53 - 1), "--force")
    result = cli("deposit", "USER", "1", code=REFUSED)
    assert result.stdout.startswith("overflow: ")
    assert f"{2**53 - 1:,}" in result.stdout
    assert cli("deposit", "nobody", "5").stdout.startswith("missing: nobody has no account; ")


def test_idempotency_key_applies_once_and_a_mismatch_is_a_usage_error(cli, user_has_10):
    for _ in range(2):
        result = cli("withdraw", "USER", "3", "--idempotency-key", "order 17")
        assert (result.exit_code, result.stdout.split(" (")[0].split()[-1]) == (OK, "7")
    assert "stored result" in result.stdout
    assert "'order 17'" in error_message(cli("withdraw", "USER", "4", "--idempotency-key", "order 17"), USAGE)
    assert cli("balance", "USER").stdout == "7\n"


def test_busy_lock_is_reported_after_lock_wait(cli, user, raw, user_has_10, blocking_client):
    raw.set(blocking_client.keys(user)["lock"], "somebody else's")
    withdraw = ("withdraw", "USER", "3", "--strategy", "lock", "--lock-wait", "0.01")
    result = cli(*withdraw, code=REFUSED)
    assert re.match(f"lock_busy: .*{user} is locked.*--lock-wait", result.stdout)
    assert json.loads(cli(*withdraw, "--json").stdout)["elapsed"] < 1  # the default of --lock-wait


def test_history(cli, user, user_has_10):
    assert "no deposits" in cli("history", "USER").stdout
    cli("withdraw", "USER", "3", "--idempotency-key", "k-1")
    cli("deposit", "USER", "5")
    entries = json.loads(cli("history", "USER", "--json").stdout)
    assert [(each["amount"], each["balance"], each["action"]) for each in entries] == [
        (5, 12, "deposit"),
        (-3, 7, "lua"),
    ]
    title, *lines = cli("history", "USER").stdout.splitlines()
    assert title.split() == ["change", "balance", "time", "action", "idempotency", "key", "memo"]
    assert [line.split()[:2] for line in lines] == [["+5", "12"], ["-3", "7"]]
    assert lines[1].split()[-2:] == ["lua", "k-1"]
    assert len(cli("history", "USER", "--limit", "1").stdout.splitlines()) == 2


@pytest.mark.ci
@pytest.mark.parametrize("columns", ["40", "80"])
def test_history_fits_a_narrow_terminal_without_cutting_numbers(cli, terminal, server, user, columns):
    key = "order-" + "1234567890" * 9
    cli("init", user, "9000000000000000")
    cli("withdraw", user, "1234567890123", "--idempotency-key", key)
    output = terminal("history", user, REDIS_CONN=server.url, COLUMNS=columns)
    [entry] = output.strip().splitlines()[1:]
    assert "-1,234,567,890,123 8,998,765,432,109,877" in " ".join(entry.split())
    assert entry.rstrip().endswith(key)


def test_history_of_a_missing_account(cli):
    assert "has no account" in error_message(cli("history", "USER"), REFUSED)


def test_outcome(cli, user, user_has_10):
    cli("withdraw", "USER", "3", "--idempotency-key", "k-1")
    cli("withdraw", "USER", "30", "--idempotency-key", "k-2")
    cli("deposit", "USER", "5")
    result = cli("outcome", "USER", "k-1")
    assert (result.exit_code, result.stdout) == (OK, f"ok: k-1 changed the balance of {user} by -3 to 7\n")
    found = json.loads(cli("outcome", "USER", "k-1", "--json").stdout)
    assert (found["status"], found["amount"], found["balance"]) == ("ok", -3, 7)
    result = cli("outcome", "USER", "k-2", code=REFUSED)
    assert result.stdout == f"insufficient: k-2 changed nothing; the balance of {user} was 7\n"


def test_outcome_of_an_unknown_request(cli, user):
    message = error_message(cli("outcome", "USER", "k-1"), REFUSED)
    assert re.search(f"no result .* k-1 of {user}", message)
    result = cli("outcome", "USER", "k-1", "--json")
    assert (result.exit_code, json.loads(result.stdout)) == (REFUSED, {"status": None})


def test_url_and_prefix_options_override_the_environment(cli, server):
    wrong = {"REDIS_CONN": "redis://127.0.0.1:1", "REDISLOCK_PREFIX": "other"}
    mine = ("--url", server.url, "--prefix", "mine")
    assert cli("init", "USER", "10", *mine, **wrong).exit_code == OK
    assert cli("balance", "USER", REDISLOCK_PREFIX="mine").stdout == "10\n"
    assert cli("balance", "USER").exit_code == REFUSED


def test_default_url_is_localhost(monkeypatch):
    with redislock.Client("redis://127.0.0.1:1", timeout=0.1) as client:
        unreachable = client.health()
    monkeypatch.setattr(redislock.Client, "health", lambda _: unreachable)  # the user's Redis may run there
    result = invoke("health", "--json")
    assert json.loads(result.stdout)["url"] == "redis://localhost:6379/0"


def test_all_commands_for_accounts_and_stock_reach_existing_keys(cli, user, raw):
    raw.mset({f"balance:{user}": 100, f"product:{user}": 10})
    patterns = ("--balance-key", "balance:{user}", "--stock-key", "product:{sku}")
    for command in (
        *("init USER 1 --if-missing", "deposit USER 20", "withdraw USER 30 --idempotency-key k"),
        *("outcome USER k", "refund USER k --idempotency-key undo", "balance USER", "history USER"),
        *("stock set SKU 1 --if-missing", "stock add SKU 5 d", "stock level SKU"),
    ):
        cli(*command.split(), *patterns, code=OK)
    assert raw.mget(f"balance:{user}", f"product:{user}") == ["120", "15"]
    assert raw.keys(f"redislock:{{{user}}}:*") == []


@pytest.mark.parametrize(
    ("command", "kind"),
    [("balance USER", "balance"), ("withdraw USER 1", "balance"), ("stock level SKU", "stock")],
)
def test_missing_key_is_named_with_the_option_for_other_keys(cli, user, command, kind):
    output = cli(*command.split(), code=REFUSED).output
    assert f"redislock:{{{user}}}:{kind}" in output
    assert output.index(f"--{kind}-key") < output.rindex("redislock ")  # before the advice to create it


def test_refused_init_recommends_a_change_that_keeps_the_history(cli, user_has_10):
    message = error_message(cli("init", "USER", "5"), REFUSED)
    assert re.search("deposit.*withdraw.*--memo.*--force.*deletes.*history", message)


def test_history_aligns_wide_and_combining_characters(cli, user_has_10):
    for key in ("注文", "e\u0301abc", "abcd", "\x1b"):  # each takes four places
        cli("withdraw", "USER", "1", "--idempotency-key", key, "--memo", "note", code=OK)
    heading, *lines = cli("history", "USER").stdout.splitlines()
    start = heading.index("idempotency key")
    gap = " " * (heading.index("memo") - start - 4)
    assert [line[start:] for line in lines] == [
        f"{key}{gap}note" for key in (r"\x1b", "abcd", "e\u0301abc", "注文")
    ]
    assert lines[0].startswith("    -1        6  ")
