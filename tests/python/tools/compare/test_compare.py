"""`redislock compare` from start to end.

Exit codes: 1 money was lost, 2 usage or output error, 3 server error, 130 Ctrl-C.
"""

import csv
import datetime as dt
import json
import re
import select
import signal
import socket
import tempfile
from pathlib import Path

import pytest
import redis
from shared.processes.command_line import FAULT, INTERRUPTED, OK, REFUSED, USAGE, error_message, invoke
from shared.processes.programs import finish, redislock_command, start
from shared.timing.waiting import wait_until

import redislock
from redislock import load

STRATEGIES = ["lua", "lock", "watch", "naive"]
TERMINAL = {"FORCE_COLOR": "1", "NO_COLOR": "1", "TERM": "xterm"}
NARROW = {**TERMINAL, "COLUMNS": "30"}  # too narrow for a table, so each result is a line of text


@pytest.fixture
def out(tmp_path):
    return tmp_path / "out.json"


def read(path):
    return json.loads(path.read_text(encoding="utf-8"))


def test_default_is_a_private_server(compare):
    result = compare(url=None)
    lines = result.stdout.splitlines()
    assert "-server" in lines[0]
    assert "temporary" in lines[0]
    assert "memory://" not in result.output
    for name in STRATEGIES:
        assert any(re.match(rf"{name} +(passed|lost [\d,]+) +[1-9][\d,]* ", line) for line in lines)
    assert "no persistence" not in result.output  # no warning for a temporary server


def test_naive_loses_money_as_expected_and_the_others_do_not(compare, raw, user, out):
    result = compare("--accounts", "5", "--keys", "uniform", "--json", out)
    assert "(expected)" in compare("--strategies", "naive", **NARROW).stdout
    last_line = result.stdout.splitlines()[-1]
    assert re.fullmatch(r"Do not use naive: .* [\d,]+ .*", last_line)
    report = read(out)["strategies"]
    assert list(report) == STRATEGIES
    assert report["naive"]["consistency"]["summary"].startswith("lost ")
    assert [report[name]["consistency"]["summary"] for name in STRATEGIES[:3]] == ["passed"] * 3
    assert report["watch"]["attempts"] > report["watch"]["statuses"]["ok"]
    assert raw.keys(f"{user}*") == []


def test_json_report_is_complete(compare, server, out):
    compare("--strategies", "lua", "--seed", "7", "--json", out)
    report = read(out)
    assert report["command"][:4] == ["redislock", "compare", "--url", server.url]
    assert report["seed"] == 7
    assert report["settings"]["users"] == 16
    assert report["settings"]["balance"] > 0
    assert set(report["versions"]) == {"redislock", "hiredis", "python", "server"}
    assert report["server"]["persistence"] == {"aof": False, "appendfsync": "everysec", "save": ""}
    assert report["server"]["maxmemory"] == "0"
    assert report["server"]["maxmemory_policy"]
    assert report["cpu"]["count"] >= 1
    assert 0 < report["round_trip"] < 1
    assert report["interrupted"] is False
    assert report["error"] is None
    assert report["not_measured"] == []
    assert report["note"] is None
    [(name, lua)] = report["strategies"].items()
    assert name == "lua"
    assert lua["throughput"] > 10
    latency = lua["latency"]
    assert 0 < latency["p50"] <= latency["p95"] <= latency["p99"] <= latency["p999"] <= latency["max"] < 5
    assert lua["statuses"]["ok"] == lua["attempts"] > 0
    assert lua["round_trips"] == lua["statements"] == lua["attempts"]
    assert lua["consistency"]["passed"]
    assert "cells" not in report
    assert "rounds" not in lua


@pytest.mark.ci
def test_started_is_the_time_before_the_first_run(compare, on_progress, out):
    times = []
    on_progress.append(lambda _: times.append(dt.datetime.now(dt.UTC)))
    before = dt.datetime.now(dt.UTC).replace(microsecond=0)
    compare("--strategies", "lua", "--duration", "1.5", "--json", out, count=None)
    assert before <= dt.datetime.fromisoformat(read(out)["started"]) <= times[0]


