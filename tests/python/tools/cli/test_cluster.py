"""Every kind of command on a cluster and with Sentinels."""

import json
import re

import pytest
from shared.processes.command_line import FAULT, OK, USAGE, error_message, invoke

import redislock

SHORT = ("--count", "200", "--warmup", "0")


@pytest.fixture(params=["cluster", "sentinel"])
def url(request):
    return request.getfixturevalue(request.param).url


@pytest.fixture
def cli(url, user):
    """Run a command that must succeed, and return its output."""

    def run_command(*arguments, code=OK):
        return invoke(*arguments, "--url", url, REDISLOCK_PREFIX=user, code=code).stdout

    return run_command


def test_accounts(cli):
    cli("init", "{ann}:gold", "100")
    cli("withdraw", "{ann}:gold", "5", "--strategy", "watch")
    cli("withdraw", "{ann}:gold", "50", "--idempotency-key", "k-1")
    cli("refund", "{ann}:gold", "k-1", "15", "--idempotency-key", "return-1")
    assert cli("balance", "{ann}:gold") == "60\n"


def test_health_and_compare_include_every_node(cli, url, cluster, sentinel):
    servers = cluster.nodes if url == cluster.url else [sentinel.master, *sentinel.replicas]
    nodes = [f"127.0.0.1:{each.port}" for each in servers]
    for output in cli("health"), cli("compare", "--accounts", "20", "--keys", "uniform", *SHORT):
        assert all(each in output for each in nodes)
    assert "naive: " in output
    assert re.search(r"\nwatch +passed ", output)


def test_health_recognizes_a_cluster(cluster):
    """Valkey has another name for this field of INFO, so .ci/run also runs this test on Valkey."""
    report = json.loads(invoke("health", "--features", "--json", "--url", cluster.url, code=OK).stdout)
    assert report["details"]["redis_mode"] == "cluster"
    assert report["features"]["deadlock detection"]["works"]


@pytest.mark.ci
def test_compare_with_two_processes(cli):
    output = cli("compare", "--processes", "2", "--users", "8", "--strategies", "lua", *SHORT)
    assert re.search(r"\nlua +passed ", output)


def test_explain_refuses_a_node_of_a_cluster(cluster):
    result = invoke("explain", "--url", f"redis://127.0.0.1:{cluster.nodes[0].port}")
    assert "cannot use a cluster" in error_message(result)


def test_bank(cli):
    assert "SUCCESS" in cli("bank", "--strategy", "lua")
    assert cli("balance", "{bank}:1") == "1500\n"


@pytest.mark.ci
def test_flash_sale(cli):
    assert "in the database agree" in cli("flash-sale", "--strategy", "lua", "--processes", "2")


def test_stock_and_relay(cli, url, user, tmp_path):
    invoke("stock", "set", "tee", "10", "--url", f"{url}?change_stream=yes", "--prefix", user, code=0)
    for command in ("stock add tee -2 lost", "init ann 100"):  # the stream is used now
        cli(*command.split())
    assert cli("stock", "level", "tee") == "8\n"
    database = f"sqlite:///{tmp_path}/orders.db"
    assert "total: 3 moved" in cli("relay", "--once", "--timeout", "30", "--database", database)


def test_orders_of_an_existing_stock_key(cli, url, user):
    pattern = ("--stock-key", f"{user}:product:{{sku}}")
    cli("stock", "set", "123", "10", *pattern)
    with redislock.Client(url, prefix=user, stock_key=pattern[1]) as client:
        client.stock("123").order(1, "web-0")
    cli("stock", "add", "123", "-2", "lost", *pattern)
    cli("refund", "123", "web-0", "--idempotency-key", "undo", "--stock", *pattern)
    assert cli("stock", "level", "123", *pattern) == "8\n"
    with redislock.Client(url, balance_key=f"{user}:product:{{user}}") as client:
        assert client.balance("123") == 8  # the same key
    cli("stock", "level", "123", "--stock-key", "product", code=USAGE)


@pytest.mark.ci
def test_compare_with_acks(cli, url, cluster):
    arguments = ("compare", "--strategies", "lua", "--acks", "1", *SHORT)
    if url == cluster.url:  # it has no replicas
        cli(*arguments, code=FAULT)
    else:
        assert re.search(r"\nlua +passed ", cli(*arguments))


def test_locks_and_unlock(cli, url, user):
    names = [f"{user}-{number}" for number in range(10)]  # on all nodes
    with redislock.Client(url, prefix=user) as client:
        locks = [client.lock(each, lease=30) for each in names]
        for each in locks:
            assert each.acquire()
        listed = {each["name"] for each in json.loads(cli("locks", "--json"))["locks"]}
        assert listed.issuperset(names)
        assert "now free" in cli("unlock", names[0], "--force")
        for each in locks[1:]:
            each.release()


def test_compare_does_not_store_the_password_of_the_sentinels(sentinel, compare):
    url = f"{sentinel.url}?sentinel_username=default&sentinel_password=hunter2"  # any password is accepted
    result = compare("--strategies", "lua", "--json", "-", url=url)
    assert "sentinel_password=***" in result.stdout
    assert "hunter2" not in result.output
