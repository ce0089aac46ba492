# Generated from async_accounts.py by tools/make_sync.py. Do not edit.
"""Reservations of money, changes of several accounts in one step, and changes by custom rules."""

from __future__ import annotations

import contextlib
import functools
import operator
import os
import random
import time
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Literal, TypeAlias, overload

from redislock import _core
from redislock._base.durations import DEFAULT_HOLD, to_seconds
from redislock._base.errors import Error, ServerError
from redislock._base.result import Result, transfer_changes
from redislock._base.status import Status
from redislock._client.account_types import (
    Account,
    OpenReservation,
    OpenReservations,
    check_rule,
    seconds_until,
)
from redislock._client.budgets import check_payers, read_result, update_quotas
from redislock._client.generated_reservation import Reservation, run_reserve

if TYPE_CHECKING:
    from collections.abc import Callable

    from redislock._base.acks import Acks
    from redislock._base.durations import Seconds
    from redislock._client.budgets import AccountOrStock, Budget
Rule: TypeAlias = "Callable[[Account], int]"

# Seconds between two attempts: the longest pause doubles each time.
_MIN_PAUSE = 0.00025
_MAX_PAUSE = 0.016

_MAX_RELEASE = 1.0  # seconds that the result of a change waits for the release of its lock

_ATTEMPTS = 5  # to find the periods of quotas


