"""The only write of a rebuild to the change stream itself. It needs no right that the application lacks."""

from __future__ import annotations

import time

import redislock
from redislock._relay.stream import Stream


class AdvancingStream(Stream):
    """A stream whose last ids can be raised."""

    def advance(self, part: str, entry_id: str) -> None:
        """Let the part's later entries have greater ids than this one.

        It adds an entry without an account, which the relay deletes without a row.
        """
        milliseconds, number = map(int, entry_id.split("-"))
        try:
            self._command(
                "XADD", part, f"{milliseconds}-{number + 1}", "at", str(time.time_ns() // 1_000_000)
            )
        except redislock.ServerError as error:
            if "equal or smaller" not in str(error):  # then the part already has a greater id
                raise
