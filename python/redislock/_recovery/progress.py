"""How the relay and the commands say that a long activity continues."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator


class Progress:
    """Receives the progress of one activity at a time. Only subclasses show it."""

    def add(self, activity: str, keys: int, total: int | None = None) -> None:
        """Note that an activity, such as "comparing", has handled more keys. Its total may be unknown."""

    def end(self) -> None:
        """Note that no activity is running."""

    def track(
        self, activity: str, pages: Iterable[list[str]], total: int | None = None
    ) -> Iterator[list[str]]:
        """Yield lists of keys, and count each after the caller has handled it."""
        try:
            for page in pages:
                yield page
                self.add(activity, len(page), total)
        finally:
            self.end()
