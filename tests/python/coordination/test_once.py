"""`once` in every API and on every backend: one caller runs the function, the others get its result."""

import contextlib
import enum
import re
import signal
import threading
import time

import pytest
from client_adapters import call, on_server
from fork_warning import FORK_WARNING
from programs import finish, start_python
from waiting import at_most, in_background, wait_until

import redislock
import redislock.asyncio
from redislock import LockLostError, OnceResult, WrongTypeError, _core


@pytest.fixture
def once(client, user):
    return client.make("once", user, ttl=60)


def is_async(client):
    return isinstance(client.client, redislock.asyncio.Client)


def adapt(client, function):
    """Return `function`, as a coroutine function if the client is asynchronous."""

    async def async_function(*args):
        return function(*args)

    return async_function if is_async(client) else function


# ---- Running


def test_first_caller_runs_and_others_get_its_result(client, once):
    calls = []
    work = adapt(client, lambda value: calls.append(value) or {"of": value})
    assert once.peek() is None
    assert once.run(work, 1) == OnceResult({"of": 1}, ran=True)
    assert once.run(work, 2) == OnceResult({"of": 1}, ran=False)
    assert once.peek() == OnceResult({"of": 1}, ran=False)
    assert calls == [1]


def test_concurrent_callers_run_once(client, user):
    once = client.client.once(user, ttl=60)
    calls = []

    def slow(value):
        calls.append(value)
        time.sleep(0.02)  # blocks the event loop, too
        return value

    results = client.run_concurrently([[call(once.run, adapt(client, slow), i)] for i in range(20)])
    assert [type(each) for each in results] == [OnceResult] * 20
    assert len(calls) == 1
    assert {each.value for each in results} == set(calls)
    assert sum(each.ran for each in results) == 1


def test_next_caller_runs_after_an_exception(client, once):
    def fail():
        raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        once.run(adapt(client, fail))
    assert once.peek() is None
    assert once.run(adapt(client, lambda: "done")) == ("done", True)


def test_concurrent_callers_run_until_one_succeeds(client, user):
    once = client.client.once(user, ttl=60)
    calls = []

    def fail_twice(value):
        calls.append(value)
        if len(calls) < 3:
            raise ValueError(value)
        return value

    results = client.run_concurrently([[call(once.run, adapt(client, fail_twice), i)] for i in range(8)])
    assert len(calls) == 3
    assert sum(isinstance(each, ValueError) for each in results) == 2
    assert [each for each in results if isinstance(each, OnceResult) and each.ran] == [(calls[2], True)]
    assert {each.value for each in results if isinstance(each, OnceResult)} == {calls[2]}


def test_context_manager(client, user):
    once = client.client.once(user, ttl=60)
    turns = []

    def use(result):
        with once as turn:
            turns.append((turn.mine, bool(turn), turn.lost, turn.fence is not None, turn.result))
            if turn.mine:
                turn.result = result
        return turn.result

    async def use_async(result):
        async with once as turn:
            turns.append((turn.mine, bool(turn), turn.lost, turn.fence is not None, turn.result))
            if turn.mine:
                turn.result = result
        return turn.result

    body = use_async if is_async(client) else use
    assert [client.run(call(body, [i])) for i in range(3)] == [[0]] * 3
    assert turns == [(True, True, False, True, None)] + [(False, False, False, False, [0])] * 2


def test_result_is_stored_if_the_client_was_closed_during_the_block(client, connect, user):
    own = client.client

    def block():
        with own.once(user, ttl=60) as turn:
            own.close()
            turn.result = "mine"

    async def async_block():
        async with own.once(user, ttl=60) as turn:
            await own.aclose()
            turn.result = "mine"

    client.run(call(async_block if is_async(client) else block))
    other = connect().make("once", user, ttl=60)
    assert other.run(adapt(client, lambda: "again")) == ("mine", False)


def test_decorator(client, user):
    calls = []

    def charge(order, amount):
        """Charges."""
        calls.append((order, amount))
        return amount

    async def charge_async(order, amount):
        """Charges."""
        return charge(order, amount)

    once = client.client.once(user + ":{order}", ttl=60)
    charged = once(charge_async if is_async(client) else charge)
    assert charged.__doc__ == "Charges."
    results = [client.run(call(charged, *args)) for args in ((1, 5), (1, 6), (2, 7))]
    assert (results, calls) == ([5, 5, 7], [(1, 5), (2, 7)])
    assert client.make("once", f"{user}:2", ttl=60).peek() == (7, False)


