"""The recipes on pages lose neither money nor goods if they are killed or repeated."""

from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest
from shared.examples.procedures import SET_UP, blocks
from shared.examples.recipes import DAY, section

from redislock import Client

PAGES = {
    "README": section("README.md", "## Idempotency keys", "## Locust"),
    "tutorial": [  # the first two parts explain withdrawals without ids, and leave this state
        'from redislock import Client; client = Client(); client.init("alice", 70)',
        *section("docs/tutorial.md", "## 3.", "## 5."),
    ],
    "metering": section("docs/how-to/metering.md", "## One account"),
    "payments": section("docs/how-to/payments.md", "## Refunds", "## When the balance is low"),
    "retries": section("docs/how-to/retries.md", "## Idempotency keys"),
    "stock": section("docs/how-to/stock.md", "# Stock"),
}


@pytest.fixture
def client(recipes):
    recipes.names["client"] = Client()
    return recipes.names["client"]


@pytest.mark.ci
@pytest.mark.parametrize("page", PAGES)
def test_each_statement_can_be_killed_and_repeated(recipes, page):
    for each in PAGES[page]:
        recipes.check(each)
    assert recipes.balances()


@pytest.mark.parametrize(
    ("code", "finding"),
    [
        ("client.withdraw('ann', 1)", "sent twice"),
        ("[client.withdraw(user, 1, idempotency_key='k') for user in ('ann', 'bob')]", "killed after call 1"),
        ("client.reserve('ann', 1, 'k').replayed or client.confirm('ann', 'k', 2)", "repeated after call 1"),
    ],
)
def test_wrong_recipes_are_found(recipes, client, code, finding):
    client.init("ann", 10)
    client.init("bob", 10)
    with pytest.raises(AssertionError, match=finding):
        recipes.check(code)


@pytest.mark.parametrize("page", ["payments", "stock"])
def test_refunds_change_nothing_after_the_charge_is_forgotten(recipes, page):
    refunds = [code for code in PAGES[page] if code.startswith(("client.refund(", "return_ticket("))]
    for each in PAGES[page][: PAGES[page].index(refunds[-1]) + 1]:
        recipes.run(each)
    balances = recipes.balances()
    recipes.pass_time(61 * DAY)
    assert not recipes.raw.keys("*:once:*")
    for each in refunds:
        recipes.run(each)
    assert recipes.balances() == balances


def test_refunds_on_several_days_return_a_charge_with_a_long_hold_once(recipes, client):
    client.init("acme", 100)
    assert client.reserve("acme", 30, "req", hold=7 * DAY).confirm()
    recipes.names["request_id"] = "req"
    for _ in range(9):
        for each in PAGES["payments"]:
            if each.startswith("client.refund("):
                recipes.run(each)
        assert client.balance("acme") == 100
        recipes.pass_time(DAY + 1)


@pytest.fixture
def period_quota(recipes, client):
    """Provide a function that returns Ann's quota from one of the functions with the period in the name."""
    recipes.names["timedelta"] = timedelta
    for statement in section("docs/how-to/metering.md", "For quarters", "### A quota first"):
        recipes.run(statement)
    return lambda function, at: recipes.names[function]("ann", at)


@pytest.mark.parametrize(
    ("function", "first", "last"),
    [
        ("quarterly", "2027-01-01T00:00+01", "2027-03-31T23:59:59+02"),
        ("quarterly", "2027-10-01T00:00+02", "2027-12-31T23:59:59+01"),
        ("daily_from_six", "2027-01-31T06:00+01", "2027-02-01T05:59:59+01"),
        ("daily_from_six", "2027-03-27T06:00+01", "2027-03-28T05:59:59+02"),  # summer time begins
    ],
)
def test_period_in_the_name_has_one_allowance(recipes, period_quota, function, first, last):
    first, last, second = datetime.fromisoformat(first), datetime.fromisoformat(last), timedelta(seconds=1)
    quotas = [period_quota(function, at) for at in (first - second, first, last, last + second)]
    assert [bool(quota.acquire(quota.limit)) for quota in quotas] == [True, True, False, True]
    assert [recipes.raw.ttl(key) for key in recipes.raw.keys("*quota*") if b":once:" not in key] == [-1] * 3


