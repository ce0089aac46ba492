"""The command line: output, streams and exit codes."""

import json
import os
import re
from pathlib import Path

import pytest
import redis
from command_line import FAULT, OK, REFUSED, USAGE, error_message, invoke
from programs import finish, python, redislock_command, run, start

import redislock
from redislock.cli._common import make_console


@pytest.fixture
def user_has_10(cli):
    cli("init", "USER", "10")


# --- accounts --------------------------------------------------------------------------------


def test_init_with_and_without_if_missing(cli, user):
    result = cli("init", "USER", "100")
    assert (result.exit_code, result.stdout) == (OK, f"ok: {user} has 100\n")
    result = cli("init", "USER", "5", "--if-missing")
    assert (result.exit_code, result.stdout) == (OK, f"ok: {user} already has 100\n")
    for created in (True, False):
        result = json.loads(cli("init", f"{user}-new", "7", "--if-missing", "--json").stdout)
        assert (result["balance"], result["created"]) == (7, created)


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
    cli("init", "USER", str(2**53 - 1))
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
    assert [(each["amount"], each["balance"], each["strategy"]) for each in entries] == [
        (5, 12, "deposit"),
        (-3, 7, "lua"),
    ]
    title, *lines = cli("history", "USER").stdout.splitlines()
    assert title.split() == ["change", "balance", "time", "strategy", "idempotency", "key", "memo"]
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


def test_default_url_is_localhost():
    result = invoke("health", "--json")
    assert json.loads(result.stdout)["url"] == "redis://localhost:6379/0"


# --- control sequences -----------------------------------------------------------------------


def test_control_sequences_and_line_breaks_in_names_are_escaped(cli, user, blocking_client):
    name = f"{user}\x1b[2J\nok"
    blocking_client.init(user, 1)
    blocking_client.reserve(user, 1, name)
    for arguments in [
        ("balance", name),
        ("balance", user),
        ("init", name, "9"),
        ("history", name),
        ("withdraw", name, "1", "--idempotency-key", name),
        ("history", name),
        ("outcome", name, name),
        ("stock", "level", name),
        ("stock", "set", name, "1"),
        ("stock", "add", name, "1", name),
        ("refund", name, name, "--stock"),
    ]:
        output = cli(*arguments).output
        assert "\x1b" not in output, arguments
        assert "\\x1b[2J\\nok" in output, arguments


def test_control_sequences_in_lines_printed_by_rich_are_escaped(capsys):
    make_console().print("a\x1b[2J\nb")
    assert capsys.readouterr().out == "a\\x1b[2J\\nb\n"


# --- server errors ---------------------------------------------------------------------------


def test_correct_password_is_not_printed(start_server):
    url = f"redis://:s3same@127.0.0.1:{start_server(port=0, config={'requirepass': 's3same'}).port}"
    for result in (invoke("health", "--url", url), invoke("health", "--json", "--url", url)):
        assert result.exit_code == OK
        assert "s3same" not in result.output


def test_corrupt_balance_is_a_server_error(cli, user, raw, blocking_client):
    raw.set(blocking_client.keys(user)["balance"], "12.5")
    assert user in error_message(cli("withdraw", "USER", "1"), FAULT)


def test_health(cli):
    result = cli("health", code=OK)
    assert re.search(
        r"(redis|valkey) \d\S+ at redis://127\.0\.0\.1:\d+/0: master, PING .+s$", result.stdout, re.MULTILINE
    )
    assert "warning: no persistence" in result.stdout


def test_health_as_json(cli):
    health = json.loads(cli("health", "--json").stdout)
    assert health["reachable"] is True
    assert health["latency"] > 0
    result = invoke("health", "--json", "--url", "redis://127.0.0.1:1", code=FAULT)
    health = json.loads(result.stdout)
    assert health["reachable"] is False
    assert "127.0.0.1:1" in health["error"]


def test_health_shows_why_the_server_refuses_the_connection(own_server):
    with redis.Redis.from_url(own_server.url) as only_client:
        only_client.config_set("maxclients", 1)
        message = error_message(invoke("health", "--url", own_server.url), FAULT)
    assert re.search("/0 refused .*max number of clients", message)


# --- the program as a whole ------------------------------------------------------------------


def test_version():
    info = redislock.build_info()
    output = invoke("--version").stdout
    assert output.startswith(f"redislock {info['version']}\nhiredis {info['hiredis']}, TLS o")
    assert info["compiler"] in output


COMMANDS = {
    "Compare and demonstrate": ["compare", "race", "bank", "flash-sale"],
    "Accounts and stock": ["init", "balance", "deposit", "withdraw", "history", "refund", "outcome", "stock"],
    "Database": ["relay", "reconcile"],
    "Locks": ["locks", "unlock"],
    "Servers": ["serve", "health"],
}


def commands_in(output):
    """Return the names of the commands in each panel of a help text."""
    panels = re.findall("─ ([A-Z][a-z ]+) ─+╮(.*?)╰", output, re.DOTALL)
    return {title: re.findall(r"\n│ (\w\S+)", rows) for title, rows in panels if title != "Options"}


def test_help_lists_the_commands_in_groups():
    output = invoke("--help").stdout
    assert commands_in(output) == COMMANDS
    assert "\\b" not in output
    assert "[bold]" not in output
    without_arguments = invoke()
    assert (without_arguments.exit_code, without_arguments.stdout) == (OK, output)


