"""`redislock compare` with lists of values, rounds and processes.

With lists, it runs all strategies for each combination of the values. Such a combination is called a cell.
"""

import csv
import io
import json
import re
import signal

import pytest
from shared.processes.command_line import INTERRUPTED, REFUSED

from redislock import load
from redislock._base.text import show_duration
from redislock._tools.compare.metrics import METRICS
from redislock.load._report import COUNTERS


@pytest.fixture
def compare_as_json(compare):
    return lambda *arguments, **options: json.loads(compare("--json", "-", *arguments, **options).stdout)


# --- grids


def test_lists_span_a_grid_of_cells(compare_as_json, raw, user):
    comparison = compare_as_json(
        "--users", "1,4", "--accounts", "1,3", "--rtt", "0,0.5ms", "--strategies", "lua,watch", count=20
    )
    assert "strategies" not in comparison
    assert comparison["settings"]["users"] == [1, 4]
    assert comparison["settings"]["rtt"] == [0, 0.0005]
    assert comparison["settings"]["keys"] == "uniform"  # the default if the number of accounts varies
    assert len(comparison["cells"]) == 8
    for cell in comparison["cells"]:
        assert list(cell["strategies"]) == ["lua", "watch"]
        assert cell["note"] == (load.NO_CONFLICT if cell["settings"]["users"] == 1 else None)
        for report in cell["strategies"].values():
            assert report["consistency"]["passed"]
            for name in ("users", "accounts", "rtt"):
                assert report["settings"][name] == cell["settings"][name]
            assert report["latency"]["min"] >= cell["settings"]["rtt"]
    assert raw.keys(f"{user}*") == []


def test_rounds_alternate_and_report_median_and_spread(compare):
    result = compare("--users", "4,2", "--repeat", "3", "--strategies", "lua,lock", "--json", "-")
    order = re.findall(r"^measuring (.+)", result.stderr, re.MULTILINE)
    assert order == [
        f"{name}, {users} users, round {number} of 3"
        for users in (4, 2)
        for number in (1, 2, 3)
        for name in ("lua", "lock")
    ]
    for cell in json.loads(result.stdout)["cells"]:
        for report in cell["strategies"].values():
            rates = sorted(each["throughput"] for each in report["rounds"])
            assert report["throughput"] == rates[1]
            assert report["spread"]["throughput"] == [rates[0], rates[2]]
            p99 = sorted(each["latency"]["p99"] for each in report["rounds"])
            assert report["latency"]["p99"] == p99[1]
            attempts = sorted(each["attempts"] / each["statuses"]["ok"] for each in report["rounds"])
            assert report["metrics"]["attempts"] == attempts[1]
            assert report["statuses"]["ok"] == sum(each["statuses"]["ok"] for each in report["rounds"])
            assert report["latency"]["count"] == report["statuses"]["ok"]
            for name in COUNTERS:
                counts = [each[name] for each in report["rounds"]]
                assert report[name] == (None if name == "transactions" else sum(counts))


def test_table_shows_round_trips_and_commands(compare):
    result = compare("--users", "1", "--strategies", "lua,lock,watch")
    header, table = result.stdout.split("strategy", 1)
    assert header.splitlines()[-2].split()[-4:] == ["attempts", "round", "trips", "commands"]
    rows = {line.split()[0]: line.split() for line in table.splitlines()[1:4]}
    assert rows["lua"][-3:] == ["1.0", "1.0", "1.0"]
    assert rows["lock"][-2] == rows["watch"][-2] == "2.0"


def test_rows_with_exhausted_balances_are_marked(compare):
    result = compare("--users", "1,2", "--strategies", "lua", "--balance", "10")
    table = result.stdout.split("consistency\ncheck", 1)[-1]
    assert table.count("\nlua ! ") == 2
    assert "moved no money: insufficient" in table
    assert "ran out" in table


def test_rows_with_missing_accounts_are_marked(compare, on_progress, raw, user):
    def delete_account_and_stop(progress):
        if balances := raw.keys(f"{user}:load-*:balance"):
            raw.delete(*balances)
        if progress.phase == "measuring" and "missing" in progress.statuses:
            raise KeyboardInterrupt

    on_progress.append(delete_account_and_stop)
    output = compare("--duration", "60", count=None, code=REFUSED).stdout
    assert "lua ! " in output
    assert "moved no money: missing" in output


