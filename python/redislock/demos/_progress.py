"""The progress of a run, which `_progress_bar` shows. This module needs no extra."""

from typing import NamedTuple


class Progress(NamedTuple):
    """The progress of the bank or of a sale. Only a sale has a level and a backlog."""

    done: int
    elapsed: float
    level: int | None = None
    backlog: int | None = None
    """Successful orders that are not in the database yet; None if there is no relay."""
    error: str = ""
    """Why orders cannot be moved to the database at the moment; empty if there is no error."""
