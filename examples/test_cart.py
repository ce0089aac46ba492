"""Test the handlers of cart.py with crashes and repeated webhooks: `pytest examples/test_cart.py`.

`race` sees only Redis and PostgreSQL. So these tests keep the table of orders in `race.postgres_url`, not in
SQLite. They need psycopg and PostgreSQL; see docs/how-to/races.md.
"""

import importlib
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType

import psycopg
import pytest

from redislock import Client
from redislock.testing import Race


@pytest.fixture
def shop(race: Race, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[ModuleType]:
    """Return the module cart.py, connected to the servers of `race`."""
    monkeypatch.chdir(tmp_path)  # the import creates orders.db
    monkeypatch.syspath_prepend(Path(__file__).parent)
    shop = importlib.import_module("cart")

    def execute(statement: str, *values: str) -> list[tuple[str, ...]]:
        with psycopg.connect(race.postgres_url, autocommit=True) as db:
            cursor = db.execute(statement.replace("?", "%s").encode(), values)
            return cursor.fetchall() if cursor.description else []

    execute("CREATE TABLE orders (id TEXT PRIMARY KEY, status TEXT)")
    with Client(race.url) as client:
        monkeypatch.setattr(shop, "client", client)
        monkeypatch.setattr(shop, "execute", execute)
        yield shop


class Sale:
    """Ann's order. There are enough seats, credit and limit to take it twice, so a double charge shows."""

    def __init__(self, shop: ModuleType) -> None:
        self.shop = shop
        self.cart = shop.CustomerCart("ann", {"seat": 2}, credit=300)

    def open(self) -> None:
        self.shop.client.stock("seat").set(10)
        self.shop.client.init("credit:ann", 1000)

    def open_and_check_out(self) -> None:
        self.open()
        assert self.check_out() == "please pay"

    def check_out(self) -> str:
        return self.shop.check_out("order-1", self.cart)

    def change(self) -> str:
        return self.shop.change_cart("order-1", self.cart, "order-2", self.cart._replace(items={"seat": 3}))

    def paid(self) -> str:
        return self.shop.on_payment("order-1", self.cart, "paid")

    def abandoned(self) -> str:
        return self.shop.on_payment("order-1", self.cart, "abandoned")

    def refunded(self) -> str:
        return self.shop.on_payment("order-1", self.cart, "fully refunded", "refund-1")

    def check_delivery(self, *answers: object) -> None:
        rows = self.shop.execute("SELECT id, status FROM orders")
        assert rows == [("order-1", "ordered")], "the order is paid, but is not in the table"
        assert answers == ("ordered", "ordered")
        assert (self.shop.client.stock("seat").level(), self.shop.client.balance("credit:ann")) == (8, 700)


@pytest.fixture
def sale(shop: ModuleType) -> Sale:
    return Sale(shop)


def test_checkouts_of_two_customers(race: Race, shop: ModuleType, sale: Sale) -> None:
    cart = shop.CustomerCart("bob", {"seat": 1})
    race(sale.check_out, lambda: shop.check_out("order-2", cart), setup=sale.open, repeat=True)


def test_payment_and_cancellation(race: Race, sale: Sale) -> None:
    race(sale.paid, sale.abandoned, setup=sale.open_and_check_out, repeat=True)


def test_payment_and_changed_cart(race: Race, sale: Sale) -> None:
    race(sale.paid, sale.change, setup=sale.open_and_check_out, repeat=True)


def test_payment_and_refund(race: Race, sale: Sale) -> None:
    race(sale.paid, sale.refunded, setup=sale.open_and_check_out, repeat=True)


def test_paid_order_is_delivered_once(race: Race, sale: Sale) -> None:
    race(sale.paid, sale.paid, setup=sale.open_and_check_out, check=sale.check_delivery, repeat=True)


def test_handler_without_mark_ordered_fails(race: Race, sale: Sale, monkeypatch: pytest.MonkeyPatch) -> None:
    """The serial orders have this mistake, too, so only `check` finds it."""
    monkeypatch.setattr(sale.shop, "mark_ordered", lambda _order: None)
    with pytest.raises(AssertionError, match="paid, but is not in the table"):
        race(sale.paid, sale.paid, setup=sale.open_and_check_out, check=sale.check_delivery, repeat=True)


def test_handler_that_skips_mark_ordered_in_a_repetition_fails(race: Race, sale: Sale) -> None:
    def paid() -> str:
        if sale.shop.client.confirm(sale.shop.budgets_of(sale.cart), "order-1").replayed:
            return "duplicate"  # wrong: the first call may have crashed before the next line
        sale.shop.mark_ordered("order-1")
        return "ordered"

    with pytest.raises(AssertionError, match=r"(?s)no serial order.*is called again"):
        race(paid, paid, setup=sale.open_and_check_out, repeat=True)
