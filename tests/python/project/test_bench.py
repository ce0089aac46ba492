"""bench/: every kind of benchmark runs, wrong balances are found, and results reach the pages."""

import argparse
import asyncio
import contextlib
import dataclasses
import importlib
import json
import re
import sys
import time
import tomllib
from pathlib import Path

import pytest
import redis
import redis.asyncio
from shared.processes.programs import run

from redislock import Client
from redislock._tools.servers.redis import TemporaryServer
from redislock.load import LoadSettings

TOP = Path(__file__).parents[3]
BENCHMARKS = TOP / "docs" / "reference" / "benchmarks.md"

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
    "keys-sync",
    "keys",
    "busy-4",
    "busy-sessions-4",
    "http",
    "gevent",
    "server-reserve",
    "server",
    "order-limit",
    "locust",
]
CLOSED_LOOPS += ["lock-sync", "lock-asyncio", "cluster-asyncio", "acks-64", "server-stream", "safe-64"]


@pytest.mark.parametrize("name", [*CLOSED_LOOPS, "lock-turns", "open", "databases-accounts"])
def test_benchmarks_run(bench, name, monkeypatch):
    monkeypatch.setenv("PGHOSTADDR", "127.0.0.9")  # must not redirect the benchmarks of PostgreSQL
    row = bench("rows").ROWS[name]
    row = dataclasses.replace(row, accounts=min(row.accounts, 8), users=min(row.users, 8))
    # Calls that begin in the warm-up are not measured. If the server pauses, there may be no others.
    warmup, duration = (0.01, 0.01) if name in CLOSED_LOOPS else (0, 0.2)
    options = argparse.Namespace(rounds=1, warmup=warmup, duration=duration, idle_timeout=0)
    samples = bench("runner").run_group({name: row}, options)[name].samples
    title, _, figures = bench("report").describe(row.title, samples).partition("\n")
    assert title == row.title
    assert (
        figures.count("server CPU time" if name.startswith(("server", "order")) else "per second")
        == len(samples)
        > 0
    )


def test_run_lasts_at_least_as_long_as_its_client_needs(bench):
    row = bench("rows").ROWS["users-5000"]
    watch = row.clients[-1]
    assert watch.min_duration > LoadSettings().timeout
    row = dataclasses.replace(row, users=8, clients=(dataclasses.replace(watch, min_duration=0.5),))
    options = argparse.Namespace(rounds=1, warmup=0, duration=0.01, idle_timeout=0)
    start = time.monotonic()
    [sample] = bench("runner").run_group({"": row}, options)[""].samples["watch"]
    assert time.monotonic() - start > watch.min_warmup + 0.5
    assert sample["rate"] > 0


def test_users_that_lack_a_connection_fail_the_benchmark(bench, own_server):
    url, options = f"{own_server.url}?max_connections=2", {"strategy": "watch"}
    job = bench("job").Job("", "", url, [], None, 0, 0.01, 8, 1, cluster=False, options=options)
    with pytest.raises(RuntimeError, match="ulimit"):
        bench("strategies").run_strategy(job)


def test_crowd_is_measured_with_each_client_and_with_the_delay(bench):
    row = bench("rows").ROWS["crowd-64-rtt"]
    clients = tuple(dataclasses.replace(each, needs=(), delay=0.01) for each in row.clients)  # no hiredis
    row = dataclasses.replace(row, clients=clients, users=4)
    options = argparse.Namespace(rounds=1, warmup=0, duration=0.01, idle_timeout=0)
    samples = bench("runner").run_group({"crowd": row}, options)["crowd"].samples  # checks the balances
    assert list(samples) == [each.name for each in clients]
    for [sample] in samples.values():
        assert sample["p99"] >= 0.02  # at least two round trips
        assert 0 <= sample["gave_up"] < 1


@pytest.mark.parametrize("library", ["redislock", "redis-py"])
@pytest.mark.parametrize(("strategy", "limit"), [("lock", "LOCK_WAIT"), ("watch", "MAX_RETRIES")])
def test_calls_of_a_crowd_give_up_at_the_limits(bench, own_server, monkeypatch, library, strategy, limit):
    crowd, options = bench("crowd"), {"library": library, "strategy": strategy}
    monkeypatch.setattr(crowd, limit, 0)
    job = bench("job").Job("", "", own_server.url, [], None, 0, 0.05, 32, 1, cluster=False, options=options)
    with bench("work").checked_accounts(job) as sample:
        sample.update(crowd.run_crowd(job))
    assert 0.5 < sample["gave_up"] < 1


