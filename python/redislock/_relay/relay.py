"""The steps of the relay.

A step reads the oldest entries, commits their rows, and only then deletes the entries. The primary key keeps
a row from being stored twice. So several relays can work at the same time, and each can crash anywhere.
"""

from __future__ import annotations

import contextlib
import gc
import secrets
import time
from typing import TYPE_CHECKING, Final

import redislock
from redislock._relay.database import Database
from redislock._relay.schema import account_changes, to_rows
from redislock._relay.stream import Stream

if TYPE_CHECKING:
    import threading
    from typing import Self

# In seconds:
_IDLE_PAUSE: Final = 0.01
_CONFLICT_PAUSE: Final = 0.02
_ERROR_PAUSE: Final = 0.2
_REPORT_INTERVAL: Final = 1.0


class Relay:
    """Moves the entries of one change stream to a database. Use it in one thread only.

    Args:
        client: a client of the server, with the `prefix` and the `acks` of the accounts.
        database: ``postgresql://...`` or ``sqlite:///file``. The first step connects to it.
        stream: what the clients pass as `change_stream`, if it is a name.
        batch: maximum number of entries per transaction.
        timeout: seconds to wait for the database, unless it is working on a statement.
    """

    def __init__(
        self,
        client: redislock.Client,
        database: str,
        *,
        stream: str | None = None,
        batch: int = 5000,
        timeout: float = 5.0,
    ) -> None:
        self.stream = Stream(client, stream)
        self.database = Database(database, timeout, account_changes)
        self.batch = batch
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
            if not self._try_step():
                stop.wait(_ERROR_PAUSE if self.error else _IDLE_PAUSE)

    def drain(self, timeout: float) -> bool:
        """Work until nothing is left to do. Return False if this takes more than `timeout` seconds."""
        deadline = time.monotonic() + timeout
        while self._try_step() or self.error:
            if time.monotonic() > deadline:
                return False
            time.sleep(_ERROR_PAUSE if self.error else 0)
        return True

    def step(self) -> bool:
        """Move one batch. Return False if the stream is empty.

        Raises:
            redislock.Error: Redis or the database has failed.
        """
        self.database.check()  # so that a failure is also reported while the stream is empty
        gc.disable()  # a batch has many objects and no cycles, so collections would only cost time
        try:
            return self._move_batch()
        finally:
            gc.enable()

    def _move_batch(self) -> bool:
        entries = self.stream.read(self.batch)
        if not entries:
            return False
        self.database.insert(to_rows(self.stream.key, entries))
        if self.stream.trim(entries[-1]):
            self.moved += len(entries)
        else:  # another relay was faster, or Redis has lost the entry
            time.sleep(_CONFLICT_PAUSE)
        return True

    def _try_step(self) -> bool:
        """Do a step, and report it for `redislock health`. Return whether to continue at once."""
        previous_error = self.error
        try:
            has_worked, self.error = self.step(), ""
        except redislock.ConfigurationError:
            raise
        except redislock.Error as error:
            has_worked, self.error = False, str(error)
        if self.error != previous_error or time.monotonic() >= self._report_at:
            self._report_at = time.monotonic() + _REPORT_INTERVAL
            with contextlib.suppress(redislock.Error):
                self.stream.report(self._name, self.error)
        return has_worked
