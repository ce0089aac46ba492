"""Replaces one side with the other, if an operator says so."""

from __future__ import annotations

import urllib.parse
from typing import TYPE_CHECKING, Final

from redislock._recovery import refusals
from redislock._recovery.commands import catch_up, copy_entries, read, read_complete, retry
from redislock._recovery.comparison import compare_without_copying
from redislock._recovery.entries import ZERO, next_epoch
from redislock._recovery.errors import ConflictError, NeedsForceError, RefusedError
from redislock._recovery.schema import State
from redislock._recovery.status import read_status
from redislock._recovery.stream import Stream, quote_pattern

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from redislock._recovery.comparison import Comparison
    from redislock._recovery.entries import Image
    from redislock._recovery.relay import Relay
    from redislock._recovery.stream import View

_ERASES: Final = "All accounts on Redis will be deleted, and restored from the database."
_DIFFERS: Final = "If you trust the wrong side, the right values of these keys are lost."
_LOSES: Final = "Redis may contain changes that this database lacks."


def trust_redis(relay: Relay, confirm: Callable[[str], object], *, force: bool = False) -> bool:
    """Replace the copy with a new one, and switch recovery on. Clients continue meanwhile.

    The relay's client needs the same `balance_key` and `stock_key` as the other clients. `confirm` gets a
    warning, and raises an exception to stop. Returns whether Redis has keys.

    Raises:
        NeedsForceError: a key differs from the copy, and `force` is false.
    """
    state, view = retry(read, relay)
    check_other_streams(relay.stream, view)
    found = compare_without_copying(relay, state, view)
    losses = _find_losses(state, found)
    warnings = _dangers_of_trusting_redis(relay, state, view)
    if found.differences and _may_lack_changes(state, view) and not found.refusal:
        warnings.append("Redis has lost changes that a relay would restore: start one instead.")
    warnings += _count_missing(
        "The copy", (difference.in_database for difference in found.differences if not difference.on_redis)
    )
    if state is None and not found.on_redis:
        warnings.append("Neither side has accounts. If Redis has lost them, check --database.")
    if warnings or losses:
        _ask(confirm, [*warnings, found.describe()], losses, force=force)
    # Without a hash, nothing else would show that Redis was emptied during the question.
    if (
        found.on_redis
        and not view.has_hash
        and not relay.stream.has_keys(view, (state or relay.stream).layout)
    ):
        raise ConflictError
    return copy_redis(relay, state, view)


def _find_losses(state: State | None, found: Comparison) -> list[str]:
    """Return a reason for `--force` if a key differs, unless the first copy has not reached it yet."""
    is_complete = state is not None and state.complete
    differs = any(is_complete or difference.is_known for difference in found.differences)
    return [_DIFFERS] if differs else []


def _count_missing(side: str, only_there: Iterable[Image | None]) -> list[str]:
    """Return a warning if the side that will be replaced has keys without an expiry that the other lacks."""
    count = sum(image is not None and image.expires is None for image in only_there)
    return [f"{side} has {count:,} keys without an expiry that will be lost."] if count else []


def _ask(confirm: Callable[[str], object], warnings: list[str], losses: list[str], *, force: bool) -> None:
    text = " ".join(warnings + losses)
    if losses and not force:
        raise NeedsForceError(f"nothing was replaced. {text} If you are sure, add --force")
    confirm(text)


def copy_redis(relay: Relay, state: State | None, view: View) -> bool:
    """Make a new copy, unless an epoch has begun since `state` was read. Return whether Redis has keys."""
    stream = relay.stream
    view = _take_over(relay, state, view)
    start = retry(_reset, relay, state, view)
    # Only now: as long as the old copy can be trusted, it needs the writes of these entries.
    while retry(lambda: relay.append(stream.read(ZERO, relay.batch, expected=view))):
        pass
    view = view._replace(guard=stream.open(view, start, stream.layout))
    # The images go through the stream, so they are in the right order with the writes of clients.
    keys: list[str] = []
    for keys in relay.progress.track("copying", stream.scan(view, stream.layout)):
        stream.images(view, keys, append=True)
        catch_up(relay, view)
    stream.call("complete", view)
    catch_up(relay, view)
    retry(read_complete, relay)  # refuses if somebody has deleted the entries meanwhile
    return bool(keys)


def check_other_streams(stream: Stream, view: View) -> None:
    """Refuse to use recovery both for the default stream and for a hash tag: their keys would overlap."""
    if stream.tag:
        default = read_status(stream.client)
        overlaps = default is not None and default.recovery
    else:
        literal = quote_pattern(Stream(stream.client, "{tag}").hash)
        overlaps = any(stream.scan(view, urllib.parse.quote(literal.replace("{tag}", "{*}"))))
    if overlaps:
        other = "without --stream" if stream.tag else "with --stream"
        raise RefusedError(
            f"recovery is already on for this server {other}; use that, or switch it off first"
        )


def has_copy_of_other_stream(relay: Relay) -> bool:
    """Return whether the database has the same keys for another stream. Redis may have lost its hash."""
    others, default = relay.tables.states(), Stream(relay.stream.client).key
    return default in others if relay.stream.tag else bool(others)


