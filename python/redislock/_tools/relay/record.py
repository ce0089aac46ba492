"""The steps of `redislock record`, which gives existing accounts and stocks a row in the table of changes.

Each row is written by `src/accounts/scripts/record_balance.lua`. It changes no key of the account, so
payments can continue.
"""

from __future__ import annotations

import functools
import math
import time
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Final, Literal

import redislock
from redislock._tools.relay.record_memo import record_memo
from redislock._tools.relay.stream import Stream
from redislock._tools.relay.totals import Name

if TYPE_CHECKING:
    from redislock._tools.relay.in_flight import InFlight

MAX_ENTRIES: Final = 10_000
"""With more entries in the stream, the recording pauses. The rest of the `backlog` is left for payments."""

RETRY_TIME: Final = 30.0
"""Seconds for which accounts with reservations are tried again."""

_LOOK_INTERVAL: Final = 200  # entries between two looks at the length of the stream
_CLUSTER_LOOK_INTERVAL: Final = 1000  # a look takes a command for each slot
_PAUSE: Final = 0.2  # seconds

type Problem = Literal["reserved", "unreadable", "invalid_name", "missing"]
type Outcome = Problem | Literal["recorded", "ended"]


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
        self._memo = record_memo(client)
        self._deadline = math.inf  # only the retries have one
        self._entries_until_look = 0  # attempts that write nothing need no look at the stream

    def run(self, skus: Iterable[str]) -> dict[Name, Outcome]:
        """Return what has become of each account and stock. Raise `redislock.Error` if the server fails."""
        self._stream.check_scheme()
        self._calls.show_progress("finding the accounts", 0, 0)
        accounts = {Name("account", account) for account in self._client.accounts()}
        names = sorted(accounts | {Name("stock", sku) for sku in skus})
        outcomes = self._record_all(names)
        self._deadline = time.monotonic() + RETRY_TIME
        while (names := [name for name in names if outcomes[name] == "reserved"]) and self._has_time():
            time.sleep(_PAUSE)
            outcomes |= self._record_all(names, is_retry=True)
        return outcomes

    def _record_all(self, names: Sequence[Name], *, is_retry: bool = False) -> dict[Name, Outcome]:
        """A first attempt always writes a row, for the expiry. A retry writes one only with the total."""
        record = functools.partial(self._record, needs_total=is_retry)
        outcomes: dict[Name, Outcome] = {}
        for batch in self._calls.batches("waiting for reservations" if is_retry else "recording", names):
            if self._entries_until_look <= 0:
                self._wait_for_room(len(outcomes), len(names))
            if not self._has_time():
                break
            found = self._calls.together(record, batch)
            outcomes.update(zip(batch, found, strict=True))
            self._entries_until_look -= found.count("recorded") if is_retry else len(found)
        return outcomes

    def _has_time(self) -> bool:
        return time.monotonic() < self._deadline

    def _wait_for_room(self, done: int, count: int) -> None:
        while self._has_time() and (entries := sum(self._stream.lengths().of_all().values())) > MAX_ENTRIES:
            self._calls.show_progress("waiting for the relay", done, count)
            self._report_pause(entries)
            time.sleep(_PAUSE)
        self._entries_until_look = _CLUSTER_LOOK_INTERVAL if self._stream.is_on_cluster else _LOOK_INTERVAL

    async def _record(self, name: Name, *, needs_total: bool) -> Outcome:
        client, memo = self._calls.client, self._memo if name.kind == "account" else ""
        try:
            result = await client._run(
                client._accounts.record_balance(name.budget(client), memo, needs_total)
            )
        except redislock.CorruptBalanceError, redislock.WrongTypeError:
            return "unreadable"
        except redislock.Error:
            raise
        except ValueError:
            return "invalid_name"
        if result:
            return "reserved" if result.balance is None else "recorded"
        if name.kind == "stock":
            return "missing"
        return "invalid_name" if name.looks_escaped else "ended"
