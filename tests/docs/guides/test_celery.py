"""docs/how-to/celery.md: work is done once, however often its task is delivered."""

import functools
import os
import re
import signal
import time

import pytest
from shared.timing.waiting import wait_until

import redislock
import redislock.asyncio

celery = pytest.importorskip("celery")

# Messages are delivered again after a second, and the work of the page takes longer: it ends with `print`.
SETTINGS = """
import time
import tasks
from tasks import app

def work(text):
    print(f"begin {text}")
    time.sleep(2.5)
    print(f"end {text}")

tasks.print = work
restore = {"unacked_restore_interval": 1, "unacked_restore_throttle": 1}
app.conf.broker_transport_options = {"visibility_timeout": 1, **restore}
app.conf.beat_schedule = {"report": {"task": "tasks.nightly_report", "schedule": 0.5}}
"""

# An export works until the test creates the file "finish", and fails if the file "fail" exists.
SLOW_EXPORTS = """
import os, time
import exports
from tasks import app

def work(text):
    print(f"begin {text} in {os.getpid()}")
    while not os.path.exists("finish"):
        time.sleep(0.01)
    assert not os.path.exists("fail")
    print(f"end {text}")

exports.print = work
exports.HOLD = float(os.environ.get("HOLD", exports.HOLD))
"""

# An import works until the test creates the file "finish". Its lease is short.
SLOW_IMPORTS = """
import functools, os, time
import catalog
from tasks import app, client

def work(text):
    print(f"begin {text}")
    while not os.path.exists("finish"):
        time.sleep(0.01)

catalog.print = work
client.try_lock = functools.partial(client.try_lock, lease=2)
"""

