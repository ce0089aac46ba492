"""A child of `multiprocessing` ends like any other process, although it may skip `atexit`."""

import sys
from pathlib import Path

import pytest
from shared.clients.balance_changes import others_in_ci
from shared.processes import programs

import redislock

pytestmark = pytest.mark.gate

NAMES = "lock semaphore read write a b not-renewed first second"

# Arguments: the URL, a name, the start method, what runs the job, the job, and who imports redislock first.
PROGRAM = """
import sys
if sys.argv[4] == "process_with_gevent":
    from gevent import monkey
    monkey.patch_all()
import atexit, multiprocessing, threading, time
from concurrent.futures import ProcessPoolExecutor

url, name, method, runner, job, importer = sys.argv[1:]
kept = []

def connect():
    import redislock
    return redislock.Client(url, timeout=20)

client = connect() if importer == "parent" else None

def acquire_all():
    own, options = client or connect(), {"lease": 600}
    locks = [
        own.lock(f"{name}-lock", **options),
        own.semaphore(f"{name}-semaphore", 1, **options),
        own.rw_lock(f"{name}-read", **options).read(),
        own.rw_lock(f"{name}-write", **options).write(),
        own.multi_lock([f"{name}-a", f"{name}-b"], **options),
        own.lock(f"{name}-not-renewed", auto_renew=False, **options),
    ]
    assert all(each.acquire() for each in locks)
    if job == "acquire_and_keep":  # otherwise, the objects are deleted before the process ends
        kept.extend(locks)

acquire_and_keep = acquire_all

def acquire_with_asyncio():
    import asyncio, redislock.asyncio
    async def acquire():
        assert await redislock.asyncio.Client(url, timeout=20).lock(f"{name}-lock", lease=600).acquire()
    asyncio.run(acquire())

def acquire_and_exit():
    acquire_all()
    sys.exit()

def acquire_in_grandchild():
    process(acquire_all)

def use_in_later_thread():
    held = client.lock(f"{name}-first", lease=600).acquire()
    def work():
        time.sleep(0.2)  # the child's function returns
        held.extend(600)  # raises unless the server still has the lock
        assert client.lock(f"{name}-second", lease=600).acquire()
        print("used", flush=True)
    threading.Thread(target=work).start()

def use_at_exit():
    held = client.lock(f"{name}-first", lease=600).acquire()
    atexit.register(lambda: held.raise_if_lost() or print("used"))

def start_server():
    from redislock._tools.servers.redis import TemporaryServer
    kept.append(TemporaryServer().start())
    print(kept[0]._folder, flush=True)

def process(function):
    child = context.Process(target=function)
    child.start()
    child.join()
    assert child.exitcode == 0

process_with_gevent = process

def pool(function):
    workers = context.Pool(1, maxtasksperchild=1)
    workers.apply(function)
    workers.close()
    workers.join()

def executor(function):
    with ProcessPoolExecutor(1, context) as workers:
        workers.submit(function).result()

context = multiprocessing.get_context(method)
if __name__ == "__main__":
    own = client and client.lock(f"{name}-parent").acquire()
    globals()[runner](globals()[job])
    assert not own or client.lock(f"{name}-parent").locked()
"""


@pytest.fixture
def run_job(server, user, tmp_path):
    """Run a job in a child. Return its output, and the names of the locks that are still held."""

    def run(method, runner, job, importer="parent"):
        program = tmp_path / "program.py"
        program.write_text(PROGRAM)
        done = programs.run([sys.executable, program, server.url, user, method, runner, job, importer])
        assert "Traceback" not in done.stderr, done.stderr
        with redislock.Client(server.url) as client:
            listed = client.locks(*[f"{user}-{each}" for each in NAMES.split()])
        return done.stdout.strip(), [each.name.removeprefix(f"{user}-") for each in listed if each.holders]

    return run


@pytest.mark.parametrize("importer", ["parent", "child"])
@pytest.mark.parametrize("runner", others_in_ci(["process", "pool", "executor"], "process"))
@pytest.mark.parametrize("method", others_in_ci(["fork", "forkserver", "spawn"], "fork"))
def test_child_releases_the_locks_that_it_renews(run_job, method, runner, importer):
    assert run_job(method, runner, "acquire_all", importer) == ("", ["not-renewed"])


@pytest.mark.parametrize("job", ["acquire_and_keep", "acquire_and_exit", "acquire_in_grandchild"])
def test_other_ends_of_a_child(run_job, job):
    assert run_job("fork", "process", job) == ("", ["not-renewed"])


def test_child_releases_its_asyncio_locks(run_job):
    assert run_job("fork", "process", "acquire_with_asyncio") == ("", [])


@pytest.mark.parametrize("runner", others_in_ci(["process", "process_with_gevent"], "process"))
def test_child_does_not_release_the_locks_of_its_running_threads(run_job, runner):
    if runner == "process_with_gevent":
        pytest.importorskip("gevent")
    assert run_job("fork", runner, "use_in_later_thread")[0] == "used"


@pytest.mark.ci
def test_exit_functions_of_a_spawned_child_can_use_its_locks(run_job):
    assert run_job("spawn", "process", "use_at_exit") == ("used", [])


PARENT_THAT_ENDS_FIRST = """
import multiprocessing, sys, redislock
url, name, last_step = sys.argv[1:]

def child():
    wait = 20 if last_step == "release" else 1
    print(bool(redislock.Client(url, timeout=20).try_lock(name, wait=wait)))

if __name__ == "__main__":
    held = redislock.Client(url, timeout=20).lock(name).acquire()
    multiprocessing.get_context("spawn").Process(target=child).start()
    if last_step == "release":
        held.release()
"""


@pytest.mark.ci
@pytest.mark.parametrize(("last_step", "child_gets_lock"), [("release", "True"), ("exit", "False")])
def test_parent_waits_for_its_child_before_the_exit_releases_locks(
    server, user, tmp_path, last_step, child_gets_lock
):
    program = tmp_path / "program.py"
    program.write_text(PARENT_THAT_ENDS_FIRST)
    done = programs.run([sys.executable, program, server.url, user, last_step])
    assert done.stdout.strip() == child_gets_lock


def test_child_removes_its_temporary_server(run_job):
    folder, _ = run_job("fork", "process", "start_server")
    assert folder
    assert not Path(folder).exists()
