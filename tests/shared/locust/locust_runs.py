"""Run Locust in other processes: importing it would patch this one. Keywords in capitals are variables."""

import json
import re
import tempfile
from importlib.util import find_spec
from pathlib import Path
from textwrap import dedent, indent

import pytest
from shared.processes import fork_server
from shared.timing.waiting import in_background, wait_until

import redislock

LOCUSTFILES = Path(__file__).parents[3] / "locust"
ONLY_LUA = ("WithdrawingUser", "--strategies", "lua")  # arguments for locustfile.py

needs_locust = pytest.mark.skipif(find_spec("locust") is None, reason="locust is not installed")
in_one_and_two_processes = pytest.mark.parametrize(
    "processes",
    [pytest.param((), id="one process"), pytest.param(("--processes", "2"), id="two", marks=pytest.mark.ci)],
)


# An additional locustfile. A busy worker, or one that joins a run, gets its users before the event `init`.
LATE_INIT = """
from gevent.event import Event
from locust import events
from locust.runners import WorkerRunner

spawned = Event()
events.spawning_complete.add_listener(lambda **_: spawned.set())
events.init._handlers.insert(0, lambda runner, **_: isinstance(runner, WorkerRunner) and spawned.wait())
"""


BUYER = """
import itertools, os, random, signal, time, uuid
import gevent
from locust import events, task
from locust.runners import WorkerRunner
import redislock
from redislock.locust import RedisLockUser

numbers = itertools.count(1)

class Buyer(RedisLockUser):
    accounts = classmethod(lambda cls, environment: {accounts})

    @task
    def work(self):
{task}
"""


class Run:
    """The result of a Locust run."""

    def __init__(self, output, log):
        self.output, self.log = output, log
        start = output.find("[\n")
        self.entries = json.loads(output[start:]) if start >= 0 else []
        requests = [entry for entry in self.entries if entry["name"] != "consistency check"]
        self.requests = {entry["name"]: entry["num_requests"] for entry in requests}
        self.failures = {entry["name"]: entry["num_failures"] for entry in requests if entry["num_failures"]}

    @property
    def check(self):
        """The result of the consistency check, as it was printed."""
        (result,) = re.findall(r"(?m)^consistency check: (.*)$", self.log)
        return result

    def ok(self, name):
        return self.requests.get(name, 0)

    def message(self):
        """Return the only message of redislock."""
        (message,) = [line for line in self.log.splitlines() if line.startswith("redislock: ")]
        return message

    def table(self):
        """Return the table at the end of the log, by request name."""
        lines = self.log.splitlines()
        header_line = next(index for index, line in enumerate(lines) if line.startswith("request  "))
        header = re.split("  +", lines[header_line].strip())
        rows = {}
        for line in lines[header_line + 1 :]:
            if line.startswith("rate: successful requests"):
                return rows
            name, *cells = line.replace(",", "").split()
            # A row without successful requests has no latencies.
            values = [0.0 if cell == "-" else float(cell.removesuffix("%")) for cell in cells]
            rows[name] = dict(zip(header[1:], values, strict=True))
        raise AssertionError(self.log)


def run_locust(*arguments, file="locustfile.py", source="", users=8, until=None, code=0, **variables):
    """Run Locust without its web UI. Fail if it prints a traceback, or if its exit code is not `code`.

    `file` is a file in locust/ or None, `source` the code of another locustfile. The run ends at the counts
    in `until` (see locust_end.py), by default after 50 requests. With False, it has to end by itself.
    """
    with tempfile.TemporaryDirectory() as folder:
        files = [LOCUSTFILES / file] if file else []
        if source:
            files.append(Path(folder, "users.py"))
            files[-1].write_text(dedent(source), encoding="utf-8")
        if until is not False:
            files.append(Path(__file__).with_name("locust_end.py"))
            variables["END_AT"] = json.dumps(until or {"requests": 50})
        if "--csv" in arguments:
            files.append(Path(__file__).with_name("locust_csv.py"))
        command = ["-m", "locust", "-f", ",".join(map(str, files)), "--headless", "--json"]
        if users:
            command += ["-u", str(users), "-r", str(users)]
        return Run(*_run([*command, *arguments], code, variables))


def buyer(task, accounts=None, more=""):
    """Return a locustfile with the class Buyer, which has one task. `more` follows the class."""
    return BUYER.format(accounts=accounts or {}, task=indent(dedent(task), " " * 8)) + dedent(more)


def run_program(source, **variables):
    """Run a program that uses Locust as a library, and parse its output as JSON."""
    return json.loads(_run(["-c", source], 0, variables)[0] or "null")


def _run(arguments, code, variables):
    done = fork_server.run(fork_server.LOCUST, arguments, **variables)
    assert done.returncode == code, f"exit code {done.returncode}"
    assert "Traceback" not in done.stderr, "Locust has printed a traceback"
    return done.stdout, done.stderr


def balance_of(server, user, **options):
    with redislock.Client(server.url, **options) as client:
        return client.balance(user)


def after_first_withdrawals(server, user, start, action):
    """Call `action` in a thread, after the first withdrawals from the account."""

    def wait_and_act():
        with redislock.Client(server.url) as client:
            wait_until(lambda: (client.balance(user) or start) < start - 300)
        action()

    return in_background(wait_and_act)
