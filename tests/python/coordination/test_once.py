"""`once` in every API and on every backend: one caller runs the function, the others get its result."""

import enum
import inspect
import time
from types import SimpleNamespace

import pytest
from shared.clients.adapters import call, on_server
from shared.clients.once_functions import adapt, is_async, start_run
from shared.timing.waiting import in_background, wait_until

import redislock
import redislock.asyncio
from redislock import OnceResult, WrongTypeError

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


def test_result_is_stored_if_the_client_was_closed_during_the_block(client, make_client, user):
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
    other = make_client().make("once", user, ttl=60)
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
    assert inspect.iscoroutinefunction(charged) == is_async(client)  # otherwise task queues do not await it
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


def test_key_can_be_bytes(client, once, user):
    assert client.make("once", user.encode(), ttl=None).run(adapt(client, lambda: 1)) == (1, True)
    assert once.peek() == (1, False)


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
    for codec in ("bytes", "json", SimpleNamespace(dumps=str), SimpleNamespace(dumps=None, loads=str)):
        yield "codec", TypeError, lambda codec=codec: make("k", ttl=1, codec=codec)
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


def test_argument_that_is_an_enum_names_the_same_work():
    runs = []
    with redislock.Client("memory://") as client:

        @client.once("charge:{plan}", ttl=60)
        def charge(plan):
            runs.append(plan)

        charge("pro")
        charge(enum.Enum("Plans", {"PRO": "pro"}, type=str).PRO)
    assert runs == ["pro"]


def test_error_for_a_lock_that_redis_has_lost_says_only_what_is_known(blocking_client, raw, name):
    @blocking_client.once(name, ttl=60)
    def lose_lock():
        raw.delete(*raw.keys(f"*{name}*"))

    with pytest.raises(redislock.LockLostError, match=r"lock was lost.*another caller may"):
        lose_lock()


def test_generator_that_is_closed_in_the_block_of_another_caller_ends_its_own_turn():
    with redislock.Client("memory://") as client:
        once = client.once("report", ttl=60, wait=0)
        once.run(lambda: 1)

        def read():
            with once as turn:
                yield turn.result

        reading = read()
        assert in_background(lambda: next(reading)).result() == 1
        once.forget()
        with once as turn:
            assert turn.mine
            reading.close()
            with pytest.raises(redislock.TimeoutError):  # this block still holds the lock
                once.run(lambda: 3)
            turn.result = 2
        assert once.peek().value == 2
