"""The pages about strategies: their lists, and their statements about the results."""

import importlib
import statistics
from pathlib import Path

import pytest

from redislock import sql

TOP = Path(__file__).parents[2]


def test_every_sql_strategy_is_listed():
    page = (TOP / "docs" / "how-to" / "sql.md").read_text(encoding="utf-8")
    assert all(f"| `{name}` |" in page for name in sql.STRATEGIES)


@pytest.fixture
def measured(monkeypatch):
    """Return a function that returns the median of a figure."""
    monkeypatch.syspath_prepend(str(TOP))
    report = importlib.import_module("bench.report")
    results = report.load()
    return lambda row, client, figure: statistics.median(results[row]["clients"][client][figure])


@pytest.fixture
def is_faster(monkeypatch):
    """Return a function that says whether each round of one cell has a higher rate than all of another."""
    monkeypatch.syspath_prepend(str(TOP))
    results = importlib.import_module("bench.report").load()

    def rates(row, client):
        return results[row]["clients"][client]["rate"]

    return lambda one, other: min(rates(*one)) > max(rates(*other))


def test_statements_about_strategies_match_the_results(measured, is_faster):
    """If this fails after a new measurement, change the article."""
    others = ("lock", "watch")
    for name in others:
        # "lua is much faster than lock and watch"
        hot = measured("users-64", "lua", "rate") / measured("users-64", name, "rate")
        assert hot > 3
        # "the p99 latency is far higher"
        assert measured("users-64", name, "p99") > 30 * measured("users-64", name, "p50")
        # With many accounts, they "rarely retry, and come closer to lua"
        assert measured("accounts", name, "round_trips") < 2.1
        assert measured("accounts", "lua", "rate") / measured("accounts", name, "rate") < hot
    # "With watch, most attempts fail, and some callers give up"
    assert measured("users-64", "watch", "attempts") > 2
    assert measured("users-64", "watch", "gave_up") > 0
    # "naive is fast", and loses money
    assert measured("naive", "naive", "rate") > measured("users-64", "lua", "rate")
    assert 0.5 < measured("naive", "naive", "lost") < 1
    # With many accounts, they only "come closer to lua"
    assert is_faster(("accounts", "lua"), ("accounts", "watch"))
    assert measured("accounts", "lua", "rate") > measured("accounts", "lock", "rate")
    # "The fastest round of lock even beats the slowest of lua"
    assert not is_faster(("accounts", "lua"), ("accounts", "lock"))
    # lua is "the fastest with a busy account, or with a server that is 2 ms away"
    for row in ("users-64", "rtt-0.5", "rtt-2", "accounts-rtt-2"):
        assert all(is_faster((row, "lua"), (row, name)) for name in others)
    # Storing the result for an idempotency key "takes time"
    assert measured("server-key", "redislock", "server_cpu") > measured("server", "redislock", "server_cpu")


def test_statements_about_batching_match_the_results(measured):
    """If this fails after a new measurement, change README and benchmarks.md."""
    ours, batching, plain = (
        measured("keys", client, "cpu") for client in ("redislock", "redis-py with batching", "redis-py")
    )
    # Batching "explains most of the difference in CPU time"
    assert plain - batching > batching - ours > 0


def test_statements_about_databases_match_the_results(measured, is_faster):
    def rate(row, client):
        return measured(row, client, "rate")

    hot, spread, lua, atomic = "databases", "databases-accounts", "lua, Redis", "atomic, PostgreSQL"
    # On one account, "lua is faster than atomic"
    assert rate(hot, lua) > 3 * rate(hot, atomic)
    assert is_faster((hot, lua), (hot, atomic))
    # "With many accounts ... PostgreSQL is faster"
    assert is_faster((spread, atomic), (hot, atomic))
    assert rate(spread, atomic) > 2 * rate(hot, atomic)
    # for_update costs "one statement more than atomic"
    assert all(rate(row, "for_update, PostgreSQL") < rate(row, atomic) for row in (hot, spread))