def test_forget_lets_the_next_caller_run(client, once):
    assert once.forget() is False
    once.run(adapt(client, lambda: 1))
    assert once.forget() is True
    assert once.run(adapt(client, lambda: 2)) == (2, True)


def test_result_expires_after_its_ttl(client, user):
    once = client.make("once", user, ttl=0.05)
    assert once.run(adapt(client, lambda: 1)).ran
    wait_until(lambda: once.peek() is None)
    assert once.run(adapt(client, lambda: 2)) == (2, True)


def test_result_is_stale_after_its_ttl(client, user):
    once = client.make("once", user, ttl=0.02, stale=60)
    once.run(adapt(client, lambda: 1))
    time.sleep(0.03)
    assert once.peek() == (1, False)
    assert once.run(adapt(client, lambda: 2)) == (2, True)


def test_one_caller_refreshes_a_stale_result(client, user):
    """The others get the previous result at once. If the refresh fails, the next caller tries it."""
    client.make("once", user, ttl=60).run(adapt(client, lambda: 0))
    once = client.client.once(user, ttl=1000, stale=500)  # a result that expires within 500 s is stale
    calls = []

    def refresh():
        calls.append(1)
        if len(calls) == 1:
            raise ZeroDivisionError
        time.sleep(0.05)  # blocks the event loop, too
        return len(calls)

    with pytest.raises(ZeroDivisionError):
        client.run(call(once.run, adapt(client, refresh)))
    results = client.run_concurrently([[call(once.run, adapt(client, refresh))] * 3 for _ in range(5)])
    assert results.count((2, True)) == 1
    assert set(results) <= {(0, False), (2, False), (2, True)}
    assert client.run(call(once.run, adapt(client, refresh))) == (2, False)


def test_stale_result_is_returned_during_a_refresh(client, user):
    client.make("once", user, ttl=60).run(adapt(client, lambda: "previous"))
    held = start_run(client, user)
    once = client.make("once", user, ttl=1000, stale=500, wait=60)
    start = time.monotonic()
    assert once.run(adapt(client, lambda: "next")) == ("previous", False)
    assert time.monotonic() - start < 5
    held.give_back()


@pytest.mark.parametrize("value", [None, 0, "", [], {"a": [1.5, None]}, "ü"], ids=repr)
def test_json_results(client, once, value):
    assert once.run(adapt(client, lambda: value)) == (value, True)
    assert once.peek() == (value, False)


def test_bytes_results(client, user):
    once = client.make("once", user.encode(), ttl=None, codec="bytes")
    assert once.run(adapt(client, lambda: b"\x00 v\xff")) == (b"\x00 v\xff", True)
    assert once.peek() == (b"\x00 v\xff", False)
    with pytest.raises(WrongTypeError, match="codec='bytes'"):
        client.make("once", user, ttl=None).peek()


def nest_lists():
    """Return lists that are nested too deeply for JSON."""
    lists = []
    for _ in range(100_000):
        lists = [lists]
    return lists


INVALID_RESULTS = {"object": object(), "nested too deeply": nest_lists()}


@pytest.mark.parametrize("result", INVALID_RESULTS.values(), ids=INVALID_RESULTS)
def test_only_the_first_caller_gets_a_result_that_cannot_be_stored(client, once, result, caplog):
    calls = []
    work = adapt(client, lambda: calls.append(1) or result)
    assert once.run(work).value is result
    assert "cannot be stored" in caplog.text
    for _ in range(2):
        with pytest.raises(TypeError, match="not be stored"):
            once.run(work)
    assert calls == [1]
    assert once.forget()


# ---- Waiting


def test_wait_is_limited(client, url, user):
    held = start_run(client, user)
    start = time.monotonic()
    with pytest.raises(redislock.TimeoutError, match="still running elsewhere"):
        client.make("once", user, ttl=60, wait=0.1).run(adapt(client, lambda: 1))
    assert time.monotonic() - start < 5
    held.give_back()


def start_run(client, user, lease=30):
    """Acquire the lock that a caller holds while it runs the function. The lease is not renewed."""
    core = client.client._coordination
    token = _core.make_token("x1", "")
    held = client.run(
        call(
            lambda: client.client._run(
                client.client._locks.acquire([core.once_lock_name(user)], "w", token, lease, 0, renew=False)
            )
        )
    )
    held.kept = True  # not released when this object is deleted
    return held