@pytest.mark.ci
@pytest.mark.parametrize(("permission", "recorded"), [("+config", "always"), ("-config", None)])
def test_appendfsync_is_recorded_if_the_server_tells_it(compare, start_server, out, permission, recorded):
    server = start_server(port=0, config={"appendonly": "yes", "appendfsync": "always"})
    with redis.Redis.from_url(server.url) as admin:
        admin.execute_command("ACL", "SETUSER", "default", permission)
    page = out.with_suffix(".html")
    compare("--strategies", "lua", "--json", out, "--html", page, url=server.url, count=16)
    assert read(out)["server"]["persistence"]["appendfsync"] == recorded
    expected = "appendfsync always, save off" if recorded else "appendfsync unknown, save unknown"
    assert f"append-only file on, {expected};" in page.read_text(encoding="utf-8")


@pytest.mark.parametrize("variables", [{}, TERMINAL, NARROW], ids=["pipe", "terminal", "narrow"])
def test_each_result_is_printed_once(compare, variables):
    output = compare("--strategies", "lua,lock,watch", **variables).stdout
    assert output.count("passed") == 3


def test_first_line_names_the_server(compare, server):
    assert server.url in compare("--strategies", "lua").stdout.splitlines()[0]


@pytest.mark.ci
@pytest.mark.parametrize(
    "command", ["compare --count 20 --warmup 0 --users 2", "explain lua", "bank -s lua", "flash-sale -s lua"]
)
def test_demonstrations_never_connect_to_the_server_of_the_environment(command):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        url = f"redis://127.0.0.1:{listener.getsockname()[1]}"
        result = invoke(*command.split(), REDISLOCK_URL=url, REDIS_CONN=url, REDIS_URL=url, code=OK)
        assert "temporary" in result.stdout
        assert not select.select([listener], [], [], 0)[0]


def test_without_an_installed_server_memory_is_used_and_named(compare, no_installed_server):
    result = compare(url=None)
    assert re.match("memory://.*redis is not installed; install it", result.stdout)
    assert "\nUse lua.\n" in result.stdout
    assert "times as fast" not in result.stdout  # without a connection, round trips cost nothing


@pytest.mark.parametrize(("variables", "notes"), [({}, 1), (NARROW, 4)], ids=["table", "lines"])
def test_single_user_gets_a_note(compare, out, variables, notes):
    result = compare("--users", "1", "--json", out, **variables)
    assert len(re.findall(r"no\s+conflict\s+possible", result.stdout)) >= notes
    assert read(out)["note"] == "no conflict possible: one request in flight"
    assert {each["consistency"]["summary"] for each in read(out)["strategies"].values()} == {"passed"}


def test_default_balance_does_not_run_out(compare, out):
    compare("--amount", "1000000", "--jitter", "999999", "--json", out)
    for each in read(out)["strategies"].values():
        assert "insufficient" not in each["statuses"]


def test_shared_connections_are_reported(compare, server):
    result = compare("--url", f"{server.url}?max_connections=4", "--strategies", "watch")
    assert "up to 12 of 16 users waited for an exclusive connection" in result.stdout
    assert "raise max_connections" in result.stdout
    assert "redis://host" not in result.stdout


def test_limit_of_connections_in_the_environment_is_kept(server, monkeypatch):
    monkeypatch.setenv("REDISLOCK_URL", f"{server.url}?max_connections=4")
    assert "up to 12 of 16" in load.run(strategy="watch", users=16, count=16, warmup=0).notes[0]


@pytest.mark.ci
@pytest.mark.parametrize("processes", ["1", "2"])
def test_each_user_of_watch_gets_a_connection(server, processes):
    arguments = ["--url", server.url, "--strategies", "watch", "--processes", processes, "--json", "-"]
    command = redislock_command("compare", *arguments, "--users", "256", "--count", "256", "--warmup", "0")
    program = start(["sh", "-c", 'ulimit -Sn 256 && exec "$@"', "sh", *command])  # the default of macOS
    watch = json.loads(finish(program, 0).stdout)["strategies"]["watch"]
    assert (watch["notes"], watch["errors"]) == ([], {})


