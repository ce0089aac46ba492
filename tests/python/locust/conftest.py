"""Fixtures for all tests with Locust."""

import sys

import pytest
from shared.locust.locust_runs import LOCUSTFILES, buyer, run_locust, run_program
from shared.locust.locust_site import START, LocustSite, wait_for_workers, wait_until
from shared.processes.fork_server import LOCUST, Child

from redislock._tools.servers.redis import check_port

USUAL_FILE = LOCUSTFILES / "locustfile.py"
ADD_ARGUMENTS = """
import locust, redislock.locust
locust.events.init_command_line_parser.add_listener(redislock.locust.add_arguments)
"""


@pytest.fixture(autouse=True)
def use_locust_processes(locust_processes):
    """Every test in this folder starts Locust."""


PROGRAM = """
import json, os, signal, sys, time
from locust.env import Environment
import gevent
import redislock
from redislock.locust import RedisLockUser

from shared.timing.waiting import wait_until

class Buyer(RedisLockUser):
    def context(self):
        return dict(api="buyer")

events = []
environment = Environment(user_classes=[Buyer])
environment.events.request.add_listener(lambda **event: events.append(event))
"""


@pytest.fixture
def run_with_buyer(request):
    """Run PROGRAM and more code. Its default server is `own_server` if the test has one, else `server`."""
    server = request.getfixturevalue("own_server" if "own_server" in request.fixturenames else "server")
    return lambda source: run_program(PROGRAM + source, REDIS_CONN=server.url)


@pytest.fixture
def run_task(request, user):
    """Run a class with one task, by default with the account ann. Its keys have the prefix `user`."""
    server = request.getfixturevalue("own_server" if "own_server" in request.fixturenames else "server")

    def run_task(task, *arguments, accounts=None, more="", **options):
        source = buyer(task, {"ann": START} if accounts is None else accounts, more)
        options = {"file": None, "REDISLOCK_URL": server.url, "REDISLOCK_PREFIX": user} | options
        return run_locust(*arguments, source=source, **options)

    return run_task


@pytest.fixture
def start(server, user, tmp_path):
    """Start Locust with its web UI, the given arguments, and any number of workers.

    `source` is the code of a locustfile that runs instead of `locustfile`.
    """
    log = tmp_path / "locust.log"
    log.touch()

    def start(*arguments, workers=0, host=server.url, locustfile=USUAL_FILE, source="", **variables):
        if source:
            locustfile = tmp_path / "users.py"
            locustfile.write_text(source + ADD_ARGUMENTS, encoding="utf-8")
        port, command = check_port(0), ["-m", "locust", "-f", locustfile]
        options = ["--web-host", "127.0.0.1", "--web-port", str(port), *(("--host", host) if host else ())]
        options += ["--user-id", user, "--init-balance", str(START), *(("--master",) if workers else ())]
        site = LocustSite(Child(LOCUST, [*command, *options, *arguments], [log, log], **variables), log, port)
        # Workers ignore their own environment and use the master's settings.
        ignored = {"REDIS_CONN": "redis://127.0.0.1:1", "USER_ID": "nobody"}
        site.workers = [Child(LOCUST, [*command, "--worker"], [log, log], **ignored) for _ in range(workers)]
        wait_until(site.is_up)
        wait_for_workers(site, workers)
        return site

    yield start
    sys.stderr.write(log.read_text())  # pytest shows it if the test fails
