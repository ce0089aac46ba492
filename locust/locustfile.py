"""Compare the strategies: `locust -f locust/locustfile.py --headless -u 64 -r 64 -t 30s`.

The strategies take turns: all users withdraw with one of them for a second, then with the next. So the
strategies do not compete for the CPU. The server is that of `--host redis://…`, REDISLOCK_URL or REDIS_CONN.
The other settings are arguments, environment variables or fields of the web UI:

    --strategies       STRATEGIES       default: lua,lock,watch; there is also naive
    --user-id          USER_ID          one account for everything; default: load-test-lua,
                                        load-test-lock, load-test-watch and load-test-reads
    --withdraw-amount  WITHDRAW_AMOUNT  amount of each withdrawal, default 3
    --amount-jitter    AMOUNT_JITTER    vary the amounts by up to this much, default 0
    --init-balance     INIT_BALANCE     initial balance of each run; default: 1,000,000,000, but an
                                        existing account of yours (--user-id) keeps its balance
    --key-prefix       KEY_PREFIX       prefix of all keys; default: that of the URL, else
                                        REDISLOCK_PREFIX, else redislock
    --max-retries      MAX_RETRIES      watch: retries after a conflict; default: REDISLOCK_MAX_RETRIES,
                                        else 20
    --max-contenders   MAX_CONTENDERS   lock, watch: how many users of a process may retry on one account at
                                        once; default: that of the URL, else no limit, as for separate
                                        clients. With 8, they behave like the callers of one client

The run ends with a consistency check, and with exit code 1 if money was lost. service.py puts load on a web
service instead.
"""

import dataclasses
from collections.abc import Mapping

from locust import constant, events, task
from locust.env import Environment

from redislock.locust import (
    RedisLockUser,
    Workload,
    add_arguments,
    add_contenders_argument,
    add_strategies_argument,
)

events.init_command_line_parser.add_listener(add_arguments)
events.init_command_line_parser.add_listener(add_strategies_argument)
events.init_command_line_parser.add_listener(add_contenders_argument)

# Even if the URL has a change stream: this test could fill it, which would stop real payments.
WITHOUT_STREAM = {"change_stream": False}

# Each run refills these accounts, because an earlier run may have emptied them.
OWN_ACCOUNTS = {f"load-test-{name}" for name in ("lua", "lock", "watch", "naive", "reads")}
DEFAULT_BALANCE = 1_000_000_000


def workload(environment: Environment, name: str) -> Workload:
    """Return the settings with the account load-test-<name>, unless --user-id names another one."""
    work = Workload.of(environment, default_user=f"load-test-{name}")
    if work.user in OWN_ACCOUNTS and work.balance is None:
        return dataclasses.replace(work, balance=DEFAULT_BALANCE)
    return work


class WithdrawingUser(RedisLockUser):
    """Withdraws without a pause, with the strategy whose turn it is."""

    weight = 15
    client_options = WITHOUT_STREAM

    @classmethod
    def accounts(cls, environment: Environment) -> Mapping[str, int | None]:
        workloads = [workload(environment, strategy) for strategy in Workload.of(environment).strategies]
        return {work.user: work.balance for work in workloads}

    def on_start(self) -> None:
        self.work = Workload.of(self.environment)
        self.account_of = {
            strategy: workload(self.environment, strategy).user for strategy in self.work.strategies
        }

    @task
    def withdraw(self) -> None:
        strategy = self.take_turns(self.work.strategies)
        self.client.withdraw(self.account_of[strategy], self.work.draw(), strategy=strategy)


class ReadingUser(RedisLockUser):
    """Shows how long reads take under this load. It pauses, so that it does not slow the others down."""

    wait_time = constant(0.1)
    client_options = WITHOUT_STREAM

    @classmethod
    def accounts(cls, environment: Environment) -> Mapping[str, int | None]:
        return workload(environment, "reads").accounts()

    def on_start(self) -> None:
        self.work = workload(self.environment, "reads")

    @task
    def read(self) -> None:
        self.client.balance(self.work.user)
        self.client.health()
