# Generated from async_rules.py by tools/make_sync.py. Do not edit.
"""Changes of a balance by a function of the caller."""

from __future__ import annotations

import contextlib
import operator
import os
import random
import time
from typing import TYPE_CHECKING, Any, Literal, TypeAlias

from redislock import _core
from redislock._base.client_parts import ClientParts
from redislock._base.durations import to_seconds
from redislock._base.errors import Error, ServerError
from redislock._base.result import Result
from redislock._base.status import Status
from redislock._client.account_types import Account, check_rule, seconds_until

if TYPE_CHECKING:
    from collections.abc import Callable

    from redislock._base.acks import Acks
    from redislock._base.durations import Seconds
    from redislock._client.budgets import AccountOrStock
Rule: TypeAlias = "Callable[[Account], int]"

# Seconds between two attempts: the longest pause doubles each time.
_MIN_PAUSE = 0.00025
_MAX_PAUSE = 0.016

_MAX_RELEASE = 1.0  # seconds that the result of a change waits for the release of its lock


class RuleMethods(ClientParts):
    """The methods of a client for custom rules."""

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
            wait: how many seconds to wait for the lock. Default: the client's `lock_wait`.
            lease: seconds after which the lock expires if this process dies. Default: the client's
                `lock_lease`.
            idempotency_ttl: how many seconds the server recognizes the key. Default: that of the client, 1
                day.
            memo: a note for the history and the change stream, at most 256 bytes.
            acks: who must acknowledge the change, see `ClientOptions`. Default: the client's `acks`.
            timeout: total time of the call, in seconds, including that of the rule. If it ends before the
                change is sent, nothing changes, and the call raises `TimeoutError`.

        Returns:
            A result with status ``ok``, ``insufficient``, ``overflow``, ``missing``, ``retry_later`` (see the
            client's `backlog`), ``conflict`` (the balance changed during every attempt), ``lock_busy`` or
            ``lock_lost``.

        Raises:
            OutcomeUnknownError: the change may have been applied. Repeat the call only if it had an
                `idempotency_key`, with the same one, and never after `PartlyAppliedError`.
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
        core.check_change(user, idempotency_key, timeout, overrides)
        total = self._options.timeout if timeout is None else to_seconds("timeout", timeout)
        retries = core.max_retries if max_retries is None else operator.index(max_retries)
        started = time.monotonic()
        deadline, attempts = started + total, 0

        def finish(result: Result) -> Result:
            return result._replace(attempts=max(1, attempts), elapsed=time.monotonic() - started)

        def commit(amount: int, balance: int | None, token: bytes) -> Result:
            operation = core.commit_rule(
                strategy, user, amount, balance, token, idempotency_key, seconds_until(deadline), overrides
            )
            result: Result = self._run(operation.continuing(), acks)
            return result

        def run(token: bytes) -> Result:
            nonlocal attempts
            while True:
                attempts += 1
                read = core.read_for_rule(user, idempotency_key, seconds_until(deadline))
                balance = self._run(read.continuing(attempts > 1 or strategy == "lock"), acks)
                # Without a balance, the commit returns the stored result, or the status `missing`.
                amount: Any = 0 if balance is None else rule(Account(user, balance))
                result = commit(amount, balance, token)
                if result.status != "conflict" or attempts > retries:
                    return result
                longest = min(_MAX_PAUSE, _MIN_PAUSE * 2 ** min(attempts, 10))
                self._run(_core.Coordination.sleep(random.uniform(0, longest)))  # noqa: S311 - jitter
                self._coordination.count_retry()

        def find_stored_result() -> Result | None:
            read = core.read_for_rule(user, idempotency_key, seconds_until(deadline))
            if self._run(read.continuing(), acks) is not None:
                return None
            result = commit(0, None, b"")
            return result if result.replayed else None

        if strategy == "watch":
            return finish(run(b""))
        find = None if idempotency_key is None else find_stored_result
        return finish(self._run_under_lock(user, run, find, wait=wait, lease=lease, deadline=deadline))

    def _run_under_lock(
        self,
        user: AccountOrStock,
        run: Callable[[bytes], Any],
        find_stored_result: Callable[[], Any] | None,
        *,
        wait: Seconds | None,
        lease: Seconds | None,
        deadline: float,
    ) -> Result:
        """Hold the lock of an account, and return the result of `run`, which gets the lock's token."""
        core = self._accounts
        key, token = core.keys(user)["lock"].encode(), os.urandom(16).hex().encode()
        wait = core.lock_wait if wait is None else wait
        lease, left = lease or core.lock_lease, seconds_until(deadline)
        try:
            held = self._run(
                self._locks.acquire(
                    (key,), "m", token, lease, wait, detect=False, renew=True, as_keys=True, timeout=left
                ),
                0,  # if a failover deletes the lock, the commit is refused
            )
        except ServerError:  # e.g. the server is full; a repetition needs no lock
            stored: Result | None = find_stored_result() if find_stored_result else None
            if stored is None:
                raise
            return stored
        if held is None:
            return Result(Status.lock_busy)
        try:
            result: Result = run(token)
        except Exception:
            self._release_account(held, deadline)
            raise
        else:
            self._release_account(held, deadline)
            return result
        finally:
            held.give_back()  # if the lock is still held, this releases it in the background

    def _release_account(self, lock: _core.HeldLock, deadline: float) -> None:
        """Release the lock of an account, so that the caller's next call finds it free."""
        with contextlib.suppress(Error):  # an error must not replace the outcome of the change
            self._run(self._locks.release(lock, min(seconds_until(deadline), _MAX_RELEASE)), 0)