@pytest.mark.parametrize(
    "name",
    [
        *("serve", "health", "compare", "locks", "unlock"),
        *("init", "balance", "deposit", "withdraw", "history", "refund", "outcome"),
        *("stock level", "stock set", "stock add"),
    ],
)
def test_each_command_has_json_and_examples_that_fit_80_columns(name):
    result = invoke(*name.split(), "--help", COLUMNS="80", code=OK)
    assert "--json" in result.stdout
    assert "<bool>" not in result.stdout
    lines = [line.strip() for line in result.stdout.partition("Examples:")[2].splitlines() if line.strip()]
    assert lines
    assert [line for line in lines if not line.startswith(f"redislock {name}")] == []


def test_missing_extra_names_the_install_command():
    source = """
        sys.modules["typer"] = sys.modules["rich"] = None
        from redislock.__main__ import main
        sys.exit(main())
    """
    result = run(python(source), USAGE)
    assert result.stdout == ""
    assert re.fullmatch(r"redislock: .*typer and rich.*pip install 'redislock\[cli\]'\n", result.stderr)


@pytest.mark.ci
@pytest.mark.parametrize("encoding", ["ascii", "latin-1"])
def test_limited_character_set_causes_no_error(server, encoding):
    for arguments in (["health"], ["balance", "--help"]):
        run(redislock_command(*arguments), REDIS_CONN=server.url, PYTHONIOENCODING=encoding, errors="replace")


@pytest.mark.ci
def test_name_that_is_not_utf_8_causes_no_traceback(server):
    result = run(redislock_command("balance", "\udcff\udcfe"), None, REDIS_CONN=server.url, errors="replace")
    assert result.returncode in (REFUSED, USAGE)
    assert "Traceback" not in result.stderr


@pytest.mark.ci
def test_closed_output_pipe_ends_the_command_silently(server, user, blocking_client):
    blocking_client.init(user, 10_000)
    for _ in range(900):  # for more output than Python buffers
        blocking_client.withdraw_lua(user, 1)
    for arguments in (
        ("history", user, "--limit", "900"),
        ("history", user, "--json"),
        ("balance", user),
        ("race", "naive"),
        ("stock",),
        ("bank", "--help"),
        ("--help",),
        ("--version",),
    ):
        reader, writer = os.pipe()
        os.close(reader)  # first, or a fast command could write its output before
        program = start(redislock_command(*arguments), stdout=writer, REDIS_CONN=server.url)
        os.close(writer)
        assert program.stderr.read() == "", arguments
        assert program.wait() == 141, arguments  # 128 + SIGPIPE, as in a shell


@pytest.mark.ci
def test_progress_bar_fits_beside_its_text(terminal):
    sale = ("flash-sale", "--strategy", "lua", "--stock", "10000", "--orders", "60000", "--processes", "1")
    output = terminal(*sale, code=None, until=r"per second, [\d,]+ left", COLUMNS="80")
    bars = [
        re.sub(r"\x1b\[[0-9;?]*[A-Za-z]", "", line)
        for line in re.split(r"[\r\n]", output)
        if "per second" in line
    ]
    assert any(  # the bar takes a fifth of the 80 columns
        re.match("[━╸╺]{16} [0-9,]+ of 60,000 orders, [0-9,]+ per second, [0-9,]+ left", line)
        for line in bars
    )


@pytest.mark.ci
@pytest.mark.skipif(not Path("/dev/full").exists(), reason="needs /dev/full")
@pytest.mark.parametrize(
    "arguments",
    [
        ("race", "naive"),
        ("race", "naive", "--json"),
        ("compare", "--count", "10", "--warmup", "0", "--strategies", "lua", "--json", "-"),
        ("--version",),
    ],
    ids=" ".join,
)
def test_output_to_a_full_device_is_reported_without_a_traceback(arguments):
    with Path("/dev/full").open("w", encoding="utf-8") as full:
        errors = run(redislock_command(*arguments), USAGE, stdout=full).stderr
    assert re.match("redislock: the output .*: No space left", errors.splitlines()[-1]), errors
    assert "Traceback" not in errors


@pytest.mark.ci
def test_no_color_disables_colours(server, terminal):
    assert "\x1b[33mwarning" in terminal("health", REDIS_CONN=server.url)
    plain = terminal("health", REDIS_CONN=server.url, NO_COLOR="1")
    assert "\x1b[3" not in plain
    assert "warning" in plain


@pytest.mark.ci
def test_commands_in_parallel_lose_no_updates(cli, server, user):
    cli("init", user, "100")
    programs = [
        start(redislock_command("withdraw", user, "7", "--strategy", strategy), REDIS_CONN=server.url)
        for strategy in ["lua", "lock", "watch"] * 2
    ]
    codes = [finish(each, None).returncode for each in programs]
    assert set(codes) <= {OK, REFUSED}
    assert cli("balance", user).stdout == f"{100 - 7 * codes.count(OK)}\n"


def test_command_group_without_a_command_prints_its_help():
    result = invoke("stock")
    assert (result.exit_code, result.stderr) == (0, "")
    assert "Usage: redislock stock" in result.stdout
    assert commands_in(result.stdout) == {"Commands": ["level", "set", "add"]}


def test_help_fits_the_terminal():
    output = invoke("bank", "--help", COLUMNS="80").stdout
    assert "[[user]] tables" in output
    assert "in whatever order" in output  # the docstring has a line break here
    narrow = invoke("bank", "--help", COLUMNS="60").stdout
    assert max(map(len, narrow.splitlines())) <= 60