class AccountMethods:
    """The methods of a client for reservations, for several accounts, and for custom rules."""

    _accounts: _core.Accounts
    _coordination: _core.Coordination
    _locks: _core.Locks
    _options: _core.Options
    _run: Any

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
    ) -> Reservation: ...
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
    ) -> Reservation: ...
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
    ) -> Reservation:
        """Reserve money whose final amount is known later. Until then, nobody else can spend it.

            with client.reserve("acme", 5_000, "req-81", hold=120) as reservation:
                answer = model(prompt)
                reservation.confirm(answer.usage.total_tokens)

        The block runs only if the money is reserved. If it ends without `confirm`, the money returns.

        A request can reserve in several budgets, in all or in none: ``client.reserve({"key:k1": 5_000,
        "team:ml": 5_000}, "req-81")``. A budget is an account, a stock, a quota, or a tuple of accounts and
        quotas, which pay in this order. On a cluster, all names need a common hash tag, as in
        ``{acme}:team:ml``.

        Args:
            budget: what pays, or a dict with an amount for each budget.
            amount: what to reserve, in whole units such as cents or tokens, at most 10^15-1. Omit it after a
                dict.
            reservation_id: names the request for each of its budgets, like an idempotency key. After a
                refusal, you can use it for any request. After a cancellation or the end of `hold`, only
                `reserve` with the same budgets can use it, for an order also with the same amounts. Otherwise
                a repetition returns the first result, with ``replayed=True``.
            hold: seconds after which the reservation expires and its money returns.
            floor: lowest balance that may be left, also by `confirm`. The members of a tuple never fall below
                0. Default: the client's `floor`.
            idempotency_ttl: how long the server stores the result. Default: that of the client.
            memo: a note for the history and the change stream, at most 256 bytes.
            acks: who must acknowledge the change, see `ClientOptions`. Default: the client's `acks`.
            timeout: total time of the call.

        Returns:
            A reservation with status ``ok``, ``insufficient``, ``missing`` (no such account),
            ``retry_later`` (see the client's `backlog`) or ``refunded``. It is true if the status is ``ok``.
            Without `with`, also check `result.state`: if it is ``confirmed``, this request was already
            charged.

        Raises:
            IdempotencyMismatchError: the id was used with other budgets or another amount.
            ReservationError: `with` was used, and nothing is reserved.
            ValueError: an argument is invalid, or on a cluster, the names have no common hash tag.
        """
        if not isinstance(budget, str) and isinstance(budget, Mapping):  # the second check is slow
            if reservation_id is not None:
                raise TypeError("after a dict of budgets, pass only the reservation id")
            budget, amount, reservation_id = dict(budget), None, amount  # the caller may change its dict
        token = os.urandom(8).hex()
        core = self._accounts
        overrides = {"ttl": idempotency_ttl, "floor": floor, "memo": memo}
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
        return run_reserve(self, call, undo, finish)

    def _run_request(
        self,
        make: Callable[[], tuple[_core.Operation, list[Any]]],
        acks: Acks | None = None,
        first: tuple[_core.Operation, list[Any]] | None = None,
    ) -> Result:
        """Run a request. If a quota has another period now, repeat it with this period."""
        for _ in range(_ATTEMPTS):
            operation, budgets = first or make()
            reply = self._run(operation, acks)
            if not reply.has_other_period:
                return read_result(reply, budgets)
            update_quotas(budgets, reply.server_ms)
            first = None
        raise ServerError("the server's clock keeps changing to another period; nothing was changed")

    def confirm(
        self,
        budget: Budget | Mapping[Any, int],
        reservation_id: str | int,
        amount: int | Mapping[Any, int] | None = None,
        *,
        idempotency_ttl: Seconds | None = None,
        memo: str | None = None,
        acks: Acks | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Charge all budgets of a request. What is left of the reserved money goes back to them.

        A request is charged at most once. If `amount` is more than was reserved, the balances pay the
        difference, down to the `floor` of `reserve`. If the reservation has expired, they pay everything. A
        quota counts the whole amount, even beyond its limit; inside a tuple, only up to its limit.

        An order, which takes from a stock, is paid completely or not at all, and never with more than was
        reserved. If a budget cannot pay what is no longer reserved, the order is cancelled for good: this and
        every later `confirm` or `reserve` return ``insufficient``. Quotas pay for it only within their
        limits.

        Args:
            budget: one of the request's budgets, or the dict that was given to `reserve`.
            reservation_id: the id that was given to `reserve`.
            amount: what to charge; it can be 0, or more than was reserved. Default: the reserved amount. If
                the budgets have different units, a dict: ``{tokens: 900}``. Budgets that it does not name are
                charged what was reserved, except that the amount of a stock also applies to the buyer's
                limit.
            idempotency_ttl: how long the server stores the result. Default: that of the client.
            memo: a note for the history and the change stream, at most 256 bytes.
            acks: who must acknowledge the change, see `ClientOptions`. Default: the client's `acks`.
            timeout: total time of the call.

        Returns:
            A result with status ``ok``, ``partial`` (a budget was too low; see `shortfalls`),
            ``insufficient`` (only for an order), ``refunded`` (it was confirmed earlier, and then refunded
            completely) or ``missing`` (no such reservation, it was cancelled, or none of the accounts exists
            any more).

        Raises:
            IdempotencyMismatchError: it was confirmed with another amount, or the id is not a reservation's.
            ValueError: `amount` does not fit the reservation.
        """
        overrides = {"ttl": idempotency_ttl, "memo": memo}
        operation, budgets = self._accounts.confirm(budget, reservation_id, amount, timeout, overrides)
        return read_result(self._run(operation, acks), budgets)

    def cancel(
        self,
        budget: Budget | Mapping[Any, int],
        reservation_id: str | int,
        *,
        acks: Acks | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Return the money of a reservation to all its budgets. `budget` is one of them.

        Returns:
            A result with status ``ok`` or ``missing`` (there is no such reservation any more). The result's
            `state` tells whether it was confirmed or has expired. If it was not confirmed, a later `confirm`
            returns ``missing``.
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
            A result with status ``ok`` or ``missing`` (there is no such reservation any more).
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
        idempotency_ttl: Seconds | None = None,
        memo: str | None = None,
        acks: Acks | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Give back what a withdrawal, a `move`, an order or a confirmation has charged, in one step.

            client.refund(tickets, order_id, {caps: 1, "ann": 500}, idempotency_key="return-1")
            client.refund(tickets, order_id)  # the rest

        No budget gets more than it has paid, and a repetition returns the first result. This works as long as
        the server stores the charge: for its `idempotency_ttl`. After a complete refund, a repetition of the
        charge changes nothing, and returns ``refunded``.

        In a tuple, the last member that has paid is refunded first. A quota gets nothing if its period is
        over, and its usage never falls below 0. An account or stock that has expired or was deleted is not
        created again. All of this counts as refunded.

        Args:
            budget: one of the charge's budgets, or the dict that was given to `reserve` or `move`.
            id: the idempotency key of the charge, or the id of its reservation or order.
            amount: a number for each budget, if all have paid the same. Or a dict: budgets that it does not
                name get nothing, except that the amount of a stock also applies to the buyer's limit.
                Default: all that is left.
            idempotency_key: names this refund among those of the charge. It is needed with `amount`. A charge
                can have 100 keys, which are forgotten together with it.
            idempotency_ttl: how long the server stores the charge from now on, at least. Default and minimum:
                that of the client.
            memo: a note for the history and the change stream, at most 256 bytes.
            acks: who must acknowledge the change, see `ClientOptions`. Default: the client's `acks`.
            timeout: total time of the call.

        Returns:
            A result with status ``ok``, ``partial`` (an account or stock no longer exists; see `shortfalls`),
            ``insufficient`` (less than `amount` is left; nothing changes), ``overflow`` or ``missing`` (no
            such charge; `state` tells whether it is a reservation that was not confirmed).

        Raises:
            IdempotencyMismatchError: the request has added to a budget, like a deposit or a transfer; or the
                key was used for a refund with another amount.
            ValueError: `amount` does not fit the charge, or the charge has 100 keys.
        """
        overrides = {"ttl": idempotency_ttl, "memo": memo}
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
            timeout: total time of the call.

        Returns:
            A result with the status of the request, and with `state`, `paid`, `refunded` and `expires_in`. It
            is false for a reservation that has expired or was cancelled, and after a complete refund. Its
            balances are those after the request, not the present ones.
        """
        operation, budgets = self._accounts.outcome(budget, id, timeout)
        found = read_result(self._run(operation), budgets)
        return found if found.replayed else None

    def reservations(self, user: AccountOrStock, *, timeout: Seconds | None = None) -> OpenReservations:
        """Return the open reservations of an account or a stock. Their `total` is not part of the balance."""
        found = self._run(self._accounts.reservations(user, timeout))
        return OpenReservations(OpenReservation(*each) for each in found)

    def move(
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

            client.move({"ann": -30, "bob": +30})
            client.move({"user:ann": -5, "team:red": -5, monthly: -5})  # from all three, or none

        Args:
            changes: the change of each budget, negative for a withdrawal; at most 100 accounts, stocks and
                quotas. Quotas and tuples can only pay; see `refund`.
            idempotency_key: a unique name for this move. A second call with the same key changes nothing and
                returns the first result, with ``replayed=True``, in whatever order the budgets are named.
            floor: lowest balance that withdrawals may leave. It does not apply inside tuples. Default: the
                client's `floor`.
            idempotency_ttl: how long the server recognizes this key. Default: that of the client.
            memo: a note for the history and the change stream, at most 256 bytes.
            acks: who must acknowledge the change, see `ClientOptions`. Default: the client's `acks`.
            timeout: total time of the call.

        Returns:
            A result with status ``ok``, ``insufficient``, ``overflow``, ``missing``, ``refunded`` or
            ``retry_later`` (see the client's `backlog`). `refused_by` is a budget that refused the move.
        """
        if not isinstance(changes, Mapping):
            raise TypeError(f"changes must be a dict, not {type(changes).__name__}")
        check_payers(list(changes))
        overrides = {"ttl": idempotency_ttl, "floor": floor, "memo": memo}
        make = functools.partial(self._accounts.move, changes, idempotency_key, timeout, overrides)
        return self._run_request(make, acks)

    def transfer(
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
        """Move an amount from one account to another. The same as `move` with two changes."""
        changes = transfer_changes(source, target, amount)
        return self.move(
            changes,
            idempotency_key=idempotency_key,
            idempotency_ttl=idempotency_ttl,
            memo=memo,
            acks=acks,
            timeout=timeout,
        )

    def change(
        self,
        user: AccountOrStock,
        rule: Rule,
        *,
        strategy: Literal["watch", "lock"] = "watch",
        idempotency_key: str | int | None = None,
        floor: int | None = None,
        max_retries: int | None = None,
        wait: Seconds | None = None,
        lease: Seconds | None = None,
        idempotency_ttl: Seconds | None = None,
        memo: str | None = None,
        acks: Acks | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Change a balance by what a function of your program returns.

            def fee(account):
                return -max(5, account.balance // 100)

            client.change("alice", fee)

        If the balance changes while the rule runs, the rule runs again. If the rule raises an exception,
        nothing changes.

        Args:
            user: the account.
            rule: called with an `Account`, which has `user` and `balance`. It returns the change: negative
                for a withdrawal, 0 for none.
            strategy: "watch" commits if the balance is still the same. "lock" also holds the account's lock,
                so that no other `change` or `withdraw_lock` runs at the same time.
            idempotency_key: a unique name for this change. A second call with the same key changes nothing
                and returns the first result, with ``replayed=True``.
            floor: lowest balance that a withdrawal may leave. Default: the client's `floor`.
            max_retries: how often the rule may run again. Default: the client's `max_retries`.
            wait: how long to wait for the lock. Default: the client's `lock_wait`.
            lease: time after which the lock expires if this process dies. Default: the client's `lock_lease`.
            idempotency_ttl: how long the server recognizes the key. Default: that of the client.
            memo: a note for the history and the change stream, at most 256 bytes.
            acks: who must acknowledge the change, see `ClientOptions`. Default: the client's `acks`.
            timeout: total time of the call, including that of the rule. If it ends before the change is sent,
                nothing changes, and the call raises `TimeoutError`.

        Returns:
            A result with status ``ok``, ``insufficient``, ``overflow``, ``missing``, ``retry_later`` (see the
            client's `backlog`), ``conflict`` (the balance changed during every attempt), ``lock_busy`` or
            ``lock_lost``.
        """
        check_rule(rule, strategy, awaits=False)
        core = self._accounts
        overrides = {
            "ttl": idempotency_ttl,
            "floor": floor,
            "max_retries": max_retries,
            "wait": wait,
            "lease": lease,
            "memo": memo,
        }
        core.withdraw(strategy, user, 1, idempotency_key, timeout, overrides)  # only checks the arguments
        total = self._options.timeout if timeout is None else to_seconds("timeout", timeout)
        retries = core.max_retries if max_retries is None else operator.index(max_retries)
        started = time.monotonic()
        deadline, attempts = started + total, 0

        def finish(result: Result) -> Result:
            return result._replace(attempts=max(1, attempts), elapsed=time.monotonic() - started)

        def run(token: bytes) -> Result:
            nonlocal attempts
            while True:
                attempts += 1
                read = core.read_for_rule(user, idempotency_key, seconds_until(deadline))
                balance = self._run(read, acks)
                # Without a balance, the commit returns the stored result, or the status `missing`.
                amount: Any = 0 if balance is None else rule(Account(user, balance))
                left = seconds_until(deadline)
                commit = core.commit_rule(
                    strategy, user, amount, balance, token, idempotency_key, left, overrides
                )
                result = self._run(commit, acks)
                if result.status != "conflict" or attempts > retries:
                    return result
                longest = min(_MAX_PAUSE, _MIN_PAUSE * 2 ** min(attempts, 10))
                self._run(_core.Coordination.sleep(random.uniform(0, longest)))  # noqa: S311 - jitter
                self._coordination.count_retry()

        if strategy == "watch":
            return finish(run(b""))
        key, token = core.keys(user)["lock"].encode(), os.urandom(16).hex().encode()
        wait = core.lock_wait if wait is None else wait
        lease, left = lease or core.lock_lease, seconds_until(deadline)
        held = self._run(
            self._locks.acquire(
                (key,), "m", token, lease, wait, detect=False, renew=True, as_keys=True, timeout=left
            ),
            0,  # if a failover deletes the lock, the commit is refused
        )
        if held is None:
            return finish(Result(Status.lock_busy))
        try:
            result = run(token)
        except Exception:
            self._release_account(held, deadline)
            raise
        else:
            self._release_account(held, deadline)
            return finish(result)
        finally:
            held.give_back()  # if the lock is still held, this releases it in the background

    def _release_account(self, lock: _core.HeldLock, deadline: float) -> None:
        """Release the lock of an account, so that the caller's next call finds it free."""
        with contextlib.suppress(Error):  # an error must not replace the outcome of the change
            self._run(self._locks.release(lock, min(seconds_until(deadline), _MAX_RELEASE)), 0)
