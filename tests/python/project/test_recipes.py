"""The recipes on pages and in examples/ lose neither money nor goods if they are killed or repeated."""

import runpy
from pathlib import Path

import pytest
import redis
from recipes import DAY, Recipes, statements

from redislock import Client

TOP = Path(__file__).parents[3]


def section(page, first, last):
    """Return the statements of a page from one text up to another."""
    text = (TOP / page).read_text(encoding="utf-8")
    return statements(text[text.index(first) : text.index(last)])


PAGES = {
    "README": section("README.md", "**[Credits]", "**[Locks]"),
    "tutorial": [  # the first two parts explain withdrawals without ids, and leave this state
        'from redislock import Client; client = Client(); client.init("alice", 70)',
        *section("docs/tutorial.md", "## 3.", "## 5."),
    ],
    "credits": section("docs/how-to/credits.md", "## One account", "## Change stream"),
    "usage": section("docs/how-to/usage.md", "## Lost connections", "## Existing keys"),
}


@pytest.fixture
def recipes(start_server, monkeypatch):
    url = start_server(port=0).url
    monkeypatch.setenv("REDISLOCK_URL", url)
    with redis.Redis.from_url(url) as raw:
        recipes = Recipes(raw, monkeypatch)
        yield recipes
    for client in recipes.clients:
        client.close()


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


@pytest.mark.parametrize("page", ["tutorial", "credits", "usage"])
def test_refunds_change_nothing_after_the_charge_is_forgotten(recipes, page):
    refunds = [each for each in PAGES[page] if each.startswith("client.refund(")]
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
        for each in PAGES["credits"]:
            if each.startswith("client.refund("):
                recipes.run(each)
        assert client.balance("acme") == 100
        recipes.pass_time(DAY + 1)


# --- the tutorial's `buy` -------------------------------------------------------------------------


@pytest.fixture
def interrupted_buy(recipes, client):
    """Return `buy`. A call of it for the last ticket was killed before `confirm`, and `hold` has ended."""
    for each in PAGES["tutorial"]:
        if each.startswith(("tickets =", "def buy")):
            recipes.run(each)
    client.stock("concert").set(1)
    client.init("alice", 100)
    client.init("bob", 100)
    recipes.kill_after(1, lambda: recipes.names["buy"]("alice", "order"))
    assert client.balance("alice") == 60
    recipes.pass_time(61)
    return recipes.names["buy"]


def test_buyer_whose_process_died_has_both_ticket_and_charge_or_neither(interrupted_buy, client):
    assert (client.stock("concert").level(), client.balance("alice")) == (1, 100)
    assert [interrupted_buy("alice", "order") for _ in range(2)] == ["ok", "ok"]
    assert (client.stock("concert").level(), client.balance("alice")) == (0, 60)


def test_buyer_who_was_too_late_gets_no_free_ticket_by_a_repetition(interrupted_buy, client):
    tickets = client.stock("concert")
    assert interrupted_buy("bob", "other order") == "ok"
    assert client.confirm(tickets, "order").status == "insufficient"
    assert client.refund(tickets, "order").status == "missing"
    tickets.add(1, "delivery")
    assert interrupted_buy("alice", "order") == "insufficient"
    assert (tickets.level(), client.balance("alice")) == (1, 100)


# --- examples/cart.py -----------------------------------------------------------------------------

CHECK_OUT = "check_out('order', {'tee': 2, 'cap': 1})"


@pytest.fixture
def webhook(recipes, client):
    """Load the example, with 3 tees and 1 cap. Return a function that sends the webhook of CHECK_OUT."""
    recipes.names.update(runpy.run_path(str(TOP / "examples" / "cart.py")))
    client.stock("tee").set(3)
    client.stock("cap").set(1)
    return lambda paid=True: recipes.names["on_payment"]("order", {"tee": 2, "cap": 1}, paid=paid)


def levels(client):
    return client.stock("tee").level(), client.stock("cap").level()


@pytest.mark.parametrize(("paid", "left"), [(True, (1, 0)), (False, (3, 1))])
def test_cart_can_be_killed_and_repeated(recipes, client, webhook, paid, left):
    recipes.names["webhook"] = webhook
    recipes.check(CHECK_OUT)
    recipes.check(f"webhook({paid})")
    assert levels(client) == left


def test_webhook_of_a_sold_order_is_unknown_after_a_day(recipes, client, webhook):
    recipes.run(CHECK_OUT)
    assert [webhook(), webhook(), webhook(paid=False)] == ["ordered"] * 3
    recipes.pass_time(DAY + 3600)
    assert [webhook(), webhook(paid=False)] == ["unknown order"] * 2
    assert levels(client) == (1, 0)


@pytest.mark.parametrize("reason", ["sold to others", "cancelled", "cancelled too late"])
def test_webhook_cannot_succeed_after_the_money_was_returned(recipes, client, webhook, reason):
    recipes.run(CHECK_OUT)
    if reason == "cancelled":
        assert webhook(paid=False) == "cancelled"
    recipes.pass_time(3600)
    if reason == "cancelled too late":
        assert webhook(paid=False) == "cancelled"
    assert client.stock("cap").order(1, "other order")
    assert webhook() == "return the money"
    assert client.refund(client.stock("cap"), "other order")
    recipes.run(CHECK_OUT)
    assert webhook() == "return the money"
    assert levels(client) == (3, 1)
