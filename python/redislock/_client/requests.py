# Generated from async_requests.py by tools/make_sync.py. Do not edit.
"""The requests with reservations or several budgets, and the calls about an earlier request."""

import functools
import os
from collections.abc import Callable, Mapping
from datetime import date
from typing import Any, overload

from redislock import _core
from redislock._base.client_parts import ClientParts
from redislock._base.confirmations import Confirmation
from redislock._base.durations import DEFAULT_HOLD, Seconds, deadline_of, seconds_until
from redislock._base.errors import ARGUMENT_ERRORS, ClosedError, Error, OutcomeUnknownError, ServerError
from redislock._base.result import Result, transfer_changes
from redislock._base.text import Id
from redislock._client.account_types import OpenReservation, OpenReservations
from redislock._client.budgets import (
    AccountOrStock,
    Budget,
    check_payers,
    names_of_request,
    read_result,
    update_quotas,
)
from redislock._client.quota import Quota
from redislock._client.quota_base import Per
from redislock._client.reservation import Reservation, run_reserve
from redislock._client.stock import Stock

# Budget, id, amount, overrides, acks and timeout. A signal handler could raise in a class's constructor.
type ConfirmCall = tuple[Any, Id, Any, dict[str, Any], int | None, Seconds | None]

_ATTEMPTS = 5  # to find the periods of quotas
_OMITTED = ...  # the default of an argument for which None is a mistake


