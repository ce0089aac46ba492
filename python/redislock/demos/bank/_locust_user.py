"""The bank as a Locust scenario. Each task of a `PlanUser` executes one operation of the plan."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar, Final, cast

from locust import task

import redislock
from redislock import ConfigurationError
from redislock._base.strategies import UNSAFE
from redislock.demos._backends import InvalidOptionError
from redislock.demos._shared_workload import STRATEGY, UNKNOWN, SharedWorkload
from redislock.demos.bank._plan import account_of, choose_plan
from redislock.demos.bank._report import BankReport, BankUser
from redislock.locust._events import listen_once
from redislock.locust._user import RedisLockUser
from redislock.locust._workload import Argument

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from locust.env import Environment

    from redislock._base.strategies import Strategy
    from redislock.demos.bank._plan import PlannedUser

__all__ = ["Bank", "PlanUser"]

_PLAN: Final = Argument("plan", "", "A plan in TOML; empty: the built-in one")


class Bank(SharedWorkload):
    """The workload of the bank: the operations of the plan, and their results."""

    name = "bank"
    retried = ("lock_busy", "conflict", "lock_lost")

    def __init__(self, environment: Environment) -> None:
        try:
            self.plan = choose_plan(_PLAN.text(environment) or None).adapt(STRATEGY.text(environment))
        except InvalidOptionError as error:
            raise ConfigurationError(f"{_PLAN.shown}: {error.reason}") from None
        self.operations = self.plan.operations()
        super().__init__(environment, len(self.operations))

    def report(self, client: redislock.Client) -> tuple[bool, Iterable[str]]:
        """Compare the balances with the plan."""
        known = {*self.retried, "ok", UNKNOWN}
        report = BankReport(
            name=self.strategy,
            users=tuple(_read_account(client, user) for user in self.plan.users),
            operations=self.count,
            ok=self.total["ok"],
            refused={status: count for status, count in self.total.items() if status not in known},
            errors={},
            unknown=self.total[UNKNOWN],
            retried=self.retries,
            overlap=self.overlap,
            elapsed=self.elapsed,
            unsafe=self.strategy in UNSAFE,
            interrupted=self.total.total() - self.retries < self.count,
        )
        return bool(report), report.lines()


class PlanUser(RedisLockUser):
    """Executes operations of the plan until all are done, and repeats them after conflicts.

    Defining a subclass adds ``--strategy`` and ``--plan``
    to the command ``locust``. The run ends by itself, with exit code 1 if its result is wrong.
    """

    abstract = True
    # The stream of the URL is for real changes.
    client_options: ClassVar[Mapping[str, Any]] = {"change_stream": False}

    def __init_subclass__(cls, **options: Any) -> None:
        super().__init_subclass__(**options)
        listen_once((STRATEGY, _PLAN), Bank.listen)

    @classmethod
    def accounts(cls, environment: Environment) -> Mapping[str, int | None]:
        """Return the accounts of the plan."""
        return {account_of(user.name): user.start for user in Bank.of(environment).plan.users}

    @classmethod
    def check_settings(cls, environment: Environment) -> None:
        """Raise ConfigurationError if the strategy or the plan is invalid."""
        Bank.of(environment).user_class = cls
        super().check_settings(environment)

    @task
    def operate(self) -> None:
        """Execute the next operation. Stop the user if there is none."""
        bank = Bank.of(self.environment)
        user, is_deposit, amount, target = bank.operations[bank.next_task(self._shared.client)]
        account = account_of(user)

        def call() -> str:
            if target is not None:
                result = self.client.transfer(account, account_of(target), amount)
            elif not is_deposit:
                result = self.client.withdraw(account, amount, strategy=cast("Strategy", bank.strategy))
            elif bank.strategy in UNSAFE:
                result = self.client.deposit_naive(account, amount)
            else:
                result = self.client.deposit(account, amount)
            return UNKNOWN if result is None else str(result.status)

        bank.execute(self, call)


def _read_account(client: redislock.Client, planned: PlannedUser) -> BankUser:
    try:
        return BankUser(planned, client.balance(account_of(planned.name)), planned.end)
    except redislock.Error as error:
        return BankUser(planned, None, planned.end, str(error))
