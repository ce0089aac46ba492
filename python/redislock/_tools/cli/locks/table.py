"""Formats a listing of locks: a table that fits the terminal, and below it the wait-for graph."""

from collections.abc import Iterator, Sequence
from typing import Final

from rich.console import Console, Group, RenderableType
from rich.table import Table
from rich.text import Text

from redislock._base.text import brief_duration
from redislock._locks.holders import LockOwner
from redislock._locks.listing import ListedLock, LockHolder
from redislock._tools.cli._common import natural_width
from redislock._tools.cli.locks.graph import Edge, find_edges

_NO_LEASE: Final = "no lease"
_LONGEST_NAME: Final = 48
_MOST_HOLDERS: Final = 5
"""Number of holders that are shown for each lock if there are several locks."""
_MOST_EDGES: Final = 20
_LAYOUTS: Final = (
    ("lock", "kind", "held by", "fence", "age", "left", "waiting", "next in queue"),
    ("lock", "kind", "held by", "age", "left", "waiting", "next in queue"),
    ("lock", "kind", "held by", "age", "left", "waiting"),
    ("lock", "held by", "left", "waiting"),
)
"""The columns; the first set that fits the terminal is used."""
_RIGHT: Final = frozenset({"fence", "age", "left", "waiting"})


def show(locks: Sequence[ListedLock], url: str, console: Console, most: int) -> RenderableType:
    """Return about `most` rows for the locks of the server at `url`. They fit the width of the console."""
    if not locks:
        return Text(f"no locks held or waited for on {url}")
    ordered = sorted(locks, key=lambda lock: (-lock.waiting, lock.key))  # the longest queue first
    rows, shown = _rows(ordered, most)
    parts: list[RenderableType] = [_fitting(rows, console)]
    if left := len(ordered) - shown:
        parts.append(Text(f"and {left:,} more lock{'s' * (left != 1)}"))
    parts.extend(_edge_lines(find_edges(locks), min(_MOST_EDGES, most)))
    return Group(*parts)


def shortened(text: str, most: int) -> str:
    """Replace the middle of a text by an ellipsis if it has more than `most` characters."""
    if len(text) <= most:
        return text
    head = (most - 1) // 2
    return f"{text[:head]}…{text[len(text) - (most - 1 - head) :]}"


# ---- the table


def _rows(locks: Sequence[ListedLock], most: int) -> tuple[list[dict[str, str]], int]:
    rows: list[dict[str, str]] = []
    for number, lock in enumerate(locks):
        if len(rows) >= most:
            return rows, number
        rows.extend(_rows_of(lock, _MOST_HOLDERS if len(locks) > 1 else most))
    return rows, len(locks)


def _rows_of(lock: ListedLock, most: int) -> Iterator[dict[str, str]]:
    first = {"lock": shortened(lock.name, _LONGEST_NAME), **_queue(lock)}
    if not lock.holders:
        kind = lock.waiters[0].kind if lock.waiters else ""
        yield {"kind": kind, "held by": "nobody", **first}
    for holder in lock.holders[:most]:
        yield {**_cells(holder), **first}
        first = {}
    if (left := len(lock.holders) - most) > 0:
        yield {"held by": f"and {left:,} more", **first}


def _cells(holder: LockHolder) -> dict[str, str]:
    return {
        "kind": holder.kind,
        "held by": holder.owner.description,
        "fence": str(holder.fence) if holder.fence is not None else "",
        "age": brief_duration(holder.age) if holder.age is not None else "",
        "left": brief_duration(holder.left) if holder.left is not None else _NO_LEASE,
    }


def _queue(lock: ListedLock) -> dict[str, str]:
    if not lock.waiting:
        return {}
    if not lock.waiters:  # all waiters stopped waiting after they were counted
        return {"waiting": f"{lock.waiting:,}"}
    first = lock.waiters[0]
    mode = {"reader": " to read", "writer": " to write"}.get(first.kind, "")
    waiter = f"{first.owner.description}{mode}, for {brief_duration(first.waited)}"
    return {"waiting": f"{lock.waiting:,}", "next in queue": waiter}


def _fitting(rows: Sequence[dict[str, str]], console: Console) -> RenderableType:
    for layout in _LAYOUTS:
        table = Table(box=None, pad_edge=False, padding=(0, 2, 0, 0), header_style="bold")
        for name in layout:
            table.add_column(name, justify="right" if name in _RIGHT else "left", no_wrap=True)
        for row in rows:
            table.add_row(*(Text(row.get(name, "")) for name in layout))
        if natural_width(console, table) <= console.width:
            return table
    return Group(*(Text(line) for line in _lines(rows)))


def _lines(rows: Sequence[dict[str, str]]) -> Iterator[str]:
    """Return the rows for a terminal that is too narrow for columns."""
    for row in rows:
        kind, left, waiting = row.get("kind"), row.get("left"), row.get("waiting")
        facts = [
            f"{kind} held by {row['held by']}" if kind else row["held by"],
            f"for {row['age']}" if row.get("age") else "",
            f"{left} left" if left and left != _NO_LEASE else left,
            f"{waiting} waiting" if waiting else "",
        ]
        head = f"{row['lock']}: " if "lock" in row else "  "
        yield head + ", ".join(filter(None, facts))


# ---- the wait-for graph


def _edge_lines(edges: Sequence[Edge], most: int) -> Iterator[Text]:
    if not edges:
        return
    cycle = sum(edge.deadlock for edge in edges)
    yield Text("")
    if cycle:
        yield Text(f"deadlock: {cycle} owners are waiting for each other", "bold red")
    for edge in edges[:most]:
        line = f"{edge.owner.description} waits for {shortened(edge.lock.name, _LONGEST_NAME)}"
        mark, style = ("! ", "red") if edge.deadlock else ("  ", "")
        yield Text(f"{mark}{line}, held by {_names(edge.held_by)}, for {brief_duration(edge.waited)}", style)
    if (left := len(edges) - most) > 0:
        yield Text(f"  and {left:,} more owners that hold a lock and wait for another lock")


def _names(owners: Sequence[LockOwner]) -> str:
    if not owners:
        return "nobody"
    rest = f" and {len(owners) - 1:,} more" if len(owners) > 1 else ""
    return owners[0].description + rest
