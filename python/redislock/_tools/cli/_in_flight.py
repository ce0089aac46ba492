"""Opens the second client of `record`, `audit` and `rebuild`, which makes their calls for single accounts."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from redislock._tools.cli._table import progress_bar

if TYPE_CHECKING:
    from redislock._tools.relay.in_flight import InFlight


@contextlib.contextmanager
def open_calls(url: str | None, prefix: str | None, timeout: float, **options: Any) -> Iterator[InFlight]:
    """Show a progress bar, and keep calls in flight. `open_client` must have checked these arguments."""
    from redislock._tools.relay.in_flight import InFlight
    from redislock.asyncio import Client

    with (
        progress_bar() as show_progress,
        InFlight(Client(url, prefix=prefix, timeout=timeout, **options), show_progress) as calls,
    ):
        yield calls
