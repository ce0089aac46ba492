"""The relay's access to Redis. It calls the operations of `src/relay/scripts/relay.lua`.

On a cluster, the stream has a part in each slot (`src/types/stream_keys.hpp`). Here, its key from the time on
one server counts as a further part. On one server, this key is the only part.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import redislock
from redislock import _core
from redislock._tools.relay.entries import Entry, parse_entry, to_sortable

if TYPE_CHECKING:
    from redislock._tools.relay.in_flight import InFlight


# Milliseconds without a report until a relay counts as stopped.
_REPORT_TTL: Final = 5000
_CLUSTER_REPORT_TTL: Final = 20_000  # a step can wait for several timeouts of a failing master


class Position(NamedTuple):
    """The state of a part at one moment. Its ids have the form of the table's; a missing one is empty."""

    now: int
    """The time of its server, in milliseconds since 1970."""
    last_id: str
    """Of the newest entry, even if it was deleted."""
    oldest_id: str


class Answers[T](NamedTuple):
    """What several parts have answered. A master that fails must not stop the work on the others."""

    by_part: dict[str, T]
    error: redislock.Error | None
    """Why some parts are missing."""

    def of_all(self) -> dict[str, T]:
        """Return the answers. Raise the error if there is one."""
        if self.error:
            raise self.error
        return self.by_part


