"""`redislock unlock`, with processes that hold locks and wait for them."""

import json
import re

import pytest
from shared.locks.lock_worker_process import waiting
from shared.processes.command_line import OK, REFUSED, error_message

import redislock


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
    assert [each["owner"]["kind"] for each in report["handed_to"]] == ["task"]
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
    message = error_message(cli("unlock", kind, "--force"), REFUSED)
    assert "--token" in message
    assert "hello" not in message + cli("locks", kind).stdout + cli("locks", kind, "--json").stdout
    assert redis_client.exists(kind)
    assert cli("unlock", kind, "--force", "--token", "hello").exit_code == OK
    assert not redis_client.exists(kind)
