"""`RedisLockUser`, a Locust user with a redislock client. All users of a process share it."""

from __future__ import annotations

import collections.abc
import contextlib
import time
import weakref
from typing import TYPE_CHECKING, Any, ClassVar

import locust
from locust.exception import StopTest
from locust.user.task import LOCUST_STATE_RUNNING

import redislock
from redislock._base.limits import MAX_BALANCE
from redislock._base.options import environment_prefix
from redislock.locust._class_settings import CLASS_SETTINGS, check_class_settings, explain_class_setting
from redislock.locust._greenlets import use_client
from redislock.locust._hosts import check_host
from redislock.locust._measured import MeasuredClient
from redislock.locust._meter import CONTENTION, Meter
from redislock.locust._outcomes import EXPECTED
from redislock.locust._places import MASTER_PLACES, Place
from redislock.locust._run import run_of
from redislock.locust._turns import whose_turn
from redislock.locust._workload import client_options

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping, Sequence

    from locust.env import Environment

    from redislock._base.strategies import Strategy


class RedisLockUser(locust.User):
    """A user whose `self.client` is connected to the server `host`.

    If `host` is not set, the server is the default of `redislock.Client`. `host` and `client_options` must
    be class attributes. Setting them on an instance stops the run.

    In the user's greenlet, and in greenlets that it starts, functions like `redislock.withdraw` use the
    server and options of `self.client`. They are measured and checked, too, but they raise their errors.
    When the user stops, running calls finish. After `on_stop`, calls raise `redislock.ClosedError`.

    Outside a user, these functions use the server and prefix of the user classes, and are not measured. If
    the classes differ in these, they raise `redislock.ConfigurationError`. Other options are those of the
    first class by name.

    The command ``locust`` ends with exit code 1 if money was lost. Conflicts (`conflict`, `lock_busy`,
    `lock_lost`) and requests that were interrupted by the end of the run do not change the exit code 0.
    `retry_later` does: changes are faster than the relay that reads them.
    """

    abstract = True

    client_options: ClassVar[Mapping[str, Any]] = {}
    """Keyword arguments of `redislock.Client`. The default of `max_connections` is 1000 here, so that users
    of `withdraw_watch` do not wait for a connection. `change_stream` follows the URL. Set it to False here
    if the test shares a server with real payments, because a full stream stops them."""

    failure_statuses: ClassVar[Collection[str]] = frozenset(
        {*CONTENTION, "missing", "overflow", "retry_later"}
    )
    """Statuses that count as failed requests. All others count as successful."""

    client: MeasuredClient
    _has_started = False
    _refused_setting = ""

    def __init__(self, environment: Environment) -> None:
        super().__init__(environment)
        self._stop_if_setting_was_refused()
        try:
            key = (type(self), environment.host or self.host, *client_options(environment).items())
            if key not in _shared:
                self._ensure_check_is_possible()
                _shared[key] = _Shared(self.make_client(environment))
        except redislock.ConfigurationError as error:
            raise StopTest(str(error)) from None  # the host was entered in the web UI
        self._shared = _shared[key]
        self._shared.users.add(self)
        self._meter = Meter(self, self.failure_statuses, run_of(environment).recorder)
        self.client = MeasuredClient(self._shared.client, self._meter)

    if not TYPE_CHECKING:  # type checkers would accept every attribute

        def __setattr__(self, name: str, value: object) -> None:
            if name in CLASS_SETTINGS:  # an assignment that `check_settings` cannot find
                self._refused_setting = name
                if hasattr(self, "environment"):
                    self._stop_if_setting_was_refused()
            else:
                super().__setattr__(name, value)

    def _stop_if_setting_was_refused(self) -> None:
        if self._refused_setting:
            run_of(self.environment).abort(explain_class_setting(type(self), self._refused_setting))

    def _ensure_check_is_possible(self) -> None:
        """Fail the run if the consistency check would not see the changes of this user."""
        environment, name = self.environment, type(self).__name__
        run = run_of(environment)
        if master := getattr(environment.parsed_options, MASTER_PLACES, {}).get(name):
            with self.make_client(environment) as client:
                run.compare_with_master(Place.of(client), Place(*master))
        elif not run.registered and self.accounts(environment):
            run.fail(
                f"{name}.accounts are neither created nor checked; import redislock.locust first, "
                "then create a runner with a method like Environment.create_local_runner"
            )

    def run(self) -> None:  # type: ignore[misc]  # `on_start` would not do: subclasses replace it
        """Run the tasks, and measure the functions of the module `redislock` that they call."""
        self._has_started = True
        with contextlib.ExitStack() as at_end:  # in reverse order, even if Locust kills the user again
            at_end.callback(self._release_client)
            at_end.callback(self._meter.gate.end)
            with use_client(MeasuredClient(self._shared.client, self._meter.raising())):
                super().run()  # type: ignore[no-untyped-call]

    def on_stop(self) -> None:
        """Release the client of a user that was never started. Other users do so after their last call."""
        if not self._has_started:
            self._release_client()

    def _release_client(self) -> None:
        self._shared.leave(self)

    def stop(self, force: bool = False) -> Any:
        """Stop the user. If Locust kills it now, let its calls finish first."""
        if not force and self._state == LOCUST_STATE_RUNNING:
            return super().stop()  # the user ends after its current task
        with self._meter.gate.closed():
            return super().stop(force)

    def take_turns(self, strategies: Sequence[Strategy]) -> Strategy:
        """Return the strategy whose turn it is. Each has one second, by the system's clock.

        All users must pass the same strategies, and withdraw only with the returned one. redislock's table
        and charts then divide the withdrawals of a strategy by the time of its turns. Raises ValueError if
        there are no strategies, or if one occurs twice.
        """
        if not strategies or isinstance(strategies, str) or len(set(strategies)) < len(strategies):
            raise ValueError(f"strategies must be different names like ['lua', 'lock'], not {strategies!r}")
        run_of(self.environment).recorder.turns = strategies
        return whose_turn(strategies, time.time())

    @classmethod
    def make_client(cls, environment: Environment | None = None, **more: Any) -> redislock.Client:
        """Return a client with the settings of this class. Its calls are not measured.

        The ``--host`` of Locust's environment takes precedence over the class's `host`. `more` are further
        options of the client.
        """
        host = environment.host if environment is not None and environment.host else cls.host
        check_host(host)
        options = {"max_connections": 1000, **client_options(environment), **cls.client_options, **more}
        return redislock.Client(host, **options)

    @classmethod
    def key_prefix(cls, environment: Environment | None = None) -> str:
        """Return the prefix of all keys of this class."""
        prefix = {**client_options(environment), **cls.client_options}.get("prefix")
        return environment_prefix() if prefix is None else str(prefix)

    @classmethod
    def check_settings(cls, environment: Environment) -> None:
        """Raise ValueError or TypeError if settings of this class are invalid. Sends nothing."""
        check_class_settings(cls)
        name = cls.__name__
        if unknown := sorted(set(cls.failure_statuses) - set(EXPECTED)):
            raise ValueError(
                f"{name}.failure_statuses: unknown status {unknown[0]}; known are {', '.join(EXPECTED)}"
            )
        accounts: Any = cls.accounts(environment)
        if not isinstance(accounts, collections.abc.Mapping):
            raise TypeError(f"{name}.accounts must return a mapping, not {accounts!r}")
        with cls.make_client(environment) as client:
            check_host(client.url)  # it may come from an environment variable
            for user, balance in accounts.items():
                client.keys(user)
                if balance is not None and (type(balance) is not int or abs(balance) > MAX_BALANCE):
                    raise ValueError(
                        f"{name}.accounts: the balance of {user} must be an integer "
                        f"from -{MAX_BALANCE:,} to {MAX_BALANCE:,} or None, not {balance!r}"
                    )

    @classmethod
    def accounts(cls, environment: Environment) -> Mapping[str, int | None]:
        """Return the accounts to check at the end of a run, with their initial balances. Default: none.

        They are created once for all processes. The changes of all user classes count. Other programs must
        not change them during the run. If the balance is None, an existing account keeps its balance, and a
        new one gets 1,000,000,000.
        """
        del environment
        return {}


def redislock_classes(environment: Environment) -> Iterator[type[RedisLockUser]]:
    """Return those user classes of an environment that derive from `RedisLockUser`."""
    for user_class in environment.user_classes:
        if issubclass(user_class, RedisLockUser):
            yield user_class


class _Shared:
    """A client, and the users that share it."""

    def __init__(self, client: redislock.Client) -> None:
        self.client = client
        # Weak references, because Locust may kill a user before it runs.
        self.users: weakref.WeakSet[RedisLockUser] = weakref.WeakSet()

    def leave(self, user: RedisLockUser) -> None:
        self.users.discard(user)
        if self.users:
            return
        for key in [key for key, shared in _shared.items() if shared is self]:
            del _shared[key]
        self.client.close()


_shared: dict[tuple[object, ...], _Shared] = {}
