"""Passes the client of a user on to all greenlets that descend from the user's greenlet."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Final

import gevent

if TYPE_CHECKING:
    from collections.abc import Iterator

    from redislock.locust._measured import MeasuredClient

_USER_CLIENT: Final = "redislock.client"  # a key in gevent's `spawn_tree_locals`


@contextlib.contextmanager
def use_client(client: MeasuredClient | None) -> Iterator[None]:
    """Give a client to this greenlet in a block, and for ever to the greenlets that it starts there.

    With None, they belong to no user.
    """
    gevent.config.track_greenlet_tree = True  # otherwise, new greenlets inherit nothing
    current = gevent.getcurrent()
    previous = getattr(current, "spawn_tree_locals", None) or {}
    # A new dict, because the previous one is shared with the parent and all siblings.
    current.spawn_tree_locals = {**previous, _USER_CLIENT: client}
    try:
        yield
    finally:
        current.spawn_tree_locals = previous


def client_of_user() -> MeasuredClient | None:
    """Return the client of the user that this greenlet belongs to, or None."""
    inherited = getattr(gevent.getcurrent(), "spawn_tree_locals", None)
    return inherited.get(_USER_CLIENT) if inherited else None
