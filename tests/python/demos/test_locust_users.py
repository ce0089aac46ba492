"""The bank and the flash sale as Locust runs."""

import re

import pytest
from shared.locust import locust_runs
from shared.processes.command_line import invoke

import redislock

pytestmark = [locust_runs.needs_locust, pytest.mark.usefixtures("locust_processes")]


@pytest.fixture
def run_locust(server, user):
    """Run a scenario, by default to its end, and return its log."""

    def run_locust(*arguments, **options):
        defaults = {"file": "bank.py", "users": 32, "until": False}
        variables = {"REDIS_CONN": server.url, "REDISLOCK_PREFIX": user}
        return locust_runs.run_locust(*arguments, **(defaults | variables | options)).log

    return run_locust


@pytest.mark.parametrize(
    "arguments",
    [
        ["--strategy", "lua"],
        ["--strategy", "watch"],
        pytest.param(["--strategy", "lock", "--processes", "2"], marks=pytest.mark.ci),
    ],
    ids=["lua", "watch", "lock, two processes"],
)
def test_bank_plan_succeeds_and_the_run_ends_by_itself(server, user, run_locust, arguments):
    log = run_locust(*arguments)
    assert "SUCCESS" in log
    assert "750 of 750 operations ok" in log
    assert "total: 3,750, as expected" in log
    assert "consistency check: passed" in log
    with redislock.Client(server.url, prefix=user) as client:
        assert [client.balance(f"{{bank}}:{each}") for each in "123"] == [1500, 1250, 1000]


@pytest.mark.ci
def test_worker_that_misses_the_start_does_its_tasks(run_locust):
    log = run_locust("--processes", "1", source=locust_runs.LATE_INIT)
    assert "750 of 750 operations ok" in log
    assert "consistency check: passed" in log


@pytest.mark.ci
def test_other_commands_find_the_accounts_and_orders(start_server, tmp_path):
    url = start_server(port=0).url
    assert invoke("bank", "--reset", "--url", url).exit_code == 0
    for file in ("bank.py", "flash_sale.py"):
        locust_runs.run_locust(file=file, users=64, until=False, REDISLOCK_URL=url)
    assert invoke("balance", "{bank}:1", REDISLOCK_URL=url).stdout == "1500\n"
    database = f"sqlite:///{tmp_path}/orders.db"
    relay = ("relay", "--stream", "flash-sale", "--database", database, "--once")
    assert "10 moved" in invoke(*relay, REDISLOCK_URL=url).stdout


@pytest.mark.ci
@pytest.mark.parametrize("deployment", ["cluster", "sentinel"])
@pytest.mark.parametrize("locustfile", ["bank.py", "flash_sale.py", "locustfile.py"])
def test_cluster_and_sentinel(request, run_locust, deployment, locustfile):
    url = request.getfixturevalue(deployment).url
    until = locustfile == "locustfile.py" and {"requests": 200, "successful_names": 5}
    log = run_locust(file=locustfile, REDIS_CONN=url, until=until)
    assert "consistency check: passed" in log or "SUCCESS" in log


def test_naive_fails(run_locust):
    log = run_locust("--strategy", "naive", code=1)
    assert "FAIL: user " in log


@pytest.mark.ci
def test_single_user_proves_nothing(run_locust):
    log = run_locust("--strategy", "naive", users=1, code=1)
    assert "FAIL: no race occurred" in log


@pytest.mark.ci
def test_unfinished_plan_fails(run_locust, tmp_path):
    plan = tmp_path / "plan.toml"
    plan.write_text(
        "[[user]]\nname = 'a'\nstart = 0\ndeposits = [{ count = 1000000, amount = 1 }]", encoding="utf-8"
    )
    log = run_locust("--plan", str(plan), until={"requests": 50}, code=1)
    assert re.search(r"FAIL: ended early after [\d,]+ of 1,000,000 operations", log)
    assert "consistency check: passed" in log
    assert not re.search("expected|total: ", log), "the balances are not compared with the whole plan"


# --- flash sale


@pytest.mark.parametrize(
    "arguments",
    [["--strategy", "lua"], ["--strategy", "lock"], ["--strategy", "watch", "--processes", "2"]],
    ids=["lua", "lock", "watch, two processes"],
)
def test_stock_of_ten_is_sold_exactly(server, raw, user, run_locust, arguments):
    log = run_locust(*arguments, file="flash_sale.py")
    assert "total         10      30" in log  # successful and failed orders
    assert "SUCCESS" in log
    with redislock.Client(server.url, prefix=user) as client:
        assert client.stock("flash-sale").level() == 0
    assert raw.xlen(f"{user}:{{flash-sale}}:changes") == 10


def test_orders_finish_if_the_run_ends_early(server, user, run_locust):
    arguments = ("--stock", "1000000", "--orders", "1000000", "--strategy", "lock")
    log = run_locust(*arguments, until={"requests": 50}, file="flash_sale.py", code=1)
    assert re.search(r"FAIL: ended early after [\d,]+ of 1,000,000 orders$", log, re.MULTILINE)
    sold = int(re.search(r"([\d,]+) sold$", log, re.MULTILINE)[1].replace(",", ""))
    with redislock.Client(server.url, prefix=user) as client:
        assert client.stock("flash-sale").level() == 1_000_000 - sold


def test_naive_oversells(run_locust):
    log = run_locust("--strategy", "naive", "--stock", "20", file="flash_sale.py", code=1)
    assert "FAIL: OVERSOLD" in log


def test_limit_per_customer_is_kept(run_locust):
    log = run_locust("--stock", "100", "--per-user-limit", "1", file="flash_sale.py")
    assert "total         20      20" in log  # 20 customers


@pytest.mark.parametrize("locustfile", ["bank.py", "flash_sale.py"])
def test_unreachable_server_is_reported(run_locust, locustfile):
    log = run_locust("--strategy", "lua", file=locustfile, users=4, REDIS_CONN="redis://127.0.0.1:1", code=1)
    assert "cannot start: cannot connect to 127.0.0.1:1" in log
    assert "Uncaught exception in event handler" not in log
