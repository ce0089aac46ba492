"""The wait-for graph of `redislock locks`. This module does no I/O."""

import dataclasses
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from redislock._locks.holders import LockOwner, readable
from redislock._locks.listing import ListedLock, rounded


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
                readable(holder.identity or holder.token) if holder.ours else None for holder in self.held_by
            ],
            "deadlock": self.deadlock,
        }


def find_edges(locks: Sequence[ListedLock]) -> list[Edge]:
    """Return the edges of the wait-for graph, deadlocks first.

    Only owners that hold a lock themselves are included: others cannot be part of a deadlock.
    """
    holding = {holder.owner.identity for lock in locks for holder in lock.holders} - {None}
    edges = [
        Edge(waiter.owner, lock, waiter.kind, waiter.waited, tuple(holder.owner for holder in lock.holders))
        for lock in locks
        for waiter in lock.waiters
        if waiter.owner.identity in holding
    ]
    stuck = _find_stuck(edges)
    cyclic = _find_cyclic(edges, stuck)
    marked = [dataclasses.replace(edge, deadlock=edge.owner.identity in cyclic) for edge in edges]
    return sorted(marked, key=lambda edge: (not edge.deadlock, -edge.waited))


def _find_stuck(edges: Sequence[Edge]) -> set[bytes]:
    """Return the owners that can never continue. Repeatedly removes those that can."""
    waits = [(owner, edge) for edge in edges if (owner := edge.owner.identity) is not None]
    stuck = {owner for owner, _ in waits}
    while True:
        remaining = {owner for owner, edge in waits if owner in stuck and _is_blocked(edge, stuck)}
        if remaining == stuck:
            return stuck
        stuck = remaining


def _is_blocked(edge: Edge, stuck: set[bytes]) -> bool:
    """Return whether a wait cannot end while the owners in `stuck` are blocked.

    For mutexes, readers and writers, one blocked holder is enough. For permits, all holders have to be
    blocked.
    """
    others = [holder.identity for holder in edge.held_by if holder.identity != edge.owner.identity]
    blocking = [other in stuck for other in others]
    return all(blocking) and bool(blocking) if edge.kind == "permit" else any(blocking)


def _find_cyclic(edges: Sequence[Edge], stuck: set[bytes]) -> set[bytes]:
    """Return the owners that wait for themselves, directly or through other owners."""
    waits_for: dict[bytes, set[bytes]] = {owner: set() for owner in stuck}
    for edge in edges:
        if (owner := edge.owner.identity) in waits_for:
            waits_for[owner] |= stuck.intersection(holder.identity for holder in edge.held_by) - {owner}
    return {owner for owner in stuck if owner in _reachable(waits_for, owner)}


def _reachable(waits_for: Mapping[bytes, Iterable[bytes]], start: bytes) -> set[bytes]:
    found: set[bytes] = set()
    remaining = list(waits_for[start])
    while remaining:
        owner = remaining.pop()
        if owner not in found:
            found.add(owner)
            remaining.extend(waits_for[owner])
    return found
