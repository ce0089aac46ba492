"""examples/cart.py and the returns in stock.md: a card pays once, and gets its money back at most once."""

import runpy

import pytest
from shared.examples.recipes import DAY, TOP, section

from redislock import Client, Reservation


@pytest.fixture
def shop(recipes):
    """A client. The shop has 3 tees and 1 cap."""
    shop = Client()
    shop.stock("tee").set(3)
    shop.stock("cap").set(1)
    return shop


def levels(shop):
    return shop.stock("tee").level(), shop.stock("cap").level()


# --- examples/cart.py -----------------------------------------------------------------------------

ITEMS = {"tee": 2, "cap": 1}


@pytest.fixture
def cart(recipes, shop):
    recipes.names.update(runpy.run_path(str(TOP / "examples" / "cart.py")), ITEMS=ITEMS)
    return recipes.names


@pytest.fixture
def check_out(cart):
    return lambda order="order": cart["check_out"](order, ITEMS)


@pytest.fixture
def webhook(cart):
    return lambda event="paid": cart["on_payment"]("order", ITEMS, event)


@pytest.mark.ci
@pytest.mark.parametrize(("event", "left"), [("paid", (1, 0)), ("abandoned", (3, 1))])
def test_cart_can_be_killed_and_repeated(recipes, shop, cart, event, left):
    for _ in range(2):  # the second one extends the reservation
        recipes.check("assert check_out('order', ITEMS) == 'please pay'")
    for each in ("declined", event):
        recipes.check(f"on_payment('order', ITEMS, {each!r})")
    recipes.check("assert check_out('order', ITEMS) != 'please pay'")
    assert levels(shop) == left


def test_paid_order_is_not_paid_again(recipes, shop, check_out, webhook):
    assert (check_out(), webhook(), check_out()) == ("please pay", "ordered", "ordered")
    recipes.pass_time(29 * DAY)
    assert (check_out(), levels(shop)) == ("ordered", (1, 0))
    assert shop.refund(shop.stock("tee"), "order", idempotency_key="undo")
    assert (check_out(), webhook(), levels(shop)) == ("refunded", "refunded", (3, 1))


def test_customer_can_pay_after_a_declined_card(shop, check_out, webhook):
    assert (check_out(), webhook("declined")) == ("please pay", "ignored")
    assert check_out("other order").endswith("is sold out")
    assert (check_out(), webhook(), webhook("declined")) == ("please pay", "ordered", "ignored")
    assert levels(shop) == (1, 0)


@pytest.mark.parametrize("minutes", [14, 16])
def test_customer_who_returns_gets_the_whole_time_to_pay(recipes, shop, check_out, minutes):
    check_out()
    recipes.pass_time(minutes * 60)
    assert check_out() == "please pay"
    recipes.pass_time(14 * 60)
    assert levels(shop) == (1, 0)


def test_reservation_that_expires_before_extend_asks_for_no_payment(recipes, check_out, monkeypatch):
    extend = Reservation.extend
    monkeypatch.setattr(Reservation, "extend", lambda *given: recipes.pass_time(3600) or extend(*given))
    assert [check_out() for _ in range(3)] == ["please pay", "try again", "please pay"]


def test_unknown_item_is_sold_out(shop, check_out):
    shop.stock("cap").delete()
    assert check_out() == "cap is sold out"


def test_webhook_of_a_sold_order_is_unknown_after_30_days(recipes, shop, check_out, webhook):
    check_out()
    assert [webhook(), webhook(), webhook("abandoned")] == ["ordered"] * 3
    recipes.pass_time(30 * DAY + 3600)
    assert [webhook(), webhook("abandoned")] == ["unknown order"] * 2
    assert levels(shop) == (1, 0)


@pytest.mark.parametrize("reason", ["sold to others", "cancelled", "cancelled too late"])
def test_webhook_cannot_succeed_after_the_money_was_returned(recipes, shop, check_out, webhook, reason):
    check_out()
    if reason == "cancelled":
        assert webhook("abandoned") == "cancelled"
    recipes.pass_time(3600)
    if reason == "cancelled too late":
        assert webhook("abandoned") == "cancelled"
    assert shop.stock("cap").order(1, "other order")
    assert webhook() == "return the money"
    assert shop.refund(shop.stock("cap"), "other order", idempotency_key="undo")
    assert check_out() == "cancelled"
    assert webhook() == "return the money"
    assert levels(shop) == (3, 1)


# --- stock.md: return a card payment ----------------------------------------------------------------


@pytest.fixture
def return_order(recipes, shop):
    """Return the function. The payment provider adds its keys to a set in Redis."""

    def refund_card(_order_id, key):
        recipes.raw.sadd("returned", key)
        recipes.count_call()

    recipes.run(
        next(each for each in section("docs/how-to/stock.md", "# Stock") if "def return_order" in each)
    )
    recipes.names.update(client=shop, tees=shop.stock("tee"), refund_card=refund_card)
    assert shop.reserve({shop.stock("tee"): 2, shop.stock("cap"): 1}, "order").confirm()
    return recipes.names["return_order"]


@pytest.mark.parametrize("call", [1, 2])
def test_card_payment_is_returned_once(recipes, shop, return_order, call):
    recipes.kill_after(call, lambda: return_order("order", "first"))
    statuses = [return_order("order", each) for each in ("second", "first") * 2]
    assert statuses == ["insufficient", "ok"] * 2
    assert (recipes.raw.scard("returned"), levels(shop)) == (1, (3, 1))


def test_card_payment_is_returned_if_a_stock_was_deleted(recipes, shop, return_order):
    shop.stock("cap").delete()
    assert (return_order("order", "first"), recipes.raw.scard("returned")) == ("partial", 1)
