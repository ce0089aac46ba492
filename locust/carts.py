"""The carts of docs/how-to/shop.md as a load test: `locust -f locust/carts.py --headless -u 32 -r 32 -t 10s`.

Each customer reserves two items, with a limit across all items and a part that is paid with credit. Then the
customer pays or gives up, and after a refusal returns an order. The run checks the stocks and the accounts.
--processes can be used. The server is that of `--host redis://…` or REDISLOCK_URL.
"""

import random
from typing import ClassVar
from uuid import UUID, uuid4

from locust import task
from locust.env import Environment

from redislock.locust import RedisLockUser

ITEMS = [f"carts-seat-{category}" for category in range(1, 6)]
ACCOUNTS = [f"carts-credit-{number}" for number in range(100)]  # customers can share one
ITEMS_PER_CUSTOMER = 4
CREDIT_PER_ORDER = 300
SHARE_THAT_PAYS = 0.8


class Customer(RedisLockUser):
    # Even if the URL has a change stream: this test must not write to that of real orders.
    client_options: ClassVar = {"change_stream": False}

    @classmethod
    def stocks(cls, environment: Environment) -> dict[str, int]:
        del environment
        return dict.fromkeys(ITEMS, 100_000)

    @classmethod
    def accounts(cls, environment: Environment) -> dict[str, int]:
        del environment
        return dict.fromkeys(ACCOUNTS, 100_000)

    def on_start(self) -> None:
        self.account = random.choice(ACCOUNTS)
        # A new name, because a quota keeps its usage after the run.
        self.limit = self.client.quota(f"carts-items-{uuid4()}", ITEMS_PER_CUSTOMER, per=None)
        self.paid_orders: list[UUID] = []

    @task
    def shop(self) -> None:
        stocks = {self.client.stock(item): 1 for item in random.sample(ITEMS, 2)}
        cart, order = {**stocks, self.limit: len(stocks), self.account: CREDIT_PER_ORDER}, uuid4()
        if not self.client.reserve(cart, order, hold=15 * 60):
            self.return_an_order()
        elif random.random() >= SHARE_THAT_PAYS:
            self.client.cancel(cart, order)
        elif self.client.confirm(cart, order):
            self.paid_orders.append(order)

    def return_an_order(self) -> None:
        """Refund the last order, which frees its part of the limit."""
        if self.paid_orders:
            self.client.refund(self.account, self.paid_orders.pop(), idempotency_key="return")
