"""The steps of the relay.

A step reads the oldest entries, commits their rows, and only then deletes the entries. The primary key keeps
a row from being stored twice. So several relays can work at the same time, and each can crash anywhere.

The relay works in rounds. A round asks all parts of the stream for their lengths, and its steps copy so many
entries. A part that fails is left for the next round, so a dead master does not stop the others.
"""

import gc
import secrets
import threading
import time
from itertools import chain
from typing import Final, Self

import redislock
from redislock._tools.relay.database import Database
from redislock._tools.relay.ownership import Ownership
from redislock._tools.relay.schema import account_changes, to_rows
from redislock._tools.relay.stream import Answers, Stream
from redislock._tools.relay.views import Views

# In seconds:
_IDLE_PAUSE: Final = 0.01
_CLUSTER_PAUSE: Final = 1.0  # after each round, which sends a command for each slot
_CONFLICT_PAUSE: Final = 0.02
_ERROR_PAUSE: Final = 0.2
_IDLE_CHECK_INTERVAL: Final = 1.0
_REPORT_INTERVAL: Final = 1.0
_REPORT_RETRY_INTERVAL: Final = 30.0


class Relay:
    """Moves the entries of one change stream to a database. Use it in one thread only.

    Args:
        client: a client of the server, with the `prefix` and the `acks` of the accounts.
        database: ``postgresql://...`` or ``sqlite:///file``. The first step connects to it.
        batch: maximum number of entries per transaction.
        timeout: seconds to wait for the database, unless it is working on a statement.
        checks_database: copy only to the database that the stream belongs to, see `ownership.py`.
    """

    def __init__(
        self,
        client: redislock.Client,
        database: str,
        *,
        batch: int = 5000,
        timeout: float = 5.0,
        checks_database: bool = True,
    ) -> None:
        self.stream = Stream(client)
        self.database = Database(database, timeout, account_changes)
        self.ownership = Ownership(self.stream, self.database)
        self.batch = batch
        self._views = Views(self.database)
        self._checks_database = checks_database
        self._accepted_until = 0.0
        self._remaining: dict[str, int] = {}  # entries that this round has yet to copy, by part
        self._round_error: redislock.Error | None = None
        # The rest is only for people. No step depends on it.
        self.moved = 0
        """Entries that this relay has copied."""
        self.error = ""
        """Why the last step of `run` or `drain` has failed, or empty."""
        self._name = secrets.token_hex(8)
        self._report_at = 0.0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.database.close()

    def run(self, stop: threading.Event) -> None:
        """Work until `stop` is set. Raises `ConfigurationError`; after other errors, it keeps trying."""
        while not stop.is_set():
            has_worked = self._try_step()
            if self._remaining:
                continue
            if self.stream.is_on_cluster:
                stop.wait(_CLUSTER_PAUSE)
            elif not has_worked:
                stop.wait(_ERROR_PAUSE if self.error else _IDLE_PAUSE)

    def drain(self, timeout: float) -> bool:
        """Move the entries that exist. Return False if this takes more than `timeout` seconds.

        A dead master uses up the time. The entries of the other masters are still moved.
        """
        deadline, self._remaining = time.monotonic() + timeout, {}
        while True:
            has_worked = self._try_step()
            if self._remaining and self._round_error:
                continue
            # While payments continue, a round on a cluster always finds new entries.
            has_more = self._remaining or (has_worked and not self.stream.is_on_cluster)
            if not has_more and not self.error:
                return True
            if time.monotonic() > deadline:
                return False
            time.sleep(_ERROR_PAUSE if self.error else 0)

    def step(self) -> bool:
        """Move one batch. Return False if the stream is empty.

        Raises:
            redislock.Error: Redis or the database has failed, or the stream belongs to another database. If
                only some parts have failed, each step of the round raises their error after it has moved its
                batch.
        """
        remaining, self._remaining = self._remaining, {}  # an error of the database ends the round
        self.database.check()  # so that a failure is also reported while the stream is empty
        self._views.update()
        if not remaining:
            remaining, self._round_error = self.stream.lengths_to_copy()
            # An idle relay must notice a missing or another id, too, and a refused one need not read a batch.
            if time.monotonic() >= self._accepted_until and (remaining or not self._round_error):
                self._check_database()
        gc.disable()  # a batch has many objects and no cycles, so collections would only cost time
        try:
            self._remaining = self._continue_round(remaining) if remaining else {}
        finally:
            gc.enable()
        if self._round_error:
            raise self._round_error
        return bool(remaining)

    def _continue_round(self, remaining: dict[str, int]) -> dict[str, int]:
        """Move one batch, and return what remains then."""
        batch = _first_entries(remaining, self.batch)
        stored, error = self._move(batch)
        remaining = {
            part: count - stored.get(part, 0)
            for part, count in remaining.items()
            if part not in batch or 0 < stored.get(part, 0) < count
        }
        if error:  # find all parts of the failing master, so that the next batches do not wait for it, too
            self._round_error = error
            readable = self.stream.read(dict.fromkeys(remaining, 0)).by_part
            return {part: remaining[part] for part in readable}
        return remaining

    def _move(self, batch: dict[str, int]) -> Answers[int]:
        """Move at most so many entries of each part in one transaction. Return how many are stored."""
        found, read_error = self.stream.read(batch)
        self._check_database()  # after reading, so that no entry that is newer than a claim is taken away
        # All relays insert the parts in the same order, so their transactions cannot deadlock.
        self.database.insert(to_rows(self.stream.key, list(chain.from_iterable(found.values()))))
        trimmed, trim_error = self.stream.trim(
            {part: entries[-1] for part, entries in found.items() if entries}
        )
        if not all(trimmed.values()):  # another relay was faster, or Redis has lost an entry
            time.sleep(_CONFLICT_PAUSE)
        self.moved += sum(len(found[part]) for part in trimmed if trimmed[part])
        return Answers({part: len(found[part]) for part in trimmed}, read_error or trim_error)

    def _check_database(self) -> None:
        self._accepted_until = 0.0
        if self._checks_database:
            self.ownership.check(has_failing_master=self._round_error is not None)
        self._accepted_until = time.monotonic() + _IDLE_CHECK_INTERVAL

    def _try_step(self) -> bool:
        """Do a step, and report it for `redislock health`. Return whether it found entries and no error."""
        previous_error = self.error
        try:
            has_worked, self.error = self.step(), ""
        except redislock.ConfigurationError:
            raise
        except redislock.Error as error:
            has_worked, self.error = False, str(error)
        if self.error != previous_error or time.monotonic() >= self._report_at:
            self._report()
        return has_worked

    def _report(self) -> None:
        interval = _REPORT_INTERVAL
        try:
            self.stream.report(self._name, self.error)
        except redislock.Error:
            if self._remaining and self._round_error:  # waiting for a dead master would delay the other parts
                interval = _REPORT_RETRY_INTERVAL
        self._report_at = time.monotonic() + interval


def _first_entries(lengths: dict[str, int], limit: int) -> dict[str, int]:
    """Return how many of the first `limit` entries each part has."""
    counts = {}
    for part, length in lengths.items():
        counts[part] = min(length, limit)
        limit -= counts[part]
        if not limit:
            break
    return counts
