"""The wait-for graph of `redislock locks`. This module does no I/O."""

from __future__ import annotations

import dataclasses
from typing import TYPE_CHECKING, Any

from redislock._locks.holders import readable
from redislock._locks.listing import rounded

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from redislock._locks.holders import LockOwner
    from redislock._locks.listing import ListedLock


@dataclasses.dataclass(frozen=True)
class Edge:
    """One owner that holds a lock and waits for another lock."""

    owner: LockOwner
    lock: ListedLock
    kind: str
    waited: float
    held_by: tuple[LockOwner, ...]
    deadlock: bool = False
    """Whether it is part of a deadlock."""

    def as_dict(self) -> dict[str, Any]:
        """Return a dict for JSON."""
        return {
            "owner": readable(self.owner.identity or b""),
            "waits_for": self.lock.name,
            "kind": self.kind,
            "waited": rounded(self.waited),
            "held_by": [
                readable(each.identity or each.token) if each.ours else None for each in self.held_by
            ],
            "deadlock": self.deadlock,
        }


def find_edges(locks: Sequence[ListedLock]) -> list[Edge]:
    """Return the edges of the wait-for graph, deadlocks first.

    Only owners that hold a lock themselves are included: others cannot be part of a deadlock.
    """
    holding = {holder.owner.identity for lock in locks for holder in lock.holders} - {None}
    edges = [
        Edge(waiter.owner, lock, waiter.kind, waiter.waited, tuple(each.owner for each in lock.holders))
        for lock in locks
        for waiter in lock.waiters
        if waiter.owner.identity in holding
    ]
    stuck = _find_stuck(edges)
    cyclic = _find_cyclic(edges, stuck)
    marked = [dataclasses.replace(each, deadlock=each.owner.identity in cyclic) for each in edges]
    return sorted(marked, key=lambda each: (not each.deadlock, -each.waited))


def _find_stuck(edges: Sequence[Edge]) -> set[bytes]:
    """Return the owners that can never continue. Repeatedly removes those that can."""
    waits = [(owner, each) for each in edges if (owner := each.owner.identity) is not None]
    stuck = {owner for owner, _ in waits}
    while True:
        remaining = {owner for owner, each in waits if owner in stuck and _is_blocked(each, stuck)}
        if remaining == stuck:
            return stuck
        stuck = remaining


def _is_blocked(edge: Edge, stuck: set[bytes]) -> bool:
    """Return whether a wait cannot end while the owners in `stuck` are blocked.

    For mutexes, readers and writers, one blocked holder is enough. For permits, all holders have to be
    blocked.
    """
    others = [each.identity for each in edge.held_by if each.identity != edge.owner.identity]
    blocking = [each in stuck for each in others]
    return all(blocking) and bool(blocking) if edge.kind == "permit" else any(blocking)


def _find_cyclic(edges: Sequence[Edge], stuck: set[bytes]) -> set[bytes]:
    """Return the owners that wait for themselves, directly or through other owners."""
    waits_for: dict[bytes, set[bytes]] = {each: set() for each in stuck}
    for edge in edges:
        if (owner := edge.owner.identity) in waits_for:
            waits_for[owner] |= stuck.intersection(each.identity for each in edge.held_by) - {owner}
    return {each for each in stuck if each in _reachable(waits_for, each)}


def _reachable(waits_for: Mapping[bytes, Iterable[bytes]], start: bytes) -> set[bytes]:
    found: set[bytes] = set()
    remaining = list(waits_for[start])
    while remaining:
        owner = remaining.pop()
        if owner not in found:
            found.add(owner)
            remaining.extend(waits_for[owner])
    return found