@pytest.mark.skipif(sys.platform != "linux", reason="reads the CPU time of other processes")
def test_relay_on_a_cluster_is_measured(bench):
    row = dataclasses.replace(bench("rows").ROWS["cluster-relay"], accounts=8)
    options = argparse.Namespace(rounds=1, warmup=0.01, duration=0.01, idle_timeout=0)
    [alone], [with_relay] = bench("runner").run_group({"relay": row}, options)["relay"].samples.values()
    assert min(alone["p99"], with_relay["p99"], with_relay["idle_relay"], with_relay["idle_master"]) > 0


def test_batching_sends_concurrent_commands_together_and_returns_each_reply(bench, start_server):
    url = start_server(port=0).url

    async def send_concurrently(*commands):
        async with redis.asyncio.Redis.from_url(url) as client:
            batcher = bench("redis_py").Batcher(client)
            replies = (batcher.execute_command(*command.split()) for command in commands)
            return await asyncio.gather(*replies, return_exceptions=True)

    first, error, count, last = asyncio.run(send_concurrently("CLIENT ID", "INCR", "INCR n", "CLIENT ID"))
    assert first == last  # without batching, concurrent commands use different connections
    assert isinstance(error, redis.ResponseError)
    assert count == 1


def test_memory_of_each_request_is_measured(bench, monkeypatch, start_server):
    job, memory, rows = map(bench, ("job", "memory", "rows"))
    monkeypatch.setattr(memory, "COUNT", 10)
    url, keys = start_server(port=0).url, []
    for each in rows.ROWS["memory"].clients:
        task = job.Job("", "", url, [], None, 0, 0, users=1, accounts=1, cluster=False, options=each.options)
        keys.append(memory.run_memory(task)["keys"])
    assert keys == [1, 2, 1, 1, 3, 5, 0, 2, 0]


def test_dependency_group_has_what_the_commands_and_the_relay_need():
    project = tomllib.loads((TOP / "pyproject.toml").read_text(encoding="utf-8"))
    extras = project["project"]["optional-dependencies"]

    def names(requirements):
        return {re.match(r"[\w-]+", each)[0] for each in requirements}

    assert names(extras["cli"] + extras["sql"]) <= names(project["dependency-groups"]["bench"])


def test_two_builds_are_compared():
    command = [sys.executable, "-m", "bench", "--rounds", "1", "--warmup", "0.01", "--duration", "0.01"]
    output = run(
        [*command, "--only", "asyncio", "--old-build", sys.executable], cwd=TOP
    ).stdout  # with itself
    assert output.startswith("64 asyncio tasks\n")
    assert "  old build\n" in output
    assert "  redislock\n" in output


@pytest.fixture
def report(bench, monkeypatch, tmp_path):
    """Return the module `report` without saved results."""
    report = bench("report")
    monkeypatch.setattr(report, "RESULTS", tmp_path / "results.json")
    report.write({})
    return report


def test_saved_results_appear_in_pages(report):
    runs = {"redislock": [{"rate": 3000}, {"rate": 1000}, {"rate": 2000}], "redis-py": [{"cpu": 5}]}
    report.save("sync", "abc", "today", runs)
    page = "<!-- bench: {} sync -->\n{}\n<!-- bench end -->"
    table = "| per second | redislock | redis-py |\n| --- | ---: | ---: |\n| 1 thread | 2,000 | - |"
    assert report.render(page.format("rate", "old")) == page.format("rate", table)
    table = "| 1 thread | per second | client CPU time |\n| --- | ---: | ---: |\n"
    table += "| redislock | 2,000 | - |\n| redis-py | - | 5 µs |"
    assert report.render(page.format("rate,cpu", "old")) == page.format("rate,cpu", table)
    assert report.render(page.format("conditions", "old")) == page.format("conditions", "Commit abc, today")
    report.save("lock-sync", "def", "today", runs)
    assert "Commit abc" in report.render(page.format("conditions", "old"))  # each group has its own commit
    with pytest.raises(SystemExit, match="do not take turns"):
        report.table(["rate"], ["sync", "lock-sync"])
    report.save("threads", "def", "today", runs)
    with pytest.raises(SystemExit, match=r"(?s)different commits.*abc: sync"):
        report.render(page.format("rate", "old"))


