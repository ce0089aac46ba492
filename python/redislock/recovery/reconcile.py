"""Compares Redis with the database, and replaces one side with the other if an operator says so."""

from __future__ import annotations

import contextlib
import itertools
import re
import secrets
import time
import urllib.parse
from typing import TYPE_CHECKING, Final, NamedTuple, TypeVar

from redislock.recovery import refusals
from redislock.recovery.entries import ZERO, next_epoch
from redislock.recovery.errors import BusyError, ConflictError, RefusedError
from redislock.recovery.schema import State
from redislock.recovery.status import read_status
from redislock.recovery.stream import Stream

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from redislock.recovery.entries import Image
    from redislock.recovery.relay import Relay
    from redislock.recovery.stream import View

T = TypeVar("T")

_ERASES: Final = "All accounts on Redis will be deleted, and restored from the database."
_LOSES: Final = "Redis may contain changes that this database lacks."
_ATTEMPTS: Final = 30
# In milliseconds:
_EXPIRY_TOLERANCE: Final = 1000  # before Redis 7, an expiry cannot be read exactly
_CLOCK_TOLERANCE: Final = 10_000  # between this machine and Redis


class Difference(NamedTuple):
    """A key that differs. None: this side does not have it."""

    key: str
    on_redis: Image | None
    in_database: Image | None


def trust_redis(relay: Relay, confirm: Callable[[str], object]) -> bool:
    """Switch recovery on, and make the first copy. Clients continue meanwhile. Return whether it found keys.

    The relay's client needs the same `balance_key` and `stock_key` as the other clients. `confirm` gets a
    warning, and raises an exception to stop.
    """
    stream = relay.stream
    state, view = _retry(_read, relay)
    _check_other_streams(stream, view)
    if warning := _dangers_of_trusting_redis(relay, state, view):
        confirm(warning)
    view = _take_over(relay, state, view)
    start = _retry(_reset, relay, state, view)
    # Only now: as long as the old copy can be trusted, it needs the writes of these entries.
    while _retry(lambda: relay.append(stream.read(ZERO, relay.batch, expected=view))):
        pass
    view = view._replace(guard=stream.open(view, start, stream.layout))
    # The images go through the stream, so they are in the right order with the writes of clients.
    keys: list[str] = []
    for keys in stream.scan(view, stream.layout):
        stream.images(view, keys, append=True)
        _catch_up(relay, view)
    stream.call("complete", view)
    _catch_up(relay, view)
    _retry(_read_complete, relay)  # refuses if somebody has deleted the entries meanwhile
    return bool(keys)


def _check_other_streams(stream: Stream, view: View) -> None:
    """Refuse to use recovery both for the default stream and for a hash tag: their keys would overlap."""
    if stream.tag:
        default = read_status(stream.client)
        overlaps = default is not None and default.recovery
    else:
        literal = re.sub(r"[][*?\\]", r"\\\g<0>", Stream(stream.client, "{tag}").hash)
        overlaps = any(stream.scan(view, urllib.parse.quote(literal.replace("{tag}", "{*}"))))
    if overlaps:
        other = "without --stream" if stream.tag else "with --stream"
        raise RefusedError(
            f"recovery is already on for this server {other}; use that, or switch it off first"
        )


def _dangers_of_trusting_redis(relay: Relay, state: State | None, view: View) -> str:
    found = []
    others, default = relay.tables.states(), Stream(relay.stream.client).key
    if state is None and (default in others if relay.stream.tag else others):  # Redis may have lost its hash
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
    return " ".join(found)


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
    start = next_epoch(max(now.copied, position))
    new = State(stream.key, stream.prefix, stream.address, stream.layout, now.guard.token, start, "", "")
    relay.tables.reset(old, new)
    return start


def trust_database(relay: Relay, confirm: Callable[[str], object]) -> None:
    """Delete the keys on Redis, and restore all of them. Clients wait meanwhile. See `trust_redis`."""
    stream = relay.stream
    state, view = _retry(_read_complete, relay)
    may_lose = not (_can_copy(state, view) or _is_all_copied(relay, state, view))
    confirm(f"{_ERASES} {_LOSES}" if may_lose else _ERASES)
    view = _take_over(relay, state, view)
    while _retry(_copy_entries, relay, view):
        pass
    if not may_lose and not _is_all_copied(relay, *_retry(_read_complete, relay, view)):
        confirm(f"Not all waiting entries could be copied. {_LOSES} Calls wait until you trust one side.")
    _retry(_begin_epoch, relay, state, view)
    # Until the epoch has begun, a slow relay could still copy an entry that this reports as late.
    while _retry(_report_entries, relay, view):
        pass
    for keys in stream.scan(view, state.layout):
        stream.call("erase", view, keys, restoring=view.guard.token)
    stream.call("forget", view)
    while not refusals.is_in_use(*_retry(_read_complete, relay)):
        _retry(relay.step)


