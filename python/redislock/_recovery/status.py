"""Says whether relays run, and what they have found. It needs no database."""

from __future__ import annotations

import json
import shlex
from typing import NamedTuple

import redislock
from redislock._recovery.entries import parse_entry, to_integer
from redislock._recovery.stream import Guard, Stream


class RelayStatus(NamedTuple):
    """The state of one change stream and its relays."""

    running: int
    """The number of relays."""
    recovery: bool
    """Whether recovery is switched on."""
    waiting: bool
    """Whether calls wait for a relay."""
    restorable: bool
    """Whether a relay has a complete copy."""
    behind: int
    """Entries that are not in the database yet."""
    delay: float
    """Seconds since the oldest of them was written."""
    late: int
    """Changes that a server accepted after it had been replaced. They do not count."""
    problems: list[str]
    """Why relays cannot work."""
    notices: list[str]
    """What relays warn of, although they work."""

    def describe(self) -> str:
        """Return one line for people."""
        state = f"{self.running} running" if self.running else "not running"
        behind = f"{self.behind:,} changes behind, for {self.delay:.1f} s" if self.behind else "up to date"
        return f"relay: {state}, {behind}, recovery is {'on' if self.recovery else 'off'}"

    def warnings(self, stream: str | None = None) -> list[str]:
        """Return what somebody should look at. `stream` is the name of the stream, if it has one."""
        options = f"--database URL --stream {shlex.quote(stream)}" if stream else "--database URL"
        found = [f"a relay cannot work: {problem}" for problem in self.problems] + self.notices
        if self.waiting:
            found.append("all calls wait until a relay has restored the accounts")
        if not self.running:
            found.append(f"no relay runs: start one with redislock relay {options}")
        elif self.recovery and not self.restorable and not self.problems:
            found.append(
                f"the first copy is not complete; wait for it, or run redislock recovery enable {options}"
            )
        if self.late:
            found.append(
                f"{self.late} changes came too late, and may not count; see the table redislock_late_changes"
            )
        return found


def read_status(client: redislock.Client, stream: str | None = None) -> RelayStatus | None:
    """Return the status of a change stream, or None if recovery is off and no relay runs.

    `stream` is the name that its clients pass as `change_stream`, if any.
    """
    source = Stream(client, stream)
    try:
        found = not client.url.startswith("memory:") and source.call("status")
    except redislock.ConfigurationError:  # a cluster has no default stream
        return None
    if not found:
        return None
    reports, guard = list(found["reports"]), Guard(*found["guard"].split(":", 2))
    # After a loss, the hash is missing, but the relays know that they have a copy.
    recovery = found["has_hash"] or any("restorable" in report for report in reports)
    times = [to_integer(parse_entry(*entry).fields.get("at")) for entry in found["oldest"]]
    return RelayStatus(
        running=len(reports),
        recovery=recovery,
        waiting=recovery and (guard.mode, guard.server) != ("open", found["server"]),
        restorable=any(report.get("restorable") for report in reports),
        behind=found["length"],
        delay=max([0, *(found["now"] - written_at for written_at in times if written_at)]) / 1000,
        late=max((report.get("late", 0) for report in reports), default=0),
        problems=sorted({json.loads(report["problem"]) for report in reports} - {""}),
        notices=sorted({json.loads(report["warning"]) for report in reports if "warning" in report} - {""}),
    )