class Requests(ClientParts):
    """The methods of a client that reserve, move and refund, and that create stocks and quotas.

    Only `Client` inherits them, so they pass `self` where a `Client` is expected.
    """

    # ---- Requests that can have several budgets

    @overload
    def reserve(
        self,
        budget: Mapping[Any, int],
        request_id: Id,
        *,
        hold: Seconds = DEFAULT_HOLD,
        floor: int | None = None,
        idempotency_ttl: Seconds | None = None,
        memo: str | None = None,
        acks: int | None = None,
        timeout: Seconds | None = None,
    ) -> Reservation: ...
    @overload
    def reserve(
        self,
        budget: Budget,
        amount: int,
        request_id: Id,
        *,
        hold: Seconds = DEFAULT_HOLD,
        floor: int | None = None,
        idempotency_ttl: Seconds | None = None,
        memo: str | None = None,
        acks: int | None = None,
        timeout: Seconds | None = None,
    ) -> Reservation: ...
    def reserve(  # type: ignore[misc]  # after a dict, the second argument is the id
        self,
        budget: Any,
        amount: Any = _OMITTED,
        request_id: Any = _OMITTED,
        *,
        hold: Seconds = DEFAULT_HOLD,
        floor: int | None = None,
        idempotency_ttl: Seconds | None = None,
        memo: str | None = None,
        acks: int | None = None,
        timeout: Seconds | None = None,
    ) -> Reservation:
        """Reserve money whose final amount is known later. Until then, nobody else can spend it.

            with client.reserve("acme", 5_000, "req-81", hold=120) as reservation:
                answer = model(prompt)
                reservation.confirm(answer.usage.total_tokens)

        The block runs only if this call has reserved the money, so not for a repeated id. If it ends without
        `confirm`, the money returns. **Never call a bank or charge a card in the block:** an exception
        cancels the reservation, even if only the bank's reply was lost. docs/how-to/payments.md has a recipe
        for payouts, and docs/how-to/shop.md for card payments.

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
            request_id: names the request for each of its budgets, like an idempotency key. After a
                refusal, you can use it for any request. After a cancellation or the end of `hold`, only
                `reserve` with the same budgets can use it; for an order, only with the same amounts, and not
                after `cancel`. Otherwise a repetition returns the first result, with ``replayed=True``. The
                customer pays only once for an id. So after a repetition, deliver nothing new. To finish the
                first request, use no `with` block, and call `extend` before you continue its work.
            hold: seconds after which the reservation expires and its money returns.
            floor: lowest balance that may be left, also by a `confirm` without a `floor`. The members of a
                tuple never fall below 0. Default: the client's `floor`.
            idempotency_ttl: how many seconds the server stores the result. Default: that of the client, 1
                day.
            memo: a note for the history and the change stream, at most 256 bytes.
            acks, timeout: see `Client`.

        Returns:
            A reservation with status ``ok``, ``insufficient``, ``missing`` (no such account, or a cancelled
            order), ``retry_later`` (see the client's `backlog`), or after a confirmation ``partial`` or
            ``refunded``. It is true if the status is ``ok``. Without `with`, also check `replayed`: then
            another call is working on this request, or has charged it (`result.state` is ``confirmed``).

        Raises:
            OutcomeUnknownError: the amount may be reserved, at most for `hold` seconds. Do not begin the
                work. Repeat the call only with the same id.
            IdempotencyMismatchError: the id was used with other budgets or another amount.
            ReservationError: `with` was used, and nothing is reserved, or the id is a repetition.
            ValueError: an argument is invalid, or on a cluster, the names have no common hash tag.
        """
        has_amount, has_id = amount is not _OMITTED, request_id is not _OMITTED
        if not isinstance(budget, str) and isinstance(budget, (dict, Mapping)):  # `Mapping` is slow
            if has_amount and has_id:
                raise TypeError("after a dict of budgets, pass only the request id")
            if not has_amount and not has_id:
                raise TypeError("after a dict of budgets, pass a request_id")
            request_id = request_id if has_id else amount
            budget, amount = dict(budget), None  # the caller may change its dict
        elif not (has_amount and has_id):
            raise TypeError("after a single budget, pass an amount and a request_id")
        overrides = {"ttl": idempotency_ttl, "floor": floor, "memo": memo}
        return self._reserve(budget, amount, request_id, overrides, hold=hold, acks=acks, timeout=timeout)

    def _reserve(
        self,
        budget: Any,
        amount: int | None,
        request_id: Id,
        overrides: dict[str, Any],
        *,
        hold: Seconds,
        acks: int | None,
        timeout: Seconds | None,
    ) -> Reservation:
        token = os.urandom(8).hex()
        core = self._accounts

        def make(timeout: Seconds | None) -> tuple[_core.Operation, list[Any]]:
            return core.reserve(budget, amount, request_id, hold, token, timeout, overrides)

        first = make(timeout)  # checks the arguments
        check_payers(budget if isinstance(budget, dict) else [budget])

        def undo(timeout: float | None = None) -> _core.Operation:
            return core.cancel(budget, request_id, token, timeout)[0]

        def finish(result: Result) -> Reservation:
            return Reservation(self, budget, request_id, result, token=token, undo=undo, acks=acks)  # type: ignore[arg-type]

        call = functools.partial(self._run_request, first, make, acks, timeout)
        return run_reserve(self, call, undo, finish)  # type: ignore[arg-type]

    def _run_request(
        self,
        first: tuple[_core.Operation, list[Any]],
        make: Callable[[float], tuple[_core.Operation, list[Any]]],
        acks: int | None,
        timeout: Seconds | None,
    ) -> Result:
        """Run a request. If a quota has another period now, `make` it again with the time that is left."""
        deadline = deadline_of(timeout, self._options.timeout)
        for attempt in range(_ATTEMPTS):
            operation, budgets = make(seconds_until(deadline)) if attempt else first
            reply = self._run(operation.continuing() if attempt else operation, acks)
            if not reply.has_other_period:
                return read_result(reply, budgets)
            update_quotas(budgets, reply.server_ms)
        raise ServerError("the server's clock keeps changing to another period; nothing was changed")

    def move(
        self,
        changes: Mapping[Any, int],
        *,
        exchange: bool = False,
        idempotency_key: Id | None = None,
        floor: int | None = None,
        idempotency_ttl: Seconds | None = None,
        memo: str | None = None,
        acks: int | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Change several budgets: all or none.

            client.move({"ann": -30, "bob": +30})
            client.move({"user:ann": -5, "team:red": -5, monthly: -5})  # from all three, or none

        If an account receives, the changes of accounts and tuples must sum to zero. Stocks, and quotas
        outside tuples, do not count.

        **Name the payer first**, and use `transfer` for two parties. Python keeps only the last of equal keys
        in a dict: if buyer and seller are the same, ``{buyer: -30, seller: 30}`` raises an error, but
        ``{seller: 30, buyer: -30}`` charges the buyer. With ``exchange=True``, refuse equal names yourself.
        Add up repeated items first, e.g. with `collections.Counter`.

        Args:
            changes: the change of each budget, negative for a withdrawal; at most 100 accounts, stocks and
                quotas. Stocks, quotas and tuples can only pay; see `refund` and `Stock.add`.
            exchange: allow any sum, because the budgets count different units, such as gold and gems.
                Default: False.
            idempotency_key: a unique name for this move. A second call with the same key changes nothing and
                returns the first result, with ``replayed=True``, in whatever order the budgets are named.
                Unless the move takes from a stock, the refusals ``insufficient`` and ``overflow`` are stored,
                too: the key returns them even after the balances have changed.
            floor: lowest balance that withdrawals may leave. It does not apply inside tuples. Default: the
                client's `floor`.
            idempotency_ttl: how many seconds the server recognizes this key. Default: that of the client, 1
                day. Passing it without a key raises `ValueError`.
            memo: a note for the history and the change stream, at most 256 bytes.
            acks, timeout: see `Client`.

        Returns:
            A result with status ``ok``, ``insufficient``, ``overflow``, ``missing``, ``refunded`` or
            ``retry_later`` (see the client's `backlog`). `refused_by` is a budget that refused the move.

        Raises:
            OutcomeUnknownError: the change may have been applied. Repeat the call only if it had an
                `idempotency_key`, with the same one.
            ValueError: no change is negative, or an account receives and the sum is not zero. To add money,
                use `deposit`.
        """
        if not isinstance(changes, (dict, Mapping)):  # `Mapping` is slow
            raise TypeError(f"changes must be a dict, not {type(changes).__name__}")
        check_payers(changes)
        overrides = {"ttl": idempotency_ttl, "floor": floor, "memo": memo}

        def make(timeout: Seconds | None) -> tuple[_core.Operation, list[Any]]:
            return self._accounts.move(changes, exchange, idempotency_key, timeout, overrides)

        return self._run_request(make(timeout), make, acks, timeout)

    def transfer(
        self,
        source: Id,
        target: Id,
        amount: int,
        *,
        idempotency_key: Id | None = None,
        idempotency_ttl: Seconds | None = None,
        memo: str | None = None,
        acks: int | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Move an amount from one account to another. The same as `move` with two changes.

        With an `idempotency_key`, the refusals ``insufficient`` and ``overflow`` are stored, too: the key
        returns them even after the balances have changed.

        Raises:
            OutcomeUnknownError: the change may have been applied. Repeat the call only if it had an
                `idempotency_key`, with the same one.
        """
        changes = transfer_changes(source, target, amount)
        return self.move(
            changes,
            idempotency_key=idempotency_key,
            idempotency_ttl=idempotency_ttl,
            memo=memo,
            acks=acks,
            timeout=timeout,
        )

    # ---- Calls about an earlier request

    def confirm(
        self,
        budget: Budget | Mapping[Any, int],
        request_id: Id,
        amount: int | Mapping[Any, int] | None = None,
        *,
        floor: int | None = None,
        idempotency_ttl: Seconds | None = None,
        memo: str | None = None,
        acks: int | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Charge all budgets of a request. What is left of the reserved money goes back to them.

        A request is charged at most once. If `amount` is more than was reserved, the balances pay the
        difference, down to their `floor`. If the reservation has expired, they pay everything. A quota
        counts the whole amount, even beyond its limit; inside a tuple, only up to its limit.

        If a budget cannot pay everything, it pays what it has left, and the status is ``partial``. **This
        result is false, although money has moved.** If you then deliver nothing, call `refund`.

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
            request_id: the id that was given to `reserve`.
            amount: what to charge; it can be 0, or more than was reserved. Default: the reserved amount. If
                the budgets have different units, or an order has several stocks, a dict: ``{tokens: 900}``.
                Budgets that it does not name are charged what was reserved, except that the amount of a stock
                also applies to the buyer's limit.
            floor: down to which balance accounts outside tuples pay what is not reserved, e.g. -1_000 to
                record a debt for work that is done. Not for orders. A repetition may have another one.
                Default: the `floor` of `reserve`.
            idempotency_ttl: how many seconds the server stores the result. Default: that of the client, 1
                day.
            memo: a note for the history and the change stream, at most 256 bytes.
            acks, timeout: see `Client`.

        Returns:
            A result with status ``ok``, ``partial`` (a budget was too low; see `shortfalls`),
            ``insufficient`` (only for an order), ``refunded`` (it was confirmed earlier, and then refunded
            completely) or ``missing`` (no such reservation, it was cancelled, or none of the accounts exists
            any more; then `refused_by` is one of the budgets).

        Raises:
            OutcomeUnknownError: the change may have been applied. Pause and repeat the same call, for a
                limited time and before the reservation's `with` block ends. Do the same after `TimeoutError`,
                `ConnectionError` or `ServerError`, or the work can stay unpaid.
            IdempotencyMismatchError: it was confirmed with another amount, or the id is not a reservation's.
            ValueError: `amount` does not fit the reservation, `budget` is a dict with other amounts than
                those of `reserve`, or an order got a `floor`.
        """
        overrides = {"ttl": idempotency_ttl, "floor": floor, "memo": memo}
        call, was_closed = (budget, request_id, amount, overrides, acks, timeout), self._waiter._closed
        try:
            return self._run_confirm(call)
        except BaseException as error:
            if not was_closed:
                self._finish_confirm(call, error)
            raise

    def _run_confirm(self, call: ConfirmCall) -> Result:
        budget, request_id, amount, overrides, acks, timeout = call
        operation, budgets = self._accounts.confirm(budget, request_id, amount, timeout, overrides)
        return read_result(self._run(operation, acks), budgets)

    def _finish_confirm(self, call: ConfirmCall, error: BaseException) -> None:
        """Repeat a call in the background if `error` has interrupted it, or if the client was closed."""
        is_closed = self._waiter._closed and type(error) in (ClosedError, OutcomeUnknownError)
        if isinstance(error, (Error, *ARGUMENT_ERRORS)) and not is_closed:
            return
        budget, request_id, amount, overrides, acks, timeout = call
        # The caller may change its dicts.
        budget, amount = (
            dict(argument) if isinstance(argument, Mapping) else argument for argument in (budget, amount)
        )

        def make_operation(time_left: float) -> _core.Operation:
            operation, _ = self._accounts.confirm(budget, request_id, amount, time_left, overrides)
            return operation.with_acks(acks)

        make_operation(1.0)  # checks the arguments, in case the interruption came first
        payer = list(budget) if isinstance(budget, dict) else budget
        charge = "as reserved" if amount is None else amount
        confirmation = Confirmation(
            names=names_of_request(budget, request_id),
            description=f"{request_id!r} (budget {payer!r}, amount {charge})",
            make_operation=make_operation,
            deadline=deadline_of(timeout, self._options.timeout),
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
        request_id: Id,
        *,
        acks: int | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Return the money of a reservation to all its budgets.

        `budget` is one of them, or the dict that was given to `reserve`. Another dict raises `ValueError`,
        because you cannot cancel a part; pass lower amounts to `confirm` instead.

        Returns:
            A result with status ``ok`` or ``missing`` (nothing is reserved any more). The result's `state`
            says whether it was confirmed or had expired. If it was not confirmed, a later `confirm` returns
            ``missing``; for an order, a later `reserve` does so, too.

        Raises:
            OutcomeUnknownError: the change may have been applied. Repeat the same call.
        """
        operation, budgets = self._accounts.cancel(budget, request_id, "", timeout)
        return read_result(self._run(operation, acks), budgets)

    def extend(
        self,
        budget: Budget | Mapping[Any, int],
        request_id: Id,
        hold: Seconds,
        *,
        acks: int | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Let a reservation last for at least `hold` seconds from now.

        Returns:
            A result with status ``ok`` or ``missing`` (the reservation is not open).

        Raises:
            OutcomeUnknownError: the change may have been applied. Repeat the same call.
        """
        operation, budgets = self._accounts.extend(budget, request_id, hold, timeout)
        return read_result(self._run(operation, acks), budgets)

    def refund(
        self,
        budget: Budget | Mapping[Any, int],
        request_id: Id,
        amount: int | Mapping[Any, int] | None = None,
        *,
        idempotency_key: Id,
        floor: int | None = None,
        idempotency_ttl: Seconds | None = None,
        memo: str | None = None,
        acks: int | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Give back what a request has charged, or reverse a deposit or a transfer, in one step.

            client.refund(tickets, order_id, {caps: 1, "ann": 500}, idempotency_key="return-1")
            client.refund(tickets, order_id, idempotency_key="return-2")  # the rest

        No budget gets more than it has paid, and a repetition returns the first result. This works as long as
        the server stores the charge: for its `idempotency_ttl`. After a complete refund, a repetition of the
        charge changes nothing, and returns ``refunded``; a new refund returns ``insufficient``.

        In a tuple, the last member that has paid is refunded first. A quota gets nothing if its period is
        over, and its usage never falls below 0. An account or stock that has expired or was deleted is not
        created again. All of this counts as refunded.

        If the request has added to accounts, like a deposit or a transfer, they pay it back from their
        balances. Such a refund changes all budgets or none, and its refusal is not stored. Their open
        reservations can still be confirmed. After a chargeback, cancel only those for goods that were not
        delivered; otherwise running work is never charged.

        To refund a part of ``move({buyer: -1000, seller: 900, fees: 100})``, pass positive amounts in which
        the payers get what the receivers return: ``{buyer: 500, seller: 450, fees: 50}``. These accounts must
        count the same unit. Stocks, and quotas outside tuples, do not count in the sums.

        Args:
            budget: one of the charge's budgets, or the dict that was given to `reserve` or `move`.
            request_id: the idempotency key of the charge, or the id of its reservation or order.
            amount: a number for each budget, if all have paid the same, and at most one is a stock. Or a
                dict: budgets that it does not name get nothing, except that the amount of a stock also
                applies to the buyer's limit.
                If the request has added to an account, a number needs changes of the same size, and a dict
                needs changes that sum to zero. Default: all that is left.
            idempotency_key: names this refund, not the payment: e.g. the id of the return. Each charge has
                its own keys, which are forgotten together with it. All callers with the same key get the same
                result, so use a fixed key such as ``"undo"`` only for a complete refund that causes no other
                payment.
            floor: lowest balance that may be left in accounts that pay back. Default: the client's `floor`.
            idempotency_ttl: how many seconds the server stores the charge from now on, at least. Default and
                minimum: that of the client.
            memo: a note for the history and the change stream, at most 256 bytes.
            acks, timeout: see `Client`.

        Returns:
            A result with status ``ok``, ``partial`` (an account or stock no longer exists; see `shortfalls`),
            ``insufficient`` (less than `amount` is left, nothing is left, or an account cannot pay back),
            ``overflow`` or ``missing`` (no such charge, and `state` says whether it is a reservation that was
            not confirmed; or for a deposit or transfer, `refused_by` no longer exists).

        Raises:
            OutcomeUnknownError: the change may have been applied. Repeat the same call.
            IdempotencyMismatchError: a deposit or rule has added to a stock, or the key was used for a refund
                with another amount.
            ValueError: `amount` does not fit the charge, or this would be its 101st partial refund. The whole
                rest can still be refunded.
        """
        overrides = {"ttl": idempotency_ttl, "floor": floor, "memo": memo}
        operation, budgets = self._accounts.refund(
            budget, request_id, amount, idempotency_key, timeout, overrides
        )
        return read_result(self._run(operation, acks), budgets)

    def outcome(
        self,
        budget: Budget | Mapping[Any, int],
        request_id: Id,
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
            request_id: its idempotency key, or the id of its reservation or order.
            timeout: see `Client`.

        Returns:
            A result with the status of the request, and with `state`, `paid`, `refunded` and `expires_in`. It
            is false for a reservation that has expired or was cancelled, and after a complete refund. Its
            balances are those after the request, not the present ones.
        """
        operation, budgets = self._accounts.outcome(budget, request_id, timeout)
        found = read_result(self._run(operation), budgets)
        return found if found.replayed else None

    def reservations(self, user: AccountOrStock, *, timeout: Seconds | None = None) -> OpenReservations:
        """Return the `balance` of an account or a stock, what is `reserved`, and the `open` reservations.

        `reserved` is not part of the balance. With up to 999 reservations, both come from one moment, so
        their sum is exact. `balance` is None without an account.

        Reservations are read in pages of 1,000. The balance is read with the first page, and `expires_in`
        counts from there. A reservation that stays open during the call appears exactly once. One that begins
        or ends meanwhile may be missing. `timeout` is in seconds, for all pages together.
        """
        found, balance = self._run(self._accounts.reservations(user, timeout))
        return OpenReservations(balance, tuple(OpenReservation(*fields) for fields in found))

    # ---- Stocks and quotas

    def stock(self, sku: Id) -> Stock:
        """Return the stock of an item, which is independent of an account with its name. Nothing is sent."""
        return Stock(self, sku)  # type: ignore[arg-type]

    def quota(
        self,
        name: Id,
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
            start: the subscription's first day. From January 31st, the next months begin on February 28th and
                March 31st. Never pass a later period's first day: it can move the periods, which gives a new
                allowance. Default: weeks begin on Monday, months on the 1st, and years on January 1st.
            tz: the time zone in which the days begin, such as "Europe/Berlin".
            create: whether each period begins at 0 by itself, also after Redis has lost its data. If false,
                requests are ``missing`` until `Quota.load` has created the present period. Such a quota
                cannot be in a tuple.
        """
        return Quota(self, name, limit, per, start=start, tz=tz, create=create)
