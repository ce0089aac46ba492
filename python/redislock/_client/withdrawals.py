# Generated from async_withdrawals.py by tools/make_sync.py. Do not edit.
"""The withdrawals: `withdraw_lua`, `withdraw_lock` and `withdraw_watch`.

Each method only passes its arguments on. The strategies are in src/accounts/strategies.
"""

from redislock._base.client_parts import ClientParts
from redislock._base.durations import Seconds
from redislock._base.result import Result
from redislock._base.strategies import Strategy
from redislock._base.text import Id
from redislock._client.account_types import check_supports_acks
from redislock._client.budgets import AccountOrStock


class Withdrawals(ClientParts):
    """The methods of a client that subtract an amount from one balance."""

    def withdraw(
        self,
        user: AccountOrStock,
        amount: int,
        *,
        strategy: Strategy = "lua",
        idempotency_key: Id | None = None,
        idempotency_ttl: Seconds | None = None,
        floor: int | None = None,
        max_retries: int | None = None,
        wait: Seconds | None = None,
        lease: Seconds | None = None,
        memo: str | None = None,
        acks: int | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Subtract from the balance.

        Args:
            user: the account.
            amount: in the smallest unit of the currency, from 1 to 10^15-1.
            strategy: "lua", "lock", "watch" or "naive". Each also has its own method, e.g. `withdraw_lock`,
                which describes its further arguments. Arguments that a strategy does not use are ignored,
                but an idempotency key with "naive" raises an error. Default: "lua", the fastest correct one.
            idempotency_key: a unique name for this withdrawal. A second call with the same key subtracts
                nothing and returns the first result, with ``replayed=True``. Except for a stock, the refusal
                ``insufficient`` is stored, too. To try again with the same id after a top-up, use `reserve`.
            idempotency_ttl: how many seconds the server recognizes this key. Default: that of the client, 1
                day. Passing it without a key raises `ValueError`.
            floor: lowest balance that may be left, at most 0. Default: the client's `floor`, 0.
            max_retries: for "watch".
            wait: seconds, for "lock".
            lease: seconds, for "lock".
            memo: a note for the history and the change stream, at most 256 bytes.
            acks, timeout: see `Client`.

        Returns:
            A result with status ``ok``, ``insufficient``, ``missing`` (no such account), ``retry_later`` (see
            the client's `backlog`) or ``refunded`` (it was withdrawn earlier, and then refunded completely).
            It is false unless the money was withdrawn.

        Raises:
            OutcomeUnknownError: the change may have been applied. Repeat the call only if it had an
                `idempotency_key`, with the same one.
            IdempotencyMismatchError: the key was used for another request, also as the id of a reservation.
        """
        overrides = {
            "ttl": idempotency_ttl,
            "floor": floor,
            "max_retries": max_retries,
            "wait": wait,
            "lease": lease,
            "memo": memo,
        }
        operation = self._accounts.withdraw(strategy, user, amount, idempotency_key, timeout, overrides)
        check_supports_acks(strategy, acks)
        return self._run(operation, acks)

    def withdraw_lua(
        self,
        user: AccountOrStock,
        amount: int,
        *,
        idempotency_key: Id | None = None,
        idempotency_ttl: Seconds | None = None,
        floor: int | None = None,
        memo: str | None = None,
        acks: int | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Subtract from the balance in one script, usually one round trip. See `withdraw`.

        Raises:
            OutcomeUnknownError: the change may have been applied. Repeat the call only if it had an
                `idempotency_key`, with the same one.
        """
        overrides = {"ttl": idempotency_ttl, "floor": floor, "memo": memo}
        operation = self._accounts.withdraw("lua", user, amount, idempotency_key, timeout, overrides)
        return self._run(operation, acks)

    def withdraw_lock(
        self,
        user: AccountOrStock,
        amount: int,
        *,
        idempotency_key: Id | None = None,
        idempotency_ttl: Seconds | None = None,
        floor: int | None = None,
        wait: Seconds | None = None,
        lease: Seconds | None = None,
        memo: str | None = None,
        acks: int | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Subtract from the balance under the account's lock, in two round trips.

        Args:
            user: the account.
            amount: in the smallest unit of the currency, from 1 to 10^15-1.
            idempotency_key: as for `withdraw`.
            idempotency_ttl: as for `withdraw`.
            floor: as for `withdraw`.
            wait: how long to wait for the lock. Default: the client's `lock_wait`, 1 second.
            lease: time after which the lock expires if it is not released. Default: the client's
                `lock_lease`, 5 seconds.
            memo: a note for the history and the change stream, at most 256 bytes.
            acks, timeout: see `Client`.

        Returns:
            A result with one of the statuses of `withdraw`, ``lock_busy`` (other callers held the lock
            during the whole `wait`, or the call has waited behind others for too long; see the client's
            `max_contenders`) or ``lock_lost`` (the lease ended before the change; nothing was subtracted).

        Raises:
            OutcomeUnknownError: the change may have been applied. Repeat the call only if it had an
                `idempotency_key`, with the same one.
        """
        overrides = {"ttl": idempotency_ttl, "floor": floor, "wait": wait, "lease": lease, "memo": memo}
        operation = self._accounts.withdraw("lock", user, amount, idempotency_key, timeout, overrides)
        return self._run(operation, acks)

    def withdraw_watch(
        self,
        user: AccountOrStock,
        amount: int,
        *,
        idempotency_key: Id | None = None,
        idempotency_ttl: Seconds | None = None,
        floor: int | None = None,
        max_retries: int | None = None,
        memo: str | None = None,
        acks: int | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Subtract from the balance by WATCH and EXEC, two round trips per attempt.

        Args:
            user: the account.
            amount: in the smallest unit of the currency, from 1 to 10^15-1.
            idempotency_key: as for `withdraw`.
            idempotency_ttl: as for `withdraw`.
            floor: as for `withdraw`.
            max_retries: maximum number of further attempts if other clients change the account. Default: the
                client's `max_retries`.
            memo: a note for the history and the change stream, at most 256 bytes.
            acks, timeout: see `Client`.

        Returns:
            A result with one of the statuses of `withdraw`, or ``conflict`` (another client changed the
            account during every attempt, or the call has waited behind others for too long; see the client's
            `max_contenders`).

        Raises:
            OutcomeUnknownError: the change may have been applied. Repeat the call only if it had an
                `idempotency_key`, with the same one.
        """
        overrides = {"ttl": idempotency_ttl, "floor": floor, "max_retries": max_retries, "memo": memo}
        operation = self._accounts.withdraw("watch", user, amount, idempotency_key, timeout, overrides)
        return self._run(operation, acks)

    def withdraw_naive(
        self, user: AccountOrStock, amount: int, *, floor: int | None = None, timeout: Seconds | None = None
    ) -> Result:
        """Read, compute and write. This loses updates under contention; it is for comparison only.

        Raises:
            OutcomeUnknownError: the change may have been applied. Read the present state before you repeat
                the call; this error's docstring says why.
        """
        operation = self._accounts.withdraw("naive", user, amount, None, timeout, {"floor": floor})
        return self._run(operation)