def test_only_the_conditions_that_differ_are_repeated(report):
    conditions = "2027-01-09: a server; a CPU, 2 cores; Python 3.11.2, redis 8. Medians of 5 rounds."
    report.save("sync", "abc", conditions, {})
    report.save("open", "def", conditions.replace("2 cores", "4 cores").replace("5 rounds", "3 rounds"), {})
    differences = "Conditions: Commit def, 2027-01-09. 4 cores. Medians of 3 rounds."
    assert report.table(["differences"], ["sync", "open"]) == differences


def test_the_page_shows_each_benchmark_and_names_the_commit_of_its_group(bench):
    page = BENCHMARKS.read_text(encoding="utf-8")
    shown, described = set(), set()
    for figures, names in re.findall(r"<!-- bench: (\S+) (.+) -->", page):
        (described if figures in ("conditions", "differences") else shown).update(
            re.findall(r"(?<!\S)[\w.-]+", names)
        )
    groups = dict(bench("rows").GROUPS)
    del groups["hardening"]  # only for contributors
    assert shown == {name for group in groups.values() for name in group}
    assert [name for name, group in groups.items() if described.isdisjoint(group)] == []


def test_a_client_that_only_a_later_row_has_gets_a_column(report):
    report.save("keys-sync", "abc", "today", {"redis-py": [{"rate": 1}]})
    report.save("keys", "abc", "today", {"redis-py": [{"rate": 2}], "batching": [{"rate": 3}]})
    rows = report.table(["rate"], ["keys-sync", "keys"]).splitlines()[2:]
    assert rows == ["| 1 thread | 1 | - |", "| 64 asyncio tasks | 2 | 3 |"]


def test_figures_have_two_significant_digits(bench):
    shown = map(bench("figures").two_digits, (81_700, 15.3, 0.6541, 0.0000123, 99.7, 0))
    assert list(shown) == ["82,000", "15", "0.65", "0.000012", "100", "0"]


def test_variation_is_that_of_the_timings(report):
    clients = {
        f"{factor}": [{"rate": 10, "attempts": 1}, {"rate": 10 * factor, "attempts": 99}]
        for factor in range(1, 20)
    }
    report.save("sync", "abc", "", clients)
    assert re.findall(r"\d+", report.table(["variation"], [])) == ["10", "18"]


def test_round_with_a_rate_of_0_is_saved_and_shown(report):
    runs = [{"rate": 2, "server_cpu": 9}, {"rate": 0}, {"rate": 1, "server_cpu": 9}]
    clients = {"lua": [{"rate": 5}] * 3, "lock": [{"rate": 5}] * 3, "watch": runs}
    report.save("users-5000", "abc", "", clients)
    assert report.load()["users-5000"]["clients"]["watch"] == {"rate": [2, 0, 1]}
    assert "server CPU time" not in report.describe("", clients)
    assert re.findall(r"\d+", report.table(["variation"], [])) == ["1", "1"]


def test_a_group_takes_turns_and_is_saved_after_another_has_failed(bench, report, monkeypatch, capsys):
    monkeypatch.setattr(report, "current_commit", lambda: "abc")  # the clone may have changes
    arguments = "bench --save --rounds 2 --warmup 0 --duration 0.01 --groups hardening budgets"
    monkeypatch.setattr(sys, "argv", [*arguments.split(), "--without-hardening", "/missing/python"])
    with pytest.raises(SystemExit, match=r"--groups hardening$"):
        bench("__main__").main()
    order = re.findall(r"^budgets, (.+?):", capsys.readouterr().err, re.MULTILINE)
    assert order == ["one account", "four accounts", "one quota", "two accounts"] * 2
    assert list(report.load()) == ["budgets", "quota", "move"]


def test_short_script_keeps_the_same_history(bench, start_server):
    cost, url = bench("server_cost"), start_server(port=0).url
    with Client(url) as client, redis.Redis.from_url(url) as raw:
        client.init(cost.USER, 9)
        client.withdraw_lua(cost.USER, 3)
        keys = client.keys(cost.USER)
        raw.eval(cost.WITHDRAW, 2, keys["balance"], keys["history"], 3)
        entries = raw.lrange(keys["history"], 0, 1)
    assert [re.sub(rb"\d{13}", b"TIME", each) for each in entries] == [b"-3 3 TIME lua", b"-3 6 TIME lua"]


def test_every_client_has_saved_results(bench):
    saved = {name: list(result["clients"]) for name, result in bench("report").load().items()}
    assert saved == {
        name: [client.name for client in row.clients] for name, row in bench("rows").ROWS.items()
    }


