"""bench/: every kind of benchmark runs, and wrong balances are found. The figures are not checked."""

import argparse
import dataclasses
import importlib
import json
import re
import sys
from pathlib import Path

import pytest
from shared.processes.programs import run

from redislock._servers.redis import TemporaryServer

TOP = Path(__file__).parents[3]

pytestmark = pytest.mark.ci  # not a part of the package


@pytest.fixture
def bench(monkeypatch):
    """Return a function that imports a module of bench."""
    monkeypatch.syspath_prepend(str(TOP))
    return lambda name: importlib.import_module(f"bench.{name}")


# These runs continue until a call has succeeded, so they can be shorter than the others.
CLOSED_LOOPS = [
    "sync",
    "threads",
    "keys",
    "http",
    "gevent",
    "server-reserve",
    "order-refused",
    "order-limit",
    "locust",
]
CLOSED_LOOPS += ["lock-sync", "lock-asyncio", "cluster-asyncio", "acks-16", "recovery"]


@pytest.mark.parametrize("name", [*CLOSED_LOOPS, "lock-turns", "open", "databases-accounts", "recovery-copy"])
def test_benchmarks_run(bench, name, monkeypatch):
    monkeypatch.setenv("PGHOSTADDR", "127.0.0.9")  # must not redirect the benchmarks of PostgreSQL
    row = bench("rows").ROWS[name]
    row = dataclasses.replace(row, accounts=min(row.accounts, 8), users=min(row.users, 8))
    # Calls that begin in the warm-up are not measured. If the server pauses, there may be no others.
    warmup, duration = (0.01, 0.01) if name in CLOSED_LOOPS else (0, 0.2)
    options = argparse.Namespace(rounds=1, warmup=warmup, duration=duration, idle_timeout=0)
    _, samples = bench("runner").run_row(row, options)
    title, _, figures = bench("report").describe(row.title, samples).partition("\n")
    assert title == row.title
    assert figures.count("per second") == len(samples) > 0


def test_memory_of_each_request_is_measured(bench, monkeypatch, start_server):
    job, memory, rows = map(bench, ("job", "memory", "rows"))
    monkeypatch.setattr(memory, "COUNT", 10)
    url, keys = start_server(port=0).url, []
    for each in rows.ROWS["memory"].clients:
        task = job.Job("", "", url, [], None, 0, 0, users=1, accounts=1, cluster=False, options=each.options)
        keys.append(memory.run_memory(task)["keys"])
    assert keys == [1, 2, 1, 1, 3, 5, 0]


def test_restore_is_measured(bench, start_server):
    assert min(bench("restore").measure(start_server(port=0).url, keys=10)) > 0


def test_guide_quotes_the_saved_time_of_a_restore(bench):
    saved = json.loads(bench("restore").RESULT.read_text(encoding="utf-8"))
    guide = " ".join((TOP / "docs" / "how-to" / "recovery.md").read_text(encoding="utf-8").split())
    assert f"about {saved['cpu_seconds_per_million_keys']} s of CPU time per million keys" in guide
    assert f"extrapolated from {saved['keys']:,} keys" in guide


def test_two_builds_are_compared():
    command = [sys.executable, "-m", "bench", "--rounds", "1", "--warmup", "0.01", "--duration", "0.01"]
    output = run(
        [*command, "--only", "asyncio", "--old-build", sys.executable], cwd=TOP
    ).stdout  # with itself
    assert output.startswith("64 asyncio tasks\n")
    assert "  old build\n" in output
    assert "  redislock\n" in output


def test_saved_results_appear_in_pages(bench, monkeypatch, tmp_path):
    report = bench("report")
    monkeypatch.setattr(report, "RESULTS", tmp_path / "results.json")
    report.write({})
    runs = {"redislock": [{"rate": 3000}, {"rate": 1000}, {"rate": 2000}], "redis-py": [{"cpu": 5}]}
    report.save("sync", "abc", "today", runs)
    page = "<!-- bench: {} sync -->\n{}\n<!-- bench end -->"
    table = "| per second | redislock | redis-py |\n| --- | ---: | ---: |\n| 1 thread | 2,000 | - |"
    assert report.render(page.format("rate", "old")) == page.format("rate", table)
    table = "| 1 thread | per second | client CPU time |\n| --- | ---: | ---: |\n"
    table += "| redislock | 2,000 | - |\n| redis-py | - | 5 µs |"
    assert report.render(page.format("rate,cpu", "old")) == page.format("rate,cpu", table)
    assert report.render(page.format("conditions", "old")) == page.format("conditions", "Commit abc, today")
    report.save("databases", "abc", "today", runs)
    report.save("sync", "def", "today", runs)
    assert "Commit def" in report.render(page.format("conditions", "old"))  # strategies have their own commit
    for name, commit, other in (("threads", "abc", "def: sync"), ("users-1", "def", "abc: databases")):
        report.save(name, commit, "today", runs)
        with pytest.raises(SystemExit, match=f"(?s)different commits.*{other}"):
            report.render(page.format("rate", "old"))


def test_tables_of_strategies_show_what_gave_up_and_no_median(bench):
    of_strategies = set(bench("rows").OF_STRATEGIES)
    pages = "".join(
        each.read_text(encoding="utf-8") for each in (TOP / "README.md", *TOP.glob("docs/**/*.md"))
    )
    for figures, names in re.findall(r"<!-- bench: (\S+) (.*?) -->", pages):
        if of_strategies.intersection(names.split()):
            assert of_strategies.issuperset(names.split())  # others may come from another commit
            assert "p50" not in figures
            assert "gave_up" in figures or "," not in figures
    assert "% gave up) |" in bench("report").table(["rate"], ["rtt-2"])


def test_no_client_is_measured_twice_with_the_same_task(bench):
    """Two pages would show different figures for the same thing."""
    rows = bench("rows").ROWS.values()
    tasks = [(client, row.users, row.accounts) for row in rows for client in row.clients]
    assert [each for each in tasks if tasks.count(each) > 1] == []


def test_table_can_show_one_client_of_a_benchmark(bench):
    rows = bench("report").table(["rate", "cpu"], ["asyncio/redislock", "http"]).splitlines()[2:]
    assert [each.split(" | ")[0] for each in rows] == ["| redislock", "| over HTTP"]
    assert rows[0] in bench("report").table(["rate", "cpu"], ["asyncio"])


def test_wrong_balance_is_detected(bench):
    job, work = bench("job"), bench("work")
    with TemporaryServer(port=0) as server:
        task = job.Job("", "", server.url, [], None, 0, 0, users=1, accounts=1, cluster=False, options={})
        with work.checked_accounts(task) as sample:
            sample["ok"] = 0
        with (
            pytest.raises(work.ConsistencyError, match="dropped by 0"),
            work.checked_accounts(task) as sample,
        ):
            sample["ok"] = 1


def test_growth_runs_all_calls_of_its_saved_result(bench):
    growth = bench("growth")
    saved = json.loads(growth.RESULT.read_text(encoding="utf-8"))["microseconds"]
    measured = growth.measure((2, 3), rounds=1)
    assert list(map(list, measured.values())) == list(map(list, saved.values()))


def test_the_table_of_growth_shows_the_saved_result(bench):
    growth = bench("growth")
    saved = json.loads(growth.RESULT.read_text(encoding="utf-8"))
    table = growth.render("<!-- growth -->\n<!-- growth end -->", saved)
    assert "`withdraw`" in table
    assert table in growth.PAGE.read_text(encoding="utf-8")
