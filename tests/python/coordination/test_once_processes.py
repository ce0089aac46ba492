"""`once` in several processes, which may be killed, suspended or forked."""

import contextlib
import os
import re
import signal

import pytest
from shared.processes.fork_warning import FORK_WARNING
from shared.processes.programs import finish, start_python
from shared.timing.waiting import at_most, in_background, wait_until

import redislock
import redislock.asyncio
from redislock import _core

MIGRATION = """
import os, sys, redislock
def migrate():
    print("ran", os.getpid(), flush=True)
    sys.stdin.readline()  # until the test lets it end
    return os.getpid()
with redislock.Client(sys.argv[1]) as client:
    once = client.once(sys.argv[2], ttl=60, lease=float(sys.argv[3]))
    try:
        print(once.run(migrate).value, flush=True)
    except redislock.LockLostError as error:
        print(type(error).__name__, flush=True)
"""


@pytest.fixture
def once_on_server(server, user):
    with redislock.Client(server.url) as client:
        yield client.once(user, ttl=60)


def test_only_one_of_several_processes_runs(server, user, once_on_server):
    processes = [start_python(MIGRATION, server.url, user, 30) for _ in range(4)]
    with redislock.Client(server.url) as client:
        lock = _core.Coordination.once_lock_name(user)
        wait_until(lambda: [each.waiting for each in client.locks(lock)] == [3])
    for each in processes:
        with contextlib.suppress(BrokenPipeError):  # a process that only waited may have ended
            os.write(each.stdin.fileno(), b"\n")
    outputs = [finish(each).stdout.split() for each in processes]
    [runner] = [words[1] for words in outputs if words[0] == "ran"]
    assert {words[-1] for words in outputs} == {runner}
    assert once_on_server.peek().value == int(runner)


def test_one_other_caller_runs_after_a_killed_process(server, user, once_on_server):
    first = start_python(MIGRATION, server.url, user, 0.5)
    assert first.stdout.readline().startswith("ran")
    second = start_python(MIGRATION, server.url, user, 30)
    third = in_background(lambda: once_on_server.run(lambda: "third"))
    first.kill()
    with at_most(20):  # less than the default lease
        words = finish(second).stdout.split()
        result = third.result(60)
    assert result.ran is not (words[0] == "ran")
    assert str(result.value) == words[-1]


def test_process_that_was_suspended_beyond_its_lease_gets_an_error(server, user, once_on_server):
    first = start_python(MIGRATION, server.url, user, 0.5)
    assert first.stdout.readline().startswith("ran")
    first.send_signal(signal.SIGSTOP)
    assert once_on_server.run(lambda: "second") == ("second", True)
    first.send_signal(signal.SIGCONT)
    assert "LockLostError" in finish(first).stdout
    assert once_on_server.peek() == ("second", False)


FORK = """
import os, sys, redislock
url, user, expected_error = sys.argv[1:]
client = redislock.Client(url)
once = client.once(user, ttl=60)
error_name = "none"
with once as turn:
    child = os.fork()
    if child == 0:
        try:
            turn.result = "the child's"
            if expected_error == "KeyError":
                raise KeyError
            once.__exit__(None, None, None)
        except KeyError as error:
            once.__exit__(KeyError, error, error.__traceback__)
            error_name = "KeyError"
        except redislock.LockNotOwnedError as error:
            error_name = "LockNotOwnedError"
        print(error_name, flush=True)
        os._exit(0)
    os.waitpid(child, 0)
    with redislock.Client(url) as other:
        try:
            other.once(user, ttl=60, wait=0.05).run(lambda: "another caller's")
        except redislock.TimeoutError:
            print("still running", flush=True)
    turn.result = "the parent's"
print(once.peek().value, flush=True)
"""


@pytest.mark.parametrize("expected_error", ["KeyError", "LockNotOwnedError"])
def test_forked_child_does_not_end_the_run_of_its_parent(server, user, once_on_server, expected_error):
    program = finish(start_python(FORK, server.url, user, expected_error))
    assert re.fullmatch(FORK_WARNING, program.stderr)
    assert program.stdout.splitlines() == [expected_error, "still running", "the parent's"]
    assert once_on_server.peek().value == "the parent's"
