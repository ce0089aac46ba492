"""`redislock explain` from start to end.

Exit codes: 1 a safe strategy lost money, 2 usage or output error, 3 server error, 130 Ctrl-C.
"""

import io
import json
import os
import re
import signal
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest
import redis
from rich.console import Console
from shared.processes.command_line import FAULT, INTERRUPTED, OK, REFUSED, error_message, invoke
from shared.timing.waiting import in_background, wait_until

from redislock.demos._explain import redis as redis_race
from redislock.demos._explain import timeline
from redislock.demos._explain.diagram import draw

pytestmark = pytest.mark.usefixtures("clean_environment")

STRATEGIES = ["naive", "lua", "lock", "watch"]
SVG = "{http://www.w3.org/2000/svg}"


def explain(*arguments, code=None):
    return invoke("explain", *arguments, code=code)


def test_naive_loses_an_update_on_a_private_server():
    result = explain("naive", code=OK)
    lines = result.stdout.splitlines()
    assert "-server" in lines[0]
    assert "temporary" in lines[0]
    assert lines[1:] == [
        "naive: 2 buyers withdraw 1 each from a balance of 5",
        "",
        " 1  A: reads 5   balance 5  [EXISTS reservations | GET balance | TIME]",
        " 2  B: reads 5   balance 5  [EXISTS reservations | GET balance | TIME]",
        " 3  A: writes 4  balance 4  [SET balance 4 | LPUSH history entry | LTRIM history 0 99]",
        " 4  B: writes 4  balance 4  [SET balance 4 | LPUSH history entry | LTRIM history 0 99]",
        "    LOST: the balance was 4 by then, not the 5 that B had read: B overwrites the withdrawal of A",
        "",
        "A: ok, balance 4",
        "B: ok, balance 4",
        "withdrew 2 of 5; balance 4",
        "consistency check: lost 1 (expected)",
    ]


@pytest.mark.parametrize(
    ("strategy", "expected"),
    [
        ("lua", "    SAVED: the script"),
        ("lock", "    SAVED: lock busy"),
        ("watch", "    SAVED: EXEC returned null"),
    ],
)
def test_safe_strategies_lose_no_update(server, raw, user, strategy, expected):
    result = explain(strategy, "--url", server.url, "--prefix", user, code=OK)
    assert expected in result.stdout
    assert "withdrew 2 of 5; balance 3\nconsistency check: passed\n" in result.stdout
    assert "LOST" not in result.stdout
    assert raw.keys(f"{user}*") == []


def test_race_with_four_buyers(server):
    result = explain("watch", "--url", server.url, "--buyers", "4", code=OK)
    assert "D: ok after 4 attempts, balance 1" in result.stdout


def test_json_output(server):
    result = explain("lock", "--url", server.url, "--balance", "9", "--amount", "2", "--json", code=OK)
    report = json.loads(result.stdout)
    assert report["server"]["url"].startswith(server.url)
    assert report["server"]["temporary"] is False
    assert report["strategy"] == "lock"
    assert [each["balance"] for each in report["steps"]] == [9, 9, 7, 7, 5]
    assert [each["buyer"] for each in report["steps"]] == list("ABABB")
    assert report["results"]["B"] == {"status": "ok", "balance": 5, "attempts": 2}
    assert (report["withdrawn"], report["end"], report["consistency"]["summary"]) == (4, 5, "passed")


def test_loss_by_a_safe_strategy_fails_the_command(server, monkeypatch):
    run = redis_race.run

    def run_naive(url, **options):
        # Run naive, but report it under the name of a safe strategy.
        report = run(url, **{**options, "strategy": "naive"})
        return type(report)(**{**vars(report), "strategy": "lua"})

    monkeypatch.setattr(redis_race, "run", run_naive)
    result = explain("lua", "--url", server.url, code=REFUSED)
    assert "consistency check: account shared: lost 1: balance is 4, expected 3" in result.stdout


@pytest.mark.skipif(not Path("/dev/full").exists(), reason="needs /dev/full")
def test_failed_diagram_does_not_affect_the_output(server):
    result = explain("naive", "--url", server.url, "--svg", "/dev/full")
    assert "consistency check: lost 1 (expected)" in result.stdout
    assert result.stderr == "redislock: /dev/full: No space left on device\n"
    assert result.exit_code == 2


def test_without_a_strategy_naive_comes_first(server):
    result = explain("--url", server.url, "--json", code=OK)
    assert [(each["strategy"], each["withdrawn"]) for each in json.loads(result.stdout)] == [
        ("naive", 2),
        ("lua", 2),
    ]


def test_lost_reply_charges_twice_unless_there_is_an_idempotency_key(server):
    result = explain("lua", "--lose-reply", "--url", server.url, code=OK)
    without_key, with_key = result.stdout.split("lua with an idempotency key")
    assert "lua without an idempotency key" in without_key
    assert "A: script: 5 - 1 = 4, reply lost" in without_key
    assert "A is charged twice" in without_key
    assert "withdrew 2 of 5; balance 2\nconsistency check: lost 1 (expected)\n" in without_key
    assert "A: script: 5 - 1 = 4, reply lost" in with_key
    assert "LOST" not in with_key
    assert with_key.endswith("withdrew 2 of 5; balance 3\nconsistency check: passed\n")