@pytest.mark.ci
@pytest.mark.parametrize(
    ("parameters", "arguments", "limit", "text"),
    [
        ("", [], 1_000_000, "no limit"),
        ("?max_contenders=3", [], 3, "3 for each"),
        ("?max_contenders=3", ["--max-contenders", "5"], 5, "5 for each"),
    ],
)
def test_each_output_names_max_contenders(compare, server, tmp_path, parameters, arguments, limit, text):
    files = {name: tmp_path / f"{name}.svg" for name in ("json", "csv", "html", "plot")}
    outputs = [f"--{name}={file}" for name, file in files.items()]
    result = compare("--strategies", "lock", *arguments, *outputs, url=server.url + parameters, count=16)
    assert f"\nmax_contenders: {text}" in result.stdout
    assert f"<dt>max_contenders</dt><dd>{text}" in files["html"].read_text(encoding="utf-8")
    assert f"max_contenders: {text}" in files["plot"].read_text(encoding="utf-8")
    report = read(files["json"])
    assert report["settings"]["max_contenders"] == limit
    assert report["strategies"]["lock"]["settings"]["max_contenders"] == limit
    [row] = csv.DictReader(files["csv"].read_text(encoding="utf-8").splitlines())
    assert row["max_contenders"] == str(limit)


@pytest.mark.timing
@pytest.mark.parametrize(("url", "processes"), [(None, 1), (None, 2), ("memory://", 1)])
@pytest.mark.parametrize("strategy", ["lock", "watch"])
def test_all_users_retry_unless_max_contenders_is_given(compare, server, strategy, url, processes):
    def attempts(*arguments):
        """Return the attempts per withdrawal, if each user makes one, and none gives up."""
        crowd = ["--users", "64", "--rtt", "2ms", "--processes", processes, "--strategies", strategy]
        patience = ["--max-retries", "1000", "--lock-wait", "60", "--timeout", "60"]
        result = compare(*crowd, *patience, *arguments, "--json", "-", url=url or server.url, count=64)
        return json.loads(result.stdout)["strategies"][strategy]["metrics"]["attempts"]

    # In one process, a client's default limit would give less than 3. Two processes have a contender each.
    assert attempts() / attempts("--max-contenders", "1") > (3 if processes == 1 else 2)


def test_hot_key_with_many_accounts_gets_a_hint(compare):
    result = compare("--strategies", "lua", "--accounts", "4", "--keys", "hot")
    assert "--keys uniform" in result.stdout


def test_load_is_spread_over_all_accounts(compare, out):
    # Each account pays for one withdrawal. 1,000 random draws miss none of 10 accounts.
    compare("--strategies", "lua", "--accounts", "10", "--balance", "3", "--json", out, count=1000)
    assert read(out)["strategies"]["lua"]["statuses"]["ok"] == 10
    assert load.run("memory://", accounts=10, balance=3, count=1000, warmup=0).statuses["ok"] == 10


def test_single_account_needs_no_word_about_keys(compare):
    assert not re.search(r"\b(keys|hot|uniform)\b", compare("--strategies", "lua").stdout)


# --- lost money


def steal(raw, prefix):
    """Return a function for `on_progress` that takes 1 from the account of lua, just before it is checked."""

    def at_the_end(progress):
        if (progress.strategy, progress.phase) == ("lua", "over"):
            raw.decr(*raw.keys(f"{prefix}:load-*:balance"))

    return at_the_end


def test_loss_by_a_safe_strategy_fails_the_command(compare, on_progress, raw, user, out):
    on_progress.append(steal(raw, user))
    result = compare("--strategies", "lua", "--json", out, code=REFUSED)
    assert "lost 1" in result.stdout
    assert "missing 1: balance is" in result.stdout
    assert read(out)["strategies"]["lua"]["consistency"]["summary"] == "lost 1"


needs_full_device = pytest.mark.skipif(not Path("/dev/full").exists(), reason="needs /dev/full")


