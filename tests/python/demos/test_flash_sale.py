"""The flash sale: several processes sell a small stock, and the counts agree."""

import dataclasses
import json
import os
import re
import shlex
import signal

import pytest
from shared.processes.command_line import OK, invoke
from shared.processes.programs import redislock_command, run
from shared.servers.sql_query import query

import redislock
from redislock._tools.relay.status import read_status
from redislock.demos._flash_sale import run as flash_sale
from redislock.demos._flash_sale.backends import Counts
from redislock.demos._flash_sale.model import Sale
from redislock.demos._flash_sale.report import SaleReport
from redislock.testing import TemporaryPostgres

pytestmark = pytest.mark.usefixtures("clean_environment")

TWO = ("--processes", "2")  # each process needs CPU time to start
COUNT = "SELECT count(*), sum(qty) FROM redislock_orders"


def total(output):
    """Return the successful and failed orders in the line "total"."""
    (line,) = (each for each in output.splitlines() if each.startswith("total"))
    return [int(each.replace(",", "")) for each in line.split()[1:3]]


# --- sales


@pytest.mark.ci
@pytest.mark.parametrize("strategy", ["lua", "lock", "watch"])
def test_stock_of_ten_is_sold_exactly(server, database, strategy):
    results = []
    report = flash_sale.run(
        Sale(strategy, url=server.url, database=database, processes=2),
        on_order=lambda process, result: results.append((process, result)),
    )
    assert report, str(report)
    counts = report.counts
    assert (report.ok, report.failed) == (10, 30)
    assert (counts.left, counts.in_database, counts.backlog) == (0, 10, 0)
    assert {process for process, _ in results} == {each.name for each in report.processes} == {"1", "2"}
    assert len(results) == 40
    assert sorted(result.level for _, result in results if result.status == "ok") == list(range(10))
    assert {result.status for _, result in results} == {"ok", "sold_out"}


@pytest.mark.ci
@pytest.mark.parametrize(
    ("strategy", "processes"), [("for_update", 1), ("version", 1), ("atomic", 2), ("serializable", 1)]
)
def test_sql_strategies_sell_exactly_ten(postgres, user, strategy, processes):
    report = flash_sale.run(Sale(strategy, url=postgres.url, sku=f"{user}-{strategy}", processes=processes))
    assert report, str(report)
    assert (report.ok, report.failed, report.counts.left, report.counts.in_database) == (10, 30, 0, 10)


@pytest.mark.ci
def test_naive_oversells_on_postgres(postgres, user):
    report = flash_sale.run(Sale("naive", url=postgres.url, sku=user, delivery="none", processes=2))
    assert not report
    assert report.ok > 10
    assert "OVERSOLD" in report.conclusion()


@pytest.mark.ci
def test_large_sale_with_a_limit_per_user_and_a_stream_of_its_own(server, raw, database, user):
    with redislock.Client(server.url, prefix=user, change_stream=True) as client:
        client.init("ann", 5)
    progress = []
    sale = Sale("lua", server.url, user, stock=300, orders=400, processes=2, per_user_limit=1)
    report = flash_sale.run(dataclasses.replace(sale, database=database), on_progress=progress.append)
    assert report
    # There are half as many users as orders. Each orders from both processes.
    assert (report.ok, report.counts.in_database, report.counts.left) == (200, 200, 100)
    assert sum(each.statuses.get("limit", 0) for each in report.processes) == report.failed == 200
    assert report.rate > 0
    assert progress[-1].done == 400
    assert raw.xlen(f"{user}:changes") == 1, "the relay must leave the changes of other programs"


@pytest.mark.ci
def test_next_sale_may_use_another_database(server, user, tmp_path):
    sale = Sale("lua", server.url, user, stock=3, orders=3, processes=1)
    for name in ("first", "second"):
        report = flash_sale.run(dataclasses.replace(sale, database=f"sqlite:///{tmp_path}/{name}.db"))
        assert report.counts.in_database == 3


@pytest.mark.ci
@pytest.mark.parametrize("source", ["option", "environment"])
@pytest.mark.parametrize("servers", ["server", "cluster"])
def test_sale_with_the_prefix_of_an_application_leaves_its_stream_and_stock(
    request, database, user, servers, source
):
    url = f"{request.getfixturevalue(servers).url}?change_stream=yes"
    command = ["flash-sale", "-s", "lua", "--sku", "lamp", "--url", url, "--database", database, *TWO]
    with redislock.Client(url, prefix=user) as application:
        application.stock("lamp").set(7)
        if source == "option":
            invoke(*command, "--prefix", user, REDISLOCK_PREFIX="other", code=OK)
        else:
            invoke(*command, REDISLOCK_PREFIX=user, code=OK)
        status = read_status(application)
        assert (status.behind, status.running, application.stock("lamp").level()) == (1, 0, 7)
    streams = query(database, "SELECT stream FROM redislock_account_changes")
    assert streams == [(f"{user}:flash-sale:lamp:changes",)] * 10


@pytest.mark.ci
@pytest.mark.parametrize("strategy", ["lua", "lock", "watch"])
def test_sale_on_a_cluster(cluster, database, strategy):
    report = flash_sale.run(Sale(strategy, url=cluster.url, database=database, processes=2, drain_timeout=30))
    assert report, str(report)
    assert (report.ok, report.counts.in_database, report.counts.backlog) == (10, 10, 0)


@pytest.mark.ci
def test_sale_on_a_cluster_names_the_right_scheme(cluster, database):
    with pytest.raises(redislock.ConfigurationError, match=r"redis\+cluster://"):
        flash_sale.run(Sale("lua", url=cluster.nodes[0].url, database=database))


