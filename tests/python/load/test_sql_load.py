"""SQL strategies under load, and compared with Redis strategies."""

import json
import re

import pytest
from shared.processes.command_line import invoke

import redislock
from redislock import load, sql

SHORT = {"users": 8, "count": 100, "warmup": 0}


@pytest.fixture
def url(database):
    """The URL of a SQLite database with the tables of redislock."""
    with sql.connect(database) as client:
        client.migrate()
    return database


@pytest.mark.ci
@pytest.mark.parametrize("strategy", load.SQL_STRATEGIES)
def test_run_counts_round_trips_and_passes_the_consistency_check(postgres, strategy):
    report = load.run(postgres.url, strategy=strategy, accounts=4, keys="zipf", jitter=2, **SHORT)
    assert report.consistency.summary == "passed"
    ok = report.statuses["ok"]
    assert report.throughput > 0
    assert report.latency.count == ok
    assert set(report.statuses) <= {"ok", "conflict", "lock_busy"}
    assert report.transactions == report.attempts
    # BEGIN, UPDATE, INSERT and COMMIT, and a SELECT except for atomic. A failed attempt has no INSERT.
    per_success = 4 if strategy == "atomic" else 5
    assert per_success * ok <= report.round_trips <= (per_success + 0.1) * report.attempts
    # BEGIN also sets three time limits, and the level of messages.
    assert report.statements == report.round_trips + 4 * report.transactions
    assert any("Python threads" in each for each in report.notes)
    with sql.connect(postgres.url) as client:
        assert client.balance(f"{report.settings.prefix}:1") is None


def test_count_rate_and_rtt(postgres):
    report = load.run(postgres.url, strategy="atomic", users=4, count=50, warmup=0.02)
    assert sum(report.statuses.values()) == 50
    options = {"strategy": "for_update", "users": 8, "rate": 100, "warmup": 0.0, "rtt": 0.005}
    open_loop = load.run(postgres.url, duration=0.2, **options)
    assert sum(open_loop.statuses.values()) + open_loop.missed == pytest.approx(20, abs=2)
    assert open_loop.consistency.passed
    # With a count, because on a busy machine, a short duration can end before the first call.
    assert load.run(postgres.url, count=2, **options).latency.min >= 0.01


@pytest.mark.parametrize("rate", [None, 1000])
def test_call_that_began_during_the_warmup_is_not_counted(url, rate):
    # Each call takes longer than the warm-up.
    report = load.run(url, strategy="atomic", users=4, count=8, warmup=0.01, rtt=0.003, rate=rate)
    assert (sum(report.statuses.values()), report.missed) == (8, 0)


def test_no_withdrawal_starts_after_ctrl_c(url):
    def interrupt(progress):
        if progress.phase == "measuring" and progress.operations > 0:
            raise KeyboardInterrupt

    # The first withdrawal is due immediately. The other threads wait for theirs when the run is interrupted.
    with pytest.raises(load.Interrupted) as caught:
        load.run(url, strategy="atomic", users=4, rate=0.1, duration=60, warmup=0, on_progress=interrupt)
    report = caught.value.report
    assert (report.statuses, report.errors, report.missed) == ({"ok": 1}, {}, 0)


def test_compare_always_says_that_python_may_be_the_limit(postgres):
    command = ["compare", "--url", postgres.url, "--strategies", "atomic", "--users", "1", "--warmup", "0"]
    waiting = invoke(*command, "--count", "2", "--rtt", "50ms").stdout  # uses almost no CPU time
    assert re.search(r"\natomic +passed ", waiting)
    assert "Python may be the limit" in waiting


def test_sqlite_runs_only_its_strategies(url):
    for strategy in ("atomic", "version"):
        report = load.run(url, strategy=strategy, **SHORT)
        assert report.consistency.summary == "passed"
        assert report.statuses["ok"] > 0
    with pytest.raises(ValueError, match=r"for_update .* sqlite"):
        load.run(url, strategy="for_update", **SHORT)


def test_invalid_options_are_refused_before_anything_starts(postgres, server):
    for url in (None, server.url):
        with pytest.raises(ValueError, match="needs a url like postgresql://"):
            load.run(url, strategy="atomic")
    with pytest.raises(ValueError, match="processes must be 1"):
        load.run(postgres.url, strategy="atomic", processes=2)
    with pytest.raises(ValueError, match="acks must be 0"):
        load.run(postgres.url, strategy="atomic", acks=1)
    with pytest.raises(ValueError, match="users"):
        load.run(postgres.url, strategy="atomic", users=0)
    with pytest.raises(redislock.ConnectionError, match="cannot connect"):
        load.run("postgresql://nobody@127.0.0.1:1/none", strategy="atomic")


@pytest.mark.ci
def test_compare_shows_redis_and_sql_in_one_table(postgres, server, tmp_path):
    files = ["--json", f"{tmp_path}/r.json", "--html", f"{tmp_path}/r.html", "--csv", f"{tmp_path}/r.csv"]
    result = invoke(
        "compare",
        *("--url", server.url, "--sql-url", postgres.url, "--strategies", "lua,for_update,atomic,naive"),
        *("--users", "8", "--count", "100", "--warmup", "0", *files),
    )
    assert result.exit_code == 0, result.stdout + result.stderr
    table, _, rest = result.stdout.partition("for_update and atomic: Python threads")
    starts = ("lua ", "for_update ", "atomic ")
    names = [line.split()[0] for line in table.splitlines() if line.startswith(starts)]
    assert names == ["lua", "for_update", "atomic"]
    # Rates on Redis and SQL are not compared, because their load comes from different generators.
    assert re.search("^On PostgreSQL, use (atomic|for_update)", rest, re.MULTILINE)
    assert "as fast as lua" not in rest
    assert "transactions" in result.stdout
    report = json.loads((tmp_path / "r.json").read_text(encoding="utf-8"))
    assert report["database"]["name"] == "postgresql"
    assert report["strategies"]["lua"]["transactions"] is None
    limits = [each["settings"]["max_contenders"] for each in report["strategies"].values()]
    assert limits == [10**6, None, None, 10**6]  # SQL has no such limit
    ok = report["strategies"]["for_update"]["statuses"]["ok"]
    assert 5 * ok <= report["strategies"]["for_update"]["round_trips"] <= 5.2 * ok + 50
    assert "transactions_per_ok" in (tmp_path / "r.csv").read_text(encoding="utf-8")
    assert "transactions<br>per<br>withdrawal" in (tmp_path / "r.html").read_text(encoding="utf-8")


@pytest.mark.ci
@pytest.mark.usefixtures("postgres")
def test_compare_starts_a_private_postgres():
    result = invoke("compare", "--strategies", "version", "--users", "2", "--count", "10", "--warmup", "0")
    assert result.exit_code == 0, result.stdout + result.stderr
    assert "temporary, at postgresql://" in result.stdout
    assert result.stdout.startswith("PostgreSQL")