def test_next_caller_runs_after_the_lease_of_a_dead_process(client, user):
    start = time.monotonic()
    start_run(client, user, 0.2)
    assert client.make("once", user, ttl=60).run(adapt(client, lambda: "second")) == ("second", True)
    assert 0.19 < time.monotonic() - start < 10


def run_in_another_process(once):
    """Yield operations: the current caller loses its lease, and another process stores a result."""
    core, locks = once._core, once._locks
    turn = core.once_lock_name(once.key)
    [lock] = yield locks.list([turn])
    yield locks.release_token([turn], "w", lock["holders"][0]["token"])
    other = yield locks.acquire([turn], "w", _core.make_token("x2", ""), 30, 0)
    assert (yield core.once_put(once.key, b'"newer"', other.token, other.fence, 60)) is True
    yield locks.release(other)


def test_caller_that_lost_its_lease_does_not_store_its_result(client, user):
    once, run = client.client.once(user, ttl=60), client.client._run

    def work():
        operations, result = run_in_another_process(once), None
        with contextlib.suppress(StopIteration):
            while True:
                result = run(operations.send(result))
        return "older"

    async def work_async():
        operations, result = run_in_another_process(once), None
        with contextlib.suppress(StopIteration):
            while True:
                result = await run(operations.send(result))
        return "older"

    with pytest.raises(LockLostError, match="another caller") as raised:
        client.run(call(once.run, work_async if is_async(client) else work))
    assert raised.value.result == "older"
    assert client.run(call(once.peek)) == ("newer", False)


def test_result_is_stored_after_the_lease_expired_if_nobody_else_ran(client, user):
    core, locks, run = client.client._coordination, client.client._locks, client.client._run
    held = start_run(client, user)
    client.run(call(lambda: run(locks.release_token([core.once_lock_name(user)], "w", held.token))))
    stored = client.run(call(lambda: run(core.once_put(user, b"1", held.token, held.fence, 60))))
    assert stored is True
    repeated = client.run(call(lambda: run(core.once_put(user, b"1", held.token, held.fence, 60))))
    assert repeated is True
    older = client.run(call(lambda: run(core.once_put(user, b"0", held.token, held.fence - 1, 60))))
    assert older is False
    assert client.make("once", user, ttl=60).peek() == (1, False)


@on_server
@pytest.mark.parametrize("is_held", [True, False], ids=["held", "lost"])
def test_result_without_a_stored_fence_requires_the_lock(client, user, raw, is_held):
    core, locks, run = client.client._coordination, client.client._locks, client.client._run
    held = start_run(client, user)
    raw.delete(f"{{{user}}}:redislock:turn:redislock:t:fence")
    if not is_held:
        client.run(call(lambda: run(locks.release_token([core.once_lock_name(user)], "w", held.token))))
    stored = client.run(call(lambda: run(core.once_put(user, b"1", held.token, held.fence, 60))))
    assert stored is is_held
    assert raw.exists(f"{{{user}}}:redislock:once") == is_held


@on_server
@pytest.mark.parametrize("fails", [False, True], ids=["stored", "failed"])
def test_no_key_outlives_the_ttl(client, user, raw, fails):
    def work():
        if fails:
            raise KeyError

    with contextlib.suppress(KeyError):
        client.make("once", user, ttl=60, lease=600).run(adapt(client, work))
    lifetimes = [raw.pttl(key) for key in raw.keys(f"*{user}*")]
    assert len(lifetimes) == (1 if fails else 2)  # the last fencing token, and the result
    assert all(0 < each <= 60_000 for each in lifetimes)


@pytest.mark.threads
@pytest.mark.parametrize(
    "api_and_backend", [("threads", "server"), ("threads", "memory")], indirect=True, ids=["server", "memory"]
)
def test_callers_that_wait_for_each_other_get_a_deadlock_error(client, user):
    left, right = (client.client.once(f"{user}-{each}", ttl=60) for each in "ab")
    both_run = threading.Barrier(2)

    def run_nested(outer, inner):
        def run_inner():
            both_run.wait(10)
            return inner.run(lambda: "inner").value

        return in_background(lambda: outer.run(run_inner))

    callers = [run_nested(left, right), run_nested(right, left)]
    [victim] = filter(None, (each.exception(30) for each in callers))
    assert isinstance(victim, redislock.DeadlockError)
    assert "turn" in str(victim)


