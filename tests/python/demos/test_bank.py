"""The bank: its plans, its runs, and `redislock bank`."""

import json
import os
import re
import shlex
import signal
import threading

import pytest
import redis
from shared.examples.bank_plans import EXPECTED_BALANCES, SMALL
from shared.examples.doc_snippets import last_snippet
from shared.processes.command_line import OK, REFUSED, error_message, invoke
from shared.processes.programs import redislock_command, run
from shared.suite.matrix import LONG

import redislock
import redislock.asyncio
from redislock import sql
from redislock._tools.servers.redis import TemporaryServer
from redislock.demos.bank import _run as bank
from redislock.demos.bank._plan import BUILT_IN, Batch, Plan, PlannedUser, account_of, read_plan

pytestmark = pytest.mark.usefixtures("clean_environment")
PLAN = BUILT_IN if LONG else SMALL


@pytest.fixture
def plan_file(tmp_path):
    path = tmp_path / "plan.toml"

    def write(text):
        path.write_text(text, encoding="utf-8")
        return str(path)

    return write


# --- plans


def test_built_in_plan():
    assert {each.name: each.end for each in BUILT_IN.users} == EXPECTED_BALANCES
    assert all(each.start == 1000 for each in BUILT_IN.users)
    assert len(BUILT_IN.operations()) == 750
    assert BUILT_IN.operations() == BUILT_IN.operations()
    assert str(BUILT_IN) == "750 operations for 3 users"


def test_plan_without_transfers_has_the_same_final_balances():
    plan = Plan((PlannedUser("a", 9, transfers=(Batch(3, 2, to="b"),)), PlannedUser("b", 1)))
    assert [each.end for each in plan.users] == [3, 7]
    split = plan.without_transfers()
    assert [each.end for each in split.users] == [3, 7]
    assert (plan.count, split.count) == (3, 6)
    assert not any(each.target for each in split.operations())


def test_plan_is_read_from_toml(plan_file):
    path = plan_file("""
        [[user]]
        name = "alice"
        start = 10
        deposits = [{ count = 2, amount = 7 }, { count = 1, amount = 1 }]
        withdrawals = [{ count = 4, amount = 2 }]
        transfers = [{ count = 2, amount = 1, to = 7 }]

        [[user]]
        name = 7
        start = 0
        """)
    alice = PlannedUser("alice", 10, (Batch(2, 7), Batch(1, 1)), (Batch(4, 2),), (Batch(2, 1, to="7"),))
    assert read_plan(path) == Plan((alice, PlannedUser("7", 0)))


USER = "[[user]]\nname = 'a'\n"
WITH_4 = f"{USER}start = 4\n"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("[[user", "invalid TOML"),
        pytest.param("user = " + "[" * 20_000, "nested too deeply", id="deep lists"),
        pytest.param("user = " + "{a = " * 20_000, "nested too deeply", id="deep tables"),
        pytest.param(
            USER + "start" + ".a" * 1500 + " = 1", "nested too deeply|must be an integer", id="deep keys"
        ),
        ("", r"list of \[\[user\]\] tables"),
        ("user = 3", r"list of \[\[user\]\] tables"),
        ("[[users]]\nname = 'a'", "unknown key users"),
        ("[[user]]\nstart = 3", "needs a name"),
        ("[[user]]\nname = ''\nstart = 3", "user name is empty"),
        (USER, "user a: start is missing"),
        (USER + "start = -1", "user a: start .* from 0"),
        (USER + "start = 1.5", "user a: start .* integer"),
        (WITH_4 + "deposit = []", "user a: unknown key deposit; .* name, start"),
        (WITH_4 + "deposits = 3", "user a: deposits .* a list like"),
        (WITH_4 + "deposits = [{count = 1}]", "user a, deposits: amount is missing"),
        (WITH_4 + "deposits = [{count = 1, amount = 0}]", "user a, deposits: amount .* from 1"),
        (
            WITH_4 + "deposits = [{count = 1, amount = 1, to = 'a'}]",
            "deposits: unknown key to; .* count, amount",
        ),
        (WITH_4 + "withdrawals = [{count = 5, amount = 1}]", "5 exceed .* 4"),
        (WITH_4 + "transfers = [{count = 5, amount = 1, to = 'b'}]", "5 exceed .* 4"),
        (WITH_4 + "transfers = [{count = 1, amount = 1, to = 'b'}]", "user a: .* another user, not to b"),
        (WITH_4 + "transfers = [{count = 1, amount = 1, to = 'a'}]", "user a: .* another user, not to a"),
        (WITH_4 + "transfers = [{count = 1, amount = 1}]", "user a: .* another user, not to None"),
        (USER + f"start = {2**53 - 1}\n" + "deposits = [{count = 1, amount = 1}]", f"exceed {2**53 - 1:,}"),
        (USER + f"start = {2**53}", f"user a: start .* to {2**53 - 1:,}"),
        (WITH_4 + f"deposits = [{{count = 1, amount = {10**15}}}]", f"amount .* to {10**15 - 1:,}"),
        (WITH_4 + WITH_4, "duplicate user a"),
        (WITH_4, "1,000,000 operations, not 0"),
        (WITH_4 + "deposits = [{count = 1000000, amount = 1}, {count = 1, amount = 1}]", "not 1,000,001"),
    ],
)
def test_error_in_a_plan_file_is_described(plan_file, text, expected):
    with pytest.raises(ValueError, match=expected):
        read_plan(plan_file(text))


