"""Functions for `once` in every API, and a run that a test can end."""

from shared.clients.adapters import call

import redislock
import redislock.asyncio
from redislock import _core


def is_async(client):
    return isinstance(client.client, redislock.asyncio.Client)


def adapt(client, function):
    """Return `function`, as a coroutine function if the client is asynchronous."""

    async def async_function(*args):
        return function(*args)

    return async_function if is_async(client) else function


def start_run(client, user, lease=30):
    """Acquire the lock that a caller holds while it runs the function. The lease is not renewed."""
    core = client.client._coordination
    token = _core.make_token("x1", "")
    # The call may wait: after a pause that is longer than the lease, it must request the lock again.
    held = client.run(
        call(
            lambda: client.client._run(
                client.client._locks.acquire([core.once_lock_name(user)], "w", token, lease, 30, renew=False)
            )
        )
    )
    held.kept = True  # not released when this object is deleted
    return held
