# Generated from async_account_calls.py by tools/make_sync.py. Do not edit.
"""The calls on one account, except the withdrawals."""

from collections.abc import Iterator
from datetime import datetime
from typing import Literal

from redislock._base.client_parts import ClientParts
from redislock._base.durations import Seconds, from_milliseconds, to_milliseconds
from redislock._base.result import Result
from redislock._base.text import Id
from redislock._client.account_types import check_rule
from redislock._client.budgets import AccountOrStock
from redislock._client.rule import Rule, RuleCall
from redislock._core import HistoryEntry


class AccountCalls(ClientParts):
    """The methods of a client that create, read, change and delete accounts."""

    def create(
        self,
        user: AccountOrStock,
        balance: int = 0,
        *,
        expires_at: datetime | None = None,
        memo: str | None = None,
        acks: int | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Create an account. If it exists, leave it as it is.

        Only a call that creates the account writes to the change stream, with the action ``create``.

        Args:
            user: the account.
            balance: the first balance, in the smallest unit of the currency, from -(2^53-1) to 2^53-1.
            expires_at: when the account is deleted, with a time zone. What is reserved then can still be
                charged. Servers with a `maxmemory-policy` of ``volatile-*`` can delete such accounts earlier.
                Default: never.
            memo: a note for the change stream, at most 256 bytes.
            acks, timeout: see `Client`.

        Returns:
            A result with the present balance. `created` tells whether this call created the account. The
            status is ``missing`` if `expires_at` is in the past; then nothing changes.

        Raises:
            OutcomeUnknownError: the account may have been created. You can repeat the call.
        """
        expires_at_ms = to_milliseconds(expires_at)
        operation = self._accounts.create(user, balance, expires_at_ms, timeout, {"memo": memo})
        return self._run(operation, acks)

    def init(
        self,
        user: AccountOrStock,
        balance: int,
        *,
        expires_at: datetime | None = None,
        memo: str | None = None,
        acks: int | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Set the balance of an account, clear its history, and discard its reservations.

        This is for tests, and for rebuilding balances. To open an account, use `create`, which has the same
        arguments and results. Like `delete`, it raises `CorruptBalanceError` for a key of `balance_key` or
        `stock_key` that is no string, because that belongs to another program.

        Raises:
            OutcomeUnknownError: the change may have been applied. Read the present state before you repeat
                the call; this error's docstring says why.
        """
        expires_at_ms = to_milliseconds(expires_at)
        operation = self._accounts.init(user, balance, expires_at_ms, timeout, {"memo": memo})
        return self._run(operation, acks)

    def balance(self, user: AccountOrStock, *, timeout: Seconds | None = None) -> int | None:
        """Return the balance without reserved money, or None if the account does not exist."""
        return self._run(self._accounts.balance(user, timeout))

    def deposit(
        self,
        user: AccountOrStock,
        amount: int,
        *,
        idempotency_key: Id | None = None,
        idempotency_ttl: Seconds | None = None,
        memo: str | None = None,
        acks: int | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Add to the balance.

        Args:
            user: the account.
            amount: in the smallest unit of the currency, from 1 to 10^15-1.
            idempotency_key: a unique name for this deposit. A second call with the same key and account adds
                nothing and returns the first result, with ``replayed=True``.
            idempotency_ttl: how many seconds the server recognizes this key. Default: that of the client, 1
                day. Passing it without a key raises `ValueError`.
            memo: a note for the history and the change stream, at most 256 bytes.
            acks, timeout: see `Client`.

        Returns:
            A result with status ``ok``, ``missing`` (no such account), ``overflow`` (the balance would exceed
            2^53-1), ``retry_later`` (see the client's `backlog`) or ``refunded`` (a repetition of a deposit
            that `refund` has reversed since).

        Raises:
            OutcomeUnknownError: the change may have been applied. Repeat the call only if it had an
                `idempotency_key`, with the same one.
        """
        overrides = {"ttl": idempotency_ttl, "memo": memo}
        operation = self._accounts.deposit(user, amount, idempotency_key, timeout, overrides)
        return self._run(operation, acks)

    def deposit_naive(self, user: AccountOrStock, amount: int, *, timeout: Seconds | None = None) -> Result:
        """Add to the balance without protection against lost updates; for comparison only.

        Raises:
            OutcomeUnknownError: the change may have been applied. Read the present state before you repeat
                the call; this error's docstring says why.
        """
        return self._run(self._accounts.deposit_naive(user, amount, timeout))

    def history(
        self, user: AccountOrStock, limit: int | None = None, *, timeout: Seconds | None = None
    ) -> list[HistoryEntry]:
        """Return the latest changes of the balance, newest first.

        The `balance` of an entry omits the money that was reserved at that time. An entry does not name the
        other party of a transfer, so put it in the transfer's `memo`.

        Args:
            user: the account.
            limit: maximum number of entries. Default: this client's `history_limit`.
            timeout: see `Client`.

        Raises:
            ProtocolError: the entries have more than 64 MiB. The message names the `limit` that fits.
        """
        return self._run(self._accounts.history(user, limit, timeout))

    def expire(
        self,
        user: AccountOrStock,
        at: datetime | None,
        *,
        memo: str | None = None,
        acks: int | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Change when an account expires. Its balance, history and reservations stay as they are.

        Args:
            user: the account.
            at: the time, with a time zone; see `expires_at` of `create`. None: never. If it is in the past,
                the account is deleted at once.
            memo: a note for the change stream, at most 256 bytes.
            acks, timeout: see `Client`.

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
        acks: int | None = None,
        timeout: Seconds | None = None,
    ) -> Result:
        """Delete an account with its history and open reservations, but not the stored results of requests.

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
        account that is created or deleted meanwhile may be missing. No name appears twice. After a restart of
        a server or a move of slots, it reads the keys again; it raises `ConnectionError` if this happens more
        than five times without a new name. A slot that is half moved during the whole call can hide accounts.
        While a slot has no master with an address, the call waits, and its `TimeoutError` names the slots.
        The keys of the change stream are no accounts, even if they match `balance_key`.

        Args:
            start: the beginning of the names, at most 65,536 bytes.
            timeout: total time of each step, in seconds.
        """
        scan = None
        while True:
            users, scan = self._run(self._accounts.scan(start, scan, timeout).continuing(bool(scan)))
            for user in users:
                if user.startswith(start):
                    yield user
            if scan is None:
                return

    # ---- Changes of a balance by a function of the caller

    def change(
        self,
        user: AccountOrStock,
        rule: Rule,
        *,
        strategy: Literal["watch", "lock"] = "watch",
        idempotency_key: Id | None = None,
        floor: int | None = None,
        max_retries: int | None = None,
        wait: Seconds | None = None,
        lease: Seconds | None = None,
        idempotency_ttl: Seconds | None = None,
        memo: str | None = None,
        acks: int | None = None,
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
            wait: how many seconds to wait for the lock. Default: the client's `lock_wait`.
            lease: seconds after which the lock expires if this process dies. Default: the client's
                `lock_lease`.
            idempotency_ttl: how many seconds the server recognizes the key. Default: that of the client, 1
                day. Passing it without a key raises `ValueError`.
            memo: a note for the history and the change stream, at most 256 bytes.
            acks: see `Client`.
            timeout: includes the time of the rule. If it ends before the change is sent, nothing changes, and
                the call raises `TimeoutError`.

        Returns:
            A result with status ``ok``, ``insufficient``, ``overflow``, ``missing``, ``retry_later`` (see the
            client's `backlog`), ``conflict`` (the balance changed during every attempt, or the call has
            waited behind others for too long; see the client's `max_contenders`), ``lock_busy`` or
            ``lock_lost``.

        Raises:
            OutcomeUnknownError: the change may have been applied. Repeat the call only if it had an
                `idempotency_key`, with the same one.
        """
        check_rule(rule, strategy, awaits=False)
        overrides = {
            "ttl": idempotency_ttl,
            "floor": floor,
            "max_retries": max_retries,
            "wait": wait,
            "lease": lease,
            "memo": memo,
        }
        self._accounts.check_change(user, idempotency_key, timeout, overrides)
        call = RuleCall(
            self,
            user,
            rule,
            strategy=strategy,
            idempotency_key=idempotency_key,
            overrides=overrides,
            acks=acks,
            timeout=timeout,
        )
        return call.run()
