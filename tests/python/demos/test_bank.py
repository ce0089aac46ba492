"""The bank: plans, `redislock bank`, and `check_bank` for any callables."""

import asyncio
import json
import os
import re
import shlex
import signal
import threading
import time
from pathlib import Path

import pytest
import redis
from command_line import OK, REFUSED, error_message, invoke
from matrix import LONG
from programs import redislock_command, run
from web_application import serve

import redislock
import redislock.asyncio
from redislock import sql
from redislock._base.options import VARIABLES
from redislock._servers.redis import TemporaryServer
from redislock.demos.bank import BankFailedError, check_bank, check_bank_async
from redislock.demos.bank import run as bank
from redislock.demos.bank.plan import BUILT_IN, Batch, Plan, PlannedUser, account_of, read_plan

pytestmark = pytest.mark.usefixtures("clean_environment")

EXPECTED_BALANCES = {"1": 1500, "2": 1250, "3": 1000}
# The same balances with fewer operations, because conflicts need CPU time.
SMALL = Plan(
    (
        PlannedUser("1", 1000, (Batch(10, 100),), (Batch(10, 50),), (Batch(5, 20, to="2"),)),
        PlannedUser("2", 1000, (Batch(5, 200),), (Batch(5, 150),), (Batch(5, 20, to="3"),)),
        PlannedUser("3", 1000, (Batch(20, 10),), (Batch(10, 20),), (Batch(5, 20, to="1"),)),
    )
)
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
def test_sql_strategies_reach_the_expected_balances(postgres, strategy):
    for _ in range(3 if LONG else 1):
        report = bank.run(postgres.url, strategy=strategy, plan=PLAN)
        assert report, str(report)
    with sql.Client(postgres.url) as client:
        assert {name: client.balance(account_of(name)) for name in EXPECTED_BALANCES} == EXPECTED_BALANCES


@pytest.mark.parametrize("strategy", ["atomic", pytest.param("version", marks=pytest.mark.ci)])
def test_sqlite(tmp_path, strategy):
    report = bank.run(f"sqlite:///{tmp_path}/bank.db", strategy=strategy, plan=SMALL)
    assert report
    assert report.operations == 75  # including transfers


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


def test_reset_finds_its_server_as_other_commands_do_and_starts_none(server, user, monkeypatch):
    monkeypatch.setattr(TemporaryServer, "start", None)
    variables = {"REDIS_URL": server.url, "REDISLOCK_PREFIX": user}
    result = invoke("bank", "--reset", code=OK, **variables)
    assert "REDIS_URL" in result.stdout.splitlines()[0]
    assert invoke("balance", "{bank}:1", **variables).stdout == "1000\n"
    monkeypatch.setitem(VARIABLES, "url", ((), "redis://127.0.0.1:1"))  # instead of localhost:6379
    assert "cannot connect to 127.0.0.1:1" in error_message(invoke("bank", "--reset"), 3)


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


# --- check_bank


class Bank:
    """Balances in a dict, with or without a lock."""

    def __init__(self, *, safe):
        self.accounts = {}
        self._lock = threading.Lock() if safe else None

    def init(self, user, balance):
        self.accounts[user] = balance

    def balance(self, user):
        return self.accounts.get(user)

    def delete(self, user):
        del self.accounts[user]

    def deposit(self, user, amount):
        if self._lock is None:
            self._change(user, amount)
        else:
            with self._lock:
                self._change(user, amount)

    def withdraw(self, user, amount):
        self.deposit(user, -amount)
        return True

    def transfer(self, source, target, amount):
        self.withdraw(source, amount)
        self.deposit(target, amount)

    def _change(self, user, amount):
        balance = self.accounts[user]
        time.sleep(0)  # lets other threads run
        self.accounts[user] = balance + amount


@pytest.fixture
def own_bank():
    return Bank(safe=True)


def test_correct_callables_pass(own_bank):
    report = check_bank(own_bank.withdraw, own_bank.deposit, bank=own_bank)
    assert report
    assert report.operations == 900  # without a function for transfers, they are withdrawals and deposits
    assert {each.planned.name: each.actual for each in report.users} == EXPECTED_BALANCES
    assert own_bank.accounts == {}
    report = check_bank(own_bank.withdraw, own_bank.deposit, transfer=own_bank.transfer, bank=own_bank)
    assert report.operations == 750


def test_fixed_names_are_those_of_the_plan_and_never_deleted(own_bank):
    own_bank.init("1", 7)
    own_bank.init("customer", 8)
    options = {"bank": own_bank, "fixed_names": True, "plan": SMALL}
    for _ in range(2):  # the balances are overwritten
        assert check_bank(own_bank.withdraw, own_bank.deposit, transfer=own_bank.transfer, **options)
        assert own_bank.accounts == {**EXPECTED_BALANCES, "customer": 8}

    async def withdraw(user, amount):
        await asyncio.sleep(0)
        return own_bank.withdraw(user, amount)

    async def deposit(user, amount):
        own_bank.deposit(user, amount)

    assert asyncio.run(check_bank_async(withdraw, deposit, **options))
    assert own_bank.accounts == {**EXPECTED_BALANCES, "customer": 8}