def test_lost_reply_as_json_and_diagram(server, tmp_path):
    diagram = tmp_path / "race.svg"
    result = explain("lua", "--lose-reply", "--url", server.url, "--json", "--svg", diagram)
    reports = [(each["lost_reply"], each["end"]) for each in json.loads(result.stdout)]
    assert reports == [("repeat", 2), ("idempotency_key", 3)]
    root = ET.parse(diagram).getroot()
    upper, lower = root.findall(f"{SVG}g/{SVG}svg")
    assert "charged twice" in " ".join(upper.itertext())
    assert "with an idempotency key" in lower.get("aria-label")
    assert int(root.get("height")) == int(upper.get("height")) + int(lower.get("height"))


# --- servers


def test_password_and_database_work_and_the_password_is_never_shown(start_server, tmp_path):
    server, diagram = start_server(port=0), tmp_path / "race.svg"
    with redis.Redis.from_url(server.url) as admin:
        admin.execute_command("ACL", "SETUSER", "shop", "on", ">s3@same/", "~*", "+@all")
        admin.config_set("requirepass", "s3@same/")
    for url in (
        f"redis://:s3@same%2F@127.0.0.1:{server.port}/3",
        f"valkey://shop:s3%40same%2F@127.0.0.1:{server.port}/3?cluster=no",
        f"127.0.0.1:{server.port}?db=3&username=shop&password=s3%40same%2F",
        f"unix://shop:s3%40same%2F@{server.socket}?db=3",
    ):
        for arguments in (("watch", "--svg", diagram), ("lua", "--lose-reply", "--json")):
            result = explain(*arguments, "--url", url, code=OK)
            assert re.search('withdrew 2 of 5|"withdrawn": 2', result.stdout)
            assert "same" not in result.output + diagram.read_text(encoding="utf-8")


@pytest.mark.parametrize(
    ("url", "reason"),
    [
        ("memory://", "memory://"),
        ("rediss://:s3same@127.0.0.1:1", "TLS"),
        ("valkeys://127.0.0.1:1", "TLS"),
        ("redis+cluster://:s3same@127.0.0.1:1", "a cluster"),
        ("redis+sentinel://127.0.0.1:1/shop", "Sentinels"),
    ],
)
def test_unsupported_server_is_refused_with_advice(url, reason):
    for result in (explain("lua", "--url", url), invoke("explain", "--url", url)):
        message = error_message(result)
        assert f"cannot use {reason}" in message
        assert "temporary server" in message
        assert "s3same" not in message


def test_without_an_installed_server_the_command_says_how_to_install_one(no_installed_server):
    assert re.search("redis is not installed; install it .* --url", error_message(explain(), FAULT))


# --- interrupted races


@pytest.fixture
def interrupt_race(own_server, own_raw, monkeypatch):
    """Run a race of 26 buyers. Halfway, while one waits for a reply, press Ctrl-C or kill the server."""
    step, interruptions = redis_race._Runner._step, []

    def interrupt(code):
        wait_until(lambda: own_raw.info("clients")["blocked_clients"])
        if code == FAULT:
            own_server.kill()
        else:
            os.kill(os.getpid(), signal.SIGINT)
            own_raw.client_unpause()

    def run(code, *arguments):
        def step_or_block(runner, buyer):
            if (
                len(runner._steps) == 40
            ):  # all buyers have tried to get the lock, and 14 have made a second step
                own_raw.client_pause(60_000, all=False)
                interruptions.append(in_background(lambda: interrupt(code)))
            return step(runner, buyer)

        monkeypatch.setattr(redis_race._Runner, "_step", step_or_block)
        result = explain("lock", "--buyers", "26", "--url", own_server.url, *arguments, code=code)
        interruptions[0].result(30)
        assert code == FAULT or own_raw.keys() == []
        return result

    return run


def test_ctrl_c_prints_the_steps_so_far(interrupt_race):
    result = interrupt_race(INTERRUPTED)
    assert result.stderr == ""
    lines = result.stdout.splitlines()
    steps = [int(match[1]) for line in lines if (match := re.match(r" *(\d+)  [A-Z]: ", line))]
    assert 27 <= len(steps) < 200
    assert steps == list(range(1, len(steps) + 1))
    [status_line] = [line for line in lines if line.startswith("interrupted")]
    assert status_line.startswith(f"interrupted by Ctrl-C after {len(steps)} steps; unfinished: ")
    assert "A: ok, balance 4" in lines
    assert lines[-1] in ("consistency check: passed", "consistency check: passed, 1 unknown")