def test_plan_file_may_begin_with_a_byte_order_mark(plan_file):
    path = plan_file(f"\ufeff{WITH_4}deposits = [{{count = 1, amount = 2}}]")
    assert read_plan(path) == Plan((PlannedUser("a", 4, (Batch(1, 2),)),))


def test_plan_does_not_compare_each_name_with_each():
    class Name(str):
        __slots__ = ()
        __hash__ = str.__hash__

        def __eq__(self, other):
            comparisons.append(other)
            return super().__eq__(other)

    comparisons = []
    Plan(tuple(PlannedUser(Name(number), 0, (Batch(1, 1),)) for number in range(300)))
    assert len(comparisons) < 3000


# --- runs


@pytest.mark.parametrize("strategy", ["lua", "lock", "watch"])
def test_safe_strategies_reach_the_expected_balances(server, user, strategy):
    for url in [server.url, "memory://"] * (10 if LONG else 1):
        report = bank.run(url, strategy=strategy, prefix=user, plan=PLAN)
        assert report, str(report)
        assert report.overlap > 1
        assert report.lost == 0
    with redislock.Client(server.url, prefix=user) as client:
        assert {name: client.balance(account_of(name)) for name in EXPECTED_BALANCES} == EXPECTED_BALANCES


@pytest.mark.parametrize("strategy", ["lock", "watch"])
def test_withdrawals_of_the_shared_client_still_conflict(server, user, monkeypatch, strategy):
    attempts = []

    class Client(redislock.asyncio.Client):
        async def withdraw(self, *arguments, **options):
            result = await super().withdraw(*arguments, **options)
            attempts.append(result.attempts)
            return result

    monkeypatch.setattr(bank, "Client", Client)
    plan = Plan((PlannedUser("1", 40, withdrawals=(Batch(40, 1),)),))
    report = bank.run(server.url, strategy=strategy, plan=plan, prefix=user)
    assert report, str(report)
    assert report.overlap == 40
    assert sum(each > 1 for each in attempts) > 8  # more than may retry at the same time


def test_total_never_changes_while_users_transfer_money(server, raw, user):
    senders = [("1", "2"), ("2", "3"), ("3", "1")]
    plan = Plan(
        tuple(PlannedUser(name, 5000, transfers=(Batch(500, 1, to=target),)) for name, target in senders)
    )
    with redislock.Client(server.url, prefix=user) as client:
        keys = [client.keys(account_of(each.name))["balance"] for each in plan.users]
    totals, finished = set(), threading.Event()

    def watch():
        last = False
        while not last:
            last = finished.is_set()
            balances = raw.mget(keys)
            if None not in balances:  # all accounts have been created
                totals.add(sum(map(int, balances)))

    watcher = threading.Thread(target=watch)
    watcher.start()
    try:
        report = bank.run(server.url, strategy="lua", plan=plan, prefix=user)
    finally:
        finished.set()
        watcher.join()
    assert report, str(report)
    assert "total: 15,000, as expected" in str(report)
    assert totals == {15_000}