@pytest.mark.ci
@needs_full_device
def test_failed_file_does_not_affect_other_output(compare, tmp_path):
    out = tmp_path / "out.csv"
    files = ["--json", "/dev/full", "--html", "/dev/full", "--csv", out]
    result = compare("--strategies", "lua", *files, code=USAGE)
    assert result.stderr == "redislock: /dev/full: No space left on device\n" * 2
    assert "passed" in result.stdout
    assert "passed" in out.read_text(encoding="utf-8")


@needs_full_device
def test_exit_code_of_a_loss_takes_precedence_over_a_failed_file(compare, on_progress, raw, user):
    on_progress.append(steal(raw, user))
    compare("--strategies", "lua", "--csv", "/dev/full", code=REFUSED)


# --- files of an earlier comparison


@pytest.fixture
def earlier_files(tmp_path):
    """The options for four files that exist."""
    files = {name: tmp_path / f"{name}.svg" for name in ("json", "csv", "html", "plot")}
    for file in files.values():
        file.write_text("passed", encoding="utf-8")
    return [f"--{name}={file}" for name, file in files.items()]


def test_failed_start_leaves_no_file_of_an_earlier_comparison(compare, tmp_path, earlier_files):
    compare(*earlier_files, url="redis://127.0.0.1:1", code=FAULT)
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    "arguments",
    [
        "--strategies lau",
        "--users 6x",
        "--duration 0",  # the parser refuses this
        "--plot chart.pgn",
        "--url redsi://localhost",
        "--url memory:// --processes 2",
        "--acks 1",
    ],
)
def test_wrong_option_leaves_the_files_of_an_earlier_comparison(compare, tmp_path, earlier_files, arguments):
    result = compare(*earlier_files, *arguments.split(), url=None, code=USAGE)
    assert arguments.split()[-2] in error_message(result, USAGE)
    assert [file.read_text(encoding="utf-8") for file in tmp_path.iterdir()] == ["passed"] * 4


def test_link_to_an_earlier_file_stays(compare, out):
    out.write_text("earlier", encoding="utf-8")
    link = out.with_name("latest.json")
    link.symlink_to(out)
    compare("--json", link, "--strategies", "lua")
    assert list(read(out)["strategies"]) == ["lua"]


@pytest.mark.parametrize(
    ("arguments", "code"),
    [("--help --json", OK), ("--plot", USAGE), ("other.json --json", USAGE), ("--colour --json", USAGE)],
)
def test_file_that_would_not_be_written_stays(compare, out, arguments, code):
    out.write_text("mine", encoding="utf-8")
    compare(*arguments.split(), out, code=code)
    assert out.read_text(encoding="utf-8") == "mine"


# --- server errors


def test_password_is_never_printed(compare, start_server, out):
    url = start_server(port=0, config={"requirepass": "sesame"}).url.replace("redis://", "redis://:sesame@")
    for arguments in (["--url", url], [f"--url={url}"]):
        assert "sesame" not in compare(*arguments, "--strategies", "lua", "--json", out, url=None).output
        assert "sesame" not in out.read_text(encoding="utf-8")


def test_replica_is_refused(compare, start_server):
    server = start_server(port=0, config={"replicaof": "127.0.0.1 1", "repl-diskless-sync": "yes"})
    assert "replica" in error_message(compare("--timeout", "1", url=server.url, code=FAULT), FAULT)


@pytest.mark.ci
@pytest.mark.parametrize("code", [FAULT, REFUSED])
def test_server_dies_during_the_run(compare, on_progress, start_server, user, out, code):
    server = start_server(port=0)
    on_progress.append(lambda progress: progress.strategy == "watch" and server.running and server.kill())
    with redis.Redis.from_url(server.url) as raw:
        if code == REFUSED:  # the exit code of a loss takes precedence
            on_progress.append(steal(raw, user))
        result = compare(
            "--strategies", "lua,watch", "--timeout", "1", "--json", out, url=server.url, code=code
        )
    assert result.stderr.startswith("redislock: "), result.output
    check = "lost 1" if code == REFUSED else "passed"
    assert re.search(f"\nlua +{check} ", result.stdout)  # the results so far
    assert read(out)["error"]
    assert "lua" in read(out)["strategies"]