def _dangers_of_trusting_redis(relay: Relay, state: State | None, view: View) -> list[str]:
    found = []
    if state is None and has_copy_of_other_stream(relay):
        found.append("The database has a copy of another stream for these accounts; check --stream.")
    if state is None and view.token:
        found.append("Redis was copied to another database so far. Its relays will stop working.")
    if state is not None and state.complete:
        found.append("The complete copy in the database will be deleted.")
    if _may_lack_changes(state, view):
        found.append("Redis may have lost changes that only this copy contains.")
    if state is not None and state.layout != relay.stream.layout:
        found.append("--balance-key or --stock-key is not the same as last time.")
    if view.restoring:
        found.append("Redis is only half restored, so its accounts do not fit together.")
    if relay.tables.count_late():
        found.append(
            "The balances on Redis may contain changes from redislock_late_changes; look at an account's "
            "history before you apply its late change again."
        )
    return found


def _may_lack_changes(state: State | None, view: View) -> bool:
    """Return whether the database may contain changes that Redis has lost."""
    return state is not None and bool(state.complete or state.digest) and not refusals.follows(state, view)


def _reset(relay: Relay, confirmed: State | None, view: View) -> str:
    """Empty the database's copy, and begin an epoch that neither side has used. Return its start."""
    stream, old = relay.stream, relay.tables.state()
    _check_epoch(old, confirmed)
    position = old.position if old else ZERO
    now = stream.read(position, 0, expected=view)
    if _may_lack_changes(old, now) and not _may_lack_changes(confirmed, view):
        raise ConflictError  # the question did not say so
    if old and confirmed and old.complete and not confirmed.complete:  # a relay has just completed the copy
        stream.close(view, "closed")  # it will open the guard again
        raise ConflictError
    start = next_epoch(max(now.copied, position))
    new = State(stream.key, stream.prefix, stream.address, stream.layout, now.guard.token, start, "", "")
    relay.tables.reset(old, new)
    return start


def trust_database(relay: Relay, confirm: Callable[[str], object], *, force: bool = False) -> None:
    """Delete the keys on Redis, and restore all of them. Clients wait meanwhile. See `trust_redis`."""
    stream = relay.stream
    state, view = retry(read_complete, relay)
    found = compare_without_copying(relay, state, view)
    missing = _count_missing(
        "Redis", (difference.on_redis for difference in found.differences if not difference.is_known)
    )
    losses = _find_losses(state, found)
    if state.stale:
        losses.append("The copy is stale: what was paid since then can be paid again.")
    may_lose = not (refusals.can_copy(state, view) or _is_all_copied(relay, state, view))
    _ask(confirm, [_ERASES, *[_LOSES] * may_lose, *missing, found.describe()], losses, force=force)
    view = _take_over(relay, state, view)
    while retry(copy_entries, relay, view):
        pass
    if not may_lose and not _is_all_copied(relay, *retry(read_complete, relay, view)):
        confirm(f"Not all waiting entries could be copied. {_LOSES} Calls wait until you trust one side.")
    retry(_begin_epoch, relay, state, view)
    # Until the epoch has begun, a slow relay could still copy an entry that this reports as late.
    while retry(_report_entries, relay, view):
        pass
    for keys in relay.progress.track("deleting", stream.scan(view, state.layout)):
        stream.call("erase", view, keys, restoring=view.guard.token)
    stream.call("forget", view)
    while not refusals.is_in_use(*retry(read_complete, relay)):
        if not retry(relay.step, marks=False) and retry(read_complete, relay)[0].stale:
            raise ConflictError  # somebody has switched recovery off


def _begin_epoch(relay: Relay, confirmed: State, view: View) -> None:
    """Also make relays refuse older snapshots, which contain the keys that the operator replaces now."""
    state, _ = read_complete(relay, view)
    _check_epoch(state, confirmed)
    if state.stale and not confirmed.stale:
        raise ConflictError  # the question did not say so
    fields = {"complete": next_epoch(state.position), "stale": "", "address": relay.stream.address}
    relay.tables.begin_epoch(state, view.guard.token, **fields)


def _is_all_copied(relay: Relay, state: State, view: View) -> bool:
    """Return whether the database contains all entries that this Redis has had."""
    end = relay.tables.epoch_ends(state).get(view.token)
    return end is not None and view.last == view.copied <= end


def _report_entries(relay: Relay, expected: View) -> bool:
    """Report a batch of the remaining entries as late, and delete it. Return False at the end."""
    state, view = read_complete(relay, expected)
    if view.entries:
        relay.tables.report_late(state, view.entries)
        relay.stream.trim(view, view.entries[-1])
    return bool(view.entries)


def _check_epoch(state: State | None, confirmed: State | None) -> None:
    """Raise `ConflictError` if an epoch has begun since the operator was asked.

    Each command begins an epoch before it deletes anything. Without this check, one command could delete the
    database's copy while another one deletes the keys on Redis.
    """
    if (state and state.token) != (confirmed and confirmed.token):
        raise ConflictError


def _take_over(relay: Relay, confirmed: State | None, view: View) -> View:
    """Make clients and relays wait. Return the view that later calls expect."""
    stream = relay.stream
    state = relay.tables.state()  # first, because a new guard stops other commands
    _check_epoch(state, confirmed)
    if state and confirmed and (state.complete, state.stale) != (confirmed.complete, confirmed.stale):
        raise ConflictError
    stream.check_master(view)
    return stream.close(view, "manual")
