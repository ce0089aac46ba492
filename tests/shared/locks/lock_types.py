"""Each type of lock, pytest marks that run a test with each of them, and helpers that allow for pauses."""

import contextlib
import functools
import time

import pytest
from shared.clients.adapters import APIS_AND_BACKENDS

from redislock import _core

EXCLUSIVE_LOCKS = {
    "lock": lambda client, name, **options: client.lock(name, **options),
    "semaphore": lambda client, name, **options: client.semaphore(name, 1, **options),
    "write": lambda client, name, **options: client.rw_lock(name, **options).write(),
    "multi": lambda client, name, **options: client.multi_lock([name, f"{name}-b"], **options),
}
ALL_LOCKS = {
    **EXCLUSIVE_LOCKS,
    "read": lambda client, name, **options: client.rw_lock(name, **options).read(),
}

RENEWED = 1.8  # a lease that is renewed soon, after 0.6 s, but outlasts a pause
SHORT = {"lease": 0.01, "auto_renew": False}  # options of a lock that expires during the test

with_exclusive_locks = pytest.mark.parametrize("make_lock", EXCLUSIVE_LOCKS.values(), ids=EXCLUSIVE_LOCKS)
with_all_locks = pytest.mark.parametrize("make_lock", ALL_LOCKS.values(), ids=ALL_LOCKS)


def cancellable(test):
    """Run a test with each API in which callers can be cancelled."""
    cases = [each for each in APIS_AND_BACKENDS if each.values[0][0] != "threads"]
    return pytest.mark.all_apis(pytest.mark.parametrize("api_and_backend", cases, indirect=True)(test))


def is_held(lock):
    """Return whether the caller holds the lock, without asking the server."""
    return "not held" not in repr(lock)


async def close(rt, client):
    await rt.result(client.aclose() if hasattr(client, "aclose") else client.close())


def renewal_of(*held_locks):
    """Return a condition that becomes true when each of these locks was renewed."""
    ends = {each: each.remaining + time.monotonic() for each in held_locks}
    return lambda: all(
        time.monotonic() + each.remaining > end + 0.1 and not each.lost for each, end in ends.items()
    )


async def wait_until_free(rt, lock):
    """Wait until a lease has ended on the server, too."""
    deadline = time.monotonic() + 10  # less than the default lease
    while await rt.result(lock.locked()):
        assert time.monotonic() < deadline, "the lock is still held"
        await rt.sleep(0.005)


@contextlib.contextmanager
def short_release_timeout():
    """Let only releases time out soon. With a short timeout of the client, a pause would fail other calls."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(_core.Locks, "release", functools.partialmethod(_core.Locks.release, timeout=0.1))
        yield


class CriticalSection:
    """Counts the callers that are inside at the same time."""

    def __init__(self):
        self._inside = []
        self._counts = []

    @contextlib.contextmanager
    def enter(self):
        """The block has to sleep, so that others can enter."""
        self._inside.append(None)
        self._counts.append(len(self._inside))
        yield
        self._inside.pop()

    def check(self, *, entries, at_once=1):
        assert (len(self._counts), max(self._counts)) == (entries, at_once), self._counts