@pytest.mark.ci
@pytest.mark.parametrize(
    ("measured", "missing", "sentence"),
    [
        (["lua"], ["lock", "watch"], "Not measured: lock and watch."),
        ([], ["lua", "lock", "watch"], "Not measured: lua, lock and watch."),
    ],
)
def test_each_output_names_the_strategies_that_were_not_measured(
    compare, on_progress, own_server, tmp_path, measured, missing, sentence
):
    on_progress.append(lambda each: each.strategy == missing[0] and own_server.running and own_server.kill())
    files = {name: tmp_path / f"{name}.svg" for name in ("json", "csv", "html", "plot")}
    arguments = [f"--{name}={file}" for name, file in files.items()]
    output = compare("--strategies=lua,lock,watch", "--timeout=1", *arguments, url=own_server.url, code=FAULT)
    for text in output.stdout, files["html"].read_text(encoding="utf-8"):
        assert sentence in text
        assert "No money was lost" not in text
        assert re.findall(r"(\w[\w ,]*) lost no money", text) == measured
    report = read(files["json"])
    assert list(report["strategies"]) == measured
    assert report["not_measured"] == [
        {"strategy": name, "users": 16, "accounts": 1, "rtt": 0} for name in missing
    ]
    rows = csv.DictReader(files["csv"].read_text(encoding="utf-8").splitlines())
    assert [(row["strategy"], row["consistency"], bool(row.get("lost"))) for row in rows] == [
        *((name, "passed", True) for name in measured),
        *((name, "not measured", False) for name in missing),
    ]
    if measured:
        assert f"<!-- {sentence} -->" in files["plot"].read_text(encoding="utf-8")
    else:
        assert not files["plot"].exists()


# --- signals


@pytest.fixture
def start_comparison(user):
    return lambda *arguments, **variables: start(
        redislock_command("compare", "--warmup", "0", *arguments), REDISLOCK_PREFIX=user, **variables
    )


def press_ctrl_c(progress):
    if progress.phase == "measuring" and progress.operations:
        signal.raise_signal(signal.SIGINT)


def test_ctrl_c_prints_the_results_so_far_and_deletes_the_keys(compare, on_progress, raw, user):
    on_progress.append(press_ctrl_c)
    output = compare("--strategies", "lock,lua", "--duration", "60", count=None, code=INTERRUPTED).stdout
    assert "ended early by Ctrl-C" in output
    assert "passed" in output
    assert raw.keys(f"{user}*") == []


def test_strategy_that_is_interrupted_in_its_warmup_was_not_measured(compare, on_progress):
    on_progress.append(lambda progress: progress.phase == "warming" and signal.raise_signal(signal.SIGINT))
    output = compare("--strategies", "lock,lua", "--warmup", "60", code=INTERRUPTED).stdout
    assert output.endswith("ended early by Ctrl-C\n\nNot measured: lock and lua.\n")


def test_undeletable_keys_are_named_after_ctrl_c_in_the_warmup(compare, on_progress, monkeypatch, own_server):
    def refuse(*_):
        raise redislock.PermissionDeniedError("forbidden")

    monkeypatch.setattr(redislock.Client, "delete", refuse)
    on_progress.append(lambda progress: progress.phase == "warming" and signal.raise_signal(signal.SIGINT))
    assert "could not delete" in compare("--warmup", "60", url=own_server.url, code=INTERRUPTED).stderr


def test_exit_code_of_a_loss_takes_precedence_over_ctrl_c(compare, on_progress, raw, user):
    on_progress.extend([press_ctrl_c, steal(raw, user)])
    assert "lost 1" in compare("--duration", "60", count=None, code=REFUSED).stdout


@pytest.mark.ci
@pytest.mark.usefixtures("server")
def test_ctrl_c_stops_the_private_server(start_comparison):
    with tempfile.TemporaryDirectory() as folder:  # short enough for a socket, unlike tmp_path
        program = start_comparison("--duration", "60", TMPDIR=folder)
        assert any("each run" in line for line in program.stdout)
        assert list(Path(folder).glob("*/socket"))
        program.send_signal(signal.SIGINT)
        finish(program, INTERRUPTED)
        assert list(Path(folder).iterdir()) == []