def test_transfer_that_loses_money_fails(own_bank):

    def lose(source, target, amount):
        return own_bank.withdraw(source, amount)

    with pytest.raises(BankFailedError, match="total: 3,450, not 3,750"):
        check_bank(own_bank.withdraw, own_bank.deposit, transfer=lose, bank=own_bank)


def test_callable_that_loses_updates_fails():
    own_bank = Bank(safe=False)

    def slow_withdraw(user, amount):
        balance = own_bank.accounts[user]
        time.sleep(0.0005)
        own_bank.accounts[user] = balance - amount

    with pytest.raises(BankFailedError, match="updates were lost") as caught:
        check_bank(slow_withdraw, own_bank.deposit, bank=own_bank)
    assert caught.value.report.ok == 900


@pytest.mark.parametrize("options", [{}, {"balance_key": "{shop}:{user}:credit"}])
def test_client_methods(cluster, user, options):
    with redislock.Client(cluster.url, prefix=user, **options) as client:
        report = check_bank(
            client.withdraw_lua, client.deposit, transfer=client.transfer, bank=client, plan=SMALL
        )
    assert report.name == "Client.withdraw_lua"


def test_coroutine_functions(server, user):
    with redislock.Client(server.url, prefix=user) as bank_client:
        client = redislock.asyncio.Client(server.url, prefix=user)

        async def run_check():
            async with client:
                return await check_bank_async(
                    client.withdraw_lua,
                    client.deposit,
                    transfer=client.transfer,
                    bank=bank_client,
                    concurrency=64,
                )

        assert asyncio.run(run_check()).overlap > 1
        with pytest.raises(BankFailedError):
            check_bank(client.withdraw_naive, client.deposit_naive, bank=bank_client, concurrency=64)


def test_callable_that_raises_fails(own_bank):

    def fail(user, amount):
        raise OSError("no")

    with pytest.raises(BankFailedError, match="OSError, 400 times: no") as caught:
        check_bank(fail, own_bank.deposit, bank=own_bank)
    assert (caught.value.report.unknown, caught.value.report.lost) == (400, 0)


def test_concurrency_of_one_proves_nothing():
    own_bank = Bank(safe=False)
    with pytest.raises(BankFailedError, match="no race occurred in 5 runs"):
        check_bank(own_bank.withdraw, own_bank.deposit, bank=own_bank, concurrency=1, plan=SMALL)


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"withdraw": 3}, "withdraw must be a callable"),
        ({"transfer": 3}, "transfer must be a callable"),
        ({"transfer": asyncio.sleep}, "coroutine functions, or none"),
        ({"plan": {}}, "plan must be a Plan"),
        ({"concurrency": 0}, "concurrency must be from 1"),
        ({"concurrency": 2.0}, "concurrency must be an int"),
        ({"timeout": 0}, "timeout must be a number of seconds above 0"),
    ],
)
def test_invalid_arguments_of_check_bank(options, expected, own_bank):
    with pytest.raises((TypeError, ValueError), match=expected):
        check_bank(
            **{"withdraw": own_bank.withdraw, "deposit": own_bank.deposit, "bank": own_bank, **options}
        )


def last_snippet(page, language="python"):
    text = (Path(__file__).parents[3] / "docs" / "how-to" / page).read_text("utf-8")
    return re.findall(rf"(?ms)^```{language}\n(.*?)^```$", text)[-1]


@pytest.mark.ci
def test_snippet_for_a_service(server, user):
    pytest.importorskip("uvicorn")
    service, namespace = last_snippet("locust.md"), {}
    # A short plan, because HTTP is slow.
    namespace["plan"] = Plan((PlannedUser("1", 1000, (Batch(30, 1),), (Batch(30, 2),)),))
    service = service.replace("fixed_names=True", "fixed_names=True, plan=plan")
    with serve("demo_app", REDISLOCK_URL=server.url, REDISLOCK_PREFIX=user) as url:
        service = service.replace("http://localhost:8000", url)
        exec(service, namespace)
        namespace["test_service_loses_no_updates"]()
        exec(service.replace("/withdraw", "/withdraw_naive"), namespace)
        with pytest.raises(BankFailedError, match="updates were lost"):
            namespace["test_service_loses_no_updates"]()


def test_plan_in_the_documentation(plan_file):
    text = last_snippet("scenarios.md", "toml")
    assert [each.end for each in read_plan(plan_file(text)).users] == [1900, 100]
