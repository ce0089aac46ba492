# Generated from async_quota.py by tools/make_sync.py. Do not edit.
"""Quotas: limits per calendar period, which all clients of a server share.

Created by `redislock.Client.quota`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from redislock._base.errors import ServerError
from redislock._coordination.quota_base import BaseQuota, QuotaResult

if TYPE_CHECKING:
    from redislock._base.durations import Seconds

ATTEMPTS = 5  # more than one or two are needed only if the server's clock keeps changing


class Quota(BaseQuota):
    """Allow a usage of at most `limit` in each calendar period, for all clients that use this name.

    You can change `limit` at any time. Usage so far still counts. Quotas with different `per` are counted
    separately. Two quota objects are equal if their `name` and `per` are equal, so quotas with different
    `start` need different names.

    `acquire` is for prices that are known. If the price is known only at the end, if a repeated call must
    count once, if it may be refunded, or if several limits apply, pass the quota to `Client.reserve` or
    `Client.move`.

    The server's clock decides which period a call belongs to. A call whose reply was lost is sent again, and
    counts once. `OutcomeUnknownError` means that it may have been counted.

    In every method, `timeout` is the total time of one request. A second request is sent only if a new period
    has begun, or if the clock of this machine is wrong.

    Example:
        >>> quota = client.quota("tokens:acme", 1_000_000, per="month", tz="Europe/Berlin")
        >>> with client.reserve(quota, 5_000, request_id) as reservation:  # an estimate
        ...     answer = model(prompt)
        ...     reservation.confirm(answer.usage.total_tokens)
    """

    def acquire(self, cost: int = 1, *, timeout: Seconds | None = None) -> QuotaResult:
        """Count a call if enough is left in this period.

        Args:
            cost: how much the call uses.
            timeout: total time of the request.

        Returns:
            A result that is true if the call is allowed. Otherwise nothing was counted, and `reset_at` says
            when the next period begins.
        """
        return self._count(cost, timeout, only_peeks=False)

    def peek(self, cost: int = 1, *, timeout: Seconds | None = None) -> QuotaResult:
        """Return what `acquire` would return now, without counting a call."""
        return self._count(cost, timeout, only_peeks=True)

    def reset(self, *, timeout: Seconds | None = None) -> None:
        """Set the usage in this period to 0, and end what is reserved.

        Other budgets of the same requests stay reserved. A later refund of an earlier
        call reduces the usage of later ones.
        """
        self.peek(timeout=timeout)  # finds the current period
        self._run(self._accounts.reset_quota(self, timeout))

    def _count(self, cost: int, timeout: Seconds | None, *, only_peeks: bool) -> QuotaResult:
        for _ in range(ATTEMPTS):
            source = self._source  # other callers can replace it with that of the next period
            operation = self._accounts.quota(self, cost, only_peeks, timeout)
            if source != self._source:  # the operation may have either period
                continue
            result = self._to_result(self._run(operation), source.end)
            if result is not None:
                return result
        raise ServerError("the server's clock keeps changing to another period; nothing was counted")
