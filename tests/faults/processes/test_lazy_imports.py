"""Locks behave in the same way whenever redislock and its modules are imported."""

import sys

import pytest
from shared.processes import programs

pytestmark = [
    pytest.mark.gate,
    pytest.mark.ci,
    pytest.mark.skipif(sys.version_info < (3, 15), reason="has no lazy imports"),
]

# The mode of Python, and how the program imports redislock.
STYLES = {"all": ("all", "import redislock"), "lazy import": ("normal", "lazy import redislock")}


@pytest.fixture(params=STYLES)
def run(request, server, connect, user):
    """Run a program, and return its output. It must leave no lock, and print only this many warnings."""
    mode, statement = STYLES[request.param]

    def run(source, warnings=0):
        preamble = f"import atexit, sys\n{statement}\nurl, name = sys.argv[1:]\nkept = []\n"
        command = programs.python(preamble + source, server.url, user)
        finished = programs.run(command, PYTHON_LAZY_IMPORTS=mode)
        assert [user in line for line in finished.stderr.splitlines()] == [True] * warnings
        assert not connect(server.url).lock(user).locked()
        return finished.stdout

    return run


THREAD = """
import threading
is_held, may_end = threading.Event(), threading.Event()

def work():
    held = redislock.Client(url).lock(name, lease=600).acquire()
    kept.append(held)
    is_held.set()
    may_end.wait()
    held.extend(600)  # raises unless the server still has the lock
    print("still held")

def wait_for_thread():
    may_end.set()
    thread.join()

atexit.register(wait_for_thread)
thread = threading.Thread(target=work, daemon=True)
thread.start()
is_held.wait()
"""


def test_thread_keeps_its_lock_while_an_earlier_exit_function_waits_for_it(run):
    assert run(THREAD) == "still held\n"


EXIT_FUNCTION = """
@atexit.register
def acquire():
    kept.append(redislock.Client(url).lock(name, lease=600).acquire())
    print("acquired")
"""


@pytest.mark.parametrize("earlier_use", ["", "redislock.Client(url).balance(name)"])
def test_lock_of_an_exit_function_is_released(run, earlier_use):
    assert run(EXIT_FUNCTION + earlier_use) == "acquired\n"


CANCELLED_CONFIRM = """
import asyncio

async def cancel_confirm():
    from redislock.asyncio import Client
    kept.append(client := Client(url))  # it has no connection yet, so only the background call charges
    kept.append(asyncio.create_task(client.confirm(name, "order", 2)))
    await asyncio.sleep(0)

atexit.register(lambda: asyncio.run(cancel_confirm()))
"""


def test_cancelled_confirm_of_an_exit_function_is_finished(run, server, connect, user):
    client = connect(server.url)
    client.init(user, 10)
    client.reserve(user, 5, "order", hold=600)
    run(CANCELLED_CONFIRM)
    assert client.balance(user) == 8


GENERATOR = """
client = redislock.Client(url)
def rows():
    with client.lock(name, lease=600):
        yield
unfinished = rows()
next(unfinished)
"""


def test_exit_ends_the_block_of_a_generator_quietly(run):
    assert run(GENERATOR) == ""


def test_generator_reports_the_loss_of_its_lock_at_the_exit(run):
    run(GENERATOR + "client.unlock(name)", warnings=1)


RESULT_AT_THE_END = """
import contextlib
client = redislock.Client(url)
def rows():
    with client.once(name, ttl=60) as turn, contextlib.suppress(GeneratorExit):
        turn.result = b"done"
        yield
unfinished = rows()
next(unfinished)
"""


def test_generator_stores_a_result_at_the_exit(run, server, connect, user):
    run(RESULT_AT_THE_END)
    assert connect(server.url).once(user, ttl=60).peek().value == b"done"


FILTER = """
import sys, types
sys.set_lazy_imports_filter(lambda importer, name, names: name != "colorsys")
import redislock.asyncio
redislock.asyncio.Client
import colorsys, wave
print("colorsys" in sys.modules, "wave" in sys.modules)
modules = [module for name, module in sys.modules.copy().items() if name.startswith("redislock")]
is_lazy = lambda value: type(value) is types.LazyImportType
print([(each.__name__, key) for each in modules for key, value in vars(each).items() if is_lazy(value)])
"""


def test_only_the_imports_of_redislock_become_eager():
    assert programs.run_python(FILTER, PYTHON_LAZY_IMPORTS="all") == "True False\n[]\n"
