"""examples/cart.py, which shop.md shows: a card pays once, and gets its money back at most once."""

import ast
import re
import shutil
import uuid
from datetime import UTC, datetime, timedelta

import pytest
from shared.examples.recipes import DAY, TOP, section
from shared.processes.nested_pytest import run_pytest
from shared.timing.waiting import wait_until

from redislock import Client, IdempotencyMismatchError, Reservation


@pytest.fixture
def shop(recipes):
    """A client. The shop has 3 tees and 1 cap."""
    shop = Client()
    shop.stock("tee").set(3)
    shop.stock("cap").set(1)
    return shop


def levels(shop):
    return shop.stock("tee").level(), shop.stock("cap").level()


EXAMPLE = (TOP / "examples" / "cart.py").read_text(encoding="utf-8")
EXAMPLE_TESTS = (TOP / "examples" / "test_cart.py").read_text(encoding="utf-8")
ITEMS = {"tee": 2, "cap": 1}


@pytest.fixture
def cart(recipes, shop, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    recipes.names.update(__name__="cart", ITEMS=ITEMS)
    recipes.run(EXAMPLE)
    return recipes.names


@pytest.fixture
def check_out(cart):
    return lambda order="order": cart["check_out"](order, ITEMS)


@pytest.fixture
def webhook(cart):
    return lambda event="paid": cart["on_payment"]("order", ITEMS, event, "refund-1")


@pytest.fixture
def rows(cart):
    return lambda: dict(cart["execute"]("SELECT id, status FROM orders"))


def test_page_shows_the_whole_example():
    _docstring, *recipe, _main, _call_of_main = ast.parse(EXAMPLE).body
    shown = section("docs/how-to/shop.md", "# A shop")
    assert {ast.get_source_segment(EXAMPLE, statement) for statement in recipe} <= set(shown)


def test_page_defines_each_name_before_its_use():
    statements = [ast.parse(code).body[0] for code in section("docs/how-to/shop.md", "# A shop")]
    for index, definition in enumerate(statements):
        if isinstance(definition, ast.FunctionDef | ast.ClassDef | ast.TypeAlias):
            name = definition.name.id if isinstance(definition, ast.TypeAlias) else definition.name
            assert name not in re.findall(r"\w+", "\n".join(map(ast.unparse, statements[:index])))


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


@pytest.mark.parametrize("sku", [7, uuid.UUID(int=7)], ids=["int", "uuid"])
def test_cart_that_names_an_item_twice_is_refused(shop, cart, sku):
    shop.stock(sku).set(1)
    with pytest.raises(ValueError, match="twice"):
        cart["check_out"]("order", {str(sku): 3, sku: 1})
    assert shop.stock(sku).level() == 1


def test_unknown_item_is_sold_out(shop, check_out):
    shop.stock("cap").delete()
    assert check_out() == "cap is sold out"


def test_webhook_of_a_sold_order_is_unknown_after_30_days(recipes, shop, check_out, webhook):
    check_out()
    assert [webhook(), webhook(), webhook("abandoned")] == ["ordered", "ordered", "ignored"]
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


@pytest.mark.ci
@pytest.mark.parametrize("test", re.findall(r"(?m)^def (test_\w+)", EXAMPLE_TESTS))
def test_example_runs_the_handlers_under_race(tmp_path, test):
    pytest.importorskip("psycopg")
    for name in ("cart.py", "test_cart.py"):
        shutil.copy(TOP / "examples" / name, tmp_path)
    run_pytest(f"test_cart.py::{test}", cwd=tmp_path).assert_outcomes(passed=1)


# --- a limit and credit -----------------------------------------------------------------------------


@pytest.fixture
def cart_of(shop, cart):
    """Provide a function that returns a customer's cart. There are 100 of each item, and Ann has credit."""
    shop.stock("tee").set(100)
    shop.stock("cap").set(100)
    shop.create("credit:ann", 500)
    return lambda items, credit=0, customer="ann": cart["CustomerCart"](customer, items, credit)


def left_for_ann(shop):
    return *levels(shop), shop.quota("items:ann", 4, per=None).peek().remaining, shop.balance("credit:ann")


def test_each_refusal_has_its_reason_and_reserves_nothing(shop, cart, cart_of):
    check_out = cart["check_out"]
    assert check_out("first", cart_of(ITEMS, 300)) == "please pay"
    assert check_out("second", cart_of({"cap": 2})) == "the limit is 4 for each customer"
    assert check_out("second", cart_of({"cap": 1}, 201)) == "not enough credit"
    assert check_out("second", cart_of({"cap": 1}, 1, "without an account")) == "not enough credit"
    assert check_out("second", cart_of({"mug": 1}, 200)) == "mug is sold out"
    assert left_for_ann(shop) == (98, 99, 1, 200)
    assert check_out("second", cart_of({"cap": 4}, 0, "without an account")) == "please pay"


def test_limit_of_a_buyer_is_not_reported_as_sold_out(shop, cart):
    tees = shop.stock("tee")
    refusal = shop.reserve({tees: 2, tees.limit("ann", 1): 2}, "order").result
    assert cart["explain_refusal"](refusal.refused_by) == "the limit is 1 for each customer"


@pytest.mark.parametrize(
    ("events", "answer", "left"),
    [
        (["paid"], "ordered", (98, 99, 1, 200)),
        (["abandoned"], "cancelled", (100, 100, 4, 500)),
        (["paid", "fully refunded"], "refunded", (100, 100, 4, 500)),
        ([], None, (100, 100, 4, 500)),
    ],
)
def test_limit_and_credit_follow_the_order(recipes, shop, cart, cart_of, events, answer, left):
    cart["check_out"]("order", cart_of(ITEMS, 300))
    answers = [cart["on_payment"]("order", cart_of(ITEMS, 300), event, "refund-1") for event in events * 2]
    recipes.pass_time(3600)
    assert ([None, *answers][-1], left_for_ann(shop)) == (answer, left)


def test_late_payment_is_returned_if_the_credit_was_spent(recipes, shop, cart, cart_of):
    cart["check_out"]("order", cart_of(ITEMS, 300))
    recipes.pass_time(3600)
    assert shop.withdraw("credit:ann", 400)
    assert cart["on_paid"]("order", cart_of(ITEMS, 300)) == "return the money"
    assert left_for_ann(shop) == (100, 100, 4, 100)


def test_partial_refund_frees_the_quota_only_if_it_names_it(shop, cart, cart_of):
    order, tees, limit = cart_of(ITEMS, 300), shop.stock("tee"), shop.quota("items:ann", 4, per=None)
    assert (cart["check_out"]("order", order), cart["on_paid"]("order", order)) == ("please pay", "ordered")
    assert shop.refund(tees, "order", {tees: 1}, idempotency_key="first")
    assert left_for_ann(shop) == (99, 99, 1, 200)
    assert shop.refund(tees, "order", {tees: 1, limit: 1}, idempotency_key="second")
    assert left_for_ann(shop) == (100, 99, 2, 200)
    assert (cart["return_order"]("order", order, "rest"), left_for_ann(shop)) == ("ok", (100, 100, 4, 500))


def test_negative_credit_is_refused(shop, cart, cart_of):
    with pytest.raises(ValueError, match="amount"):
        cart["check_out"]("order", cart_of(ITEMS, -300))
    assert left_for_ann(shop) == (100, 100, 4, 500)


def test_sale_without_a_hold_is_one_move(shop, cart, cart_of):
    order = cart_of(ITEMS, 300)
    changes = {budget: -amount for budget, amount in cart["budgets_of"](order).items()}
    assert cart["client"].move(changes, idempotency_key="order")
    with pytest.raises(IdempotencyMismatchError):
        cart["on_paid"]("order", order)
    assert left_for_ann(shop) == (98, 99, 1, 200)


@pytest.mark.parametrize(
    ("minutes", "answer", "left"), [(1, "ordered", (1, 0)), (16, "return the money", (3, 1))]
)
@pytest.mark.ci
def test_payment_after_the_period_of_a_limit_needs_an_open_reservation(
    recipes, shop, cart, check_out, webhook, minutes, answer, left
):
    limit = shop.quota("items:ann", 4, per=timedelta(seconds=1))  # a short day
    cart["budgets_of"] = lambda items: {**cart["stocks_of"](items), limit: 3}
    assert check_out() == "please pay"
    end_of_period = limit.peek().reset_at
    wait_until(lambda: datetime.now(UTC) >= end_of_period)
    recipes.pass_time(minutes * 60)
    assert (webhook(), levels(shop)) == (answer, left)


# --- several sales ----------------------------------------------------------------------------------


def test_each_sale_has_its_own_limit_and_older_orders_go_on(shop, cart, cart_of):
    carts = {sale: cart_of({"tee": 4})._replace(sale=sale) for sale in ("", "spring", "summer")}
    for sale, stored in carts.items():
        assert cart["check_out"](f"order-{sale}", stored) == "please pay"
        assert cart["check_out"]("one more", stored) == "the limit is 4 for each customer"
    for event, answer, left in (("paid", "ordered", 88), ("fully refunded", "refunded", 100)):
        for sale, stored in carts.items():
            assert cart["on_payment"](f"order-{sale}", stored, event, f"refund-{sale}") == answer
        assert shop.stock("tee").level() == left


@pytest.mark.parametrize("customer", ["spring:ann", "ann:spring"])
def test_customer_without_a_sale_does_not_use_the_limit_of_a_sale(cart, cart_of, customer):
    assert cart["check_out"]("first", cart_of({"tee": 4}, customer=customer)) == "please pay"
    assert cart["check_out"]("second", cart_of({"tee": 4})._replace(sale="spring")) == "please pay"


@pytest.mark.parametrize("minutes", [1, 16])
@pytest.mark.parametrize("ending", ["refund", "return", "change"])
@pytest.mark.parametrize(("has_customer", "left"), [(True, (98, 99, 1, 200)), (False, (98, 99, 4, 500))])
def test_orders_of_the_recipe_without_sales_keep_their_budgets(
    recipes, shop, cart, cart_of, has_customer, left, ending, minutes
):
    """Shops have stored such orders, so never change these names."""
    budgets = {shop.stock("tee"): 2, shop.stock("cap"): 1}
    if has_customer:
        budgets |= {shop.quota("items:ann", 4, per=None): 3, "credit:ann": 300}
    assert cart["client"].reserve(budgets, "order", hold=15 * 60)
    recipes.pass_time(minutes * 60)
    stored = cart["CustomerCart"]("ann", ITEMS, 300) if has_customer else ITEMS
    if ending == "change":
        assert cart["change_cart"]("order", stored, "new", cart_of({"mug": 1})) == "mug is sold out"
    else:
        assert (cart["on_payment"]("order", stored, "paid"), left_for_ann(shop)) == ("ordered", left)
    if ending == "refund":
        assert cart["on_payment"]("order", stored, "fully refunded", "refund-1") == "refunded"
    if ending == "return":
        assert cart["return_order"]("order", stored, "return-1") == "ok"
    assert left_for_ann(shop) == (100, 100, 4, 500)


# --- a changed cart ---------------------------------------------------------------------------------

CHANGED_ITEMS = {"tee": 3, "cap": 1}


@pytest.fixture
def change_cart(cart):
    return lambda: cart["change_cart"]("order", ITEMS, "new", CHANGED_ITEMS)


def test_changed_cart_gets_the_goods_and_the_old_payment_is_returned(
    shop, cart, check_out, webhook, change_cart, rows
):
    check_out()
    assert cart["check_out"]("new", CHANGED_ITEMS).endswith("is sold out")
    assert (change_cart(), change_cart(), levels(shop)) == ("please pay", "please pay", (0, 0))
    assert (webhook(), check_out()) == ("return the money", "cancelled")
    assert (cart["on_paid"]("new", CHANGED_ITEMS), change_cart()) == ("ordered", "ordered")
    assert (rows(), levels(shop)) == ({"new": "ordered"}, (0, 0))


def test_changed_cart_gets_the_limit_and_the_credit_of_the_old_one(shop, cart, cart_of):
    old, new = cart_of(ITEMS, 300), cart_of(CHANGED_ITEMS, 400)
    cart["check_out"]("order", old)
    assert cart["change_cart"]("order", old, "new", new) == "please pay"
    assert left_for_ann(shop) == (97, 99, 0, 100)


def test_change_of_a_paid_cart_reserves_nothing(shop, cart_of, check_out, webhook, change_cart, rows):
    assert (check_out(), webhook()) == ("please pay", "ordered")
    assert (change_cart(), levels(shop)) == ("the old cart is already ordered", (98, 99))
    assert (webhook(), rows()) == ("ordered", {"order": "ordered"})


def test_expired_cart_cannot_be_paid_after_a_change(recipes, shop, cart_of, check_out, webhook, change_cart):
    check_out()
    recipes.pass_time(3600)
    assert (change_cart(), webhook(), levels(shop)) == ("please pay", "return the money", (97, 99))


@pytest.mark.parametrize("old_order", ["refused", "cancelled", "refunded"])
def test_cart_can_be_changed_if_its_order_has_no_goods(shop, check_out, webhook, change_cart, old_order):
    shop.stock("cap").set(0 if old_order == "refused" else 1)
    check_out()
    for event in {"refused": [], "cancelled": ["abandoned"], "refunded": ["fully refunded"]}[old_order]:
        webhook(event)
    shop.stock("cap").set(1)
    assert (change_cart(), levels(shop)) == ("please pay", (0, 0))


@pytest.mark.parametrize(
    ("call", "other_buyer", "answer"), [(1, "please pay", "is sold out"), (2, "is sold out", "please pay")]
)
def test_killed_change_is_repeated_and_another_buyer_can_come_between(
    recipes, check_out, webhook, change_cart, call, other_buyer, answer
):
    check_out()
    recipes.kill_after(call, change_cart)
    assert check_out("other order").endswith(other_buyer)
    assert change_cart().endswith(answer)
    assert webhook() == "return the money"


# --- the provider's refund event --------------------------------------------------------------------


@pytest.mark.parametrize("before", [[], ["paid"], ["abandoned"], ["abandoned", "paid"]])
def test_refunded_order_is_neither_shipped_nor_refunded_again(shop, check_out, webhook, rows, before):
    check_out()
    for event in before:
        webhook(event)
    assert [webhook(event) for event in ("fully refunded", "paid") * 2] == ["refunded"] * 4
    assert (rows(), levels(shop)) == ({"order": "returned"}, (3, 1))


def test_refund_event_marks_an_order_whose_goods_a_person_has_returned(shop, check_out, webhook, rows):
    assert (check_out(), webhook()) == ("please pay", "ordered")
    assert shop.refund(shop.stock("tee"), "order", idempotency_key="by hand")
    assert (webhook("fully refunded"), rows(), levels(shop)) == ("refunded", {"order": "returned"}, (3, 1))


@pytest.mark.parametrize("event", ["partly refunded", "refund failed", "chargeback"])
def test_event_for_a_person_changes_nothing(shop, check_out, webhook, rows, event):
    assert (check_out(), webhook()) == ("please pay", "ordered")
    assert (webhook(event), rows(), levels(shop)) == ("ask a person", {"order": "ordered"}, (1, 0))


def test_refund_event_invalidates_the_ticket_of_a_forgotten_order(recipes, shop, check_out, webhook, rows):
    assert (check_out(), webhook()) == ("please pay", "ordered")
    recipes.pass_time(31 * DAY)
    assert (webhook("fully refunded"), webhook()) == ("unknown order", "refunded")
    assert (rows(), levels(shop)) == ({"order": "returned"}, (1, 0))


def test_refund_event_invalidates_the_ticket_while_redis_is_down(shop, cart, check_out, webhook, rows):
    assert (check_out(), webhook()) == ("please pay", "ordered")
    connected = cart["client"]
    cart["client"] = Client("redis://127.0.0.1:1", timeout=0.05)
    with pytest.raises((ConnectionError, TimeoutError)):
        webhook("fully refunded")
    assert (rows(), levels(shop)) == ({"order": "returned"}, (1, 0))
    cart["client"] = connected
    assert (webhook("fully refunded"), levels(shop)) == ("refunded", (3, 1))


def test_refund_event_goes_to_a_person_if_the_stock_refuses_the_goods(shop, check_out, webhook):
    assert (check_out(), webhook()) == ("please pay", "ordered")
    shop.stock("cap").set(2**53 - 1)
    assert webhook("fully refunded") == "ask a person"


# --- the table of events and states -----------------------------------------------------------------


def table_of_events():
    """Return the state, the event and the text of each cell."""
    page = (TOP / "docs/how-to/shop.md").read_text(encoding="utf-8")
    table = page[page.index("| state before the event") :].partition("\n\n")[0]
    (_, *events), _, *lines = [line.strip("| ").split(" | ") for line in table.splitlines()]
    return [
        (state.replace("`", ""), event.strip('"'), cell)
        for state, *cells in lines
        for event, cell in zip(events, cells, strict=True)
    ]


@pytest.mark.parametrize(("state", "event", "cell"), table_of_events())
def test_table_of_events_and_states(recipes, shop, check_out, webhook, rows, state, event, cell):
    def present_state():
        found = shop.outcome(shop.stock("tee"), "order")
        return None if found is None else found.state

    steps_to_state = {
        "reserved": [],
        "expired": [lambda: recipes.pass_time(3600)],
        "expired, and sold out": [lambda: recipes.pass_time(3600), lambda: check_out("other order")],
        "confirmed": [webhook],
        "cancelled": [lambda: webhook("abandoned")],
        "refunded": [webhook, lambda: shop.refund(shop.stock("tee"), "order", idempotency_key="undo")],
        "unknown or forgotten": [webhook, lambda: recipes.pass_time(31 * DAY)],
    }
    for step in (check_out, *steps_to_state[state]):
        step()
    answer, new_state = re.fullmatch(r'"(.+)"(?:, `(.+)`)?', cell).groups(default=present_state())
    assert (webhook(event), present_state()) == (answer, new_state)
    if event == "fully refunded":
        assert (webhook("paid"), rows()) == ("refunded", {"order": "returned"})


# --- the shop's own return --------------------------------------------------------------------------


@pytest.fixture
def return_order(recipes, cart, check_out, webhook):
    """Return the function, for a paid order. The payment provider adds its keys to a set in Redis."""

    def refund_card(_order, key):
        recipes.raw.sadd("returned", key)
        recipes.count_call()

    cart["refund_card"] = refund_card
    assert (check_out(), webhook()) == ("please pay", "ordered")
    return lambda return_id: cart["return_order"]("order", ITEMS, return_id)


@pytest.mark.parametrize("call", [2, 3], ids=["refund", "refund_card"])
def test_card_payment_is_returned_once(recipes, shop, return_order, call):
    recipes.kill_after(call, lambda: return_order("first"))
    statuses = [return_order(return_id) for return_id in ("second", "first") * 2]
    assert statuses == ["insufficient", "ok"] * 2
    assert (recipes.raw.scard("returned"), levels(shop)) == (1, (3, 1))


def test_card_payment_is_returned_if_a_stock_was_deleted(recipes, shop, return_order):
    shop.stock("cap").delete()
    assert (return_order("first"), recipes.raw.scard("returned")) == ("partial", 1)


def test_key_of_a_return_cannot_be_that_of_another_order(recipes, return_order):
    """A browser can choose the id "order:1", whose late payment is refunded under "return:order:1"."""
    assert return_order("1") == "ok"
    assert not recipes.raw.sismember("returned", "return:order:1")


def test_return_of_an_unpaid_order_leaves_no_mark(cart, check_out, webhook, rows):
    check_out()
    assert (cart["return_order"]("order", ITEMS, "first"), rows()) == ("missing", {})
    assert webhook() == "ordered"


def test_payment_gets_no_ticket_after_a_crash_of_its_refund_event(recipes, shop, check_out, webhook, rows):
    check_out()
    recipes.kill_after(1, lambda: webhook("fully refunded"))
    assert (webhook(), rows()) == ("refunded", {"order": "returned"})
    assert (webhook("fully refunded"), rows(), levels(shop)) == ("refunded", {"order": "returned"}, (3, 1))
