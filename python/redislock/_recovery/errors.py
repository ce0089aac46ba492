"""Errors of the relay."""

from __future__ import annotations

import redislock


class RefusedError(redislock.Error):
    """Redis and the database contradict each other. The message says what the operator must do."""


class MissingChangesError(RefusedError):
    """Redis has had changes that the copy lacks, and that no relay can copy any more."""


class FormatError(RefusedError):
    """The tables or the recovery hash have a format that this version does not know."""

    def __init__(self, place: str, detail: str) -> None:
        super().__init__(
            f"another version of redislock has written {place} ({detail}); use that version. To change to "
            "this one without recovery, just use a new database. With recovery, let a relay of that version "
            "restore Redis if necessary, and stop all relays. Then run `redislock recovery disable` with "
            "that version, and `redislock recovery enable` with this version and a new, empty database"
        )


class NeedsForceError(RefusedError):
    """A command would destroy data that are probably needed, so it has changed nothing."""


class ConflictError(redislock.Error):
    """Redis or the database has changed since it was read, so nothing was written. Begin again."""

    def __init__(self) -> None:
        super().__init__(
            "Redis was restarted or restored meanwhile, or another command has run; run the command again"
        )


class BusyError(redislock.Error):
    """Another transaction holds a lock in the database."""
