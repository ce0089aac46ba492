"""A customer of examples/cart.py gets either the goods or the money back, and never both.

Each random schedule has one order. Processes die, run at the same time, lose replies, and come late.
"""

import contextlib
import functools
import sqlite3
from collections import Counter
from types import ModuleType

import pytest
from shared.examples.goods import Goods
from shared.examples.recipes import DAY, TOP
from shared.examples.schedules import HOUR, Schedule, as_step
from shared.suite.matrix import LONG

EXAMPLE = (TOP / "examples" / "cart.py").read_text(encoding="utf-8")
SEEDS = range(1_500 if LONG else 300)
ITEMS = {"tee": 1, "cap": 1}

pytestmark = [pytest.mark.ci, pytest.mark.timeout(600 if LONG else 120)]


@pytest.fixture
def cart(own_server, monkeypatch):
    """The example, whose calls to Redis and SQLite are steps of schedules. Its database is in memory."""
    connect = functools.partial(sqlite3.connect, "file:orders?mode=memory&cache=shared", uri=True)
    monkeypatch.setattr(sqlite3, "connect", lambda _path, **options: connect(**options))
    monkeypatch.setenv("REDISLOCK_URL", own_server.url)
    cart = ModuleType("cart")
    with contextlib.closing(connect()):  # the database lasts while a connection is open
        exec(EXAMPLE, vars(cart))
        cart.read, cart.execute = cart.execute, as_step(cart.execute)
        for call in ("reserve", "extend", "confirm", "cancel", "refund", "outcome"):
            setattr(cart.client, call, as_step(getattr(cart.client, call)))
        with cart.client:
            yield cart


class Order:
    """The requests and webhooks of one order, and what they have done."""

    def __init__(self, cart, schedule):
        self._cart, self._schedule = cart, schedule
        self._tees, self._caps = Goods(cart.client, "tee"), Goods(cart.client, "cap")
        self.card_refunds, self.returns, self.is_refund_handled = set(), set(), False
        cart.refund_card = as_step(lambda _order, key: self.card_refunds.add(key))
        cart.execute("DELETE FROM orders")

    def run(self, *programs):
        events = [self._tees.other_buys_or_returns, self._caps.other_buys_or_returns]
        self._schedule.run([self.check_out, *programs], events, check=self.check_ticket)

    def status(self):
        """Read the order's row. This is not a step, so it cannot fail."""
        return dict(self._cart.read("SELECT id, status FROM orders")).get("id")

    def sold(self):
        assert self._tees.sold() == self._caps.sold()
        return self._tees.sold()

    def is_remembered(self):
        return "please pay" in self._schedule.answers and self._schedule.time() < 29 * DAY

    def check_ticket(self):
        if self.status() == "ordered":
            assert self.sold(), "the ticket is valid, but on sale"
            assert not self.is_refund_handled, "the ticket is valid after the refund event"
            assert not self.card_refunds, "the ticket is valid after a return"

    def check_out(self):
        # The example's docstring forbids a late checkout.
        return self._cart.check_out("id", ITEMS) if self._schedule.time() < 12 * HOUR else self.paid()

    def paid(self):
        comes_after_refund = self.is_refund_handled
        answer = self._cart.on_payment("id", ITEMS, "paid")
        assert answer == "refunded" or not comes_after_refund
        return answer

    def abandoned(self):
        return self._cart.on_payment("id", ITEMS, "abandoned")

    def refunded(self):
        answer = self._cart.on_payment("id", ITEMS, "fully refunded", "refund-1")
        assert answer in ("refunded", "unknown order", "ask a person")
        self.is_refund_handled |= answer == "refunded"
        assert self.status() == "returned", "the ticket is valid, although the customer has the money"
        return answer

    def returned(self, return_id=None):
        return_id = return_id or self._schedule.random.choice(["first", "second"])
        self.returns.add(return_id)
        return self._cart.return_order("id", ITEMS, return_id)


def run_payment(order, schedule):
    order.run(order.check_out, order.paid, order.abandoned)
    last_answer = order.paid()
    answers = {*schedule.answers, last_answer}
    if order.is_remembered():
        assert (last_answer, order.status()) in (("ordered", "ordered"), ("return the money", None))
    assert "ordered" not in answers or not answers & {"return the money", "cancelled"}
    sold = order.sold()
    if answers & {"ordered", "return the money"}:
        assert sold == ("ordered" in answers)
    return last_answer


def run_refund(order, schedule):
    """Someone has refunded the payment at the provider, which repeats the event until it is handled."""
    order.run(order.paid, order.paid, order.refunded, order.refunded, order.abandoned)
    answer = "refunded" if order.is_refund_handled else order.refunded()
    order.paid()
    if answer == "refunded" or order.is_remembered():
        assert (answer, order.status(), order.sold()) == ("refunded", "returned", 0)
    assert not order.card_refunds
    return answer


def run_return(order, schedule):
    """Two people return the order, and repeat their calls. The provider reports the card's refund."""

    def webhook():
        return order.refunded() if order.card_refunds else order.paid()

    order.run(order.paid, order.returned, order.returned, webhook, order.abandoned)
    for return_id in sorted(order.returns):
        order.returned(return_id)
    answer = webhook()
    assert len(order.card_refunds) <= 1
    if order.is_remembered():
        expected = {
            "ordered": ("ordered", 1, 0),
            "refunded": ("returned", 0, 1),
            "return the money": (None, 0, 0),
        }
        assert (order.status(), order.sold(), len(order.card_refunds)) == expected[answer]
    return answer


@pytest.mark.parametrize(
    ("run", "endings"),
    [
        (run_payment, {"ordered", "return the money", "unknown order"}),
        (run_refund, {"refunded", "unknown order"}),
        (run_return, {"ordered", "refunded", "return the money", "unknown order"}),
    ],
)
def test_customer_gets_either_the_goods_or_the_money_back(cart, own_raw, run, endings):
    answers = Counter()
    for seed in SEEDS:
        with Schedule(seed, [own_raw], longest_pause=10 * DAY).explained() as schedule:
            answers[run(Order(cart, schedule), schedule)] += 1
    assert answers.keys() == endings