@pytest.mark.ci
@pytest.mark.parametrize("signal_number", [signal.SIGINT, signal.SIGTERM])
def test_signal_during_the_deletion_of_keys_leaves_none(start_comparison, start_server, user, signal_number):
    server = start_server(port=0)  # without keys of other tests, because all keys are counted
    program = start_comparison("--url", server.url, "--accounts", "10000", "--count", "1")
    with redis.Redis(port=server.port) as raw:
        wait_until(lambda: raw.dbsize() >= 10000)
        wait_until(lambda: raw.dbsize() < 9500)
        program.send_signal(signal_number)
        result = finish(program, 128 + signal_number)
        assert raw.keys(f"{user}*") == []
    assert "Traceback" not in result.stderr
    if signal_number == signal.SIGINT:
        assert "\nlua " in result.stdout  # the results so far are printed


@pytest.mark.ci
def test_undeletable_keys_are_named(start_comparison, own_server, user, own_raw):
    program = start_comparison("--url", own_server.url, "--strategies", "naive", "--duration", "60")
    wait_until(lambda: own_raw.keys(f"{user}:load-*:history"))
    own_raw.acl_setuser("default", enabled=True, commands=["-evalsha", "-eval"])
    program.terminate()
    assert re.search(f"could not delete .* {user}:load-", finish(program, 128 + signal.SIGTERM).stderr)


@pytest.mark.ci
def test_sigterm_deletes_the_keys(start_comparison, server, raw, user):
    program = start_comparison("--url", server.url, "--strategies", "lock", "--duration", "60")
    wait_until(lambda: raw.keys(f"{user}:load-*:history"))
    program.terminate()
    finish(program, 128 + signal.SIGTERM)
    assert raw.keys(f"{user}*") == []


# --- terminals


def test_no_color_disables_colours(compare):
    coloured = compare("--strategies", "naive", FORCE_COLOR="1", TERM="xterm-256color").stdout
    assert re.search(r"naive +\x1b\[1;31mlost [\d,]+", coloured)  # in red, next to the name
    assert re.search(r"\x1b\[1;31mDo not use naive: .*\x1b\[0m", coloured)
    plain = compare("--strategies", "naive", FORCE_COLOR="1", TERM="xterm-256color", NO_COLOR="1").stdout
    assert "\x1b[3" not in plain.replace("\x1b[3m", "")  # \x1b[3m is italic, the others are colours
    assert "\x1b[9" not in plain


@pytest.mark.parametrize("width", ["100", "80", "64", "50", "36"])
def test_narrow_terminal_shows_all_results_without_cutting_numbers(compare, width):
    arguments = ["--users", "100", "--strategies", "naive,lua,watch"]
    result = compare(*arguments, FORCE_COLOR="1", NO_COLOR="1", TERM="xterm", COLUMNS=width)
    output = re.sub(r"\x1b\[[0-9;?]*[A-Za-z]", "", result.stdout)
    assert "…" not in output
    for row in (r"^naive\b.* lost \d+", r"^lua\b.* passed\b", r"^watch\b.* passed\b"):
        assert re.search(row, output, re.MULTILINE)


@pytest.mark.parametrize("width", ["80", "64", "36"])
def test_share_that_gave_up_is_shown_at_every_width(compare, width):
    arguments = ["--strategies", "watch", "--max-retries", "0", "--repeat", "2"]
    output = compare(*arguments, FORCE_COLOR="1", NO_COLOR="1", TERM="xterm", COLUMNS=width).stdout
    table, _ = output.split("the table shows")
    assert re.search(r"gave\s+up", table)


def test_table_has_the_mean_and_files_also_have_the_median(compare, out):
    result = compare("--strategies", "lua", "--json", out, "--csv", "-", COLUMNS="80")
    assert " mean " in result.stderr
    assert "median" not in result.stderr
    assert {"mean", "p50"} <= set(result.stdout.splitlines()[0].split(","))
    lua = read(out)["strategies"]["lua"]
    assert all(lua["metrics"][name] == lua["latency"][name] for name in ("mean", "p50"))
