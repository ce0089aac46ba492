"""Switches recovery on and off. Neither command deletes an account or a complete copy."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import TYPE_CHECKING

import redislock
from redislock._recovery import refusals
from redislock._recovery.commands import copy_entries, find_refusal, read, retry
from redislock._recovery.errors import ConflictError, FormatError, RefusedError
from redislock._recovery.reconcile import check_other_streams, copy_redis, has_copy_of_other_stream
from redislock._recovery.relay import logger

if TYPE_CHECKING:
    from redislock._recovery.relay import Relay
    from redislock._recovery.schema import State
    from redislock._recovery.stream import View


def enable(relay: Relay, *, new: bool = False) -> bool:
    """Make the first copy, unless the database has a complete one. Return whether it was made now.

    The relay's client needs the same `balance_key` and `stock_key` as the other clients. `new` allows a Redis
    without accounts.

    Raises:
        RefusedError: an operator must decide. Nothing was changed.
    """
    state, view = retry(_read_and_check, relay)
    if state is not None and state.complete:
        if state.layout != relay.stream.layout:
            logger.warning("warning: the copy was made with another --balance-key or --stock-key")
        return False
    check_other_streams(relay.stream, view)
    if state is None and has_copy_of_other_stream(relay):
        raise RefusedError(
            f"{relay.tables.url} has a copy of another stream for these accounts; check --stream. If you "
            f"have switched that one off, run `{refusals.TRUST_REDIS}`"
        )
    if state is None and not new and not relay.stream.has_keys(view, relay.stream.layout):
        raise RefusedError(
            f"Redis has no accounts with the prefix {relay.stream.prefix!r}, and {relay.tables.url} has no "
            "copy. If Redis has lost its data, check --database, --prefix and --stream. Only if the system "
            "is new, add --new"
        )
    copy_redis(relay, state, view)
    return True


def _read_and_check(relay: Relay) -> tuple[State | None, View]:
    state, view = read(relay)
    if not _is_interrupted_first_copy(state, view) and (refusal := find_refusal(relay, state, view)):
        raise RefusedError(refusal)
    return state, view


def _is_interrupted_first_copy(state: State | None, view: View) -> bool:
    """Return whether a command has begun a copy of this server, which has lost nothing since."""
    if view.restoring or (state is not None and (state.complete or state.stale)):
        return False
    if state is None:  # with a token, Redis was copied to another database
        return view.has_guard("manual") and not view.token
    if view.has_guard("manual"):  # without a digest, nothing was copied yet
        return refusals.follows(state, view) or not state.digest
    return refusals.is_in_use(state, view)


def disable(relay: Relay) -> str:
    """Mark the copy as stale, and let clients work without recovery. Return a warning, or an empty string.

    Raises:
        RefusedError: recovery is off on Redis, but a copy of it may not be marked.
    """
    try:
        was_open = relay.stream.read("", 0).has_guard("open")
    except FormatError:
        was_open = False
    try:
        return retry(_mark_and_switch_off, relay, attempts=3)  # few, because clients wait meanwhile
    except ConflictError:
        raise
    except redislock.Error as error:  # if Redis has failed, the next line raises that error
        relay.stream.call("switch_off")
        warning = "" if was_open else "Check the balances on Redis: they may be old or half restored. "
        command = "`disable` of their version" if isinstance(error, FormatError) else "this command"
        raise RefusedError(
            f"recovery is off for {relay.stream.key} on Redis, but its copy is not marked as stale. Stop all "
            f"relays, and start none until {command} has succeeded with their database, because they could "
            f"restore old balances. If the copy is lost for good, `{refusals.ENABLE}` makes a new one. "
            f"{warning}The cause: {error}"
        ) from None


def _mark_and_switch_off(relay: Relay) -> str:
    state, view = read(relay)
    if view.has_hash and state is not None:  # clients wait, and other commands stop
        view = relay.stream.close(view, "manual")
        while copy_entries(relay, view):
            pass
        state, view = read(relay, view)
    if state is None:
        raise RefusedError(f"{relay.tables.url} has no such copy; check --database, --prefix and --stream")
    # The time changes the state even if it was stale. So no slower command can remove the mark.
    cause = f"recovery was switched off at {datetime.now(UTC)}"
    relay.tables.update(state, stale=f"{cause}; `redislock reconcile --trust` switches it on again")
    if refusals.lacks_changes(relay.tables.epoch_ends(state), view):
        raise RefusedError(f"{relay.tables.url} lacks changes, so the relays may use another database")
    relay.stream.call("switch_off", view)
    if refusals.follows(state, view):
        return ""
    return (
        "if Redis has lost data, only the copy has it now; `redislock reconcile` shows the differences. If "
        "the relays use another database, stop them, and run this command with their database"
    )
