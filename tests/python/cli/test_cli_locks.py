"""`redislock locks` and `redislock unlock`, with processes that hold locks and wait for them."""

import json
import os
import re
import sys
from pathlib import Path

import pytest
import redis
from command_line import INTERRUPTED, OK, REFUSED, error_message
from programs import redislock_command, start
from waiting import wait_until

import redislock

LOCK_WORKER = str(Path(__file__).parents[2] / "shared" / "lock_worker.py")


class LockWorker:
    """A process that holds locks and waits for them.

    Owners are threads ("t3"), asyncio tasks ("a7") or greenlets ("g5"). Kinds: p permit of a semaphore,
    r reader, w writer.
    """

    def __init__(self, url):
        self.program = start([sys.executable, LOCK_WORKER, url])
        self.pid = self.program.pid

    def request(self, name, owner, **options):
        self.program.stdin.write(json.dumps({"name": name, "owner": owner, **options}) + "\n")
        self.program.stdin.flush()

    def acquire(self, name, owner, **options):
        self.request(name, owner, **options)
        assert self.read_reply() == {"owner": owner, "held": True}

    def read_reply(self):
        return json.loads(self.program.stdout.readline())


@pytest.fixture
def server(module_server):
    """The shared server without any keys."""
    with redis.Redis.from_url(module_server.url) as client:
        client.flushall()
    return module_server


@pytest.fixture(autouse=True)
def default_prefix(clean_environment, monkeypatch):
    monkeypatch.delenv("REDISLOCK_PREFIX")


@pytest.fixture
def worker(server):
    return LockWorker(server.url)


@pytest.fixture
def redis_client(server):
    with redis.Redis.from_url(server.url) as client:
        yield client


@pytest.fixture
def list_locks(cli):
    """Run `redislock locks --json` until its result satisfies a condition; return locks by name."""

    def list_if(names, condition):
        result = cli("locks", "--json", *names, code=OK)
        report = json.loads(result.stdout)
        locks = {each["name"]: each for each in report["locks"]}
        return condition(locks) and {**report, "locks": locks}

    return lambda *names, until=lambda _: True: wait_until(lambda: list_if(names, until))


def waiting(name, count):
    return lambda locks: locks[name]["waiting"] == count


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
    assert (holder["owner"]["scope"], holder["owner"]["number"]) == ("thread", 3)
    assert holder["owner"]["client_name"] == "shop"
    assert holder["kind"] == "mutex"
    assert holder["fence"] > 10**15  # microseconds since 1970
    assert 0 <= holder["age"] < 20
    assert 40 < holder["left"] <= 60
    assert [each["owner"]["scope"] for each in lock["waiters"]] == ["task", "greenlet"]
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
    assert holder["token"] == redis_py_lock.local.token.decode()
    assert (holder["owner"], holder["fence"], holder["age"]) == (None, None, None)
    assert 40 < holder["left"] <= 60
    worker.request("report", "t1", wait=60)
    list_locks(until=lambda locks: "report" in locks)
    assert f"{redis_py_lock.local.token.decode()[:16]}…" in cli("locks").stdout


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


# --- unlock


def test_unlock_without_force_is_a_dry_run(cli, worker, list_locks):
    worker.acquire("orders:17", "t3")
    worker.request("orders:17", "a7", wait=60)
    list_locks(until=waiting("orders:17", 1))
    message = error_message(cli("unlock", "orders:17"), REFUSED)
    assert f"pid {worker.pid} thread 3 (mutex, for " in message
    assert re.search("1 caller waits.*add --force", message)
    assert len(list_locks()["locks"]["orders:17"]["holders"]) == 1


def test_unlock_hands_the_lock_to_the_next_waiter(cli, worker, list_locks):
    worker.acquire("orders:17", "t3")
    fence = list_locks()["locks"]["orders:17"]["holders"][0]["fence"]
    worker.request("orders:17", "a7", wait=60)
    list_locks(until=waiting("orders:17", 1))
    result = cli("unlock", "orders:17", "--force", code=OK)
    released, _ = result.stdout.splitlines()
    assert released.startswith("orders:17: released, was held by ")
    assert released.endswith(f"pid {worker.pid} thread 3, fence {fence}")
    assert worker.read_reply() == {"owner": "a7", "held": True}
    (holder,) = list_locks(until=waiting("orders:17", 0))["locks"]["orders:17"]["holders"]
    assert holder["fence"] > fence