def test_processes_share_an_open_loop(compare):
    result = compare("--rate", "400", "--processes", "2", "--strategies", "lua", "--json", "-", count=40)
    assert "open loop: 400 withdrawals" in result.stderr
    assert "since start" in result.stderr  # the table
    comparison = json.loads(result.stdout)
    lua = comparison["strategies"]["lua"]
    assert (comparison["settings"]["processes"], lua["settings"]["rate"]) == (2, 400)
    assert lua["consistency"]["passed"]
    assert 0 < lua["service"]["p50"] <= lua["latency"]["p50"] * 1.01  # both are rounded
    assert lua["latency"]["count"] == lua["statuses"]["ok"] == 40


def test_csv_has_one_line_per_strategy_and_cell(compare):
    result = compare("--users", "1,2", "--repeat", "2", "--csv", "-")
    rows = list(csv.DictReader(io.StringIO(result.stdout)))
    assert [(row["strategy"], row["users"]) for row in rows] == [
        (name, users) for users in ("1", "2") for name in ("lua", "lock", "watch", "naive")
    ]
    for row in rows:
        assert float(row["throughput_min"]) <= float(row["throughput"]) <= float(row["throughput_max"])
        assert 0 < float(row["p50"]) <= float(row["p999"]) <= float(row["max"])
        assert int(row["ok"]) > 0
        assert float(row["round_trips_per_ok"]) >= 1
    assert {row["consistency"] for row in rows if row["strategy"] != "naive"} == {"passed"}


def test_every_metric_appears_in_all_formats(compare, tmp_path):
    files = {name: tmp_path / f"out.{name}" for name in ("json", "csv", "html")}
    metrics = [each for each in METRICS.values() if each.name != "transactions"]  # only for SQL strategies
    arguments = [f"--{name}={file}" for name, file in files.items()]
    compare("--rate", "4000", "--strategies", "lua", *arguments)
    json_text, csv_text, page = (file.read_text(encoding="utf-8") for file in files.values())
    [row] = csv.DictReader(io.StringIO(csv_text))
    for each in metrics:
        value = json.loads(json_text)["strategies"]["lua"]["metrics"][each.name]
        assert float(row[each.csv_name]) == value
        if each.heading:
            heading = each.heading.replace("\n", "<br>")
            assert f"<th>{heading}</th>" in page


# --- Ctrl-C


def test_ctrl_c_in_a_sweep_prints_the_results_so_far(compare, on_progress, raw, user, tmp_path):
    runs = []

    def interrupt_third_run(progress):
        if progress.phase == "over":
            runs.append(progress.strategy)
            if runs == ["lua", "lock", "lua"]:
                signal.raise_signal(signal.SIGINT)

    on_progress.append(interrupt_third_run)
    page = tmp_path / "out.html"
    arguments = ["--users", "2,4", "--strategies", "lua,lock"]
    result = compare(*arguments, "--json", "-", "--html", page, code=INTERRUPTED)
    assert "ended early by Ctrl-C" in result.stderr
    comparison = json.loads(result.stdout)
    assert comparison["interrupted"]
    assert [list(cell["strategies"]) for cell in comparison["cells"]] == [["lua", "lock"], ["lua"]]
    assert comparison["cells"][1]["strategies"]["lua"]["consistency"]["passed"]
    assert comparison["not_measured"] == [{"strategy": "lock", "users": 4, "accounts": 1, "rtt": 0}]
    assert "Not measured (4 users): lock." in result.stderr
    assert "Ended early" in page.read_text(encoding="utf-8")
    assert raw.keys(f"{user}*") == []


# --- output


@pytest.mark.parametrize(
    ("seconds", "text"),
    [(0, "0 ms"), (999.4e-6, "999 µs"), (999.6e-6, "1 ms"), (0.9994, "999 ms"), (0.9996, "1 s"), (2, "2 s")],
)
def test_durations_have_three_digits_and_no_exponent(seconds, text):
    assert show_duration(seconds) == text


def test_column_has_no_decimals_after_the_third_digit():
    seconds = [0.000021, 0.002244, 0.09999, 0.519569, 1.5304]
    show = METRICS["p99"].unit.column(seconds)
    assert list(map(show, seconds)) == ["0.021", "2.24", "100", "520", "1,530"]