class Stream:
    """The change stream with a client's prefix, and the reports of its relays.

    If the server is a cluster, but the URL does not say so, the methods raise `ConfigurationError`, except
    `is_used`. With `calls`, all requests use its connections, and so reach the same servers as its calls.
    """

    def __init__(self, client: redislock.Client, calls: InFlight | None = None) -> None:
        self.client = client
        self._run_operation = client._run if calls is None else calls.run_operation
        self.is_on_cluster = client._options.is_cluster
        self._keys = _core.StreamKeys(client._prefix, has_parts=self.is_on_cluster)
        self.key = self._keys.name
        """The value of the table's column `stream`."""
        self._status_key = f"{self.key}:status"
        self._owner_key = f"{self.key}:database"
        self._report_ttl = _CLUSTER_REPORT_TTL if self.is_on_cluster else _REPORT_TTL
        self._parts = [self.key, *self._keys.parts()]
        self._make = _core.Relay(client._options)

    def part_of(self, balance_key: str) -> str:
        """Return the part that gets the entries of the account or stock with this key."""
        return self._keys.key_for(balance_key)

    # ---- Without a script, so that the application's user can call them

    def is_used(self) -> bool:
        """Return whether a part exists, or a relay runs. If none is found, all masters must answer."""
        if self.client._options.is_in_memory:
            return False
        has_parts = self.is_on_cluster or self._has_wrong_scheme()
        parts = _core.StreamKeys(self.client._prefix, has_parts).parts()
        found = self._count("EXISTS", [self.key, self._status_key, *parts])
        return bool(found.by_part or found.of_all())

    def existing_parts(self) -> list[str]:
        """Return the parts that exist, even if they are empty."""
        self.check_scheme()
        return list(self._count("EXISTS", self._parts).of_all())

    def lengths(self) -> Answers[int]:
        """Return the number of entries of each part that has any."""
        self.check_scheme()
        return self._count("XLEN", self._parts)

    def check_scheme(self) -> None:
        """Raise `ConfigurationError` if the server is a cluster, but the URL does not say so."""
        if self._has_wrong_scheme():
            raise redislock.ConfigurationError(_core.WRONG_SCHEME_ADVICE)

    def _has_wrong_scheme(self) -> bool:
        if not self.is_on_cluster:
            try:
                self._command("EXISTS", self.key, self._status_key)
            except redislock.Error:
                raise
            except ValueError:  # the keys are in different slots
                return True
        return False

    # ---- Copying

    def lengths_to_copy(self) -> Answers[int]:
        """Return the same as `lengths`. But a single server must accept writes, even if it has no entry."""
        if self.is_on_cluster:
            return self.lengths()
        length = self.call("length", self._parts).of_all()[self.key]
        return Answers({self.key: length} if length else {}, None)

    def read(self, counts: Mapping[str, int]) -> Answers[list[Entry]]:
        """Return at most so many of each part's oldest entries, when the replicas of `acks` have them.

        Otherwise a failover could undo a change whose row is already stored.
        """
        requests = {part: {"count": count} for part, count in counts.items()}
        found, error = self._call_with("read", requests, acks=self.client._options.acks)
        if isinstance(error, redislock.NotReplicatedError):
            error = redislock.NotReplicatedError(
                f"copying pauses, because a failover could undo the next change: {error.reason}"
            )
        return Answers({part: [parse_entry(*entry) for entry in found[part]] for part in found}, error)

    def trim(self, last_entries: Mapping[str, Entry]) -> Answers[bool]:
        """Delete each part's entries up to this one. If it is gone, delete nothing, and answer False."""
        requests = {part: {"id": last.id, "digest": last.digest} for part, last in last_entries.items()}
        return self._call_with("trim", requests)

    # ---- The id of the stream's database, see `ownership.py`

    def owner(self) -> str:
        """Return the id, or an empty text."""
        return self._call_for_owner("owner")

    def offer_owner(self, database_id: str) -> str:
        """Store this id unless there is one. Return the stored id."""
        return self._call_for_owner("set_owner", id=database_id, replaces=False)

    def replace_owner(self, database_id: str) -> None:
        """Store this id, and wait for the replicas of `acks`."""
        try:
            self._call_for_owner("set_owner", acks=self.client._options.acks, id=database_id, replaces=True)
        except redislock.NotReplicatedError as error:
            message = f"a failover could undo the claim, so repeat it: {error.reason}"
            raise redislock.NotReplicatedError(message) from None

    def _call_for_owner(self, operation: str, *, acks: int = 0, **fields: object) -> str:
        return str(self._call_with(operation, {self._owner_key: fields}, acks=acks).of_all()[self._owner_key])

    # ---- For `health` and the audit

    def report(self, relay: str, problem: str) -> None:
        """Tell `redislock health` that this relay runs. `problem` says why it cannot work, or is empty."""
        text = json.dumps(problem)  # so that it can contain any character
        self.call("report", [self._status_key], relay=relay, problem=text, ttl=self._report_ttl).of_all()

    def reports(self) -> list[str]:
        """Return the problem of each running relay, or an empty text for it."""
        [reports] = self.call("reports", [self._status_key], ttl=self._report_ttl).of_all().values()
        return [json.loads(report["problem"]) for report in reports]

    def positions(self, parts: Iterable[str]) -> dict[str, Position]:
        """Return the present position of each of these parts. This writes nothing."""
        return {part: _to_position(**found) for part, found in self.call("position", parts).of_all().items()}

    def is_on_replica(self) -> bool:
        """Return whether the client's server is a replica. HELLO needs no further permission."""
        if self.is_on_cluster:
            return False  # calls always go to a master
        words = self._command("HELLO")
        return dict(zip(words[::2], words[1::2], strict=True)).get("role") == "replica"

    # ---- Requests

    def call(self, operation: str, keys: Iterable[str], **fields: object) -> Answers[Any]:
        """Call an operation of the script for each key, concurrently."""
        return self._call_with(operation, dict.fromkeys(keys, fields))

    def _call_with(
        self, operation: str, requests: Mapping[str, Mapping[str, object]], *, acks: int = 0
    ) -> Answers[Any]:
        # A cluster refuses this second key. So a relay with an old URL cannot overlook the parts.
        guard = [] if self.is_on_cluster else [self._status_key]
        calls = [([key, *guard], json.dumps({"operation": operation, **requests[key]})) for key in requests]
        replies, error = self._run(self._make.call(calls), list(requests), acks)
        return Answers({key: json.loads(reply.decode("latin-1")) for key, reply in replies.items()}, error)

    def _count(self, command: str, keys: Sequence[str]) -> Answers[int]:
        return self._run(self._make.count(command, keys), keys)

    def _run(self, operation: Any, keys: Sequence[str], acks: int = 0) -> Answers[Any]:
        replies, error = self._run_operation(operation, acks=acks)
        if error and not isinstance(error, redislock.Error):  # the keys are in different slots
            raise redislock.ConfigurationError(_core.WRONG_SCHEME_ADVICE)
        return Answers({keys[index]: reply for index, reply in replies.items()}, error)

    def _command(self, *words: str) -> Any:
        return self._run_operation(_core.Probe(self.client._options).command(words), acks=0)


def _to_position(now: int, last_id: str, oldest_id: str) -> Position:
    return Position(now, last_id and to_sortable(last_id), oldest_id and to_sortable(oldest_id))