@pytest.mark.parametrize(
    "strategy",
    [
        "atomic",
        *(pytest.param(each, marks=pytest.mark.ci) for each in ("for_update", "version", "serializable")),
    ],
)
@pytest.mark.timeout(600 if LONG else 120)
def test_sql_strategies_reach_the_expected_balances(postgres, strategy):
    for _ in range(3 if LONG else 1):
        report = bank.run(postgres.url, strategy=strategy, plan=PLAN, timeout=100)
        assert report, str(report)
    with sql.Client(postgres.url) as client:
        assert {name: client.balance(account_of(name)) for name in EXPECTED_BALANCES} == EXPECTED_BALANCES


@pytest.mark.parametrize("strategy", ["atomic", pytest.param("version", marks=pytest.mark.ci)])
def test_sqlite(tmp_path, strategy):
    report = bank.run(f"sqlite:///{tmp_path}/bank.db", strategy=strategy, plan=SMALL)
    assert report
    assert report.operations == 75  # including transfers


def test_python_may_be_the_limit_only_on_sql(plan_file, tmp_path):
    path = plan_file("[[user]]\nname = 1\nstart = 4\nwithdrawals = [{count = 4, amount = 1}]")
    for url, strategy in [(f"sqlite:///{tmp_path}/bank.db", "atomic"), ("memory://", "lua")]:
        output = invoke("bank", "--url", url, "--strategy", strategy, "--plan", path).stdout
        assert "4 of 4 operations ok" in output
        assert ("Python may be the limit" in output) == (strategy == "atomic")


@pytest.mark.ci
def test_naive_fails_on_postgres(postgres):
    report = bank.run(postgres.url, strategy="naive", plan=SMALL)
    assert not report
    assert report.lost > 0


@pytest.mark.parametrize("url", ["server", "memory://"])
def test_naive_fails(server, user, url):
    report = bank.run(server.url if url == "server" else url, strategy="naive", prefix=user)
    assert not report
    assert report.result == "FAIL"
    assert report.ok == 900  # a naive transfer is a withdrawal and a deposit
    assert report.lost > 0
    assert "updates were lost" in report.conclusion()


def test_run_without_a_race_is_repeated_and_fails():
    plan = Plan((PlannedUser("1", 5, (Batch(1, 2),)),))
    reports = []
    report = bank.run("memory://", strategy="naive", plan=plan, on_repeat=reports.append)
    assert [each.runs for each in reports] == [1, 2, 3, 4]
    assert report.correct
    assert not report
    assert re.match("no race .* 5 runs", report.conclusion())
    assert not bank.run("memory://", strategy="lua", plan=plan)


@pytest.mark.ci
def test_dead_server_raises_an_error_with_the_report_so_far(start_server):
    server = start_server()
    plan = Plan((PlannedUser("1", 10**6, (Batch(100_000, 1),), (Batch(100_000, 1),)),))

    def kill(completed, _seconds):
        if completed:
            server.kill()

    with pytest.raises(redislock.Error) as caught:
        bank.run(server.url, strategy="lua", plan=plan, timeout=2.0, on_progress=kill)
    assert 0 < caught.value.report.ok < 200_000
    assert not caught.value.report


@pytest.mark.ci
def test_timeout_of_the_whole_plan_reports_no_wrong_balances():
    plan = Plan((PlannedUser("1", 0, (Batch(500_000, 1),)),))
    report = bank.run("memory://", strategy="lua", plan=plan, timeout=0.7)
    assert not report
    assert re.match("ended early .* timeout of 0.7 s .* balances match", report.conclusion())


def test_unknown_or_unsupported_strategy():
    with pytest.raises(ValueError, match=r"must be lua, lock, .* or naive, not 'sql'"):
        bank.run("memory://", strategy="sql")
    with pytest.raises(ValueError, match="version needs a SQL database"):
        bank.run(strategy="version")


# --- `redislock bank`


def test_command_uses_a_private_server_by_default():
    result = invoke("bank", "--strategy", "lua", code=OK)
    lines = result.stdout.splitlines()
    assert "-server" in lines[0]
    assert "temporary" in lines[0]
    assert lines[1] == "bank with lua: 750 operations for 3 users"
    assert [re.split(" {2,}", line) for line in lines[2:6]] == [
        ["user", "start", "deposits", "withdrawals", "transfers", "expected", "actual"],
        ["1", "1,000", "100 x 10", "100 x 5", "50 x 2 to user 2", "1,500", "1,500"],
        ["2", "1,000", "50 x 20", "50 x 15", "50 x 2 to user 3", "1,250", "1,250"],
        ["3", "1,000", "200 x 1", "100 x 2", "50 x 2 to user 1", "1,000", "1,000"],
    ]
    assert lines[6] == "total: 3,750, as expected"
    assert lines[-1] == "SUCCESS: every account has the expected balance"


