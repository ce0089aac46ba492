# Generated from async_client.py by tools/make_sync.py. Do not edit.
"""The blocking client, for threads and gevent.

It inherits its methods, by subject. Each creates an operation of the native core and waits for its result.
"""

import contextlib
from typing import Self, Unpack

from redislock._base.durations import Seconds
from redislock._base.errors import Error
from redislock._base.options import ClientOptions, list_options
from redislock._base.waiters import BlockingWaiter, WaiterKind
from redislock._client.account_calls import AccountCalls
from redislock._client.base import BaseClient
from redislock._client.requests import Requests
from redislock._client.withdrawals import Withdrawals
from redislock._coordination.factories import CoordinationFactory
from redislock._core import Health
from redislock._locks.factories import LockFactory

_CLOSE_TIMEOUT = 1.0  # seconds to wait until the client's locks are released


class Client(Withdrawals, AccountCalls, Requests, CoordinationFactory, LockFactory, BaseClient):
    """Changes balances, sells stock and creates locks on Redis, from any number of threads or greenlets.

    Each call chooses how to wait: in a thread where a gevent hub runs, other greenlets continue; elsewhere
    the thread blocks without the GIL. Connections are opened at the first call.

    In every method, `timeout` is the total time of the call, including retries and reconnects. Default: the
    `timeout` of the client. `acks` is the number of replicas that must acknowledge the change. Default: the
    `acks` of the client. If fewer acknowledge it, the call raises `NotReplicatedError`.

    All durations are in seconds, or a `timedelta`. After `OutcomeUnknownError`, a change may have been
    applied; that class says when you may repeat the call.

    Where a method takes an account as `user`, it also accepts a `Stock`.

    Invalid arguments raise `ValueError`, `TypeError` or `OverflowError` before anything is sent. All other
    errors are subclasses of `redislock.Error`.

    Args:
        url: the server's address: ``redis://host:6379/0``, ``rediss://`` for TLS, ``unix:///path``,
            ``redis+cluster://host:6379,host:6380``, ``redis+sentinel://host:26379,host:26380/service`` or
            ``memory://``. Default: the environment variable ``REDISLOCK_URL`` or ``REDIS_CONN``, else
            ``redis://localhost:6379``. If only ``REDIS_URL`` is set, which often names a cache, the client
            raises `ConfigurationError`.
        waiter: "thread" or "gevent", to wait always in this way.
        options: timeouts, credentials, TLS, key names and defaults of the strategies; see `ClientOptions`.

    Example:
        >>> with redislock.Client("redis://localhost") as client:
        ...     client.create("alice", 100)
        ...     result = client.withdraw("alice", 30)
        ...     print(result.status, result.balance)
        ok 70
    """

    @list_options
    def __init__(
        self,
        url: str | None = None,
        *,
        waiter: WaiterKind | None = None,
        **options: Unpack[ClientOptions],
    ) -> None:
        super().__init__(url, **options)
        self._set_waiter(BlockingWaiter(self._options, waiter))

    def health(self, *, timeout: Seconds | None = None) -> Health:
        """Return facts about the server, such as its version. If it cannot be reached, the result says so."""
        return self._run(self._accounts.health(timeout))

    def close(self) -> None:
        """Release all locks and close all connections. Calls in progress and later calls raise an error.

        The locks count as lost first, so that loops that check `lost` end. The call waits at most one second
        for the server. It does not release locks of a `with` block that still runs, which are renewed until
        the block ends, nor locks with `auto_renew=False`.

        It also waits for each `confirm` whose caller was cancelled or interrupted, within its `timeout`.
        """
        try:
            release = self._locks.close(_CLOSE_TIMEOUT)
            if release is not None:
                with contextlib.suppress(Error):
                    self._waiter.run_anywhere(release)
        finally:
            self._waiter.close()
        self._confirmations.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        self.close()
