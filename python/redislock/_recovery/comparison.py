"""Compares the keys on Redis with the copy in the database. Clients and relays can continue meanwhile."""

from __future__ import annotations

import contextlib
import dataclasses
import itertools
import time
from typing import TYPE_CHECKING, Final, NamedTuple

from redislock._recovery import commands, refusals
from redislock._recovery.entries import images_of
from redislock._recovery.errors import RefusedError
from redislock._recovery.tables import KEYS_PER_PAGE

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator

    from redislock._recovery.entries import Image
    from redislock._recovery.relay import Relay
    from redislock._recovery.schema import State
    from redislock._recovery.stream import View

# In milliseconds:
_EXPIRY_TOLERANCE: Final = 1000  # before Redis 7, an expiry cannot be read exactly
_CLOCK_TOLERANCE: Final = 10_000  # between this machine and Redis


class Difference(NamedTuple):
    """A key on both sides. None: this side does not have it."""

    key: str
    on_redis: Image | None
    in_database: Image | None
    is_known: bool
    """Whether the database has a row for it. It also has one for a deleted key."""


@dataclasses.dataclass
class Comparison:
    """The number of keys on each side, and those that differ."""

    on_redis: int = 0
    in_database: int = 0
    differences: list[Difference] = dataclasses.field(default_factory=list)
    changing: list[str] = dataclasses.field(default_factory=list)
    """Keys that may differ only because an entry has changed them meanwhile, or waits for a relay."""
    refusal: str = ""
    """Why a relay would not restore this Redis."""

    def describe(self) -> str:
        """Return one sentence for people."""
        sides = f"Redis has {self.on_redis:,} keys, the copy has {self.in_database:,}"
        return f"{sides}, and {len(self.differences):,} differ."


def compare(relay: Relay) -> Comparison:
    """Compare, and copy the waiting entries. If a relay would refuse, write to neither side."""
    state, view = commands.retry(commands.read_complete, relay, any_owner=True)
    if not refusals.is_in_use(state, view) and not commands.retry(_find_refusal, relay, view):
        raise RefusedError(
            "Redis must be restored first; run `redislock relay --database URL` with the same other options"
        )
    found = compare_without_copying(relay, state, view)
    try:
        for _ in range(0 if found.refusal else commands.ATTEMPTS):  # keys that always change are left out
            commands.catch_up(relay, view)
            if not found.changing:
                break
            again = _compare_keys(relay, view, found.changing)
            found.differences, found.changing = found.differences + again.differences, again.changing
    except RefusedError as error:  # meanwhile, an entry was deleted or damaged
        found.refusal = str(error)
    return found


def compare_without_copying(relay: Relay, state: State | None, view: View) -> Comparison:
    """Compare, but leave out the keys of waiting entries that can be copied. This writes nothing."""
    pages = itertools.chain(relay.stream.scan(view, (state or relay.stream).layout), relay.tables.names())
    keys = set(itertools.chain.from_iterable(relay.progress.track("listing both sides", pages)))
    found = _compare_keys(relay, view, keys)
    found.refusal = commands.retry(_find_refusal, relay, view)
    return found


def _find_refusal(relay: Relay, expected: View) -> str:
    try:
        return commands.find_refusal(relay, *commands.read(relay, expected))
    except RefusedError as error:  # another address
        return str(error)


def _pages(keys: Iterable[str]) -> Iterator[list[str]]:
    remaining = iter(keys)
    while page := list(itertools.islice(remaining, KEYS_PER_PAGE)):
        yield page


def _compare_keys(relay: Relay, view: View, keys: Collection[str]) -> Comparison:
    state, found, different = relay.tables.state(), Comparison(), {}
    for page in relay.progress.track("comparing", _pages(keys), len(keys)):
        on_redis, in_database = relay.stream.images(view, page), relay.tables.images(page)
        soon = time.time() * 1000 + _CLOCK_TOLERANCE
        for key in page:
            both = Difference(
                key, _alive(on_redis.get(key), soon), _alive(in_database.get(key), soon), key in in_database
            )
            found.on_redis += both.on_redis is not None
            found.in_database += both.in_database is not None
            if not _are_equal(both.on_redis, both.in_database):
                different[key] = both
    changed = _find_changed(relay, state, view, different) if state and different else set()
    found.differences = [difference for key, difference in different.items() if key not in changed]
    found.changing = [key for key in different if key in changed]
    return found


def _find_changed(relay: Relay, since: State, expected: View, keys: Collection[str]) -> set[str]:
    """Return the keys of waiting entries that can be copied, and those of `keys` that a relay has copied."""
    changed: set[str] = set()
    with contextlib.suppress(RefusedError):  # an entry cannot be read
        for view in _read_waiting(relay, expected):
            changed.update(images_of(view.entries))
    # Only now, because a relay deletes an entry after it has copied it.
    pages = relay.progress.track("checking differences", _pages(keys), len(keys))
    return changed.union(*(relay.tables.written_after(page, since.position) for page in pages))


def _read_waiting(relay: Relay, expected: View) -> Iterator[View]:
    """Yield views with the entries that exist now, as far as they continue the copy."""
    state, view = commands.retry(commands.read, relay, expected, any_owner=True)
    if state is not None and refusals.follows(state, view):
        yield from itertools.takewhile(
            lambda batch: not refusals.has_gap(batch), commands.read_batches(relay, view)
        )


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
