"""Says whether relays run, and what they have found. It needs no database."""

from typing import NamedTuple

import redislock
from redislock._tools.relay.entries import parse_entry, to_integer
from redislock._tools.relay.stream import Stream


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

    def warnings(self) -> list[str]:
        """Return what somebody should look at."""
        found = [f"a relay cannot work: {problem}" for problem in self.problems]
        if not self.running:
            found.append("no relay runs: start one with redislock relay --database URL")
        return found


def read_status(client: redislock.Client) -> RelayStatus | None:
    """Return the status of the change stream, or None if it is not used.

    Raises `ConfigurationError` if a cluster has the stream, but the URL is that of one server.
    """
    stream = Stream(client)
    if not stream.is_used():
        return None
    lengths, reports = stream.lengths().of_all(), stream.reports()
    ages = [
        oldest["now"] - written_at
        for oldest in stream.call("oldest", lengths).of_all().values()
        for entry in oldest["entries"]
        if (written_at := to_integer(parse_entry(*entry).fields.get("at")))
    ]
    return RelayStatus(
        running=len(reports),
        behind=sum(lengths.values()),
        delay=max([0, *ages]) / 1000,
        problems=sorted(set(reports) - {""}),
    )
