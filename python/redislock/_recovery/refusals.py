"""The cases in which the relay cannot know which side is right. Then it copies and restores nothing."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from redislock._recovery.entries import ZERO, advance, to_position
from redislock._recovery.errors import MissingChangesError, RefusedError

if TYPE_CHECKING:
    from collections.abc import Mapping

    from redislock._recovery.schema import State
    from redislock._recovery.stream import Stream, View
    from redislock._recovery.tables import Tables

ENABLE: Final = "redislock recovery enable"
TRUST_REDIS: Final = "redislock reconcile --trust redis"
TRUST_DATABASE: Final = "redislock reconcile --trust database"
_AFTER_A_LOSS: Final = f"if Redis has lost data or has loaded an old snapshot, run `{TRUST_DATABASE}`"
_CHOOSE: Final = f"{_AFTER_A_LOSS}; if its balances are right, run `{TRUST_REDIS}`"


def follows(state: State, view: View) -> bool:
    """Return whether Redis has had all entries that the database contains."""
    has_last_entry = view.copied == state.position or (view.digest != "" and view.digest == state.digest)
    return view.token == state.token and has_last_entry


def is_in_use(state: State, view: View) -> bool:
    """Return whether clients can use Redis, and nothing must be restored."""
    return view.has_guard("open") and follows(state, view)


def has_gap(view: View) -> bool:
    """Return whether entries are missing that no relay has copied."""
    if not view.token:
        return False  # everything is restored anyway
    phase, _, handled = view.cursor.partition(" ")
    # A slow relay can delete copied entries even during a restore, so `copied` can be after the cursor.
    before = max(view.copied, to_position(handled) if phase == "entries" else "")
    if not view.entries:
        return not view.last if phase == "keys" else view.last != before
    first, last = view.entries[0].position, view.entries[-1].position
    return first != advance(before, 1) or last != advance(before, len(view.entries))


def can_copy(state: State, view: View) -> bool:
    """Return whether the entries of the view continue the copy."""
    return follows(state, view) and not has_gap(view)


def lacks_changes(ends: Mapping[str, str], view: View) -> bool:
    """Return whether a relay has copied or restored something that the epochs of this database lack."""
    return bool(view.token and view.copied > ends.get(view.token, ZERO)) or view.restoring not in ("", *ends)


def stale_copy(tables: Tables, reason: str) -> RefusedError:
    """Return the refusal to restore a stale copy."""
    return RefusedError(
        f"the copy in {tables.url} is stale, so no relay restores it until you trust one side. Trusting the "
        f"database needs --force. The cause: {reason}"
    )


def check_owner(stream: Stream, tables: Tables, states: Mapping[str, State], *, moved: bool) -> None:
    """Refuse a database that belongs to another prefix or, unless `moved`, to another server."""
    for state in states.values():
        if state.prefix != stream.prefix:
            raise RefusedError(
                f"{tables.url} belongs to the prefix {state.prefix!r}, not {stream.prefix!r}; check --prefix "
                "and --database: each prefix needs its own database"
            )
        if state.stream == stream.key and state.address != stream.address and not moved:
            raise RefusedError(
                f"{tables.url} belongs to Redis at {state.address}, not {stream.address}; check --url and "
                "--database. Only if the accounts have moved from there to here, run a relay with --moved"
            )


def check(stream: Stream, tables: Tables, state: State | None, view: View) -> None:
    """Raise `RefusedError` if the relay must neither copy nor restore."""
    if view.guard.mode == "manual":
        # If Redis is old, `--trust redis` would undo changes that only the database has.
        may_be_old = state is not None and state.complete and not follows(state, view)
        otherwise = f"; but {_AFTER_A_LOSS}" if may_be_old else ""
        if not view.has_guard("manual") and not (state and state.complete):
            otherwise = f"; but Redis was restarted since, so check its data, and run `{TRUST_REDIS}`"
        raise RefusedError(
            "`redislock reconcile --trust` or `redislock recovery` is running; if it was interrupted, run it "
            f"again{otherwise}"
        )
    if state is None:
        if view.has_hash:
            raise RefusedError(
                f"recovery is switched on for {stream.key}, but {tables.url} has no copy of it; check "
                f"--database and --stream; only if the copy is lost, run `{TRUST_REDIS}`"
            )
        return
    if state.stale:
        if view.has_hash:
            raise stale_copy(tables, state.stale)
        return
    if not is_in_use(state, view):
        _check_restore(stream, tables, state, view)
    if state.address != stream.address and not follows(state, view):
        _check_move(tables, state, view)
    check_gap(stream, state, view)


def check_gap(stream: Stream, state: State, view: View) -> None:
    """Refuse if entries are missing that no relay has copied."""
    if has_gap(view):
        # The mark of a complete copy stores this advice, so it must still be right after a loss.
        advice = _CHOOSE if state.complete else f"run `{TRUST_REDIS}`"
        raise MissingChangesError(
            f"entries of {stream.key} were deleted before a relay had copied them; {advice}"
        )


def _check_move(tables: Tables, state: State, view: View) -> None:
    """Refuse a server that has been in use while the copy belonged to another one."""
    has_newer_entries = view.last > tables.epoch_ends(state).get(view.token, ZERO)
    if has_newer_entries or (view.entries and tables.find_late(state, view.entries)):
        waiting = "" if view.has_guard("open") else "Calls wait until you trust one side. "
        raise RefusedError(
            f"this Redis has changes that --moved would undo, because the copy was used at {state.address}. "
            f"{waiting}If this one is right, run `{TRUST_REDIS} --moved`; if not, `{TRUST_DATABASE} --moved`"
        )


def _check_restore(stream: Stream, tables: Tables, state: State, view: View) -> None:
    if not state.complete:
        raise RefusedError(
            f"Redis was restarted or replaced before the first copy was complete; make sure that it has its "
            f"data, if necessary from a backup, and run `{TRUST_REDIS}`"
        )
    if lacks_changes(tables.epoch_ends(state), view):
        raise MissingChangesError(
            f"{tables.url} lacks changes that a relay has copied from this Redis, or Redis has a snapshot "
            "from before the last `--trust redis`, or the relay of a test system, whose Redis has the same "
            "address, has used this database. All relays must use the same database: check --database, "
            f"and restore a newer backup if it has lost commits. Otherwise, {_CHOOSE}"
        )
    # This is checked until the restore begins: a client can create an account just before the guard closes.
    must_be_empty = not view.token and not view.restoring
    if must_be_empty and stream.has_keys(view, state.layout):
        raise RefusedError(
            f"Redis contains accounts, but no sign that they were copied to {tables.url}; {_CHOOSE}"
        )
    if view.token and view.copied < state.complete and not follows(state, view):
        raise RefusedError(
            f"Redis has old data from before the last `reconcile --trust` had ended; run `{TRUST_DATABASE}`"
        )