@pytest.mark.ci
def test_dead_server_is_reported_after_the_steps_so_far(interrupt_race):
    result = interrupt_race(FAULT, "--timeout", "1")
    out, err = result.stdout, result.stderr
    status_lines = [line for line in out.splitlines() if line.startswith("interrupted")]
    assert re.fullmatch(r"interrupted by an error after \d+ steps; unfinished: .+", status_lines[0])
    assert "A: ok, balance 4" in out.splitlines()
    assert "consistency" not in out  # the balance cannot be read any more
    assert err.splitlines()[-1].startswith("redislock: ")


def test_interrupted_race_as_json_and_diagram(interrupt_race, tmp_path):
    diagram = tmp_path / "race.svg"
    report = json.loads(interrupt_race(INTERRUPTED, "--json", "--svg", diagram).stdout)
    assert report["interrupted_by"] == "Ctrl-C"
    assert len(report["steps"]) >= 27
    assert report["results"]["A"] == {"status": "ok", "balance": 4, "attempts": 1}
    assert report["consistency"]["passed"]
    texts = ["".join(each.itertext()) for each in ET.parse(diagram).iter(f"{SVG}text")]
    assert any(each.startswith(f"interrupted by Ctrl-C after {len(report['steps'])} steps") for each in texts)


# --- timeline in a terminal


def print_timeline(monkeypatch, report, width, **settings):
    output = io.StringIO()
    console = Console(
        file=output, force_terminal=True, width=width, markup=False, highlight=False, **settings
    )
    monkeypatch.setattr(timeline, "make_console", lambda: console)
    timeline.TimelinePrinter().print(report, "a server")
    return output.getvalue()


@pytest.mark.parametrize("strategy", STRATEGIES)
@pytest.mark.parametrize("width", [40, 66, 80, 120, 200])
def test_timeline_fits_the_terminal(monkeypatch, server, strategy, width):
    report = redis_race.run(server.url, strategy=strategy)
    text = print_timeline(monkeypatch, report, width, no_color=True, color_system=None)
    assert "\x1b" not in text
    assert all(len(line) <= width for line in text.splitlines())
    words = " ".join(text.split())
    assert "a server" in words
    for step in report.steps:
        assert step.text.action.split()[0] in words
    assert ("LOST:" if strategy == "naive" else "SAVED:") in words
    columns = any(re.match(r"\s+A\s+B\s+balance", line) for line in text.splitlines())
    assert columns == (width >= 66)  # 14, and 26 for each buyer


def test_colours_are_optional(monkeypatch, server):
    report = redis_race.run(server.url, strategy="naive")
    assert "\x1b[31m" in print_timeline(monkeypatch, report, 100, color_system="standard", no_color=False)
    monkeypatch.setenv("NO_COLOR", "1")
    assert "\x1b[31m" not in print_timeline(monkeypatch, report, 100, color_system="standard")


# --- diagram


@pytest.mark.parametrize("strategy", STRATEGIES)
def test_diagram_shows_the_race(server, tmp_path, strategy):
    files = [tmp_path / "one.svg", tmp_path / "two.svg"]
    for each in files:
        explain(strategy, "--url", server.url, "--buyers", "3", "--svg", str(each), code=OK)
    text = files[0].read_text(encoding="utf-8")
    assert files[1].read_text(encoding="utf-8") == text
    root = ET.fromstring(text)
    assert root.tag == f"{SVG}svg"
    texts = ["".join(each.itertext()) for each in root.iter(f"{SVG}text")]
    assert {"buyer A", "buyer B", "buyer C", "server: 5"} <= set(texts)
    assert any(each.startswith("lost: " if strategy == "naive" else "saved: ") for each in texts)
    assert texts[-1] == {
        "naive": "withdrew 3 of 5, balance 4; consistency check: lost 2",
    }.get(strategy, "withdrew 3 of 5, balance 2; consistency check: passed")
    assert "prefers-color-scheme: dark" in text
    assert not re.search(r"https?://(?!www\.w3\.org/2000/svg)|<script|<image|url\(", text)


def test_diagram_in_the_documentation_is_up_to_date(server):
    committed = Path(__file__).parents[3] / "docs" / "figures" / "explain-naive.svg"
    assert committed.read_text(encoding="utf-8") == draw(redis_race.run(server.url, strategy="naive"))


@pytest.mark.parametrize("buyers", [2, 3, 7])
def test_diagram_elements_stay_inside_the_image(server, buyers):
    for strategy in STRATEGIES:
        report = redis_race.run(server.url, strategy=strategy, buyers=buyers, balance=2**53 - 1)
        root = ET.fromstring(draw(report))
        _, _, width, height = map(float, root.get("viewBox").split())
        for each in root.iter(f"{SVG}text"):
            size = 7.0 * len("".join(each.itertext()))  # estimated width
            x, y = float(each.get("x")), float(each.get("y"))
            left = {"start": x, "middle": x - size / 2, "end": x - size}[each.get("text-anchor")]
            assert left >= -2, ET.tostring(each)
            assert left + size <= width + 2, ET.tostring(each)
            assert 0 < y < height
        for each in root.iter(f"{SVG}rect"):
            assert float(each.get("y", 0)) + float(each.get("height")) <= height
            assert float(each.get("x", 0)) + float(each.get("width")) <= width
