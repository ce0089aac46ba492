# Generated from async_earlier_requests.py by tools/make_sync.py. Do not edit.
"""Calls about an earlier request: confirming, cancelling or extending a reservation, refunds and queries."""

from __future__ import annotations

import time
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, TypeAlias

from redislock._base.client_parts import ClientParts
from redislock._base.confirmations import Confirmation
from redislock._base.durations import to_seconds
from redislock._base.errors import ClosedError, Error, OutcomeUnknownError
from redislock._client.account_types import OpenReservation, OpenReservations
from redislock._client.budgets import names_of_request, read_result

if TYPE_CHECKING:
    from redislock import _core
    from redislock._base.acks import Acks
    from redislock._base.durations import Seconds
    from redislock._base.result import Result
    from redislock._client.budgets import AccountOrStock, Budget

    # Budget, id, amount, overrides, acks and timeout. A signal handler could raise in a class's constructor.
    ConfirmCall: TypeAlias = tuple[Any, str | int, Any, dict[str, Any], Acks | None, Seconds | None]


class EarlierRequestMethods(ClientParts):
    """The methods of a client that find or change an earlier request."""

    def confirm(
        self,
        budget: Budget | Mapping[Any, int],
        reservation_id: str | int,
        amount: int | Mapping[Any, int] | None = None,
        *,
        floor: int | None = None,
        idempotency_ttl: Seconds | None = None,
        memo: str | None = None,
        acks: Acks | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Charge all budgets of a request. What is left of the reserved money goes back to them.

        A request is charged at most once. If `amount` is more than was reserved, the balances pay the
        difference, down to their `floor`. If the reservation has expired, they pay everything. A quota
        counts the whole amount, even beyond its limit; inside a tuple, only up to its limit.

        An order, which takes from a stock, is paid completely or not at all, and never with more than was
        reserved. If a budget cannot pay what is no longer reserved, the order is cancelled for good: this and
        every later `confirm` or `reserve` return ``insufficient``. Quotas pay for it only within their
        limits.

        If the caller is cancelled or interrupted, it gets its exception at once, and the call is finished in
        the background, within `timeout` from then on. Closing the client and the end of the process wait for
        it. The logger ``redislock`` reports an error, or any status but ``ok``. To learn the result, repeat
        `confirm` with the same amount. Do not call `cancel`, which could come first.

        **A process that a signal kills does not wait**, and uvicorn ends in this way after SIGTERM. So at
        shutdown, wait for the tasks of your requests, and then close the client.

        A repetition returns the first result, even after a partial refund. Before you deliver the goods
        again, ask `outcome` what was `refunded`.

        Args:
            budget: one of the request's budgets, or the dict that was given to `reserve`.
            reservation_id: the id that was given to `reserve`.
            amount: what to charge; it can be 0, or more than was reserved. Default: the reserved amount. If
                the budgets have different units, a dict: ``{tokens: 900}``. Budgets that it does not name are
                charged what was reserved, except that the amount of a stock also applies to the buyer's
                limit.
            floor: down to which balance accounts outside tuples pay what is not reserved, e.g. -1_000 to
                record a debt for work that is done. Not for orders. A repetition may have another one.
                Default: the `floor` of `reserve`.
            idempotency_ttl: how many seconds the server stores the result. Default: that of the client, 1
                day.
            memo: a note for the history and the change stream, at most 256 bytes.
            acks: who must acknowledge the change, see `ClientOptions`. Default: the client's `acks`.
            timeout: total time of the call, in seconds.

        Returns:
            A result with status ``ok``, ``partial`` (a budget was too low; see `shortfalls`),
            ``insufficient`` (only for an order), ``refunded`` (it was confirmed earlier, and then refunded
            completely) or ``missing`` (no such reservation, it was cancelled, or none of the accounts exists
            any more).

        Raises:
            OutcomeUnknownError: the change may have been applied. Repeat the same call, but never after
                `PartlyAppliedError`.
            IdempotencyMismatchError: it was confirmed with another amount, or the id is not a reservation's.
            ValueError: `amount` does not fit the reservation, `budget` is a dict with other amounts than
                those of `reserve`, or an order got a `floor`.
        """
        overrides = {"ttl": idempotency_ttl, "floor": floor, "memo": memo}
        call, was_closed = (budget, reservation_id, amount, overrides, acks, timeout), self._waiter._closed
        try:
            return self._run_confirm(call)
        except BaseException as error:
            if not was_closed:
                self._finish_confirm(call, error)
            raise

    def _run_confirm(self, call: ConfirmCall) -> Result:
        budget, reservation_id, amount, overrides, acks, timeout = call
        operation, budgets = self._accounts.confirm(budget, reservation_id, amount, timeout, overrides)
        return read_result(self._run(operation, acks), budgets)

    def _finish_confirm(self, call: ConfirmCall, error: BaseException) -> None:
        """Repeat a call in the background if `error` has interrupted it, or if the client was closed."""
        is_closed = self._waiter._closed and type(error) in (ClosedError, OutcomeUnknownError)
        if isinstance(error, Error | TypeError | ValueError | OverflowError) and not is_closed:
            return
        budget, reservation_id, amount, overrides, acks, timeout = call
        # The caller may change its dicts.
        budget, amount = (dict(each) if isinstance(each, Mapping) else each for each in (budget, amount))

        def make_operation(time_left: float) -> _core.Operation:
            operation, _ = self._accounts.confirm(budget, reservation_id, amount, time_left, overrides)
            return operation.with_acks(acks)

        make_operation(1.0)  # checks the arguments, in case the interruption came first
        payer = list(budget) if isinstance(budget, dict) else budget
        charge = "as reserved" if amount is None else amount
        confirmation = Confirmation(
            names=names_of_request(budget, reservation_id),
            description=f"{reservation_id!r} (budget {payer!r}, amount {charge})",
            make_operation=make_operation,
            deadline=time.monotonic() + (to_seconds("timeout", timeout) or self._options.timeout),
        )
        self._confirmations.add(confirmation)
        if is_closed:
            raise OutcomeUnknownError(
                f"the client was closed, so the confirm of {confirmation.description} is finished in the "
                "background; to learn its result, repeat it with another client"
            ) from None

    def cancel(
        self,
        budget: Budget | Mapping[Any, int],
        reservation_id: str | int,
        *,
        acks: Acks | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Return the money of a reservation to all its budgets.

        `budget` is one of them, or the dict that was given to `reserve`. Another dict raises `ValueError`,
        because you cannot cancel a part; pass lower amounts to `confirm` instead.

        Durations are in seconds.

        Returns:
            A result with status ``ok`` or ``missing`` (nothing is reserved any more). The result's `state`
            says whether it was confirmed or had expired. If it was not confirmed, a later `confirm` returns
            ``missing``; for an order, a later `reserve` does so, too.

        Raises:
            OutcomeUnknownError: the change may have been applied. Repeat the same call, but never after
                `PartlyAppliedError`.
        """
        operation, budgets = self._accounts.cancel(budget, reservation_id, "", timeout)
        return read_result(self._run(operation, acks), budgets)

    def extend(
        self,
        budget: Budget | Mapping[Any, int],
        reservation_id: str | int,
        hold: Seconds,
        *,
        acks: Acks | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Let a reservation last for at least `hold` seconds from now.

        Returns:
            A result with status ``ok`` or ``missing`` (the reservation is not open).

        Raises:
            OutcomeUnknownError: the change may have been applied. Repeat the same call, but never after
                `PartlyAppliedError`.
        """
        operation, budgets = self._accounts.extend(budget, reservation_id, hold, timeout)
        return read_result(self._run(operation, acks), budgets)

    def refund(
        self,
        budget: Budget | Mapping[Any, int],
        id: str | int,  # noqa: A002
        amount: int | Mapping[Any, int] | None = None,
        *,
        idempotency_key: str | int | None = None,
        floor: int | None = None,
        idempotency_ttl: Seconds | None = None,
        memo: str | None = None,
        acks: Acks | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Give back what a request has charged, or reverse a deposit or a transfer, in one step.

            client.refund(tickets, order_id, {caps: 1, "ann": 500}, idempotency_key="return-1")
            client.refund(tickets, order_id)  # the rest

        No budget gets more than it has paid, and a repetition returns the first result. This works as long as
        the server stores the charge: for its `idempotency_ttl`. After a complete refund, a repetition of the
        charge changes nothing, and returns ``refunded``; a new refund returns ``insufficient``. All refunds
        of a charge without `idempotency_key` count as one, so code that returns a card payment needs a key.

        In a tuple, the last member that has paid is refunded first. A quota gets nothing if its period is
        over, and its usage never falls below 0. An account or stock that has expired or was deleted is not
        created again. All of this counts as refunded.

        If the request has added to accounts, like a deposit or a transfer, they pay it back from their
        balances. Such a refund changes all budgets or none, and its refusal is not stored. Their open
        reservations can still be confirmed, so cancel them after a chargeback.

        Args:
            budget: one of the charge's budgets, or the dict that was given to `reserve` or `move`.
            id: the idempotency key of the charge, or the id of its reservation or order.
            amount: a number for each budget, if all have paid the same, and at most one is a stock. Or a
                dict: budgets that it does not name get nothing, except that the amount of a stock also
                applies to the buyer's limit.
                If the request has added to an account: only a number, if all budgets have changed by the same
                size. Default: all that is left.
            idempotency_key: names this refund among those of the charge. It is needed with `amount`. A charge
                can have 100 keys, which are forgotten together with it.
            floor: lowest balance that may be left in accounts that pay back. Default: the client's `floor`.
            idempotency_ttl: how many seconds the server stores the charge from now on, at least. Default and
                minimum: that of the client.
            memo: a note for the history and the change stream, at most 256 bytes.
            acks: who must acknowledge the change, see `ClientOptions`. Default: the client's `acks`.
            timeout: total time of the call, in seconds.

        Returns:
            A result with status ``ok``, ``partial`` (an account or stock no longer exists; see `shortfalls`),
            ``insufficient`` (less than `amount` is left, nothing is left, or an account cannot pay back),
            ``overflow`` or ``missing`` (no such charge, and `state` says whether it is a reservation that was
            not confirmed; or for a deposit or transfer, `refused_by` no longer exists).

        Raises:
            OutcomeUnknownError: the change may have been applied. Repeat the same call, but never after
                `PartlyAppliedError`.
            IdempotencyMismatchError: a deposit or rule has added to a stock, or the key was used for a refund
                with another amount.
            ValueError: `amount` does not fit the charge, or the charge has 100 keys.
        """
        overrides = {"ttl": idempotency_ttl, "floor": floor, "memo": memo}
        operation, budgets = self._accounts.refund(budget, id, amount, idempotency_key, timeout, overrides)
        return read_result(self._run(operation, acks), budgets)

    def outcome(
        self,
        budget: Budget | Mapping[Any, int],
        id: str | int,  # noqa: A002
        *,
        timeout: Seconds | None = None,
    ) -> Result | None:
        """Return the present state of any request, or None if it is not known. Changes nothing.

            found = client.outcome("acme", "req-81")
            found.state, found.amounts, found.expires_in  # "reserved", {"acme": 5000}, 117.3

        The server stores a request for `idempotency_ttl` after its last change, and a reservation always
        until it expires. It stores no refusals of orders and of `reserve`.

        Args:
            budget: one of the request's budgets.
            id: its idempotency key, or the id of its reservation or order.
            timeout: total time of the call, in seconds.

        Returns:
            A result with the status of the request, and with `state`, `paid`, `refunded` and `expires_in`. It
            is false for a reservation that has expired or was cancelled, and after a complete refund. Its
            balances are those after the request, not the present ones.
        """
        operation, budgets = self._accounts.outcome(budget, id, timeout)
        found = read_result(self._run(operation), budgets)
        return found if found.replayed else None

    def reservations(self, user: AccountOrStock, *, timeout: Seconds | None = None) -> OpenReservations:
        """Return the open reservations of an account or a stock. Their `total` is not part of the balance.

        They are read in pages of 1,000, so the result is no snapshot. A reservation that stays open during
        the call appears exactly once. One that begins or ends meanwhile may be missing. `expires_in` counts
        from the first page. `timeout` is in seconds, for all pages together.
        """
        found = self._run(self._accounts.reservations(user, timeout))
        return OpenReservations(OpenReservation(*each) for each in found)