@pytest.mark.ci
def test_crash_of_the_first_process_inside_the_lock_loses_an_order(server, database):
    sale = Sale("lock", url=server.url, delivery="inside-lock", database=database, crash_at=2, processes=2)
    report = flash_sale.run(sale)
    assert not report
    assert [each.crashed for each in report.processes] == [True, False]
    assert (report.lost, report.counts.in_database) == (1, 9)
    assert report.conclusion().startswith("LOST: 1 unit ")


@pytest.mark.ci
def test_crash_with_the_outbox_loses_no_order(server, database):
    sale = Sale("lock", url=server.url, database=database, crash_at=2, processes=1, orders=15)
    report = flash_sale.run(sale)
    assert report.consistent
    assert report.processes[0].crashed
    assert report.counts.in_database == report.taken >= 2


@pytest.mark.ci
def test_sale_continues_while_the_database_is_down(server, user):
    with TemporaryPostgres(config={"synchronous_commit": "on"}) as database:
        # 20 groups of orders, which take two seconds.
        sale = Sale("lua", url=server.url, stock=200, orders=200, concurrency=10, sku=user, processes=1)
        sale = dataclasses.replace(sale, database=database.url, drain_timeout=0.5)
        report = flash_sale.run(sale, on_order=lambda *_: database.kill())
        assert report.ok == 200
        assert not report
        assert report.counts.in_database is None
        assert 0 < report.counts.backlog <= 200
        assert "the database postgresql://" in report.counts.error
        database.start()
        relay = ("relay", "--once", "--url", server.url, "--database", database.url)
        assert invoke(*relay, "--prefix", sale.key_prefix, "--timeout", "30").exit_code == 0
        assert query(database.url, COUNT) == [(200, 200)]


@pytest.mark.parametrize(
    ("sale", "expected"),
    [
        (Sale("sql"), "strategy: must be lua, lock"),
        (Sale("lua", delivery="post"), "delivery: must be outbox, inside-lock, none"),
        (Sale("lua", delivery="inside-lock", database="sqlite:///x"), "requires the strategy lock"),
        (Sale("lock", delivery="inside-lock"), "requires a database"),
        (Sale("lua", url="memory://"), "a sale has several"),
        (Sale("lock", per_user_limit=1), "per_user_limit: requires the strategy lua"),
        (Sale("atomic"), "needs a SQL database"),
    ],
)
def test_invalid_settings_are_refused(sale, expected):
    with pytest.raises(redislock.ConfigurationError, match=expected):
        flash_sale.run(sale)


# --- `redislock flash-sale`


def test_command_with_default_options():
    result = invoke("flash-sale", "--strategy", "lua", code=OK)
    lines = result.stdout.splitlines()
    assert "temporary" in lines[0]
    assert lines[1].startswith("orders go to SQLite")
    assert lines[2] == "flash sale with lua: 10 in stock; 40 orders from 3 processes"
    order_lines = lines[3:43]
    assert all(
        re.match(r"Process [123]: (order created, \d left|out of stock)$", each) for each in order_lines
    )
    assert sum("order created" in each for each in order_lines) == 10
    assert total(result.stdout) == [10, 30]
    assert lines[-1].startswith("SUCCESS")


@pytest.mark.ci
def test_command_with_naive(server, user):
    result = invoke("flash-sale", "--strategy", "naive", "--url", server.url, "--prefix", user, *TWO)
    assert result.exit_code == 1, result.output
    assert total(result.stdout)[0] > 10
    assert result.stdout.splitlines()[-1].startswith("FAIL: OVERSOLD")


@pytest.mark.ci
def test_command_without_a_strategy_shows_the_fault_first(server, user):
    result = invoke("flash-sale", "--url", server.url, "--prefix", user, *TWO, code=OK)
    verdicts = re.findall(r"^(FAIL: OVERSOLD|SUCCESS)", result.stdout, re.MULTILINE)
    assert verdicts == ["FAIL: OVERSOLD", "SUCCESS"]


@pytest.mark.ci
def test_command_with_options_and_json(server, user, database):
    result = invoke(
        "flash-sale",
        *("--strategy", "lock", "--url", server.url, "--prefix", user, "--database", database, "--json"),
        *("--orders", "12", "--delivery", "inside-lock", "--stock", "4", *TWO),
    )
    assert result.exit_code == 0, result.output
    report = json.loads(result.stdout)
    assert (report["ok"], report["failed"], report["in_database"]) == (4, 8, 4)
    assert report["delivery"] == "inside-lock"
    assert len(report["processes"]) == 2


@pytest.mark.ci
def test_keep_prints_how_to_connect_to_both_servers():
    result = run(
        redislock_command(
            "flash-sale", "--strategy", "lua", "--processes", "1", "--keep", "--database", "postgres"
        ),
        None,
    )
    lines = [line.strip() for line in result.stdout.splitlines()]
    instructions = lines[lines.index("still running; connect and stop with:") + 1 :]
    stop_commands = [line.split() for line in instructions if line.startswith("kill")]
    try:
        assert result.returncode == 0, result.stderr
        assert any("-cli -s " in line for line in instructions)
        (psql,) = (line for line in instructions if "psql" in line)
        assert query(shlex.split(psql)[1], COUNT) == [(10, 10)]
    finally:
        for arguments in stop_commands:
            os.kill(int(arguments[-1]), signal.SIGINT if "-INT" in arguments else signal.SIGTERM)


def test_sale_without_any_answered_order_fails():
    report = SaleReport(Sale("lua"), (), 1.0, Counts(left=10))
    assert not report
    assert str(report).endswith("FAIL: no order was answered")