# Only the time limit ends these tasks. Their exceptions stay alive, as in a tool that reports errors.
TIME_LIMITS = """
import gc
from celery.exceptions import SoftTimeLimitExceeded
from tasks import app, client

gc.disable()  # a collection runs callbacks of other packages, and Python discards an exception in them
errors = []
numbers = [0] * 1_000_000

def plain(name):
    with client.lock(name):
        pass

def nested(name):
    with client.lock(name) as outer:
        with client.lock(f"{name}-inner"):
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
    (project / "slow_exports.py").write_text(SLOW_EXPORTS)
    return functools.partial(start_in_project, CELERY_BROKER_URL=f"{own_server.url}/1")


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


def start_worker(start, module="settings", processes=4, **variables):
    options = ["--concurrency", processes, "--loglevel", "INFO", "--without-gossip", "--without-mingle"]
    return start("celery", "--app", module, "worker", *options, **variables)


def start_export(start, **variables):
    """Return whether the web request is accepted."""
    program = "from slow_exports import exports; exit(0 if exports.start_export('acme') == 'started' else 3)"
    code = start("python", "-c", program, **variables).wait(20)
    assert code in (0, 3)
    return code == 0


def deliver_again(start, job):
    assert start("python", "-c", f"from exports import export; export.delay('acme', {job!r})").wait(20) == 0


def running_job(client):
    [job] = re.findall(rb"exported:(\w+)", b" ".join(each.key for each in client.locks()))
    return job.decode()


def is_reserved(client):
    return client.quota("export:acme", 1, per=None).peek().remaining == 0


def has_waiter(client):
    return any(each.waiting for each in client.locks())


def results(output, count):
    return sorted(output(r"exports.export\S+ succeeded in \S+ '(\w+)'", count))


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


def test_task_is_skipped_while_its_last_run_continues(start, output, project):
    def schedule():
        program = "from catalog import import_catalog; import_catalog.delay()"
        assert start("python", "-c", program).wait(20) == 0

    finished = r"import_catalog\S+ succeeded in \S+ '(\w+)'"
    (project / "slow_imports.py").write_text(SLOW_IMPORTS)
    start_worker(start, "slow_imports", processes=2)
    schedule()
    output("begin importing")
    time.sleep(2.5)  # longer than the lease
    schedule()
    assert output(finished) == ["skipped"]
    (project / "finish").touch()
    output(finished, 2)
    schedule()
    assert output(finished, 3) == ["skipped", "done", "done"]
    assert len(output("begin importing")) == 2


def test_export_that_is_delivered_twice_runs_once(start, output, project, bank):
    start_worker(start, "slow_exports")
    assert start_export(start)
    output("begin export")
    deliver_again(start, running_job(bank))
    wait_until(lambda: has_waiter(bank))
    assert not start_export(start)
    (project / "finish").touch()
    assert results(output, 2) == ["done", "done"]
    assert len(output("begin export")) == 1
    assert start_export(start)


def test_export_that_starts_late_is_skipped(start, output, project, bank):
    assert start_export(start, HOLD="0.01")
    wait_until(lambda: not is_reserved(bank))
    assert start_export(start)
    (project / "finish").touch()
    start_worker(start, "slow_exports", processes=1)  # the late task runs first
    assert results(output, 2) == ["done", "skipped"]
    assert len(output("begin export")) == 1


def test_export_that_is_accepted_during_long_work_waits_for_it(start, output, project, bank):
    start_worker(start, "slow_exports", HOLD="0.01")
    output(r"celery@\S+ ready")
    assert start_export(start, HOLD="5")
    output("begin export")
    wait_until(lambda: not is_reserved(bank), 30)
    assert start_export(start)
    wait_until(lambda: has_waiter(bank))
    (project / "finish").touch()
    assert results(output, 2) == ["done", "done"]
    assert output("(begin|end) export") == ["begin", "end", "begin", "end"]


def test_export_of_a_killed_worker_keeps_its_reservation_and_starts_again(start, output, project, bank):
    start_worker(start, "slow_exports")
    assert start_export(start)
    process = int(output(r"begin export acme in (\d+)")[0])
    job = running_job(bank)
    os.kill(process, signal.SIGKILL)
    output(r"exports.export\S+ received", 2)
    assert not start_export(start)
    for name in ("export:acme", f"exported:{job}"):
        assert bank.unlock(name)  # instead of waiting until the lease has ended
    (project / "finish").touch()
    assert results(output, 1) == ["done"]
    assert output("(begin|end) export") == ["begin", "begin", "end"]
    assert start_export(start)


def test_export_that_fails_is_not_retried_and_allows_another_one(start, output, project, bank):
    start_worker(start, "slow_exports")
    assert start_export(start)
    output("begin export")
    job = running_job(bank)
    (project / "fail").touch()
    (project / "finish").touch()
    output("raised unexpected: AssertionError")
    deliver_again(start, job)
    assert results(output, 1) == ["skipped"]
    assert start_export(start)


def test_soft_time_limit_ends_each_task_and_leaves_no_lock(start, output, project, bank):
    (project / "limits.py").write_text(TIME_LIMITS)
    start_worker(start, "limits", processes=8)
    program = "from limits import repeat\nfor number in range(24): repeat.delay(number)"
    assert start("python", "-c", program).wait(20) == 0
    output(r"task \d+ has ended", 24)
    wait_until(lambda: not bank.locks(), 10)  # shorter than the lease


@pytest.mark.parametrize("kind", [redislock.Client, redislock.asyncio.Client], ids=["blocking", "asyncio"])
@pytest.mark.parametrize("options", [{}, {"lazy": False}, {"bind": True}], ids=str)
def test_decorators_above_the_task_are_refused(kind, options):
    def send_invoice(order):
        return order

    client = kind("memory://")
    with celery.Celery(set_as_current=False) as app:
        task = app.task(shared=False, **options)(send_invoice)
        for decorate in (client.once("invoice:{order}", ttl=60), client.locked("invoice:{order}")):
            with pytest.raises(TypeError, match=r"below .*@app\.task"):
                decorate(task)