def _begin_epoch(relay: Relay, confirmed: State, view: View) -> None:
    """Also make relays refuse older snapshots, which contain the keys that the operator replaces now."""
    state, _ = _read_complete(relay, view)
    _check_epoch(state, confirmed)
    relay.tables.begin_epoch(state, view.guard.token, complete=next_epoch(state.position))


def _can_copy(state: State, view: View) -> bool:
    return refusals.follows(state, view) and not refusals.has_gap(view)


def _is_all_copied(relay: Relay, state: State, view: View) -> bool:
    """Return whether the database contains all entries that this Redis has had."""
    end = relay.tables.epoch_ends(state).get(view.token)
    return end is not None and view.last == view.copied <= end


def _copy_entries(relay: Relay, expected: View) -> bool:
    """Copy a batch of waiting entries. Return False if there are none, or if they cannot count."""
    state, view = _read_complete(relay, expected)
    try:
        return _can_copy(state, view) and relay.copy(state, view)
    except RefusedError:  # an entry cannot be read
        return False


def _report_entries(relay: Relay, expected: View) -> bool:
    """Report a batch of the remaining entries as late, and delete it. Return False at the end."""
    state, view = _read_complete(relay, expected)
    if view.entries:
        relay.tables.report_late(state, view.entries)
        relay.stream.trim(view, view.entries[-1])
    return bool(view.entries)


def compare(relay: Relay) -> list[Difference]:
    """Return the keys that differ. Clients continue meanwhile. Entries that wait are copied first."""
    state, view = _retry(_read_complete, relay)
    refusals.check(relay.stream, relay.tables, state, view)
    if not refusals.is_in_use(state, view):
        raise RefusedError("Redis must be restored first; start a relay: redislock relay --database URL")
    pages = itertools.chain(relay.stream.scan(view, state.layout), relay.tables.names())
    found = {each.key: each for keys in pages for each in _compare_keys(relay, view, keys)}
    return sorted(found.values())


def _compare_keys(relay: Relay, view: View, keys: Sequence[str]) -> Iterator[Difference]:
    """Yield the differences. Keys that clients change during each attempt are left out."""
    for _ in range(_ATTEMPTS):
        before = relay.stream.read_again(view).last
        on_redis = relay.stream.images(view, keys)
        _catch_up(relay, view)
        in_database, changed = relay.tables.images(keys, before)
        soon = time.time() * 1000 + _CLOCK_TOLERANCE
        pairs = (
            Difference(key, _alive(on_redis.get(key), soon), _alive(in_database.get(key), soon))
            for key in keys
        )
        different = [each for each in pairs if not _are_equal(each.on_redis, each.in_database)]
        yield from (each for each in different if each.key not in changed)
        keys = [each.key for each in different if each.key in changed]
        if not keys:
            return


def _alive(image: Image | None, at: float) -> Image | None:
    """Return None if the key is deleted, or expires before this time."""
    if image is None or (image.value is None and not image.members):
        return None
    return image if image.expires is None or image.expires > at else None


def _are_equal(one: Image | None, other: Image | None) -> bool:
    if one is None or other is None:
        return one is other
    same_expiry = abs((one.expires or 0) - (other.expires or 0)) <= _EXPIRY_TOLERANCE
    return one.value == other.value and one.members == other.members and same_expiry


def _read(relay: Relay, expected: View | None = None) -> tuple[State | None, View]:
    """Read the database and Redis. Raise `ConflictError` if they differ only because a relay was faster."""
    state = relay.read_state()
    view = relay.stream.read(state.position if state else ZERO, relay.batch, expected)
    if state is None or not refusals.follows(state, view):
        relay.tables.check(state)
    return state, view


def _read_complete(relay: Relay, expected: View | None = None) -> tuple[State, View]:
    state, view = _read(relay, expected)
    if state is None or not state.complete:
        raise RefusedError(
            f"{relay.tables.url} has no complete copy of {relay.stream.key}; check --database, --prefix and "
            f"--stream, or switch recovery on: {refusals.TRUST_REDIS}"
        )
    return state, view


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
    _check_epoch(relay.tables.state(), confirmed)  # first, because a new guard stops other commands
    stream.check_master(view)
    return view._replace(guard=stream.close(view, "manual", secrets.token_hex(16)), cursor="")


def _catch_up(relay: Relay, view: View) -> None:
    """Work like a relay until the entries that exist now are in the database."""
    last = relay.stream.read_again(view).last
    while relay.stream.read_again(view).copied < last:
        _retry(relay.step)


def _retry(function: Callable[..., T], *arguments: object) -> T:
    """Call a function, and again if a relay was in its way."""
    for _ in range(_ATTEMPTS):
        with contextlib.suppress(BusyError, ConflictError):
            return function(*arguments)
    return function(*arguments)
