"""docs/how-to/celery.md: work is done once, however often its task is delivered."""

import os
import re
import signal

import pytest
import redis
from shared.timing.waiting import wait_until

pytest.importorskip("celery")

# Messages are delivered again after a second, and the work of the page takes longer: it ends with `print`.
SETTINGS = """
import os, time
import exports, tasks
from tasks import app

def work(text):
    print(f"begin {text} in {os.getpid()}")
    time.sleep(2.5)
    print(f"end {text}")

tasks.print = exports.print = work
restore = {"unacked_restore_interval": 1, "unacked_restore_throttle": 1}
app.conf.broker_transport_options = {"visibility_timeout": 1, **restore}
app.conf.beat_schedule = {"report": {"task": "tasks.nightly_report", "schedule": 0.5}}
"""

# Only the time limit ends these tasks. Their exceptions stay alive, as in a tool that reports errors.
TIME_LIMITS = """
from celery.exceptions import SoftTimeLimitExceeded
from tasks import app, client

errors = []
numbers = [0] * 1_000_000

def plain(name):
    with client.lock(name):
        pass

def nested(name):
    with client.lock(name, reentrant=True) as outer:
        with client.lock(name, reentrant=True):
            pass
        outer.raise_if_lost()

def long_operation(name):
    with client.lock(name):
        found = None in numbers  # not a call, so Python handles the signal at the start of __exit__

def long_operation_in_once(name):
    once = client.once(name, ttl=60)
    with once:
        found = None in numbers
    once.forget()

@app.task(soft_time_limit=0.7)
def repeat(number):
    block = [plain, nested, long_operation, long_operation_in_once][number % 4]
    try:
        while True:
            block(f"lock-{number}")
    except SoftTimeLimitExceeded as error:
        errors.append(error)
        print(f"task {number} has ended")
"""


@pytest.fixture
def start(start_in_project, project, own_server):
    """Start a program that uses the test's server also as the broker."""
    (project / "settings.py").write_text(SETTINGS)
    return lambda *command: start_in_project(*command, CELERY_BROKER_URL=f"{own_server.url}/1")


@pytest.fixture
def output(project):
    """Wait until the output of all programs contains an expression `count` times, and return the matches."""

    def output(expression, count=1):
        def find():
            found = re.findall(expression, (project / "output.txt").read_text())
            return found if len(found) >= count else None

        try:
            return wait_until(find, 60)
        except AssertionError:
            pytest.fail(f"{expression!r} is missing in:\n{(project / 'output.txt').read_text()}")

    return output


def start_worker(start, module="settings", processes=4):
    options = ["--concurrency", processes, "--loglevel", "INFO", "--without-gossip", "--without-mingle"]
    return start("celery", "--app", module, "worker", *options)


def start_export(start):
    return start("python", "-c", "from exports import *; print(start_export('acme'))").wait(20)


def test_commands_print_what_the_page_says(page, start, output):
    # Without a worker: it could end the first export before the second one is requested.
    assert start("sh", "-ec", page("celery.md")["sh"][-1]).wait(20) == 0
    output("started an export is already running\n")
    start_worker(start, "exports")
    output(r"send_invoice\S+ succeeded", 2)
    output(r"exports.export\S+ succeeded")
    assert len(output("invoice 17\n")) == 1
    program = "from tasks import *; client.once('invoice:17', ttl=None).forget(); send_invoice.delay(17)"
    assert start("python", "-c", program).wait(20) == 0
    output("invoice 17\n", 2)


def test_work_is_done_once(start, output):
    """Although it takes longer than the visibility timeout, and two beats schedule it."""
    start_worker(start)
    for number in range(2):
        start("celery", "--app", "settings", "beat", "--schedule", f"beat-{number}")
    assert start("python", "-c", "from tasks import send_invoice; send_invoice.delay(17)").wait(20) == 0
    output(r"send_invoice\S+ received", 2)
    output(r"send_invoice\S+ succeeded", 2)
    output(r"nightly_report\S+ succeeded", 6)
    assert len(output("begin invoice")) == len(output("begin report")) == 1


def test_export_of_a_killed_process_continues_with_its_lock(start, output, own_server):
    start_worker(start)
    assert start_export(start) == 0
    process = int(output(r"begin export acme in (\d+)")[0])
    os.kill(process, signal.SIGKILL)
    output(r"exports.export\S+ received", 2)
    assert start_export(start) == 0
    output("an export is already running")
    with redis.Redis.from_url(own_server.url, decode_responses=True) as raw:
        token = raw.get("export:acme")
    # The work starts again as soon as the lease has ended. Do not wait for this.
    assert start("redislock", "unlock", f"exported:{token}", "--force").wait(20) == 0
    output("end export acme")
    assert len(output("begin export acme")) == 2
    wait_until(lambda: not raw.exists("export:acme"))


def test_export_does_not_start_without_its_lock(start, output):
    assert start_export(start) == 0
    assert start("redislock", "unlock", "export:acme", "--force").wait(20) == 0  # as if the lease had ended
    start_worker(start)
    output("LockLostError")
    assert "begin export" not in "".join(output(".*"))


def test_soft_time_limit_ends_each_task_and_leaves_no_lock(start, output, project, bank):
    (project / "limits.py").write_text(TIME_LIMITS)
    start_worker(start, "limits", processes=8)
    program = "from limits import repeat\nfor number in range(24): repeat.delay(number)"
    assert start("python", "-c", program).wait(20) == 0
    output(r"task \d+ has ended", 24)
    wait_until(lambda: not bank.locks(), 10)  # shorter than the lease