@pytest.mark.parametrize(
    ("function", "at"), [("quarterly", "2027-01-01T00:30+01"), ("daily_from_six", "2027-02-01T06:30+01")]
)
def test_period_in_the_name_is_the_same_if_the_database_returns_utc(client, period_quota, function, at):
    at = datetime.fromisoformat(at)
    assert client.reserve(period_quota(function, at), 100, "request")
    stored = period_quota(function, at.astimezone(UTC))
    assert client.reserve(stored, 100, "request").replayed
    assert client.confirm(stored, "request")


@pytest.mark.parametrize(("buyer", "seller"), [("ann", "ann"), ("fees", "ann"), ("ann", "fees")])
def test_sale_needs_different_accounts(recipes, client, buyer, seller):
    recipes.names.update(FEES="fees", KEEP=DAY)
    recipes.run(next(each for each in PAGES["payments"] if each.startswith("def sell")))
    with pytest.raises(ValueError, match="equal keys"):
        recipes.names["sell"](buyer, seller, "sale")


def test_sale_is_refunded_in_two_halves_and_no_more(recipes, client):
    recipes.names.update(FEES="fees", KEEP=DAY)
    for code in PAGES["payments"]:
        if code.startswith(("def sell", "def refund_half")):
            recipes.run(code)
    accounts = {"ann": 1_000, "bob": 0, "fees": 0}
    for name, balance in accounts.items():
        client.init(name, balance)
    assert recipes.names["sell"]("ann", "bob", "sale")
    for return_id, status, left in (
        ("a", "ok", 450),
        ("a", "ok", 450),
        ("b", "ok", 0),
        ("c", "insufficient", 0),
    ):
        assert recipes.names["refund_half"]("ann", "bob", "sale", return_id).status == status
        assert client.balance("bob") == left
    assert {name: client.balance(name) for name in accounts} == accounts


@pytest.mark.parametrize("payer", ["ann", ("coupon", "ann")], ids=["account", "tuple"])
def test_rest_of_a_sale_is_refunded_after_its_coupon_has_expired(recipes, client, payer):
    recipes.names.update(FEES="fees", KEEP=DAY)
    for code in PAGES["payments"]:
        if code.startswith(("def sell", "def refund_without_coupon")):
            recipes.run(code)
    page = SimpleNamespace(**recipes.names)
    for name, balance in {"coupon": 200, "ann": 800, "bob": 0, "fees": 0}.items():
        client.init(name, balance)
    if payer == "ann":
        assert page.sell_with_coupon("coupon", "ann", "bob", "sale")
    else:
        assert page.sell(payer, "bob", "sale")
    assert recipes.raw.pexpire(client.keys("coupon")["balance"], 0)
    assert client.refund(payer, "sale", idempotency_key="return").status == "missing"
    assert client.outcome("ann", "sale").paid["ann"] == 800
    for _ in range(2):
        assert page.refund_without_coupon(payer, "bob", "sale", "return").status == "ok"
        assert [client.balance(name) for name in ("coupon", "ann", "bob", "fees")] == [None, 800, 180, 20]


@pytest.mark.parametrize("name", ["pay", "charge"])
def test_request_without_its_id_is_not_charged(recipes, client, name):
    """`pay` is in retries.md, and `charge` in production.md."""
    codes = PAGES["retries"] if name == "pay" else blocks(SET_UP, "python")
    [definition] = [each for each in codes if f"def {name}(" in each]
    recipes.run(definition)
    client.init("ann", 100)
    for missing in (None, ""):
        with pytest.raises(ValueError, match=r"key|order_id"):
            recipes.names[name]("ann", 30, missing)
    assert client.balance("ann") == 100
    assert [recipes.names[name]("ann", 30, each).balance for each in (0, 0, "None")] == [70, 70, 40]


