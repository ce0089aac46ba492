"""The flash sale as a Locust scenario. Each task of a `SaleUser` sends one order."""

from __future__ import annotations

import secrets
import weakref
from typing import TYPE_CHECKING, Any, ClassVar, Final, cast

from locust import task

import redislock
from redislock.demos._flash_sale.backends import Counts
from redislock.demos._flash_sale.model import OrderResult, Sale
from redislock.demos._flash_sale.report import ProcessReport, SaleReport
from redislock.demos._shared_workload import STRATEGY, UNKNOWN, SharedWorkload
from redislock.locust._events import listen_once
from redislock.locust._measured import MeasuredClient
from redislock.locust._user import RedisLockUser
from redislock.locust._workload import Argument

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from locust.env import Environment

    from redislock._base.strategies import Strategy

__all__ = ["FlashSale", "SaleUser"]

_STOCK: Final = Argument("stock", "10", "Units for sale")
_ORDERS: Final = Argument("orders", "40", "Total number of orders", smallest=1)
_LIMIT: Final = Argument(
    "per_user_limit", "0", "lua: maximum units per customer, each of whom orders twice; 0: no limit"
)
_SKU: Final = Argument("sku", "flash-sale", "Name of the item")
_RETRIED: Final = "undecided"


class FlashSale(SharedWorkload):
    """The workload of the flash sale: the orders, and their results."""

    name = "sale"
    retried = (_RETRIED,)

    def __init__(self, environment: Environment) -> None:
        stock, orders = _STOCK.integer(environment), _ORDERS.integer(environment)
        super().__init__(environment, int(_ORDERS.default) if orders is None else orders)
        self.sale = Sale(
            self.strategy,
            sku=_SKU.text(environment),
            stock=int(_STOCK.default) if stock is None else stock,
            orders=self.count,
            per_user_limit=_LIMIT.integer(environment) or None,
        )
        if self.sale.per_user_limit and self.strategy != "lua":
            raise redislock.ConfigurationError(f"{_LIMIT.shown} requires the strategy lua")
        self.run_id = secrets.token_hex(4)

    def prepare(self, client: redislock.Client) -> None:
        """Set the stock."""
        stock = client.stock(self.sale.sku)
        stock.delete()  # also reservations, and the limits of customers
        stock.set(self.sale.stock)

    def report(self, client: redislock.Client) -> tuple[bool, Iterable[str]]:
        """Compare the stock with the orders."""
        statuses = {status: count for status, count in self.total.items() if status not in self.retried}
        try:
            counts = Counts(left=client.stock(self.sale.sku).level())
        except redislock.Error as error:
            counts = Counts(error=str(error))
        report = SaleReport(
            sale=self.sale,
            processes=(ProcessReport("locust", statuses),),
            elapsed=self.elapsed,
            counts=counts,
            interrupted=sum(statuses.values()) < self.count,
        )
        return bool(report), report.lines()


class SaleUser(RedisLockUser):
    """Sends orders until all are sent, and repeats an order while its result is undecided.

    Defining a subclass adds ``--strategy``, ``--sku``, ``--stock``, ``--orders`` and ``--per-user-limit``
    to the command ``locust``. The run ends by itself, with exit code 1 if its result is wrong.
    """

    abstract = True
    # The stream of the URL is for real changes.
    client_options: ClassVar[Mapping[str, Any]] = {"change_stream": False}

    # For each shared client, one with the change stream. It sends only orders, so the stream has only these.
    _sellers: ClassVar[weakref.WeakKeyDictionary[object, redislock.Client]] = weakref.WeakKeyDictionary()

    def __init_subclass__(cls, **options: Any) -> None:
        super().__init_subclass__(**options)
        listen_once((STRATEGY, _SKU, _STOCK, _ORDERS, _LIMIT), FlashSale.listen)

    def __init__(self, environment: Environment) -> None:
        super().__init__(environment)
        if self._shared not in self._sellers:
            sale = FlashSale.of(environment).sale
            seller = self.make_client(environment, change_stream=sale.stream, backlog=sale.max_backlog)
            self._sellers[self._shared] = seller
        self.client = MeasuredClient(self._sellers[self._shared], self._meter)

    def _release_client(self) -> None:
        super()._release_client()
        if not self._shared.users and self._shared in self._sellers:
            self._sellers.pop(self._shared).close()

    @classmethod
    def check_settings(cls, environment: Environment) -> None:
        """Raise ConfigurationError if the strategy or a number is invalid."""
        FlashSale.of(environment).user_class = cls
        super().check_settings(environment)

    @task
    def order(self) -> None:
        """Send the next order. Stop the user if there is none."""
        workload = FlashSale.of(self.environment)
        number = workload.next_task(self._shared.client)
        workload.execute(self, lambda: self._order(workload, number))

    def _order(self, workload: FlashSale, number: int) -> str:
        sale = workload.sale
        customer = str(number % sale.customers) if sale.customers else None
        result = self.client.stock(sale.sku).order(
            1,
            f"{workload.run_id}-{number}",
            strategy=cast("Strategy", sale.strategy),
            user=customer,
            limit=sale.per_user_limit,
        )
        return UNKNOWN if result is None else OrderResult.of(result).status
