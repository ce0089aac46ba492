# Generated from async_accounts.py by tools/make_sync.py. Do not edit.
"""Calls on one account: its balance, deposits, withdrawals, history and expiry."""

from __future__ import annotations

from typing import TYPE_CHECKING

from redislock._base.client_parts import ClientParts
from redislock._base.durations import from_milliseconds, to_milliseconds
from redislock._base.strategies import check_supports_acks

if TYPE_CHECKING:
    from collections.abc import Iterator
    from datetime import datetime

    from redislock._base.acks import Acks
    from redislock._base.durations import Seconds
    from redislock._base.result import Result
    from redislock._base.strategies import Strategy
    from redislock._client.budgets import AccountOrStock
    from redislock._core import HistoryEntry


class AccountMethods(ClientParts):
    """The methods of a client for single accounts."""

    def init(
        self,
        user: AccountOrStock,
        balance: int,
        *,
        if_missing: bool = False,
        expires_at: datetime | None = None,
        memo: str | None = None,
        acks: Acks | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Set the balance of an account, clear its history, and discard its reservations.

        Args:
            user: the account.
            balance: the new balance, in the smallest unit of the currency, from -(2^53-1) to 2^53-1.
            if_missing: leave an existing account as it is.
            expires_at: when the account is deleted, with a time zone. What is reserved then can still be
                charged. Servers with a `maxmemory-policy` of ``volatile-*`` can delete such accounts earlier.
                Default: never.
            memo: a note for the change stream, at most 256 bytes.
            acks: who must acknowledge the change, see `ClientOptions`. Default: the client's `acks`.
            timeout: total time of the call, in seconds.

        Returns:
            A result with the balance. `created` tells whether this call created the account. The status is
            ``missing`` if `expires_at` is in the past; then nothing changes.

        Raises:
            OutcomeUnknownError: the change may have been applied. Read the present state before you repeat
                the call; this error's docstring says why.
        """
        expires_at_ms = to_milliseconds(expires_at)
        operation = self._accounts.init(user, balance, if_missing, expires_at_ms, timeout, {"memo": memo})
        return self._run(operation, acks)

    def balance(self, user: AccountOrStock, *, timeout: Seconds | None = None) -> int | None:
        """Return the balance without reserved money, or None if the account does not exist."""
        return self._run(self._accounts.balance(user, timeout))

    def deposit(
        self,
        user: AccountOrStock,
        amount: int,
        *,
        idempotency_key: str | int | None = None,
        idempotency_ttl: Seconds | None = None,
        memo: str | None = None,
        acks: Acks | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Add to the balance.

        Args:
            user: the account.
            amount: in the smallest unit of the currency, from 1 to 10^15-1.
            idempotency_key: a unique name for this deposit. A second call with the same key and account adds
                nothing and returns the first result, with ``replayed=True``.
            idempotency_ttl: how many seconds the server recognizes this key. Default: that of the client, 1
                day.
            memo: a note for the history and the change stream, at most 256 bytes.
            acks: who must acknowledge the change, see `ClientOptions`. Default: the client's `acks`.
            timeout: total time of the call, in seconds.

        Returns:
            A result with status ``ok``, ``missing`` (no such account), ``overflow`` (the balance would exceed
            2^53-1), ``retry_later`` (see the client's `backlog`) or ``refunded`` (a repetition of a deposit
            that `refund` has reversed since).

        Raises:
            OutcomeUnknownError: the change may have been applied. Repeat the call only if it had an
                `idempotency_key`, with the same one, and never after `PartlyAppliedError`.
        """
        overrides = {"ttl": idempotency_ttl, "memo": memo}
        operation = self._accounts.deposit(user, amount, idempotency_key, timeout, overrides)
        return self._run(operation, acks)

    def withdraw(
        self,
        user: AccountOrStock,
        amount: int,
        *,
        strategy: Strategy = "lua",
        idempotency_key: str | int | None = None,
        idempotency_ttl: Seconds | None = None,
        floor: int | None = None,
        max_retries: int | None = None,
        wait: Seconds | None = None,
        lease: Seconds | None = None,
        memo: str | None = None,
        acks: Acks | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Subtract from the balance.

        Args:
            user: the account.
            amount: in the smallest unit of the currency, from 1 to 10^15-1.
            strategy: "lua", "lock", "watch", "increx" or "naive". Each also has its own method, e.g.
                `withdraw_lock`, which describes its further arguments. Arguments that a strategy does not use
                are ignored, but an idempotency key with "increx" or "naive" raises an error. Default: "lua",
                the fastest with a history.
            idempotency_key: a unique name for this withdrawal. A second call with the same key subtracts
                nothing and returns the first result, with ``replayed=True``.
            idempotency_ttl: how many seconds the server recognizes this key. Default: that of the client, 1
                day.
            floor: lowest balance that may be left, at most 0. Default: the client's `floor`, 0.
            max_retries: for "watch".
            wait: seconds, for "lock".
            lease: seconds, for "lock".
            memo: a note for the history and the change stream, at most 256 bytes.
            acks: who must acknowledge the change, see `ClientOptions`. Default: the client's `acks`.
            timeout: total time of the call, in seconds.

        Returns:
            A result with status ``ok``, ``insufficient``, ``missing`` (no such account), ``retry_later`` (see
            the client's `backlog`) or ``refunded`` (it was withdrawn earlier, and then refunded completely).
            It is false unless the money was withdrawn.

        Raises:
            OutcomeUnknownError: the change may have been applied. Repeat the call only if it had an
                `idempotency_key`, with the same one, and never after `PartlyAppliedError`.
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
        idempotency_key: str | int | None = None,
        idempotency_ttl: Seconds | None = None,
        floor: int | None = None,
        memo: str | None = None,
        acks: Acks | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Subtract from the balance in one script, one round trip. Arguments and result: see `withdraw`.

        Durations are in seconds.

        Raises:
            OutcomeUnknownError: the change may have been applied. Repeat the call only if it had an
                `idempotency_key`, with the same one, and never after `PartlyAppliedError`.
        """
        overrides = {"ttl": idempotency_ttl, "floor": floor, "memo": memo}
        operation = self._accounts.withdraw("lua", user, amount, idempotency_key, timeout, overrides)
        return self._run(operation, acks)

    def withdraw_lock(
        self,
        user: AccountOrStock,
        amount: int,
        *,
        idempotency_key: str | int | None = None,
        idempotency_ttl: Seconds | None = None,
        floor: int | None = None,
        wait: Seconds | None = None,
        lease: Seconds | None = None,
        memo: str | None = None,
        acks: Acks | None = None,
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
            acks: who must acknowledge the change, see `ClientOptions`. Default: the client's `acks`.
            timeout: total time of the call, in seconds.

        Returns:
            A result with one of the statuses of `withdraw`, ``lock_busy`` (other callers held the lock
            during the whole `wait`) or ``lock_lost`` (the lease ended before the change; nothing was
            subtracted).

        Raises:
            OutcomeUnknownError: the change may have been applied. Repeat the call only if it had an
                `idempotency_key`, with the same one, and never after `PartlyAppliedError`.
        """
        overrides = {"ttl": idempotency_ttl, "floor": floor, "wait": wait, "lease": lease, "memo": memo}
        operation = self._accounts.withdraw("lock", user, amount, idempotency_key, timeout, overrides)
        return self._run(operation, acks)

    def withdraw_watch(
        self,
        user: AccountOrStock,
        amount: int,
        *,
        idempotency_key: str | int | None = None,
        idempotency_ttl: Seconds | None = None,
        floor: int | None = None,
        max_retries: int | None = None,
        memo: str | None = None,
        acks: Acks | None = None,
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
            acks: who must acknowledge the change, see `ClientOptions`. Default: the client's `acks`.
            timeout: total time of the call, in seconds.

        Returns:
            A result with one of the statuses of `withdraw`, or ``conflict`` (another client changed the
            account during every attempt).

        Raises:
            OutcomeUnknownError: the change may have been applied. Repeat the call only if it had an
                `idempotency_key`, with the same one, and never after `PartlyAppliedError`.
        """
        overrides = {"ttl": idempotency_ttl, "floor": floor, "max_retries": max_retries, "memo": memo}
        operation = self._accounts.withdraw("watch", user, amount, idempotency_key, timeout, overrides)
        return self._run(operation, acks)

    def withdraw_increx(
        self,
        user: AccountOrStock,
        amount: int,
        *,
        floor: int | None = None,
        acks: Acks | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Subtract from the balance by the command INCREX of Redis 8.8, without a script.

        This needs the least time of the server, but writes no history and no change stream. So the client
        needs ``history_limit=0``. Arguments and result: see `withdraw`. If the account has reservations and
        the connection is lost after the withdrawal, the `balance` of the result is None.

        Durations are in seconds.

        Raises:
            OutcomeUnknownError: the change may have been applied. Read the present state before you repeat
                the call; this error's docstring says why.
            ConfigurationError: the server lacks INCREX; nothing was withdrawn.
            ValueError: the client writes a history or a change stream.
        """
        operation = self._accounts.withdraw("increx", user, amount, None, timeout, {"floor": floor})
        return self._run(operation, acks)

    def withdraw_naive(
        self, user: AccountOrStock, amount: int, *, floor: int | None = None, timeout: Seconds | None = None
    ) -> Result:
        """Read, compute and write. This loses updates under contention; it is for comparison only.

        Durations are in seconds.

        Raises:
            OutcomeUnknownError: the change may have been applied. Read the present state before you repeat
                the call; this error's docstring says why.
        """
        operation = self._accounts.withdraw("naive", user, amount, None, timeout, {"floor": floor})
        return self._run(operation)

    def deposit_naive(self, user: AccountOrStock, amount: int, *, timeout: Seconds | None = None) -> Result:
        """Add to the balance without protection against lost updates; for comparison only.

        Durations are in seconds.

        Raises:
            OutcomeUnknownError: the change may have been applied. Read the present state before you repeat
                the call; this error's docstring says why.
        """
        return self._run(self._accounts.deposit_naive(user, amount, timeout))

    def history(
        self, user: AccountOrStock, limit: int | None = None, *, timeout: Seconds | None = None
    ) -> list[HistoryEntry]:
        """Return the latest changes of the balance, newest first.

        Args:
            user: the account.
            limit: maximum number of entries. Default: all that are stored; see `history_limit`.
            timeout: total time of the call, in seconds.
        """
        return self._run(self._accounts.history(user, limit, timeout))

    def expire(
        self,
        user: AccountOrStock,
        at: datetime | None,
        *,
        memo: str | None = None,
        acks: Acks | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Change when an account expires. Its balance, history and reservations stay as they are.

        Args:
            user: the account.
            at: the time, with a time zone; see `expires_at` of `init`. None: never. If it is in the past, the
                account is deleted at once.
            memo: a note for the change stream, at most 256 bytes.
            acks: who must acknowledge the change, see `ClientOptions`. Default: the client's `acks`.
            timeout: total time of the call, in seconds.

        Returns:
            A result with status ``ok`` or ``missing`` (no such account, also if it has expired).

        Raises:
            OutcomeUnknownError: the change may have been applied. Read the present state before you repeat
                the call; this error's docstring says why.
        """
        operation = self._accounts.expire(user, to_milliseconds(at, "at"), timeout, {"memo": memo})
        return self._run(operation, acks)

    def expires_at(self, user: AccountOrStock, *, timeout: Seconds | None = None) -> datetime | None:
        """Return when an account expires, in UTC. None if it never does, or does not exist."""
        milliseconds = self._run(self._accounts.expires_at(user, timeout))
        return None if milliseconds is None else from_milliseconds(milliseconds)

    def delete(
        self,
        user: AccountOrStock,
        *,
        memo: str | None = None,
        acks: Acks | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Delete an account with its history and open reservations, but not the stored results of requests.

        Durations are in seconds.

        Returns:
            A result with status ``ok`` or ``missing`` (no such account).

        Raises:
            OutcomeUnknownError: the change may have been applied. Read the present state before you repeat
                the call; this error's docstring says why.
        """
        return self._run(self._accounts.delete(user, timeout, {"memo": memo}), acks)

    def accounts(self, start: str = "", *, timeout: Seconds | None = None) -> Iterator[str]:
        """Yield the names of all accounts that begin with `start`, in no particular order.

        This reads all keys, on a cluster those of all nodes, in small steps that do not block the server. An
        account that is created or deleted meanwhile may be missing, and a name can appear twice.

        Args:
            start: the beginning of the names.
            timeout: total time of each step, in seconds.
        """
        cursor = ""
        while True:
            users, cursor = self._run(self._accounts.scan(start, cursor, timeout).continuing(bool(cursor)))
            for user in users:
                if user.startswith(start):
                    yield user
            if not cursor:
                return
