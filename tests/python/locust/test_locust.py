"""The files in locust/, in runs of the command `locust`."""

import csv
import re
import shlex

import pytest
from shared.locust.locust_runs import (
    LOCUSTFILES,
    ONLY_LUA,
    after_first_withdrawals,
    balance_of,
    in_one_and_two_processes,
    needs_locust,
    run_locust,
)

import redislock

pytestmark = [pytest.mark.gate, needs_locust]

STRATEGIES = ("withdraw_lua", "withdraw_lock", "withdraw_watch")
START = 10_000_000


@pytest.mark.parametrize("processes", [(), ("--processes", "2")], ids=["one process", "two"])
def test_run_ends_with_0_and_every_call_finishes(server, user, processes):
    variables = {"REDIS_CONN": server.url, "USER_ID": user, "INIT_BALANCE": START}
    run = run_locust(*processes, users=64, until={"successful_names": 5}, **variables)
    table = run.table()
    assert set(table) == {*STRATEGIES, "balance", "health"}
    for name, row in table.items():
        assert row["ok"] == run.ok(name)
        (longest,) = [entry["max_response_time"] for entry in run.entries if entry["name"] == name]
        assert 0 < row["mean"] <= 1.005 * longest  # with three digits
        assert 0 < row["p99"] <= 1.005 * longest
        assert row["max"] >= 0.995 * longest
        assert row["error"] == 0
        assert "insufficient" not in row  # contains only zeros
    assert run.log.rindex("Aggregated") < run.log.index("\nrequest  ")
    assert run.log.endswith("consistency check: passed\n")
    assert balance_of(server, user) == START - 3 * sum(run.ok(name) for name in STRATEGIES)


@pytest.mark.parametrize(("strategy", "code"), [("lua", 0), ("naive", 1)])
def test_check_is_a_request_in_the_reports(server, user, tmp_path, strategy, code):
    files = "--html", tmp_path / "report.html", "--csv", tmp_path / "report"
    arguments = "WithdrawingUser", "--strategies", strategy, "--host", server.url, "--user-id", user
    run_locust(*arguments, *files, code=code)
    rows = csv.DictReader((tmp_path / "report_stats.csv").read_text(encoding="utf-8").splitlines())
    (row,) = (each for each in rows if each["Name"] == "consistency check")
    assert (row["Request Count"], row["Failure Count"]) == ("1", str(code))
    page = (tmp_path / "report.html").read_text(encoding="utf-8")
    assert '"name": "consistency check"' in page
    assert (f"account {user}: balance is" in page) == bool(code)


@pytest.mark.ci
@in_one_and_two_processes
def test_each_strategy_has_its_own_account(server, user, processes):
    until = {"successful_names": 5}
    run = run_locust(*processes, users=16, until=until, REDIS_CONN=server.url, KEY_PREFIX=user)
    assert "consistency check: passed\n" in run.log
    for strategy in ("lua", "lock", "watch"):
        balance = balance_of(server, f"load-test-{strategy}", prefix=user)
        assert balance == 10**9 - 3 * run.ok(f"withdraw_{strategy}") < 10**9


@pytest.mark.timing
def test_command_in_the_docstring_reaches_its_users_and_shows_their_rates(server, user):
    text = (LOCUSTFILES / "locustfile.py").read_text(encoding="utf-8")
    arguments = shlex.split(re.search(r"locust -f \S+ ([^`\n]+)", text)[1])
    run = run_locust(*arguments, "-t", "3s", users=None, until=False, REDIS_CONN=server.url, KEY_PREFIX=user)
    assert re.search(r"All users spawned: .*\(64 total users\)", run.log)
    # No strategy slows another down: outside its turn, each user only finishes the call that it has begun.
    ended = {each["name"]: each["num_reqs_per_sec"] for each in run.entries}
    for turn, name in enumerate(STRATEGIES):
        assert run.ok(name) > 0
        assert all(count <= 64 for second, count in ended[name].items() if int(second) % 3 != turn), ended
    assert max(ended["withdraw_lua"].values()) > 64, "too few calls to show the turns"
    for name, row in run.table().items():
        seconds = 1 if name in STRATEGIES else 3
        assert 0.9 * seconds < row["ok"] / row["rate"] < 1.5 * seconds
    assert any(row["mean"] % 1 for row in run.table().values())  # Locust itself rounds to milliseconds


