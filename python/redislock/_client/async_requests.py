"""Requests that can have several budgets: reservations, moves and transfers."""

from __future__ import annotations

import functools
import os
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, overload

from redislock._base.durations import DEFAULT_HOLD
from redislock._base.errors import ServerError
from redislock._base.result import Result, transfer_changes
from redislock._client.async_accounts import AccountMethods
from redislock._client.async_earlier_requests import EarlierRequestMethods
from redislock._client.async_reservation import Reservation, run_reserve
from redislock._client.budgets import check_payers, read_result, update_quotas
from redislock._client.reservation_call import ReservationCall  # asyncio only

if TYPE_CHECKING:
    from collections.abc import Callable

    from redislock import _core
    from redislock._base.acks import Acks
    from redislock._base.durations import Seconds
    from redislock._client.budgets import Budget

_ATTEMPTS = 5  # to find the periods of quotas


class RequestMethods(AccountMethods, EarlierRequestMethods):
    """Adds requests with several budgets to the methods of its bases. A `Stock` uses all of them."""

    @overload
    def reserve(
        self,
        budget: Mapping[Any, int],
        reservation_id: str | int,
        /,
        *,
        hold: Seconds = DEFAULT_HOLD,
        floor: int | None = None,
        idempotency_ttl: Seconds | None = None,
        memo: str | None = None,
        acks: Acks | None = None,
        timeout: Seconds | None = None,
    ) -> ReservationCall[Reservation]: ...
    @overload
    def reserve(
        self,
        budget: Budget,
        amount: int,
        reservation_id: str | int,
        *,
        hold: Seconds = DEFAULT_HOLD,
        floor: int | None = None,
        idempotency_ttl: Seconds | None = None,
        memo: str | None = None,
        acks: Acks | None = None,
        timeout: Seconds | None = None,
    ) -> ReservationCall[Reservation]: ...
    def reserve(
        self,
        budget: Any,
        amount: Any,
        reservation_id: Any = None,
        *,
        hold: Seconds = DEFAULT_HOLD,
        floor: int | None = None,
        idempotency_ttl: Seconds | None = None,
        memo: str | None = None,
        acks: Acks | None = None,
        timeout: Seconds | None = None,
    ) -> ReservationCall[Reservation]:
        """Reserve money whose final amount is known later. Until then, nobody else can spend it.

            async with client.reserve("acme", 5_000, "req-81", hold=120) as reservation:
                answer = await model(prompt)
                await reservation.confirm(answer.usage.total_tokens)

        The block runs only if this call has reserved the money, so not for a repeated id. If it ends without
        `confirm`, the money returns.

        A request can reserve in several budgets, in all or in none: ``client.reserve({"key:k1": 5_000,
        "team:ml": 5_000}, "req-81")``. A budget is an account, a stock, a quota, or a tuple of accounts and
        quotas, which pay in this order. On a cluster, all names need a common hash tag, as in
        ``{acme}:team:ml``.

        **Python keeps only the last of equal keys in a dict.** If a customer can name an item twice, add up
        the amounts first, e.g. with `collections.Counter`. Otherwise you reserve less than you deliver.

        Args:
            budget: what pays, or a dict with an amount for each budget.
            amount: what to reserve, in whole units such as cents or tokens, at most 10^15-1. Omit it after a
                dict.
            reservation_id: names the request for each of its budgets, like an idempotency key. After a
                refusal, you can use it for any request. After a cancellation or the end of `hold`, only
                `reserve` with the same budgets can use it; for an order, only with the same amounts, and not
                after `cancel`. Otherwise a repetition returns the first result, with ``replayed=True``. All
                calls with one id are charged once together. So continue after a repetition only if it
                delivers nothing new, without `with`, and call `extend` first.
            hold: seconds after which the reservation expires and its money returns.
            floor: lowest balance that may be left, also by a `confirm` without a `floor`. The members of a
                tuple never fall below 0. Default: the client's `floor`.
            idempotency_ttl: how many seconds the server stores the result. Default: that of the client, 1
                day.
            memo: a note for the history and the change stream, at most 256 bytes.
            acks: who must acknowledge the change, see `ClientOptions`. Default: the client's `acks`.
            timeout: total time of the call, in seconds.

        Returns:
            A reservation with status ``ok``, ``insufficient``, ``missing`` (no such account, or a cancelled
            order), ``retry_later`` (see the client's `backlog`), or after a confirmation ``partial`` or
            ``refunded``. It is true if the status is ``ok``. Without `with`, also check `replayed`: then
            another call is working on this request, or has charged it (`result.state` is ``confirmed``).

        Raises:
            OutcomeUnknownError: the amount may be reserved, at most for `hold` seconds. Do not begin the
                work. Repeat the call only with the same id, and never after `PartlyAppliedError`.
            IdempotencyMismatchError: the id was used with other budgets or another amount.
            ReservationError: `with` was used, and nothing is reserved, or the id is a repetition.
            ValueError: an argument is invalid, or on a cluster, the names have no common hash tag.
        """
        if not isinstance(budget, str) and isinstance(budget, Mapping):  # the second check is slow
            if reservation_id is not None:
                raise TypeError("after a dict of budgets, pass only the reservation id")
            budget, amount, reservation_id = dict(budget), None, amount  # the caller may change its dict
        overrides = {"ttl": idempotency_ttl, "floor": floor, "memo": memo}
        return self._reserve(budget, amount, reservation_id, overrides, hold=hold, acks=acks, timeout=timeout)

    def _reserve(
        self,
        budget: Any,
        amount: int | None,
        reservation_id: str | int,
        overrides: dict[str, Any],
        *,
        hold: Seconds,
        acks: Acks | None,
        timeout: Seconds | None,
    ) -> ReservationCall[Reservation]:
        token = os.urandom(8).hex()
        core = self._accounts
        make = functools.partial(
            core.reserve, budget, amount, reservation_id, hold, token, timeout, overrides
        )
        operation = make()  # checks the arguments
        check_payers(list(budget) if isinstance(budget, dict) else [budget])

        def undo(timeout: float | None = None) -> _core.Operation:
            return core.cancel(budget, reservation_id, token, timeout)[0]

        def finish(result: Result) -> Reservation:
            return Reservation(self, budget, reservation_id, result, undo=undo, acks=acks)

        call = functools.partial(self._run_request, make, acks, operation)
        reserved = run_reserve(self, call, undo, finish)  # asyncio only
        return ReservationCall(reserved)  # asyncio only
        # blocking only: return run_reserve(self, call, undo, finish)

    async def _run_request(
        self,
        make: Callable[[], tuple[_core.Operation, list[Any]]],
        acks: Acks | None = None,
        first: tuple[_core.Operation, list[Any]] | None = None,
    ) -> Result:
        """Run a request. If a quota has another period now, repeat it with this period."""
        for attempt in range(_ATTEMPTS):
            operation, budgets = first or make()
            reply = await self._run(operation.continuing() if attempt else operation, acks)
            if not reply.has_other_period:
                return read_result(reply, budgets)
            update_quotas(budgets, reply.server_ms)
            first = None
        raise ServerError("the server's clock keeps changing to another period; nothing was changed")

    async def move(
        self,
        changes: Mapping[Any, int],
        *,
        idempotency_key: str | int | None = None,
        floor: int | None = None,
        idempotency_ttl: Seconds | None = None,
        memo: str | None = None,
        acks: Acks | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Change several budgets: all or none.

            await client.move({"ann": -30, "bob": +30})
            await client.move({"user:ann": -5, "team:red": -5, monthly: -5})  # from all three, or none

        **Python keeps only the last of equal keys in a dict.** If the buyer is the seller, ``{tees: -1,
        buyer: -1000, seller: 900}`` loses the payment and creates money, and `move` cannot notice it. So
        refuse ``buyer == seller``, and add up repeated items first, e.g. with `collections.Counter`.

        Args:
            changes: the change of each budget, negative for a withdrawal; at most 100 accounts, stocks and
                quotas. Stocks, quotas and tuples can only pay; see `refund` and `Stock.add`.
            idempotency_key: a unique name for this move. A second call with the same key changes nothing and
                returns the first result, with ``replayed=True``, in whatever order the budgets are named.
            floor: lowest balance that withdrawals may leave. It does not apply inside tuples. Default: the
                client's `floor`.
            idempotency_ttl: how many seconds the server recognizes this key. Default: that of the client, 1
                day.
            memo: a note for the history and the change stream, at most 256 bytes.
            acks: who must acknowledge the change, see `ClientOptions`. Default: the client's `acks`.
            timeout: total time of the call, in seconds.

        Returns:
            A result with status ``ok``, ``insufficient``, ``overflow``, ``missing``, ``refunded`` or
            ``retry_later`` (see the client's `backlog`). `refused_by` is a budget that refused the move.

        Raises:
            OutcomeUnknownError: the change may have been applied. Repeat the call only if it had an
                `idempotency_key`, with the same one, and never after `PartlyAppliedError`.
            ValueError: no change is negative. To add money, use `deposit`.
        """
        if not isinstance(changes, Mapping):
            raise TypeError(f"changes must be a dict, not {type(changes).__name__}")
        check_payers(list(changes))
        overrides = {"ttl": idempotency_ttl, "floor": floor, "memo": memo}
        make = functools.partial(self._accounts.move, changes, idempotency_key, timeout, overrides)
        return await self._run_request(make, acks)

    async def transfer(
        self,
        source: str | int,
        target: str | int,
        amount: int,
        *,
        idempotency_key: str | int | None = None,
        idempotency_ttl: Seconds | None = None,
        memo: str | None = None,
        acks: Acks | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Move an amount from one account to another. The same as `move` with two changes.

        Durations are in seconds.

        Raises:
            OutcomeUnknownError: the change may have been applied. Repeat the call only if it had an
                `idempotency_key`, with the same one, and never after `PartlyAppliedError`.
        """
        changes = transfer_changes(source, target, amount)
        return await self.move(
            changes,
            idempotency_key=idempotency_key,
            idempotency_ttl=idempotency_ttl,
            memo=memo,
            acks=acks,
            timeout=timeout,
        )