def test_another_time_zone_begins_a_new_allowance(client):
    zones = ("UTC", "UTC", "Asia/Tokyo")
    allowed = [client.quota("mails", 1, per="year", tz=each).acquire().allowed for each in zones]
    assert allowed == [True, False, True]


# --- the tutorial's `buy` -------------------------------------------------------------------------


class Seats:
    """The shop's table of seats. It outlasts a killed process, and each write counts as a call."""

    def __init__(self, recipes):
        self._recipes = recipes

    def setdefault(self, order_id, mark):
        self._recipes.raw.hsetnx("seats", order_id, mark)
        self._recipes.count_call()

    def __setitem__(self, order_id, mark):
        self._recipes.raw.hset("seats", order_id, mark)
        self._recipes.count_call()

    def valid(self):
        marks = self._recipes.raw.hgetall("seats")
        return [order_id.decode() for order_id, mark in marks.items() if mark == b"valid"]


def test_cart_adds_up_all_names_of_a_stock(recipes, client):
    for statement in PAGES["stock"]:
        if statement.startswith(("from collections", "def add_up")):
            recipes.run(statement)
    order = recipes.names["add_up"]([("7", 3), ("cap", 2), (7, 1)])
    assert order == {client.stock("7"): 4, client.stock("cap"): 2}


@pytest.fixture
def shop(recipes, client):
    """The tutorial's names, and `return_ticket`. One ticket is left. Alice and Bob have 100 credits each."""
    for statement in PAGES["tutorial"]:
        if statement.startswith(("tickets", "def ")):
            recipes.run(statement)
    [return_ticket] = [each for each in PAGES["stock"] if each.startswith("def return_ticket")]
    recipes.run(return_ticket)
    recipes.names["seats"] = Seats(recipes)
    client.init("alice", 100)
    client.init("bob", 100)
    return SimpleNamespace(**recipes.names)


def assert_only_buyer(client, shop, buyer):
    """Check that this buyer has the seat, and that nobody else has paid. Orders are named after buyers."""
    assert (shop.seats.valid(), shop.tickets.level()) == ([buyer], 0)
    for user in ("alice", "bob"):
        assert client.balance(user) == (60 if user == buyer else 100)


STEPS = [1, 2, 3]  # of a purchase, and of a return


def test_purchase_and_return_are_killed_after_each_of_their_steps(recipes, shop):
    assert recipes.calls_of(lambda: shop.buy("alice", "alice")) == len(STEPS)
    assert recipes.calls_of(lambda: shop.return_ticket("alice")) == len(STEPS)


@pytest.mark.parametrize("step", STEPS)
@pytest.mark.parametrize("seconds", [0, 61])
@pytest.mark.parametrize("is_killed_again", [False, True])
def test_seat_is_sold_once_after_a_crash_at_any_step(recipes, client, shop, step, seconds, is_killed_again):
    recipes.kill_after(step, lambda: shop.buy("alice", "alice"))
    if is_killed_again:
        recipes.kill_after(1, lambda: shop.buy("alice", "alice"))
    recipes.pass_time(seconds)
    assert not shop.seats.valid() or client.balance("alice") == 60, "a free seat"
    buyer = "bob" if shop.buy("bob", "bob") == "ok" else "alice"
    for _ in range(2):
        assert shop.buy("alice", "alice") == ("ok" if buyer == "alice" else "insufficient")
        assert_only_buyer(client, shop, buyer)


@pytest.mark.parametrize("purchase_step", STEPS[1:])
@pytest.mark.parametrize("return_step", STEPS)
def test_seat_is_sold_once_after_a_crash_of_its_return(recipes, client, shop, purchase_step, return_step):
    recipes.kill_after(purchase_step, lambda: shop.buy("alice", "alice"))
    recipes.kill_after(return_step, lambda: shop.return_ticket("alice"))
    shop.buy("alice", "alice")
    shop.buy("bob", "bob")
    assert len(shop.seats.valid()) <= 1
    for _ in range(2):
        assert shop.return_ticket("alice") == "ok"
        assert (shop.buy("alice", "alice"), shop.buy("bob", "bob")) == ("refunded", "ok")
        assert_only_buyer(client, shop, "bob")


