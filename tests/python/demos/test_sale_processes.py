"""Processes of a flash sale that are started separately, with `--process NAME --join URL`."""

import contextlib
import dataclasses
import math
import re
import shlex
import signal

import pytest
from shared.processes import programs
from shared.processes.command_line import OK, USAGE, invoke
from shared.servers.sql_query import query
from shared.suite.matrix import LONG
from shared.timing.waiting import in_background, wait_until

import redislock
from redislock.demos._flash_sale.backends import open_backend
from redislock.demos._flash_sale.model import GROUP_PAUSE, Sale
from redislock.demos._flash_sale.participant import Participant
from redislock.demos._flash_sale.run import ignore, join

pytestmark = pytest.mark.usefixtures("clean_environment")


@pytest.fixture
def sale(server, user):
    return Sale("lua", url=server.url, sku=user)


@contextlib.contextmanager
def joined(sale, name):
    """Yield a process that has joined the sale, and does only what the test lets it do."""
    with open_backend(sale) as backend:
        participant = Participant(sale, backend, name, ignore)
        participant.join()
        yield participant


def start(name, url, *arguments):
    return programs.start(
        programs.redislock_command("flash-sale", "--process", name, "--join", url, *arguments)
    )


def finish(processes):
    """Return the exit codes and the outputs."""
    results = [programs.finish(each, None) for each in processes]
    return [each.returncode for each in results], [each.stdout + each.stderr for each in results]


def ordered(output):
    """Return the successful orders in the table by process."""
    table = output[output.index("process  ordered") :]
    rows = re.findall(r"^(\w+) +([\d,]+) +\d+", table, re.MULTILINE)
    return {name: int(count.replace(",", "")) for name, count in rows}


def sell(sale, *names, **callbacks):
    """Let processes take part in a sale, each in a thread, and return their reports."""
    futures = [in_background(lambda name=name: join(sale, name, **callbacks)) for name in names]
    return [each.result(60) for each in futures]


# --- the command


@pytest.mark.ci
def test_processes_compete_and_print_the_results_of_all(server, user):
    codes, outputs = finish([start(name, server.url, "--sku", user, "--processes", "2") for name in "AB"])
    assert codes == [0, 0], outputs
    for name, output in zip("AB", outputs, strict=True):
        assert output.count(f"Process {name}: order created, ") == ordered(output)[name]
        assert "SUCCESS: stock and orders agree" in output
        assert "database" not in output
    [counts] = {tuple(ordered(each).items()) for each in outputs}
    assert dict(counts)["total"] == 10


@pytest.mark.timing
def test_each_process_sells_something(server, user):
    for number in range(5 if LONG else 1):
        codes, outputs = finish([start(name, server.url, "--sku", f"{user}-{number}") for name in "ABC"])
        counts = ordered(outputs[0])
        assert (codes, counts["total"]) == ([0, 0, 0], 10), outputs
        assert min(counts.values()) > 0, outputs


@pytest.mark.timing
def test_naive_oversells(server, user):
    """On a busy machine, a single sale can end without overselling, because the processes do not overlap."""
    for number in range(5):
        arguments = ["--sku", f"{user}-{number}", "--strategy", "naive"]
        codes, outputs = finish([start(name, server.url, *arguments) for name in "ABC"])
        counts = ordered(outputs[0])
        assert min(counts.values()) > 0, outputs
        oversold = counts["total"] > 10
        assert codes == [int(oversold)] * 3, outputs
        assert all(("FAIL: OVERSOLD: " in each) == oversold for each in outputs)
        if oversold:
            break
    assert oversold


@pytest.mark.timing
def test_restarted_process_sells_nothing_twice(server, user):
    # B and C have at most 27 orders, so A can sell two units even if it is late.
    arguments = ("--sku", user, "--stock", "30")
    others = [start(name, server.url, *arguments) for name in "BC"]
    programs.finish(start("A", server.url, *arguments, "--crash", "2"), 1)
    codes, outputs = finish([start("A", server.url, *arguments), *others])
    assert codes == [0, 0, 0], outputs
    assert "Process A: order exists already, " in outputs[0]
    [total] = {ordered(each)["total"] for each in outputs}
    assert total == 30


@pytest.mark.ci
def test_process_waits_for_the_server(own_server, user):
    own_server.stop()
    process = start("A", own_server.url, "--processes", "1", "--sku", user)
    assert any(line.startswith("waiting for the server: cannot connect") for line in process.stdout)
    own_server.start()
    assert ordered(programs.finish(process).stdout)["total"] == 10


@pytest.mark.ci
def test_ctrl_c_ends_one_process(server, user):
    arguments = ["--sku", user, "--processes", "2", "--stock", "100000000", "--orders", "100000000"]
    processes = [start(name, server.url, *arguments) for name in "AB"]
    for process in processes:
        assert any(re.match("[1-9].* per second", line) for line in process.stdout)
        process.send_signal(signal.SIGINT)
        process.wait(60)
    codes, outputs = finish(processes)
    assert codes == [130, 130], outputs
    assert all("FAIL: ended early after " in each for each in outputs)
    assert min(ordered(outputs[1]).values()) > 0  # the second one knows the results of the first


# --- joining and leaving


@pytest.mark.ci
def test_next_sale_begins_with_the_stock_that_is_there(sale):
    assert [each.ok for each in sell(sale, "A", "B", "C")] == [10, 10, 10]
    with redislock.Client(sale.url, prefix=sale.key_prefix) as client:
        client.stock(sale.sku).set(4)
    for report in sell(sale, "A", "B", "C"):
        assert report, str(report)
        assert (report.sale.stock, report.ok, report.counts.left) == (4, 4, 0)


