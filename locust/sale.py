"""A sale as a load test: `locust -f locust/sale.py --headless -u 40 -r 40 --strategy lua`.

Each user orders one of 10 items once. Then the run ends, and prints how many were sold and refused.
With `--strategy naive`, more than 10 are sold, and the exit code is 1. --processes can be used.
The server is that of `--host redis://…` or REDISLOCK_URL.
"""

from collections import Counter
from typing import Any, ClassVar
from uuid import uuid4

import gevent
from locust import constant, events, task
from locust.env import Environment
from locust.rpc import Message

from redislock.locust import RedisLockUser

ITEM = "sale-seat"
LEVEL = 10


@events.init_command_line_parser.add_listener
def add_strategy(parser: Any) -> None:
    parser.add_argument("--strategy", choices=["lua", "lock", "watch", "naive"], default="lua")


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
        self.environment.runner.send_message("buyer_done", self.order())

    def order(self) -> str:
        """Return the status. Try again after a conflict with other users, which changes nothing."""
        stock, order_id = self.client.stock(ITEM), uuid4()
        while True:
            result = stock.order(1, order_id, strategy=self.environment.parsed_options.strategy)
            status = "error" if result is None else result.status.value
            if status not in ("conflict", "lock_busy", "lock_lost"):
                return status


@events.init.add_listener
def end_when_all_are_done(environment: Environment, **_: object) -> None:
    statuses = Counter[str]()

    def on_done(msg: Message, **_: object) -> None:
        statuses[msg.data] += 1
        if statuses.total() == environment.runner.target_user_count:
            print(f"{ITEM}: {statuses['ok']} sold, {statuses['insufficient']} refused")
            gevent.spawn(environment.runner.quit)

    environment.runner.register_message("buyer_done", on_done)
