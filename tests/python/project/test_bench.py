"""bench/: every kind of benchmark runs, and wrong balances are found. The figures are not checked."""

import importlib
import sys
from pathlib import Path

import pytest
from programs import run

from redislock._servers.redis import TemporaryServer

TOP = Path(__file__).parents[3]
SHORT = ["--rounds", "1", "--warmup", "0.05", "--duration", "0.2"]

pytestmark = pytest.mark.ci  # not a part of the package


def run_benchmarks(*arguments):
    """Run `python -m bench` and return its output."""
    return run([sys.executable, "-m", "bench", *SHORT, *arguments], cwd=TOP).stdout


@pytest.mark.parametrize(
    ("rows", "title"),
    [
        (["sync", "threads", "keys", "http", "gevent", "order-refused", "order-limit"], "64 greenlets"),
        (["locust", "swarm"], "64 Locust users"),
        (["lock-sync", "lock-asyncio", "lock-turns"], "8 processes"),
        (["cluster-asyncio", "acks-16"], "3 masters"),
        (["accounts", "open"], "64 users, 1,000 accounts"),
        (["databases"], "16 callers"),
        (["recovery", "recovery-copy"], "one relay copies"),
    ],
    ids=str,
)
def test_benchmarks_run(rows, title):
    output = run_benchmarks("--only", *rows)
    assert title in output
    assert output.count("per second") >= len(rows)


def test_memory_of_each_request_is_measured(monkeypatch, start_server):
    monkeypatch.syspath_prepend(str(TOP))
    job, memory, rows = (importlib.import_module(f"bench.{name}") for name in ("job", "memory", "rows"))
    monkeypatch.setattr(memory, "COUNT", 10)
    url, keys = start_server(port=0).url, []
    for each in rows.ROWS["memory"].clients:
        task = job.Job("", "", url, [], None, 0, 0, users=1, accounts=1, cluster=False, options=each.options)
        keys.append(memory.run_memory(task)["keys"])
    assert keys == [1, 2, 1, 1, 3, 5, 0]


def test_two_builds_are_compared():
    output = run_benchmarks("--only", "asyncio", "--old-build", sys.executable)  # this build with itself
    assert "  old build\n" in output
    assert "  redislock\n" in output


def test_saved_results_appear_in_pages(monkeypatch, tmp_path):
    monkeypatch.syspath_prepend(str(TOP))
    report = importlib.import_module("bench.report")
    monkeypatch.setattr(report, "RESULTS", tmp_path / "results.json")
    report.write({})
    runs = {"redislock": [{"rate": 3000}, {"rate": 1000}, {"rate": 2000}], "redis-py": [{"cpu": 5}]}
    report.save("sync", "today", runs)
    page = "<!-- bench: {} sync -->\n{}\n<!-- bench end -->"
    table = "| per second | redislock | redis-py |\n| --- | ---: | ---: |\n| 1 thread | 2,000 | - |"
    assert report.render(page.format("rate", "old")) == page.format("rate", table)
    table = "| 1 thread | per second | client CPU time |\n| --- | ---: | ---: |\n"
    table += "| redislock | 2,000 | - |\n| redis-py | - | 5 µs |"
    assert report.render(page.format("rate,cpu", "old")) == page.format("rate,cpu", table)
    assert report.render(page.format("conditions", "old")) == page.format("conditions", "today")


def test_wrong_balance_is_detected(monkeypatch):
    monkeypatch.syspath_prepend(str(TOP))
    job, work = (importlib.import_module(f"bench.{name}") for name in ("job", "work"))
    with TemporaryServer(port=0) as server:
        task = job.Job("", "", server.url, [], None, 0, 0, users=1, accounts=1, cluster=False, options={})
        with work.checked_accounts(task) as sample:
            sample["ok"] = 0
        with (
            pytest.raises(work.ConsistencyError, match="dropped by 0"),
            work.checked_accounts(task) as sample,
        ):
            sample["ok"] = 1
