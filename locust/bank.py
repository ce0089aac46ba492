"""A bank as a load test: `locust -f locust/bank.py --headless --strategy lua`.

When all users (by default 40) have started, each makes the payments in PLAN once. Then the run compares the
final balances with the expected ones, and ends. With `--strategy naive`, they differ, and the exit code is 1.
It is also 1 if the run is stopped before this comparison.
--processes and the web UI can be used.
The server is that of `--host redis://…` or REDISLOCK_URL.
"""

from typing import Any, ClassVar

import gevent
from gevent.event import Event
from locust import constant, events, task
from locust.env import Environment
from locust.rpc import Message
from locust.runners import WorkerRunner

from redislock.locust import RedisLockUser

START = {"bank-ann": 1000, "bank-bob": 500}
# Positive amounts are deposits. Each user deposits first, so that no withdrawal is refused.
PLAN = [("bank-ann", 100), ("bank-ann", -30), ("bank-bob", 50), ("bank-bob", -45)]

all_started = Event()
compared = Event()
finished: list[Message] = []  # one from each customer of this run, in the master or the only process


@events.init_command_line_parser.add_listener
def add_options(parser: Any) -> None:
    parser.add_argument("--strategy", choices=["lua", "lock", "watch", "naive"], default="lua")
    parser.set_defaults(num_users=40, spawn_rate=40)  # with Locust's single user, even naive would pass


class Customer(RedisLockUser):
    wait_time = constant(10**6)  # so that the task runs once. Locust would replace a user that ends
    # Even if the URL has a change stream: this test must not write to that of real payments.
    client_options: ClassVar = {"change_stream": False}

    @classmethod
    def accounts(cls, environment: Environment) -> dict[str, int]:
        del environment
        return START

    @task
    def pay(self) -> None:
        all_started.wait()  # with a slow ramp-up, no payments would overlap
        for account, amount in PLAN:
            if amount > 0:
                self.client.deposit(account, amount)
            else:
                self.withdraw(account, -amount)
        self.environment.runner.send_message("customer_done")

    def withdraw(self, account: str, amount: int) -> None:
        """Withdraw, and try again after a conflict with other users, which changes nothing."""
        while True:
            result = self.client.withdraw(account, amount, strategy=self.environment.parsed_options.strategy)
            if result is None or result.status not in ("conflict", "lock_busy", "lock_lost"):
                return


@events.test_start.add_listener
def begin_run(**_: object) -> None:
    all_started.clear()
    compared.clear()
    finished.clear()


@events.spawning_complete.add_listener
@events.test_stopping.add_listener  # after a stop during the ramp-up, no user may wait any longer
def let_users_begin(**_: object) -> None:
    all_started.set()


@events.init.add_listener
def end_when_all_are_done(environment: Environment, **_: object) -> None:
    def on_done(msg: Message, **_: object) -> None:
        finished.append(msg)
        if len(finished) == environment.runner.target_user_count:
            gevent.spawn(end_run, environment)

    environment.runner.register_message("customer_done", on_done)


@events.test_stop.add_listener
def require_comparison(environment: Environment, **_: object) -> None:
    if not compared.is_set() and not isinstance(environment.runner, WorkerRunner):
        print("the balances were not compared, because the run was stopped before all customers had paid")
        environment.process_exit_code = 1


def end_run(environment: Environment) -> None:
    try:
        compare_balances(environment)
    finally:
        (environment.runner.stop if environment.web_ui else environment.runner.quit)()


def compare_balances(environment: Environment) -> None:
    users = environment.runner.target_user_count
    with Customer.make_client(environment) as client:
        for account, start in START.items():
            expected = start + users * sum(amount for name, amount in PLAN if name == account)
            balance = client.balance(account)
            print(f"{account}: expected {expected}, found {balance}")
            if balance != expected:
                environment.process_exit_code = 1
    compared.set()
