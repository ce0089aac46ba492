"""The steps of `redislock record`, which gives existing accounts and stocks a row in the table of changes.

Each row is written by `src/accounts/scripts/record_balance.lua`. It changes no key of the account, so
payments can continue.
"""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Final, Literal, TypeAlias

import redislock
from redislock._relay.stream import Stream
from redislock._relay.totals import Name

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from redislock._relay.in_flight import InFlight

MAX_ENTRIES: Final = 10_000
"""With more entries in the stream, the recording pauses. The rest of the `backlog` is left for payments."""

_CLUSTER_BATCHES: Final = 5  # between two looks at the stream, which take a command for each slot
_PAUSE: Final = 0.2  # seconds

Problem: TypeAlias = Literal["reserved", "unreadable", "invalid_name", "missing"]
Outcome: TypeAlias = Problem | Literal["recorded", "ended"]


class Recording:
    """Records all accounts, and some stocks.

    Args:
        client: lists the accounts.
        calls: writes the entries. Its client must have the change stream.
        report_pause: is called with the number of entries, again and again while the recording pauses.
    """

    def __init__(
        self, client: redislock.Client, calls: InFlight, report_pause: Callable[[int], None]
    ) -> None:
        self._client = client
        self._calls = calls
        self._stream = Stream(client)
        self._report_pause = report_pause

    def run(self, skus: Iterable[str]) -> dict[Name, Outcome]:
        """Return what has become of each account and stock. Raise `redislock.Error` if the server fails."""
        self._stream.check_scheme()
        self._calls.show_progress("finding the accounts", 0, 0)
        accounts = {Name("account", account) for account in self._client.accounts()}
        names = sorted(accounts | {Name("stock", sku) for sku in skus})
        interval = _CLUSTER_BATCHES if self._stream.is_on_cluster else 1
        outcomes: dict[Name, Outcome] = {}
        for number, batch in enumerate(self._calls.batches("recording", names)):
            if number % interval == 0:
                self._wait_for_room(len(outcomes), len(names))
            outcomes.update(zip(batch, self._calls.together(self._record, batch), strict=True))
        return outcomes

    def _wait_for_room(self, done: int, count: int) -> None:
        while (entries := sum(self._stream.lengths().of_all().values())) > MAX_ENTRIES:
            self._calls.show_progress("waiting for the relay", done, count)
            self._report_pause(entries)
            time.sleep(_PAUSE)

    async def _record(self, name: Name) -> Outcome:
        client = self._calls.client
        try:
            result = await client._run(client._accounts.record_balance(name.budget(client)))
        except (redislock.CorruptBalanceError, redislock.WrongTypeError):
            return "unreadable"
        except redislock.Error:
            raise
        except ValueError:
            return "invalid_name"
        if result:
            return "reserved" if result.balance is None else "recorded"
        if name.kind == "stock":
            return "missing"
        # The list of accounts escapes bytes that are not UTF-8, so such a name leads to another key.
        return "invalid_name" if "\\x" in name.account else "ended"