@pytest.mark.timing
def test_reset_stats_resets_the_table_but_not_the_consistency_check(server, user):
    arguments = (*ONLY_LUA, "--reset-stats", "-r", "1")  # the second user starts after one second
    run = run_locust(*arguments, users=2, REDIS_CONN=server.url, USER_ID=user)
    row = run.table()["withdraw_lua"]
    assert 0 < row["ok"] == run.ok("withdraw_lua") < (10**9 - balance_of(server, user)) / 3
    assert row["ok"] / row["rate"] < 0.8  # seconds since the reset
    assert "consistency check: passed\n" in run.log


@pytest.mark.parametrize("variable", ["MAX_RETRIES", "REDISLOCK_MAX_RETRIES"])
def test_conflicts_have_their_own_row_and_are_no_failures(server, user, variable):
    variables = {"REDISLOCK_MAX_RETRIES": 1000, variable: 0}
    run = run_locust(
        "WithdrawingUser", "--strategies", "watch", REDIS_CONN=server.url, USER_ID=user, **variables
    )
    assert set(run.requests) == {"withdraw_watch", "withdraw_watch (conflict)"}
    assert not run.failures
    share = run.requests["withdraw_watch (conflict)"] / sum(run.requests.values())
    assert run.table()["withdraw_watch"]["gave up"] == pytest.approx(100 * share, abs=0.1)


@pytest.mark.parametrize(
    ("variables", "expected"),
    [
        ({}, "redislock"),
        ({"REDISLOCK_PREFIX": "long"}, "long"),
        ({"REDISLOCK_PREFIX": "long", "KEY_PREFIX": "short"}, "short"),
        ({"REDISLOCK_PREFIX": "long", "KEY_PREFIX": ""}, "long"),
    ],
)
def test_prefix_is_that_of_all_clients_and_printed(own_server, variables, expected):
    run = run_locust(*ONLY_LUA, REDIS_CONN=own_server.url, **variables)
    assert f"server {own_server.url}/0 (keys like {expected}:" in run.log
    assert balance_of(own_server, "load-test-lua", prefix=expected) == 10**9 - 3 * run.ok("withdraw_lua")


@pytest.mark.ci
@pytest.mark.parametrize(
    ("query", "variables", "key"),
    [
        ("prefix=url", {"REDISLOCK_PREFIX": "long"}, "url:{load-test-lua}:balance"),
        ("prefix=url", {"KEY_PREFIX": "redislock"}, "redislock:{load-test-lua}:balance"),
        ("balance_key=credit:{user}", {}, "credit:load-test-lua"),
    ],
)
def test_url_names_the_keys(own_server, own_raw, query, variables, key):
    run = run_locust(*ONLY_LUA, REDIS_CONN=f"{own_server.url}?{query}", **variables)
    assert "consistency check: passed\n" in run.log
    assert int(own_raw.get(key)) == 10**9 - 3 * run.ok("withdraw_lua")


@in_one_and_two_processes
def test_refusals_are_reported(server, user, processes):
    variables = {"REDIS_CONN": server.url, "USER_ID": user, "INIT_BALANCE": 100}
    run = run_locust(*ONLY_LUA, *processes, **variables)
    (row,) = run.table().values()
    assert (row["ok"], row["gave up"]) == (33, 0)
    assert run.requests["withdraw_lua (insufficient)"] == row["insufficient"] > 0
    assert run.log.index("warning: requests were refused") < run.log.index("request  ")  # the table
    assert re.search(r"warning: .*rates are too low.*higher balances", run.log)