def test_a_call_that_ties_is_not_shown_as_growing(bench):
    calls = {"noisy": [[100, 100, 300], [250] * 3], "near": [[100], [151]], "slow": [[100], [12_345]]}
    result = {"sizes": [1, 2], "commit": "", "conditions": "", "rounds": 3, "seconds": 1}
    page = bench("growth").render(
        "<!-- growth -->\n<!-- growth end -->", {**result, "microseconds": {"keys": calls}}
    )
    assert page.splitlines()[3:6] == [
        "| keys | slow | 0.1 ms | 12 ms |",
        "",
        "The slowest of the other 2 calls, noisy, takes 0.25 ms.",
    ]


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


@pytest.mark.parametrize(("withdrawals", "passes"), [(0, False), (1, True), (2, True), (3, False)])
def test_call_with_an_unknown_outcome_may_have_been_applied(bench, own_server, own_raw, withdrawals, passes):
    work = bench("work")
    job = bench("job").Job("", "", own_server.url, [], None, 0, 0, 1, 1, cluster=False, options={})
    outcome = contextlib.nullcontext() if passes else pytest.raises(work.ConsistencyError)
    with outcome, work.checked_accounts(job) as sample:
        own_raw.decrby(work.keys_of(work.user_name(0)).balance, withdrawals * work.AMOUNT)
        sample.update(ok=1, unknown=1)


def test_growth_runs_all_calls_of_its_saved_result(bench):
    growth = bench("growth")
    saved = json.loads(growth.RESULT.read_text(encoding="utf-8"))["microseconds"]
    measured = growth.measure((2, 3), rounds=1, seconds=0)
    assert list(map(list, measured.values())) == list(map(list, saved.values()))


def test_large_inputs_runs_all_its_calls(bench, tmp_path):
    seconds = bench("large_inputs").measure(f"sqlite:///{tmp_path}/accounts.db", 2)
    assert seconds.keys() >= {"history", "history --json", "balance", "SQL reset", "read_plan"}


def test_rebuild_measures_the_figures_of_its_saved_result(bench, tmp_path):
    rebuild = bench("rebuild")
    saved = json.loads(rebuild.RESULT.read_bytes())["write"]
    assert rebuild.measure_write(f"sqlite:///{tmp_path}/changes.db", 10).keys() == saved.keys()


def test_audit_after_a_rebuild_runs_and_finds_no_difference(bench):
    assert bench("audit").measure(4000) > 0


def test_many_accounts_runs_all_commands_of_its_saved_result(bench):
    many_accounts = bench("many_accounts")
    saved, _ = json.loads(many_accounts.RESULT.read_bytes())["seconds"].values()
    assert many_accounts.measure(10).keys() == saved.keys()


def test_the_table_of_growth_shows_the_saved_result(bench):
    growth = bench("growth")
    saved = json.loads(growth.RESULT.read_text(encoding="utf-8"))
    table = growth.render("<!-- growth -->\n<!-- growth end -->", saved)
    assert "`reservations`" in table
    assert table in growth.PAGE.read_text(encoding="utf-8")


@pytest.mark.skipif(sys.platform != "linux", reason="reads the CPU time of other processes")
def test_clusters_are_measured(bench):
    rates = bench("masters").measure((1, 2), rounds=1, seconds=0)["rates"]
    assert [list(by_size) for by_size in rates.values()] == [["1", "2"]] * 2
    assert all(rate > 0 for by_size in rates.values() for [rate] in by_size.values())


def test_the_table_of_masters_shows_the_saved_result(bench):
    masters = bench("masters")
    saved = json.loads(masters.RESULT.read_text(encoding="utf-8"))
    table = masters.render("<!-- masters -->\n<!-- masters end -->", saved)
    assert "| masters | 1 | 2 | 4 | 8 |" in table
    assert table in masters.PAGE.read_text(encoding="utf-8")


@pytest.mark.skipif(sys.platform != "linux", reason="reads the CPU time of other processes")
def test_carts_are_measured_with_each_client(bench):
    carts = bench("carts")
    clients = carts.measure(rounds=1, seconds=0.01)["clients"]
    assert clients.keys() == json.loads(carts.RESULT.read_bytes())["clients"].keys()
    assert all(value > 0 for figures in clients.values() for [value] in figures.values())


def test_the_pages_show_the_saved_result_of_carts(bench):
    carts = bench("carts")
    for path, text in carts.texts_of(json.loads(carts.RESULT.read_bytes())).items():
        page = path.read_text(encoding="utf-8")
        assert text in page
        assert carts.render(page.replace(text, "old"), text) == page
