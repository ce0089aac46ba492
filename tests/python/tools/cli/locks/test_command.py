"""`redislock locks`, with processes that hold locks and wait for them."""

import json
import os
import re

import pytest
from shared.locks.lock_worker_process import LockWorker, waiting
from shared.processes.command_line import INTERRUPTED, OK, REFUSED
from shared.processes.programs import redislock_command, start
from shared.timing.waiting import wait_until

import redislock


def test_both_commands_follow_the_prefix(cli, server, list_locks):
    with redislock.Client(server.url, prefix="shop") as client:
        held = client.lock("orders:17").acquire()
        assert list_locks()["locks"] == {}
        assert list_locks("--prefix", "shop")["locks"].keys() == {"orders:17"}
        assert "orders:17" in cli("locks", REDISLOCK_PREFIX="shop").stdout
        cli("unlock", "orders:17", "--force", code=REFUSED)
        assert cli("unlock", "orders:17", "--force", "--prefix", "shop").stdout.startswith(
            "orders:17: released"
        )
        with pytest.raises(redislock.LockLostError):
            held.release()


# --- locks


def test_no_locks(cli, server):
    result = cli("locks")
    assert (result.exit_code, result.stdout) == (OK, f"no locks held or waited for on {server.url}/0\n")


def test_holders_and_waiters_are_listed(cli, worker, server, list_locks):
    worker.acquire("orders:17", "t3", client_name="shop")
    waiter = LockWorker(server.url)
    waiter.request("orders:17", "a7", wait=60)
    list_locks(until=waiting("orders:17", 1))
    waiter.request("orders:17", "g5", wait=60)
    lock = list_locks(until=waiting("orders:17", 2))["locks"]["orders:17"]
    (holder,) = lock["holders"]
    assert holder["owner"]["pid"] == worker.pid
    assert (holder["owner"]["kind"], holder["owner"]["number"]) == ("thread", 3)
    assert holder["owner"]["client_name"] == "shop"
    assert holder["kind"] == "mutex"
    assert holder["fence"] > 10**15  # microseconds since 1970
    assert 0 <= holder["age"] < 20
    assert 40 < holder["left"] <= 60
    assert [each["owner"]["kind"] for each in lock["waiters"]] == ["task", "greenlet"]
    assert {each["owner"]["pid"] for each in lock["waiters"]} == {waiter.pid}
    assert lock["waiters"][0]["waited"] >= lock["waiters"][1]["waited"]
    header, row = cli("locks").stdout.splitlines()
    columns = ["lock", "kind", "held", "by", "fence", "age", "left", "waiting", "next", "in", "queue"]
    assert header.split() == columns
    assert row.startswith("orders:17  mutex")
    assert f"pid {worker.pid} thread 3 (shop)" in row
    assert f"  2  {lock['waiters'][0]['owner']['host']} pid {waiter.pid} task 7, for " in row


def test_lock_of_redis_py_is_listed_if_named(cli, redis_client, list_locks, worker):
    redis_py_lock = redis_client.lock("report", timeout=60)
    assert redis_py_lock.acquire()
    assert list_locks()["locks"] == {}  # it lacks the additional keys that the command scans for
    (holder,) = list_locks("report")["locks"]["report"]["holders"]
    assert holder["token"] is None
    assert (holder["owner"], holder["fence"], holder["age"]) == (None, None, None)
    assert 40 < holder["left"] <= 60
    worker.request("report", "t1", wait=60)
    list_locks(until=lambda locks: "report" in locks)
    table = cli("locks").stdout
    assert "an unknown owner" in table
    assert "another name" not in table  # this advice is only for errors and warnings
    assert redis_py_lock.local.token.decode()[:8] not in cli("locks").stdout + cli("locks", "--json").stdout


def test_lock_of_redis_py_does_not_show_the_fence_of_an_earlier_holder(worker, redis_client, list_locks):
    worker.acquire("report", "t1")
    redis_client.pexpire("report", 0)
    assert redis_client.lock("report", timeout=60).acquire(blocking=False)
    (holder,) = list_locks()["locks"]["report"]["holders"]
    assert (holder["fence"], holder["age"]) == (None, None)


def test_all_kinds_of_locks_are_listed(cli, worker, list_locks):
    for number in range(7):
        worker.acquire("pool", f"g{number}", kind="p", limit=7)
    worker.acquire("page", "t1", kind="r", lease=None)
    worker.request("page", "t2", kind="w", wait=60)
    locks = list_locks(until=lambda locks: "page" in locks and locks["page"]["waiting"] == 1)["locks"]
    assert {each["kind"] for each in locks["pool"]["holders"]} == {"permit"}
    assert len({each["fence"] for each in locks["pool"]["holders"]}) == 7
    assert locks["page"]["holders"][0]["kind"] == "reader"
    assert locks["page"]["holders"][0]["left"] is None
    output = cli("locks").stdout
    assert "no lease" in output
    assert "thread 2 to write, for " in output
    assert "and 2 more" in output
    assert "greenlet 6" in cli("locks", "pool").stdout


def test_unprintable_bytes_in_a_name_are_escaped(cli, worker, list_locks):
    name = b"x\x1b[31m\xff\nfree"
    escaped = r"x\x1b[31m\xff\nfree"
    worker.acquire(name.decode("latin-1"), "t1")
    assert list_locks()["locks"][escaped]["name_hex"] == name.hex()
    for arguments, code in [
        (["locks"], OK),
        (["unlock", os.fsdecode(name)], REFUSED),
        (["unlock", os.fsdecode(name), "--force"], OK),
        (["unlock", os.fsdecode(name)], REFUSED),
    ]:
        result = cli(*arguments, code=code)
        assert escaped in result.output
        assert "\x1b" not in result.output
        assert "\nfree" not in result.output
    assert list_locks()["locks"] == {}