def test_paused_purchase_does_not_undo_a_return(client, shop, monkeypatch):
    def save_after_a_return(order_id, mark):
        monkeypatch.setattr(shop.seats, "setdefault", save)
        assert (shop.return_ticket("alice"), shop.buy("bob", "bob")) == ("ok", "ok")
        save(order_id, mark)

    save = shop.seats.setdefault
    monkeypatch.setattr(shop.seats, "setdefault", save_after_a_return)
    shop.buy("alice", "alice")
    assert_only_buyer(client, shop, "bob")


def test_return_that_cannot_be_refunded_leaves_the_seat(recipes, client, shop):
    recipes.kill_after(1, lambda: shop.buy("alice", "alice"))
    assert shop.return_ticket("alice") == "missing"  # not paid yet
    shop.buy("alice", "alice")
    recipes.pass_time(2 * DAY)
    assert shop.return_ticket("alice") == "missing"  # forgotten
    assert_only_buyer(client, shop, "alice")


@pytest.fixture
def interrupted_buy(recipes, client, shop):
    """Return `buy`. A call of it for the last ticket was killed before `confirm`, and `hold` has ended."""
    recipes.kill_after(1, lambda: shop.buy("alice", "order"))
    assert client.balance("alice") == 60
    recipes.pass_time(61)
    return shop.buy


def test_buyer_whose_process_died_has_both_ticket_and_charge_or_neither(interrupted_buy, client):
    assert (client.stock("concert").level(), client.balance("alice")) == (1, 100)
    assert [interrupted_buy("alice", "order") for _ in range(2)] == ["ok", "ok"]
    assert (client.stock("concert").level(), client.balance("alice")) == (0, 60)


def test_buyer_who_was_too_late_gets_no_free_ticket_by_a_repetition(interrupted_buy, client):
    tickets = client.stock("concert")
    assert interrupted_buy("bob", "other order") == "ok"
    assert client.confirm(tickets, "order").status == "insufficient"
    assert client.refund(tickets, "order", idempotency_key="undo").status == "missing"
    tickets.add(1, "delivery")
    assert interrupted_buy("alice", "order") == "insufficient"
    assert (tickets.level(), client.balance("alice")) == (1, 100)


# --- payments.md: when the balance is low -----------------------------------------------------------


@pytest.fixture
def low(recipes, client):
    """Return the names of the recipes. Ann has 600. Warnings are appended to a list in Redis."""
    for each in section("docs/how-to/payments.md", "## When the balance is low", "## Payouts"):
        if each.startswith(("def ", "LOW =")):
            recipes.run(each)
    recipes.names["send_warning"] = lambda user: recipes.raw.rpush("warnings", user)
    client.init("ann", 600)
    return recipes.names


@pytest.mark.ci
def test_each_fall_warns_once_with_concurrent_and_repeated_requests(recipes, client, low):
    for fall in (1, 2):
        ids = [f"{fall}-{number // 2}" for number in range(40)]  # each request is sent twice
        with ThreadPoolExecutor(8) as threads:
            assert all(threads.map(lambda each: low["charge"]("ann", 20, each), ids))
        assert recipes.raw.llen("warnings") == fall
        assert client.deposit("ann", 400).balance == 600


@pytest.mark.ci
def test_repeated_request_sends_the_warning_of_a_killed_process(recipes, client, low):
    recipes.kill_after(1, lambda: low["charge"]("ann", 101, "request"))
    assert (client.balance("ann"), recipes.raw.llen("warnings")) == (499, 0)
    for _ in range(2):
        assert low["charge"]("ann", 101, "request").replayed
        assert (client.balance("ann"), recipes.raw.llen("warnings")) == (499, 1)
