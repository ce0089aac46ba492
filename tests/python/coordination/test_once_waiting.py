"""Callers of `once` that wait for another one: time limits, lost leases and deadlocks."""

import contextlib
import threading
import time

import pytest
from shared.clients.adapters import call, on_server
from shared.clients.once_functions import adapt, is_async, start_run
from shared.timing.waiting import in_background

import redislock
import redislock.asyncio
from redislock import LockLostError, _core


def test_wait_is_limited(client, url, user):
    held = start_run(client, user)
    start = time.monotonic()
    with pytest.raises(redislock.TimeoutError, match="still running elsewhere"):
        client.make("once", user, ttl=60, wait=0.1).run(adapt(client, lambda: 1))
    assert time.monotonic() - start < 5
    held.give_back()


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
def test_nested_run_under_the_same_key_is_rejected(client, make_client, user, outer):
    once = client.client.once(user, ttl=60)
    same_key = {
        "same object": once,
        "key as bytes": client.client.once(user.encode(), ttl=60),
        "other client": make_client().client.once(user, ttl=60),
    }

    def run_again():
        return once.run(lambda: 1)

    async def run_again_async():
        return await once.run(adapt(client, lambda: 1))

    with pytest.raises(RuntimeError, match="wait for itself"):
        client.run(call(same_key[outer].run, run_again_async if is_async(client) else run_again))
    assert client.run(call(once.run, adapt(client, lambda: 2))) == (2, True)
