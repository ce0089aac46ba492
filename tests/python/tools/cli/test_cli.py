"""The command line as a whole: control sequences, server errors, help and output streams."""

import json
import os
import re
from pathlib import Path

import pytest
import redis
from shared.processes.command_line import FAULT, OK, REFUSED, USAGE, error_message, invoke
from shared.processes.programs import finish, python, redislock_command, run, start

import redislock
from redislock._tools.cli._common import make_console

# --- control sequences -----------------------------------------------------------------------


def test_control_sequences_and_line_breaks_in_names_are_escaped(cli, user, blocking_client):
    name = f"{user}\x1b[2J\nok"
    blocking_client.init(user, 1)
    blocking_client.reserve(user, 1, name)
    for arguments in [
        ("balance", name),
        ("balance", user),
        ("init", name, "9"),
        ("init", name, "9"),  # is refused
        ("history", name),
        ("withdraw", name, "1", "--idempotency-key", name),
        ("history", name),
        ("outcome", name, name),
        ("stock", "level", name),
        ("stock", "set", name, "1"),
        ("stock", "add", name, "1", name),
        ("refund", name, name, "--stock", "--idempotency-key", "undo"),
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
    "Compare and demonstrate": ["compare", "explain", "bank", "flash-sale"],
    "Accounts and stock": ["init", "balance", "deposit", "withdraw", "history", "refund", "outcome", "stock"],
    "Database": ["relay", "record", "audit", "rebuild"],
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
def test_closed_output_pipe_ends_the_command_silently(server, user):
    with redislock.Client(server.url, history_limit=900) as client:
        client.init(user, 10_000)
        for _ in range(900):  # for more output than Python buffers
            client.withdraw_lua(user, 1)
    for arguments in (
        ("history", user, "--limit", "900"),
        ("history", user, "--json"),
        ("balance", user),
        ("explain", "naive"),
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
        ("explain", "naive"),
        ("explain", "naive", "--json"),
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