@in_one_and_two_processes
def test_prefix_amount_and_jitter_are_used(server, user, processes):
    variables = {"USER_ID": user, "KEY_PREFIX": "shop", "WITHDRAW_AMOUNT": 2, "AMOUNT_JITTER": 4}
    arguments = (*ONLY_LUA, "--stop-timeout", "30", *processes)  # so that a pause causes no warning
    run = run_locust(*arguments, until={"requests": 300}, REDIS_CONN=server.url, **variables)
    assert "warning: " not in run.log
    assert balance_of(server, user) is None
    with redislock.Client(server.url, prefix="shop") as client:
        withdrawn = {-entry.amount for entry in client.history(user)}
    assert withdrawn == {1, 2, 3, 4, 5, 6}  # 2 ± 4, at least 1


@pytest.mark.parametrize("account", ["alice", pytest.param("load-test-alice", marks=pytest.mark.ci)])
def test_without_init_balance_another_account_keeps_its_balance(server, user, account):
    with redislock.Client(server.url, prefix=user) as client:
        client.init(account, 5)
        run_locust(*ONLY_LUA, REDIS_CONN=server.url, KEY_PREFIX=user, USER_ID=account)
        assert client.balance(account) == 2


@pytest.mark.parametrize("user_id", ["", pytest.param("load-test-lua", marks=pytest.mark.ci)])
def test_run_that_empties_an_account_of_the_file_does_not_affect_the_next_run(server, user, user_id):
    variables = {"REDIS_CONN": server.url, "KEY_PREFIX": user, "USER_ID": user_id}
    run_locust("--strategies", "lua", INIT_BALANCE=30, **variables)
    assert balance_of(server, "load-test-lua", prefix=user) == 0
    run = run_locust("--strategies", "lua", **variables)
    assert "withdraw_lua (insufficient)" not in run.requests
    assert balance_of(server, "load-test-lua", prefix=user) == 10**9 - 3 * run.ok("withdraw_lua") < 10**9
    assert balance_of(server, "load-test-reads", prefix=user) == (None if user_id else 10**9)


def test_unreachable_server_ends_the_run():
    run = run_locust("--host", "redis://127.0.0.1:1", until=False, code=1)
    assert re.match("not possible: could not create the account .*cannot connect to 127.0.0.1:1", run.check)


@pytest.mark.ci
def test_server_that_dies_fails_the_run(own_server, user):
    killed = after_first_withdrawals(own_server, user, START, own_server.kill)
    variables = {"REDIS_CONN": f"{own_server.url}?timeout=2", "USER_ID": user, "INIT_BALANCE": START}
    run = run_locust(*ONLY_LUA, until={"failures": 1}, code=1, **variables)
    killed.result()
    assert run.ok("withdraw_lua") > 0
    assert run.check.startswith("not possible: the balances cannot be read")


@in_one_and_two_processes
@pytest.mark.parametrize("strategy", ["watch", pytest.param("lock", marks=pytest.mark.ci), "naive"])
def test_bank_compares_the_balances_with_the_expected_ones(server, user, processes, strategy):
    is_safe = strategy != "naive"
    variables = {"REDISLOCK_URL": server.url, "REDISLOCK_PREFIX": user, "REDISLOCK_MAX_RETRIES": 0}
    arguments = "--strategy", strategy, *processes, *(("-r", "8") if strategy == "lock" else ())  # two steps
    run = run_locust(*arguments, file="bank.py", users=16, until=False, code=int(not is_safe), **variables)
    balance = balance_of(server, "bank-ann", prefix=user)
    assert f"bank-ann: expected {1000 + 16 * 70}, found {balance}\n" in run.output
    assert (balance == 1000 + 16 * 70) == (run.check == "passed") == is_safe
    assert "not compared" not in run.output


@pytest.mark.ci
@in_one_and_two_processes
def test_bank_fails_if_it_is_stopped_before_the_comparison(server, user, processes):
    variables = {"REDISLOCK_URL": server.url, "REDISLOCK_PREFIX": user}
    arguments = "-r", "1", "-t", "2s", *processes
    run = run_locust(*arguments, file="bank.py", users=20, until=False, code=1, **variables)
    assert run.output.count("not compared") == 1
