"""What the commands of an operator share. Relays and other commands can run at the same time."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Final, TypeVar

from redislock._recovery import refusals
from redislock._recovery.entries import ZERO, images_of
from redislock._recovery.errors import BusyError, ConflictError, RefusedError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from redislock._recovery.relay import Relay
    from redislock._recovery.schema import State
    from redislock._recovery.stream import View

T = TypeVar("T")

ATTEMPTS: Final = 30


def retry(function: Callable[..., T], *arguments: object, attempts: int = ATTEMPTS, **options: object) -> T:
    """Call a function, and again if a relay was in its way."""
    for _ in range(attempts):
        with contextlib.suppress(BusyError, ConflictError):
            return function(*arguments, **options)
    return function(*arguments, **options)


def read(relay: Relay, expected: View | None = None, *, any_owner: bool = False) -> tuple[State | None, View]:
    """Read the database and Redis. Raise `ConflictError` if they differ only because a relay was faster.

    Without `any_owner`, refuse a database that belongs to another prefix or server.
    """
    state = relay.tables.state() if any_owner else relay.read_state()
    view = relay.stream.read(state.position if state else ZERO, relay.batch, expected)
    if state is None or not refusals.follows(state, view):
        relay.tables.check(state)
    return state, view


def read_complete(
    relay: Relay, expected: View | None = None, *, any_owner: bool = False
) -> tuple[State, View]:
    """Do the same as `read`, but refuse a database without a complete copy."""
    state, view = read(relay, expected, any_owner=any_owner)
    if state is None or not state.complete:
        raise RefusedError(
            f"{relay.tables.url} has no complete copy of {relay.stream.key}; check --database, --prefix and "
            f"--stream, or switch recovery on: {refusals.ENABLE}"
        )
    return state, view


def read_batches(relay: Relay, first: View) -> Iterator[View]:
    """Yield `first`, and then the remaining batches up to `first.last`. This copies nothing."""
    view = first
    yield view
    while view.entries and (after := view.entries[-1].position) < first.last:
        view = relay.stream.read("", relay.batch, first, after)
        yield view._replace(copied=max(view.copied, after))  # as if the earlier batches were copied


def find_refusal(relay: Relay, state: State | None, view: View) -> str:
    """Return why a relay would not restore this Redis, or an empty string. This writes nothing."""
    try:
        relay.check(state, view)
        # During a restore, the cursor changes with each batch, so a second read would fail.
        for batch in [view] if view.cursor else read_batches(relay, view):
            if state is not None:
                refusals.check_gap(relay.stream, state, batch)
            images_of(batch.entries)
    except RefusedError as error:
        return str(error)
    return str(refusals.stale_copy(relay.tables, state.stale)) if state and state.stale else ""


def catch_up(relay: Relay, view: View) -> None:
    """Work like a relay until the entries that exist now are in the database."""
    last = relay.stream.read_again(view).last
    while relay.stream.read_again(view).copied < last:
        retry(relay.step, marks=False)


def copy_entries(relay: Relay, expected: View) -> bool:
    """Copy a batch of waiting entries. Return False if there are none, or if they cannot count."""
    state, view = read(relay, expected)
    try:
        return state is not None and refusals.can_copy(state, view) and relay.copy(state, view)
    except RefusedError:  # an entry cannot be read
        return False
