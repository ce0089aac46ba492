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
    count once, or if several limits apply, pass the quota to `Client.reserve` or `Client.move`.

    The server's clock decides which period a call belongs to. A call whose reply was lost is sent again, and
    counts once. `OutcomeUnknownError` means that it may have been counted.

    In every method, `timeout` is the total time of one request. A second request is sent only if a new period
    has begun, or if the clock of this machine is wrong.

    Example:
        >>> quota = client.quota("tokens:acme", 1_000_000, per="month", tz="Europe/Berlin")
        >>> if call := quota.acquire(5_000):  # the estimated price
        ...     answer = model(prompt)
        ...     quota.adjust(call, answer.usage.total_tokens - 5_000)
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
        return self._count(cost, "use", timeout)

    def peek(self, cost: int = 1, *, timeout: Seconds | None = None) -> QuotaResult:
        """Return what `acquire` would return now, without counting a call."""
        return self._count(cost, "peek", timeout)

    def adjust(
        self,
        call: QuotaResult | str | int,
        change: int,
        *,
        idempotency_key: str | None = None,
        idempotency_ttl: Seconds | None = None,
        timeout: Seconds | None = None,
    ) -> bool:
        """Correct the usage after a call, for example for a refund.

        Args:
            call: the id of a request that was charged (`Client.confirm`), the idempotency key of a
                `Client.move`, or the result of `acquire`. If a reservation and a `move` have the same name,
                the reservation counts. The change counts for the same period; if that is over, nothing
                happens.
            change: the difference from what was counted, not the final price. It is negative if less was
                used. It is counted even if the usage then exceeds the limit.
            idempotency_key: a unique name for this change. A second call with the same key changes nothing.
            idempotency_ttl: how long the server recognizes this key. Default: that of the client.
            timeout: total time of the request.

        Returns:
            False if nothing was changed, because the period of the call is over.

        Raises:
            LookupError: nothing was charged for this id, or its result is no longer stored.
        """
        if isinstance(call, QuotaResult):
            period: tuple[int, int] = self._period_of(call)
        else:
            found = self._run(self._accounts.charged_period(self, call, timeout))
            if found is None:
                raise LookupError(
                    f"{self._name!r} knows no request {call!r} that was charged; results are stored for "
                    "idempotency_ttl"
                )
            period = found
        quota = self._at(period)
        reply = self._run(
            self._accounts.quota(quota, change, "adjust", idempotency_key, idempotency_ttl, timeout)
        )
        if reply.status == "overflow":
            raise OverflowError("change would raise the usage above 2^53-1; nothing was changed")
        return not reply.has_other_period

    def reset(self, *, timeout: Seconds | None = None) -> None:
        """Set the usage in this period to 0, and end what is reserved.

        Other budgets of the same requests stay reserved. Do not `adjust` earlier calls afterwards: a negative
        change would reduce the usage of later ones.
        """
        self._count(1, "peek", timeout)  # finds the current period
        self._run(self._accounts.reset_quota(self, timeout))

    def _count(self, cost: int, action: str, timeout: Seconds | None) -> QuotaResult:
        for _ in range(ATTEMPTS):
            operation = self._accounts.quota(self, cost, action, None, None, timeout)
            result = self._to_result(self._run(operation))
            if result is not None:
                return result
        raise ServerError("the server's clock keeps changing to another period; nothing was counted")
