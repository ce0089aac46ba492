"""A lock is renewed until its release. So a signal must not leave one that no caller has received."""

import contextlib
import itertools
import sys

import pytest
from shared.timing.interruptions import InterruptionError, interrupt_next_call, is_interruptible

import redislock

pytestmark = [pytest.mark.all_apis, pytest.mark.usefixtures("profiling")]


def interrupt_after_the_grant(number):
    """Raise at this place among those where Python runs signal handlers, once the server has replied."""
    places = []

    def interrupt(frame, event, called):
        module = frame.f_globals.get("__name__", "")
        has_begun = places or module.endswith("held")  # `HeldLock` is created
        if has_begun and module.startswith("redislock.") and is_interruptible(frame, event, called):
            places.append(frame.f_code.co_name)
            if len(places) > number:
                raise InterruptionError(places[-1])

    sys.setprofile(interrupt)


@pytest.mark.parametrize("method", ["acquire", "try_lock"])
async def test_lock_that_the_caller_has_not_received_is_released(rt, name, method):
    lock, errors = rt.client.lock(name, wait=10), []
    acquire = lock.acquire if method == "acquire" else lambda: rt.client.try_lock(name, wait=10)
    async with rt.holding(lock):  # starts threads
        pass
    for number in itertools.count():
        interrupt_after_the_grant(number)
        try:
            held = await rt.result(acquire())
            break
        except InterruptionError as error:
            errors.append(error)  # keeps its frames alive
        finally:
            sys.setprofile(None)
    assert held, errors[-1]
    assert len(errors) > 5
    await rt.result(held.release())


async def test_repeated_release_does_not_return_another_permit(rt, name):
    semaphore = rt.client.semaphore(name, 2)
    first = await rt.result(semaphore.acquire())
    assert await rt.result(semaphore.acquire())
    interrupt_next_call("_forget")  # after the reply
    with pytest.raises(InterruptionError):
        await rt.result(semaphore.release())
    with contextlib.suppress(redislock.LockError):
        await rt.result(semaphore.release())
    await rt.result(first.release())  # raises unless it is still held
