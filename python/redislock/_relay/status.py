"""Says whether relays run, and what they have found. It needs no database."""

from __future__ import annotations

import json
import shlex
from typing import NamedTuple

import redislock
from redislock._relay.entries import parse_entry, to_integer
from redislock._relay.stream import Stream


class RelayStatus(NamedTuple):
    """The state of one change stream and its relays."""

    running: int
    """The number of relays."""
    behind: int
    """Entries that are not in the database yet."""
    delay: float
    """Seconds since the oldest of them was written."""
    problems: list[str]
    """Why relays cannot work."""

    def describe(self) -> str:
        """Return one line for people."""
        state = f"{self.running} running" if self.running else "not running"
        behind = f"{self.behind:,} changes behind, for {self.delay:.1f} s" if self.behind else "up to date"
        return f"relay: {state}, {behind}"

    def warnings(self, stream: str | None = None) -> list[str]:
        """Return what somebody should look at. `stream` is the name of the stream, if it has one."""
        options = f"--database URL --stream {shlex.quote(stream)}" if stream else "--database URL"
        found = [f"a relay cannot work: {problem}" for problem in self.problems]
        if not self.running:
            found.append(f"no relay runs: start one with redislock relay {options}")
        return found


def read_status(client: redislock.Client, stream: str | None = None) -> RelayStatus | None:
    """Return the status of a change stream, or None if its key does not exist and no relay runs.

    `stream` is the name that its clients pass as `change_stream`, if any.
    """
    source = Stream(client, stream)
    try:
        found = not client.url.startswith("memory:") and source.call("status")
    except redislock.ConfigurationError:  # a cluster has no default stream
        return None
    if not found:
        return None
    reports = found["reports"]
    times = [to_integer(parse_entry(*entry).fields.get("at")) for entry in found["oldest"]]
    return RelayStatus(
        running=len(reports),
        behind=found["length"],
        delay=max([0, *(found["now"] - written_at for written_at in times if written_at)]) / 1000,
        problems=sorted({json.loads(report["problem"]) for report in reports} - {""}),
    )
