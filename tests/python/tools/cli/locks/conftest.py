"""Fixtures for the commands `locks` and `unlock`: an empty server, and a process that holds locks."""

import json

import pytest
import redis
from shared.locks.lock_worker_process import LockWorker
from shared.processes.command_line import OK
from shared.timing.waiting import wait_until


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
