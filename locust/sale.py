"""A sale as a load test: `locust -f locust/sale.py --headless --strategy lua`.

When all users (by default 40) have started, each orders one of 10 items once. Then the run ends, and prints
how many were sold and refused. With `--strategy naive`, more than 10 are sold, and the exit code is 1.
--processes and the web UI can be used.
The server is that of `--host redis://…` or REDISLOCK_URL.
"""

import logging
from collections import Counter
from typing import Any, ClassVar
from uuid import uuid4

import gevent
from gevent.event import Event
from locust import constant, events, task
from locust.env import Environment
from locust.rpc import Message
from locust.runners import WorkerRunner

from redislock.locust import RedisLockUser

ITEM = "sale-seat"
LEVEL = 10

logger = logging.getLogger("sale")  # the web UI shows it in the tab "Logs"
all_started = Event()
statuses = Counter[str]()  # of this run's buyers, in the master or the only process


@events.init_command_line_parser.add_listener
def add_options(parser: Any) -> None:
    parser.add_argument("--strategy", choices=["lua", "lock", "watch", "naive"], default="lua")
    parser.set_defaults(num_users=40, spawn_rate=40)  # with Locust's single user, even naive would pass


class Buyer(RedisLockUser):
    wait_time = constant(10**6)  # so that the task runs once. Locust would replace a user that ends
    # Even if the URL has a change stream: this test must not write to that of real orders.
    client_options: ClassVar = {"change_stream": False}

    @classmethod
    def stocks(cls, environment: Environment) -> dict[str, int]:
        del environment
        return {ITEM: LEVEL}

    @task
    def buy(self) -> None:
        all_started.wait()  # with a slow ramp-up, no orders would overlap
        self.environment.runner.send_message("buyer_done", self.order())

    def order(self) -> str:
        """Return the status. Try again after a conflict with other users, which changes nothing."""
        stock, order_id = self.client.stock(ITEM), uuid4()
        while True:
            result = stock.order(1, order_id, strategy=self.environment.parsed_options.strategy)
            status = "error" if result is None else result.status.value
            if status not in ("conflict", "lock_busy", "lock_lost"):
                return status


@events.test_start.add_listener
def begin_run(**_: object) -> None:
    all_started.clear()
    statuses.clear()


@events.spawning_complete.add_listener
@events.test_stopping.add_listener  # after a stop during the ramp-up, no user may wait any longer
def let_users_begin(**_: object) -> None:
    all_started.set()


@events.test_stopping.add_listener
def warn_of_too_few_buyers(environment: Environment, **_: object) -> None:
    if environment.runner.user_count <= LEVEL and not isinstance(environment.runner, WorkerRunner):
        logger.warning("the sale has proved nothing, because it needs more than %d buyers", LEVEL)


@events.init.add_listener
def end_when_all_are_done(environment: Environment, **_: object) -> None:
    def on_done(msg: Message, **_: object) -> None:
        statuses[msg.data] += 1
        if statuses.total() == environment.runner.target_user_count:
            print(f"{ITEM}: {statuses['ok']} sold, {statuses['insufficient']} refused")
            gevent.spawn(environment.runner.stop if environment.web_ui else environment.runner.quit)

    environment.runner.register_message("buyer_done", on_done)