@pytest.mark.timing
def test_missing_processes_are_named(sale):
    sale = dataclasses.replace(sale, patience=0.7)
    awaited = []
    [report] = sell(sale, "A", on_wait=awaited.append)
    assert awaited == ["2 more processes"]
    assert (report.ok, report.counts.left, report.unanswered) == (10, 0, 26)

    awaited.clear()
    with joined(sale, "B"):
        [report] = sell(sale, "A", on_wait=awaited.append)
    assert awaited[0] == "1 more process"
    assert [(each.name, each.crashed) for each in report.processes] == [("A", False), ("B", True)]
    assert re.search(r"^B +0 +0  no report$", str(report), re.MULTILINE)


@pytest.mark.ci
def test_process_that_ended_before_the_sale_does_not_count(sale):
    awaited = []
    first = in_background(lambda: join(sale, "A", on_wait=awaited.append))
    wait_until(lambda: awaited)
    with joined(sale, "B") as participant:
        participant.finish({"statuses": {}})
    for report in sell(sale, "C", "D"):
        assert [each.name for each in report.processes] == ["A", "C", "D"]
    assert first.result(60)


@pytest.mark.timing
def test_units_of_a_missing_process_do_not_add_up(server, user):
    sale = Sale("lua", url=server.url, sku=user, patience=1.0, processes=2)
    with joined(dataclasses.replace(sale, processes=1), "B") as participant:
        participant.begin()
    with redislock.Client(sale.url, prefix=sale.key_prefix) as client:
        client.stock(user).order(2, "B-1")
    [report] = sell(sale, "A")
    assert not report
    assert re.match("LOST: 2 units .* or B sold them", report.conclusion())


@pytest.mark.timing
def test_process_shows_that_it_is_alive(server, user):
    """Others wait for a slow process as long as it writes its heartbeat."""
    sale = Sale("lua", url=server.url, sku=user, patience=0.9, processes=2, orders=20, stock=2)
    slow = dataclasses.replace(sale, orders=60)  # 15 groups: 1.5 s
    reports = [in_background(lambda: join(sale, "A")), in_background(lambda: join(slow, "B"))]
    assert [each.crashed for each in reports[0].result(60).processes] == [False, False]


def test_server_that_never_answers(user):
    sale = Sale("lua", url="redis://127.0.0.1:1", sku=user, patience=0.2)
    with pytest.raises(redislock.ConnectionError, match="cannot connect"):
        join(sale, "A")


def test_wrong_password_is_reported_immediately(start_server, user):
    server = start_server(port=0, config={"requirepass": "secret"})
    sale = Sale("lua", url=server.url.replace("secret", "wrong"), sku=user)
    awaited = []
    with pytest.raises(redislock.AuthenticationError):
        join(sale, "A", on_wait=awaited.append)
    assert awaited == []


def test_entity_keeps_the_latest_ten_sales(sale, user):
    sale = dataclasses.replace(sale, prefix=user)
    with joined(sale, "A") as first, redislock.Client(sale.url, prefix=sale.key_prefix) as client:
        first.finish({"statuses": {}})
        for _ in range(10):
            assert first.read()["reports"] == {}  # no process of a later sale
            with joined(sale, "B") as later:
                later.finish({"statuses": {}})
        assert len(client.entity(f"flash-sale:{user}").get().value) == 10
        with pytest.raises(redislock.Error, match="start all processes again"):
            first.read()


def test_sale_begins_a_whole_pause_before_its_first_orders(sale):
    with joined(dataclasses.replace(sale, processes=1), "A") as participant:
        begins_at = participant.begin()["begins_at"]
    assert abs(math.remainder(begins_at, GROUP_PAUSE)) < 1e-6


@pytest.mark.ci
def test_advised_relay_moves_only_the_orders_of_its_sale(server, raw, user, database):
    command = "flash-sale", "--process", "A", "--join", server.url, "--processes", "1", "--orders", "2"
    for sku in ("{eu}:lamp", "{eu}:desk"):
        invoke(*command, "--sku", sku, "--prefix", user, code=OK)
    refused = invoke(*command, "--sku", "{eu}:lamp", "--prefix", user, "--database", database, code=USAGE)
    relay = shlex.split(re.search(r"run: redislock (relay --prefix [^\s;]+)", refused.stderr)[1])
    invoke(*relay, "--once", "--timeout", "30", "--url", server.url, "--database", database, code=OK)
    assert query(database, "SELECT sku FROM redislock_orders") == [("{eu}:lamp",)] * 2
    assert raw.xlen(f"{user}:flash-sale:%7Beu%7D%3Adesk:changes") == 2


def test_advised_refill_overwrites_only_the_stock_of_the_sale(server, user):
    place = "--url", server.url, "--prefix", f"{user}:flash-sale:lamp"
    invoke("stock", "set", "lamp", "0", *place, code=OK)
    options = "--processes", "1", "--orders", "1", "--sku", "lamp", "--prefix", user
    output = invoke("flash-sale", "--process", "A", "--join", server.url, *options).stdout
    refill = re.search(r"run: redislock (.*)", output)[1]
    invoke(*shlex.split(refill), REDISLOCK_URL="redis://127.0.0.1:1", code=OK)
    assert invoke("stock", "level", "lamp", *place).stdout == "10\n"
