"""The steps of the relay.

A step reads the state in the database, then Redis, and makes one change. Each write first checks that what
was read is still true. So several relays can work at the same time, and each can crash or freeze anywhere.
"""

from __future__ import annotations

import collections
import contextlib
import gc
import json
import logging
import secrets
import time
from typing import TYPE_CHECKING, Final

import redislock
from redislock._recovery import refusals
from redislock._recovery.entries import epoch_of, to_id
from redislock._recovery.errors import ConflictError, MissingChangesError, RefusedError
from redislock._recovery.progress import Progress
from redislock._recovery.stream import Stream
from redislock._recovery.tables import Place, Tables

if TYPE_CHECKING:
    import threading
    from collections.abc import Callable
    from typing import Self

    from redislock._recovery.schema import State
    from redislock._recovery.stream import View

logger = logging.getLogger("redislock.relay")

# In seconds:
_FIRST_PAUSE: Final = 0.001  # before the stream is read again; grows while it is empty
_LONGEST_PAUSE: Final = 0.011
_CONFLICT_PAUSE: Final = 0.02
_ERROR_PAUSE: Final = 0.2
_REPORT_INTERVAL: Final = 1.0

_MAX_RECOVERIES: Final = 10  # in a minute; more cause a warning


class Relay:
    """Copies one change stream to a database, and restores what Redis has lost. Use it in one thread only.

    Args:
        client: a client of the server, with the `prefix` of the accounts.
        database: ``postgresql://...`` or ``sqlite:///file``. The first step connects to it.
        stream: what the clients pass as `change_stream`, if it is a name.
        batch: maximum number of entries per transaction.
        moved: whether the accounts may have moved to this server from another address.
        timeout: seconds to wait for the database, unless it is working on a statement.
    """

    def __init__(
        self,
        client: redislock.Client,
        database: str,
        *,
        stream: str | None = None,
        batch: int = 5000,
        moved: bool = False,
        timeout: float = 5.0,
    ) -> None:
        self.stream = Stream(client, stream)
        self.tables = Tables(database, self.stream.key, timeout)
        self.batch = batch
        self.may_move = moved
        # The rest is only for people. No step depends on it.
        self.moved = 0
        """Entries that this relay has copied."""
        self.error = ""
        """Why the last step of `run` or `drain` has failed, or empty."""
        self.warning = ""
        """What the operator must know although the relay works, or empty."""
        self.progress = Progress()
        """Receives the progress of a restore, and of the commands that use this relay."""
        self._epoch: int | None = None
        self._recoveries = collections.deque[float](maxlen=_MAX_RECOVERIES + 1)  # their times
        self._restored = 0
        self._name = secrets.token_hex(8)
        self._report_at = 0.0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.progress.end()
        self.tables.database.close()

    def run(self, stop: threading.Event, on_step: Callable[[], object] = lambda: None) -> None:
        """Work until `stop` is set. After errors and refusals, keep trying. Raises `ConfigurationError`."""
        pause = _FIRST_PAUSE
        while not stop.is_set():
            has_worked = self._try_step()
            on_step()
            if has_worked:
                pause = _FIRST_PAUSE
            else:
                stop.wait(_ERROR_PAUSE if self.error else pause)
                pause = min(1.2 * pause, _LONGEST_PAUSE)  # slowly, because a caller may wait for each entry

    def drain(self, timeout: float) -> bool:
        """Work until nothing is left to do. Return False if this takes more than `timeout` seconds."""
        deadline = time.monotonic() + timeout
        while self._try_step() or self.error:
            if time.monotonic() > deadline:
                return False
            time.sleep(_ERROR_PAUSE if self.error else 0)
        return True

    def step(self, *, marks: bool = True) -> bool:
        """Make one change. Return False if there was nothing to do.

        With `marks`, it marks the copy as stale if Redis shows that it lacks changes. Redis may lose this
        evidence with its next restart.

        Raises:
            RefusedError: an operator must decide.
            redislock.Error: Redis or the database has failed.
        """
        gc.disable()  # a batch has many objects and no cycles, so collections would only cost time
        try:
            state = self.read_state()
            view = self.stream.read(state.position if state else "", self.batch)
            self.warning = self._find_warning(state, view)
            try:
                return self._work(state, view)
            except MissingChangesError as error:
                if not (marks and state and state.complete and state.address == self.stream.address):
                    raise
                self.tables.update(state, stale=str(error))
                raise refusals.stale_copy(self.tables, str(error)) from None
        except ConflictError:  # another relay has made progress, or Redis has changed
            time.sleep(_CONFLICT_PAUSE)
            return True
        finally:
            gc.enable()

    def read_state(self) -> State | None:
        """Return the state of the stream. Refuse a database that belongs to other accounts."""
        states = self.tables.states()
        refusals.check_owner(self.stream, self.tables, states, moved=self.may_move)
        return states.get(self.stream.key)

    def check(self, state: State | None, view: View) -> None:
        """Raise `RefusedError` if an operator must decide."""
        try:
            refusals.check(self.stream, self.tables, state, view)
        except RefusedError:
            self.tables.check(state)  # Redis may only be newer than the state that was read
            raise

    def _work(self, state: State | None, view: View) -> bool:
        self.check(state, view)
        if state is None:
            return self.append(view)
        if state.address != self.stream.address:
            self._move(state, view)
            return True
        self.may_move = False  # otherwise, two relays could move the accounts back and forth
        if state.stale:
            return self.append(view)
        if refusals.is_in_use(state, view):
            return self.copy(state, view)
        self._recover(state, view)
        return True

    def _move(self, state: State, view: View) -> None:
        """Do the next step of giving the copy to this server."""
        # A slow relay can still open a guard whose epoch has begun.
        may_open = view.has_guard("closed") and view.guard.token in self.tables.epoch_ends(state)
        if (view.has_guard("open") or may_open) and not refusals.follows(state, view):
            # The restore would undo new changes. So stop the clients; the next step looks for changes again.
            self.tables.update(state)  # fails if the database is read-only
            self.stream.close(view, "closed")
        else:
            self.tables.update(state, address=self.stream.address)

    def append(self, view: View) -> bool:
        """Copy the changes of one batch, but no keys. Return False if the stream is empty."""
        if not view.entries:
            return False
        self.tables.append(view.entries)
        self.stream.trim(view, view.entries[-1])
        self.moved += len(view.entries)
        return True

    def copy(self, state: State, view: View) -> bool:
        """Copy one batch from a server that follows the database. Return False if the stream is empty."""
        if view.copied == state.position:  # otherwise, a relay has committed entries, but not trimmed them
            if not view.entries:
                return False
            state = self.tables.copy(state, view.entries)
            self.moved += len(view.entries)
        self.stream.acknowledge(view, state)
        return True

    def _recover(self, state: State, view: View) -> None:
        """Do the next step of a recovery. The numbers are those in docs/explanation/protocols.md."""
        token = view.guard.token
        is_restoring = token == state.token and not state.digest  # its epoch has begun, and has no entries
        if not view.has_guard("closed") or (not is_restoring and token in self.tables.epoch_ends(state)):
            self.tables.check(state)
            self.stream.close(view, "closed")  # 1
        elif is_restoring:
            self._restore(state, view)
        elif not (refusals.follows(state, view) and self.copy(state, view)):  # 2
            self.stream.check_master(view)
            self.tables.begin_epoch(state, token)  # 3

    def _restore(self, state: State, view: View) -> None:
        if view.entries:
            self.tables.undo(state, view.entries)  # 4
            self.stream.restore(view, {}, f"entries {to_id(view.entries[-1].position)}")
            return
        phase, *place = view.cursor.split(" ")
        images, after = self.tables.page_after(Place(*place) if phase == "keys" else Place(view.copied))
        self.tables.check(state)
        if images:
            self.stream.restore(view, images, " ".join(("keys", *after)))  # 5
            count = sum(image.replaces for image in images.values())
            self._restored += count
            self.progress.add("restoring", count)
        else:
            self.progress.end()
            self.stream.open(view, state.position, state.layout)  # 6
            url = self.stream.client.url
            logger.warning("%s was restarted, replaced or emptied: restored %d keys", url, self._restored)
            self._restored = 0

    def _find_warning(self, state: State | None, view: View) -> str:
        if state is None or state.stale:
            copy = "no copy" if state is None else "only a stale copy"
            warning = f"recovery is off for {self.stream.key}: {self.tables.url} has {copy}"
            return "" if view.has_hash else f"{warning}, so this relay will restore nothing"
        if self._epoch not in (None, epoch := epoch_of(state.position)):
            self._recoveries.append(time.monotonic())
        self._epoch = epoch
        if len(self._recoveries) <= _MAX_RECOVERIES or self._recoveries[0] < time.monotonic() - 60:
            return ""
        return (
            f"more than {_MAX_RECOVERIES} recoveries in a minute: two servers may share the address "
            f"{self.stream.address}, and undo each other's changes; stop the old one"
        )

    def _try_step(self) -> bool:
        """Do a step, and report it for `redislock health`. Return whether to continue at once."""
        previous, has_worked, is_down = (self.error, self.warning), False, False
        moved_before = self.moved
        try:
            has_worked, self.error = self.step(), ""
        except redislock.ConfigurationError:
            raise
        except redislock.Error as error:
            self.error, is_down = str(error), isinstance(error, redislock.ConnectionError)
        if (
            not has_worked or self.moved != moved_before
        ):  # a restore has failed, or another relay has ended it
            self.progress.end()
        if (self.error, self.warning) != previous or time.monotonic() >= self._report_at:
            self._report_at = time.monotonic() + _REPORT_INTERVAL
            self._report(asks_database=not is_down)  # otherwise, the last report would expire meanwhile
        return has_worked

    def _report(self, *, asks_database: bool = True) -> None:
        # As JSON text, the message can contain any character.
        report: dict[str, object] = {"problem": json.dumps(self.error)}
        with contextlib.suppress(redislock.Error):
            if asks_database and (state := self.tables.state()):
                report |= {"late": self.tables.count_late(), "warning": json.dumps(self.warning)}
                report |= {} if state.stale else {"restorable": bool(state.complete)}
        with contextlib.suppress(redislock.Error):
            self.stream.call("report", relay=self._name, report=report)