def test_unlock_finds_the_running_work_of_once(cli, blocking_client):
    work = "{charge:17}:redislock:turn"

    def charge():
        assert f"{work} is held by" in error_message(cli("unlock", "charge:17"), REFUSED)
        with blocking_client.lock("charge:17"):  # a lock with this name comes first
            assert "dry run: charge:17 is held" in error_message(cli("unlock", "charge:17"), REFUSED)
        result = cli("unlock", "charge:17", "--force")
        assert (result.exit_code, result.stdout.splitlines()[-1]) == (OK, f"{work}: now free")
        assert once.run(lambda: "other") == ("other", True)

    once = blocking_client.once("charge:17", ttl=60, wait=5)
    with pytest.raises(redislock.LockLostError):
        once.run(charge)


def test_unlock_one_or_all_holders_of_a_semaphore(cli, worker, list_locks):
    for number in range(3):
        worker.acquire("pool", f"t{number}", kind="p", limit=3)
    worker.request("pool", "a1", kind="p", limit=3, wait=60)
    holders = list_locks(until=waiting("pool", 1))["locks"]["pool"]["holders"]
    chosen = next(each["token"] for each in holders if each["owner"]["number"] == 1)
    result = cli("unlock", "pool", "--force", "--json", "--token", chosen, code=OK)
    report = json.loads(result.stdout)
    assert [each["token"] for each in report["released"]] == [chosen]
    assert worker.read_reply() == {"owner": "a1", "held": True}
    result = cli("unlock", "pool", "--force")
    assert result.stdout.count("pool: released, was held by ") == 3
    assert result.stdout.endswith("pool: now free\n")


def test_unlock_readers_for_a_waiting_writer(cli, worker, list_locks):
    worker.acquire("page", "t1", kind="r")
    worker.acquire("page", "t2", kind="r")
    worker.request("page", "t3", kind="w", wait=60)
    list_locks(until=waiting("page", 1))
    result = cli("unlock", "page", "--force")
    assert result.stdout.count("page: released, was held by ") == 2
    assert worker.read_reply() == {"owner": "t3", "held": True}


@pytest.mark.timing  # after a pause, the waiter gets the lock later than the command looks
def test_unlock_names_the_next_holder(cli, worker, list_locks):
    for name, held, wanted, shown in [("a", "m", "m", "mutex"), ("b", "r", "w", "writer")]:
        worker.acquire(name, "t1", kind=held)
        worker.request(name, "a7", kind=wanted, wait=60)
        list_locks(until=waiting(name, 1))
        assert f"pid {worker.pid} task 7 ({shown}" in cli("unlock", name, "--force").stdout.splitlines()[1]
        worker.read_reply()
    for owner in ("t1", "t2"):
        worker.acquire("pool", owner, kind="p", limit=2)
    worker.request("pool", "a1", kind="p", limit=2, wait=60)
    token = list_locks(until=waiting("pool", 1))["locks"]["pool"]["holders"][0]["token"]
    report = json.loads(cli("unlock", "pool", "--force", "--json", "--token", token).stdout)
    assert [each["owner"]["scope"] for each in report["handed_to"]] == ["task"]
    assert len(report["held_by"]) == 2


def test_unlock_a_free_lock(cli):
    assert "free is not held; nobody" in error_message(cli("unlock", "free", "--force"), REFUSED)


def test_unlock_with_an_unknown_token(cli, worker):
    worker.acquire("a", "t1")
    assert "begins with 'x'" in error_message(cli("unlock", "a", "--force", "--token", "x"), REFUSED)


def test_unlock_a_lock_of_redis_py(cli, redis_client):
    redis_py_lock = redis_client.lock("report", timeout=60)
    assert redis_py_lock.acquire()
    assert cli("unlock", "report", "--force").exit_code == OK
    assert not redis_py_lock.owned()


@pytest.mark.parametrize("kind", ["text", "scores"])
def test_unlock_deletes_other_keys_only_with_their_token(cli, redis_client, kind):
    redis_client.set("text", "hello")
    redis_client.zadd("scores", {"hello": 2e15})
    assert "--token" in error_message(cli("unlock", kind, "--force"), REFUSED)
    assert redis_client.exists(kind)
    assert cli("unlock", kind, "--force", "--token", "hello").exit_code == OK
    assert not redis_client.exists(kind)