def test_command_fails_with_naive(server, user):
    arguments = ("bank", "--strategy", "naive", "--url", server.url, "--prefix", user)
    assert json.loads(invoke(*arguments, "--json").stdout)["result"] == "FAIL"
    result = invoke(*arguments, code=REFUSED)
    assert "bank with naive: 900 operations for 3 users" in result.stdout
    assert result.stdout.splitlines()[-1].startswith("FAIL: user ")


def test_command_without_a_strategy_shows_the_fault_first(server, user):
    result = invoke("bank", "--url", server.url, "--prefix", user, "--json", code=OK)
    reports = json.loads(result.stdout)
    assert [(each["strategy"], each["result"]) for each in reports] == [("naive", "FAIL"), ("lua", "SUCCESS")]
    assert {each["user"]: each["actual"] for each in reports[1]["users"]} == EXPECTED_BALANCES
    assert reports[1]["server"]["url"].startswith(server.url)


def test_command_reports_that_no_race_occurred(plan_file):
    path = plan_file("[[user]]\nname = 'a'\nstart = 1\ndeposits = [{count = 1, amount = 1}]")
    result = invoke("bank", "--strategy", "naive", "--url", "memory://", "--plan", path, code=REFUSED)
    assert re.match("redislock: run 1: no race .* repeating", result.stderr)
    assert "SUCCESS" not in result.stdout


def test_reset_sets_the_balances(server, user):
    with redislock.Client(server.url, prefix=user) as client:
        client.init("{bank}:1", 5)
        client.init("{bank}:4", 5)
        result = invoke("bank", "--reset", "--url", server.url, "--prefix", user, code=OK)
        assert result.stdout.splitlines()[1:] == ["user 1: 1,000", "user 2: 1,000", "user 3: 1,000"]
        assert [client.balance(account_of(each)) for each in "1234"] == [1000, 1000, 1000, 5]


def test_reset_needs_a_url_and_starts_no_server(server, user, monkeypatch):
    monkeypatch.setattr(TemporaryServer, "start", None)
    assert "--url" in error_message(invoke("bank", "--reset", "--prefix", user, REDISLOCK_URL=server.url))
    with redislock.Client(server.url, prefix=user) as client:
        assert client.balance(account_of("1")) is None


@pytest.mark.ci
@pytest.mark.usefixtures("server")
def test_keep_leaves_the_server_running():
    output = run(redislock_command("bank", "--strategy", "lua", "--keep")).stdout
    lines = [line.strip() for line in output.splitlines()]
    index = lines.index("still running; connect and stop with:")
    connect_command, export_line, stop_command = lines[index + 1 :]
    pid = int(stop_command.removeprefix("kill "))
    try:
        assert re.match(r"(redis|valkey)-cli -s /\S+", connect_command)
        # Other temporary servers delete the folders of dead ones; this server must survive that.
        assert invoke("bank", "--strategy", "lua").exit_code == 0
        url = export_line.removeprefix("export REDISLOCK_URL=")
        with redis.Redis(unix_socket_path=url.removeprefix("unix://")) as redis_client:
            assert redis_client.keys("redislock:[[]{bank}:1]:balance")
    finally:
        os.kill(pid, signal.SIGTERM)


@pytest.mark.ci
def test_sql_strategy_starts_a_private_database(plan_file):
    path = plan_file("[[user]]\nname = 1\nstart = 1504\nwithdrawals = [{count = 4, amount = 1}]")
    output = run(redislock_command("bank", "--strategy", "for_update", "--keep", "--plan", path)).stdout
    lines = [line.strip() for line in output.splitlines()]
    assert "PostgreSQL" in lines[0]
    index = lines.index("still running; connect and stop with:")
    connect_command, stop_command = lines[index + 1 :]
    pid = int(stop_command.removeprefix("kill -INT "))
    try:
        assert "psql" in connect_command
        url = shlex.split(connect_command)[1]
        with sql.Client(url) as client:
            assert client.balance("{bank}:1") == 1500
    finally:
        os.kill(pid, signal.SIGINT)


def test_plan_in_the_documentation(plan_file):
    text = last_snippet("scenarios.md", "toml")
    assert [each.end for each in read_plan(plan_file(text)).users] == [1900, 100]