def test_deadlocks_are_marked(cli, worker, server, list_locks):
    second, third = LockWorker(server.url), LockWorker(server.url)
    worker.acquire("a", "t1")
    second.acquire("b", "t2")
    worker.request("b", "t1", wait=60, detect=False)
    second.request("a", "t2", wait=60, detect=False)
    third.acquire("c", "t3")
    third.request("a", "t3", wait=60)
    report = list_locks(until=lambda locks: locks["a"]["waiting"] == 2 and locks["b"]["waiting"] == 1)
    edges = {each["owner"].rpartition(":")[2]: each for each in report["edges"]}
    assert {owner: each["deadlock"] for owner, each in edges.items()} == {"t1": True, "t2": True, "t3": False}
    assert edges["t1"]["waits_for"] == "b"
    assert edges["t1"]["held_by"] == [edges["t2"]["owner"]]
    output = cli("locks").stdout
    assert "deadlock: 2 owners" in output
    lines = output.splitlines()
    assert sum(each.startswith("! ") for each in lines) == 2
    assert lines[-1].startswith("  ")
    assert f"pid {third.pid} thread 3 waits for a, held by" in lines[-1]


def test_locks_with_most_waiters_come_first(cli, worker, list_locks):
    for number in range(30):
        worker.acquire(f"lock-{number:02}", "t1")
    for number in range(3):
        worker.request("lock-29", f"t{number + 2}", wait=60)
    list_locks(until=waiting("lock-29", 3))
    lines = cli("locks", "--limit", "10").stdout.splitlines()
    assert [each.split()[0] for each in lines[1:11]] == ["lock-29", *(f"lock-{n:02}" for n in range(9))]
    assert lines[11] == "and 20 more locks"
    assert len(list_locks()["locks"]) == 30


def test_table_fits_the_terminal(cli, worker, list_locks):
    worker.acquire("orders:17", "t3")
    worker.request("orders:17", "a7", wait=60)
    list_locks(until=waiting("orders:17", 1))
    for width in (20, 60, 80, 100, 140):
        output = cli("locks", COLUMNS=str(width), FORCE_COLOR="1", NO_COLOR="1").stdout
        assert "\x1b[3" not in output
        plain = re.sub(r"\x1b\[\d*m", "", output)
        assert max(map(len, plain.splitlines())) <= width
        assert "orders:17" in plain
        assert f"{worker.pid}" in plain


def test_free_lock_is_listed_if_named(cli):
    (_, row) = cli("locks", "nothing").stdout.splitlines()
    assert row.split() == ["nothing", "nobody"]


def test_keys_that_are_not_locks_are_tolerated(cli, redis_client):
    redis_client.set("text", "hello")
    redis_client.hset("hash", "a", "b")
    redis_client.zadd("scores", {"ann": 2e15})  # like a lease until 2033
    redis_client.set("fake:redislock:t:fence", "none")
    redis_client.lpush("fake:redislock:t:queue", "x")
    assert cli("locks").exit_code == OK
    lines = cli("locks", "text", "hash", "scores", "fake").stdout.splitlines()
    assert [each.split()[0] for each in lines[1:]] == ["fake", "hash", "scores", "text"]


def test_command_scans_and_writes_nothing(cli, worker, redis_client):
    worker.acquire("a", "t1")
    redis_client.config_resetstat()
    assert cli("locks").exit_code == OK
    commands = {each.removeprefix("cmdstat_") for each in redis_client.info("commandstats")}
    assert "keys" not in commands
    assert not commands & {"set", "del", "zadd", "zrem", "hset", "hdel", "pexpire", "expire"}
    assert "scan" in commands


# --- locks --watch


def watch_locks(server, *arguments):
    return start(redislock_command("locks", "--watch", *arguments), REDIS_CONN=server.url)


def test_watch_into_a_pipe_prints_each_update(server):
    program = watch_locks(server, "0.05")
    lines = [program.stdout.readline() for _ in range(4)]
    assert lines[0].startswith(f"{server.url}/0, 2")
    assert "every 0.05 s; Ctrl-C stops" in lines[0]
    assert lines[1] == lines[3] == f"no locks held or waited for on {server.url}/0\n"


@pytest.mark.ci
def test_watch_without_an_interval(server):
    program = watch_locks(server, "orders:17")
    assert "every 2 s" in program.stdout.readline()
    assert program.stdout.readline().startswith("lock ")
    assert program.stdout.readline().startswith("orders:17 ")


@pytest.mark.ci
def test_watch_as_json_continues_after_a_restart_of_the_server(start_server):
    server = start_server(port=0)
    program = watch_locks(server, "0.05", "--timeout", "1", "--json")
    assert json.loads(program.stdout.readline())["locks"] == []
    server.stop()
    assert str(server.port) in program.stderr.readline()
    with redislock.Client(start_server(port=server.port).url) as client, client.lock("orders:17", lease=60):
        [lock] = wait_until(lambda: json.loads(program.stdout.readline())["locks"])
    assert lock["name"] == "orders:17"


@pytest.mark.ci
def test_watch_in_a_terminal_refreshes_in_place(server, terminal):
    arguments = ("locks", "orders:17", "--watch", "0.05", "--url", server.url)
    output = terminal(*arguments, code=INTERRUPTED, until="(orders:17.*){3}", LINES=30)
    assert "\x1b[1A" in output  # moves the cursor up
    assert "Traceback" not in output
    assert output.rstrip().endswith("\x1b[?25h")  # shows the cursor again
