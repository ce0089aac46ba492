"""The asyncio client.

Each method creates an operation of the native core and waits for its result.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from redislock._base.errors import Error
from redislock._base.loop_waiter import AsyncWaiter
from redislock._base.options import list_options
from redislock._client.async_quota import Quota
from redislock._client.async_requests import RequestMethods
from redislock._client.async_rules import RuleMethods
from redislock._client.async_stock import Stock
from redislock._client.base import BaseClient
from redislock._coordination.async_factories import CoordinationFactory
from redislock._locks.async_factories import LockFactory
from redislock._locks.clients import register

if TYPE_CHECKING:
    from datetime import date
    from typing import Self

    from typing_extensions import Unpack

    from redislock._base.durations import Seconds
    from redislock._base.options import ClientOptions
    from redislock._client.quota_base import Per

    # blocking only: from redislock._base.waiters import WaiterKind
    from redislock._core import Health

_CLOSE_TIMEOUT = 1.0  # seconds to wait until the client's locks are released


class Client(RequestMethods, RuleMethods, CoordinationFactory, LockFactory, BaseClient):
    """Changes balances, sells stock and creates locks on Redis, from asyncio or uvloop.

    One client works in several event loops, one after the other or each in a thread of its own. Each loop has
    its own connections, opened at the first call there. Call its methods only in a loop's own thread.

    A cancelled call ends immediately. If its request was already sent, the change may still be applied.

    In every method, `timeout` is the total time of the call, including retries and reconnects. Default: the
    `timeout` of the client. `acks` is the number of replicas that must acknowledge the change. Default: the
    `acks` of the client. If fewer acknowledge it, the call raises `NotReplicatedError`.

    All durations are in seconds, or a `timedelta`. After `OutcomeUnknownError`, a change may have been
    applied; that class says when you may repeat the call.

    Where a method takes an account as `user`, it also accepts a `Stock`.

    Invalid arguments raise `ValueError`, `TypeError` or `OverflowError` before anything is sent. All other
    errors are subclasses of `redislock.Error`.

    Args:
        url: the server's address: ``redis://host:6379/0``, ``rediss://`` for TLS, ``unix:///path``,
            ``redis+cluster://host:6379,host:6380``, ``redis+sentinel://host:26379,host:26380/service`` or
            ``memory://``. Default: the environment variable ``REDISLOCK_URL``, ``REDIS_CONN`` or
            ``REDIS_URL``, else ``redis://localhost:6379``.
        options: timeouts, credentials, TLS, key names and defaults of the strategies; see `ClientOptions`.

    Example:
        >>> async with redislock.asyncio.Client("redis://localhost") as client:
        ...     await client.init("alice", 100)
        ...     result = await client.withdraw("alice", 30)
        ...     print(result.status, result.balance)
        ok 70
    """

    @list_options
    def __init__(
        self,
        url: str | None = None,
        # blocking only: *, waiter: WaiterKind | None = None,
        **options: Unpack[ClientOptions],
    ) -> None:
        super().__init__(url, **options)
        self._set_waiter(AsyncWaiter(self._options))  # asyncio only
        # blocking only: self._set_waiter(BlockingWaiter(self._options, waiter))

    def stock(self, sku: str | int) -> Stock:
        """Return the stock of an item, which is independent of an account with its name. Nothing is sent."""
        return Stock(self, sku)

    def quota(
        self,
        name: str | int,
        limit: int,
        per: Per = "month",
        *,
        start: date | None = None,
        tz: str = "UTC",
        create: bool = True,
    ) -> Quota:
        """Return a limit per period, shared by all clients that use this name. Nothing is sent.

        Args:
            name: the name of the quota. An account with the same name is independent of it.
            limit: how much may be used in each period: calls, tokens, bytes, ... From 0 to 10^15-1.
            per: the period: "minute", "hour", "day", "week", "month" or "year". Or None, which never ends. Or
                a timedelta in whole seconds, up to 10 years: such periods are counted from midnight of
                `start` in `tz`, or from 1970 in UTC, and ignore daylight saving time.
            start: the first day of any period. From January 31st, the next months begin on February 28th and
                March 31st. Default: weeks begin on Monday, months on the 1st, and years on January 1st.
            tz: the time zone in which the days begin, such as "Europe/Berlin".
            create: whether each period begins at 0 by itself, also after Redis has lost its data. If false,
                requests are ``missing`` until `Quota.load` has created the present period. Such a quota
                cannot be in a tuple.
        """
        return Quota(self, name, limit, per, start=start, tz=tz, create=create)

    async def health(self, *, timeout: Seconds | None = None) -> Health:
        """Return facts about the server, such as its version. If it cannot be reached, the result says so."""
        return await self._run(self._accounts.health(timeout))

    async def aclose(self) -> None:
        """Release all locks and close all connections. Calls in progress and later calls raise an error.

        The locks count as lost first, so that loops that check `lost` end. The call waits at most one second
        for the server. It does not release locks of a `with` block that still runs, which are renewed until
        the block ends, nor locks with `auto_renew=False`.

        It also waits for each `confirm` whose caller was cancelled or interrupted, within its `timeout`.
        """
        try:
            factories = {self._locks, self._locks_without_prefix}
            for release in [each.close(_CLOSE_TIMEOUT / len(factories)) for each in factories]:
                if release is not None:
                    with contextlib.suppress(Error):
                        await self._run(release)  # asyncio only
                        # blocking only: self._waiter.run_anywhere(release)
            await self._waiter.cancel_tasks()  # asyncio only
        finally:
            self._waiter.close()
        await self._confirmations.aclose()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *error: object) -> None:
        await self.aclose()


register("asyncio", Client)