@pytest.mark.parametrize("outer", ["same object", "key as bytes", "other client"])
def test_nested_run_under_the_same_key_is_rejected(client, connect, user, outer):
    once = client.client.once(user, ttl=60)
    same_key = {
        "same object": once,
        "key as bytes": client.client.once(user.encode(), ttl=60),
        "other client": connect().client.once(user, ttl=60),
    }

    def run_again():
        return once.run(lambda: 1)

    async def run_again_async():
        return await once.run(adapt(client, lambda: 1))

    with pytest.raises(RuntimeError, match="wait for itself"):
        client.run(call(same_key[outer].run, run_again_async if is_async(client) else run_again))
    assert client.run(call(once.run, adapt(client, lambda: 2))) == (2, True)


# ---- Invalid arguments and keys


def invalid_calls(client):
    """Yield a word of the expected message, the type of the error and a function that raises it."""
    make = client.client.once
    yield "key", ValueError, lambda: make("", ttl=1)
    yield "key", TypeError, lambda: make(5, ttl=1)
    for ttl, error in ((0, ValueError), (-1, ValueError), ("5", TypeError)):
        yield "ttl", error, lambda ttl=ttl: make("k", ttl=ttl)
    yield "ttl", TypeError, lambda: make("k")
    yield "stale", ValueError, lambda: make("k", ttl=1, stale=-1)
    yield "ttl", ValueError, lambda: make("k", ttl=1e8, stale=1e8)
    yield "stale needs a ttl", ValueError, lambda: make("k", ttl=None, stale=1)
    yield "max_hold", ValueError, lambda: make("k", ttl=1, max_hold=0)
    yield "codec", ValueError, lambda: make("k", ttl=1, codec="pickle")
    yield "lease", ValueError, lambda: make("k", ttl=1, lease=0)
    yield "wait", ValueError, lambda: make("k", ttl=1, wait=-1)
    yield "function", TypeError, lambda: make("k", ttl=1)(5)
    yield "coroutine function", TypeError, lambda: make("k", ttl=1)(function_of_other_api(client))
    yield "nobody", ValueError, lambda: make("k:{nobody}", ttl=1)(adapt(client, lambda: 1))


def function_of_other_api(client):
    async def coroutine():
        pass

    return (lambda: 1) if is_async(client) else coroutine


def test_invalid_arguments(client):
    for name, error, function in invalid_calls(client):
        with pytest.raises(error, match=name):
            function()


@on_server
@pytest.mark.parametrize("text", ["", "x", "5", "5 ", "5 z", "list"])
def test_invalid_stored_result_is_reported_and_left_unchanged(client, user, raw, text):
    key = f"{{{user}}}:redislock:once"
    raw.rpush(key, "x") if text == "list" else raw.set(key, text)
    once = client.make("once", user, ttl=60)
    for function in (once.peek, lambda: once.run(adapt(client, lambda: 1))):
        with pytest.raises(WrongTypeError, match="nothing was changed"):
            function()
    assert text == "list" or raw.get(key) == text


def test_key_and_repr(once, user):
    assert once.key == user
    assert repr(once.wrapped).endswith(f"Once {user!r}>")


# ---- Cancellation; for asyncio, see test_once_tasks.py


@pytest.mark.parametrize(
    "api_and_backend", [("gevent", "server"), ("gevent", "memory")], indirect=True, ids=str
)
def test_next_caller_runs_after_a_killed_greenlet(client, user):
    once = client.client.once(user, ttl=60)

    def use():
        import gevent.event

        started = gevent.event.Event()
        first = gevent.spawn(once.run, lambda: started.set() or gevent.sleep(1000))
        started.wait(30)
        waiter = gevent.spawn(once.run, lambda: "second")
        gevent.sleep(0.05)
        first.kill()
        return waiter.get(timeout=20)

    assert client.run_in_hub(use) == ("second", True)


# ---- Processes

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
        print(file=each.stdin, flush=True)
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


def test_argument_that_is_an_enum_names_the_same_work():
    runs = []
    with redislock.Client("memory://") as client:

        @client.once("charge:{plan}", ttl=60)
        def charge(plan):
            runs.append(plan)

        charge("pro")
        charge(enum.Enum("Plans", {"PRO": "pro"}, type=str).PRO)
    assert runs == ["pro"]
