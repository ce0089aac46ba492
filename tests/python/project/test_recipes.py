"""The recipes on pages and in examples/ lose neither money nor goods if they are killed or repeated."""

import os
import runpy
import signal
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import redis
from recipes import DAY, Recipes, statements

from redislock import Client

TOP = Path(__file__).parents[3]


def section(page, first, last=None):
    """Return the statements of a page from one text up to another, or to the end."""
    text = (TOP / page).read_text(encoding="utf-8")
    return statements(text[text.index(first) : last and text.index(last)])


PAGES = {
    "README": section("README.md", "**[Credits]", "**[Locks]"),
    "tutorial": [  # the first two parts explain withdrawals without ids, and leave this state
        'from redislock import Client; client = Client(); client.init("alice", 70)',
        *section("docs/tutorial.md", "## 3.", "## 5."),
    ],
    "credits": section("docs/how-to/credits.md", "## One account", "## When the balance is low"),
    "usage": section("docs/how-to/usage.md", "## Lost connections"),
    "stock": section("docs/how-to/stock.md", "# Stock"),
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


@pytest.mark.parametrize("page", ["tutorial", "credits", "stock"])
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


# --- credits.md: when the balance is low ------------------------------------------------------------


@pytest.fixture
def low(recipes, client):
    """Return the names of the recipes. Ann has 600. Warnings and payments are appended to lists in Redis."""
    for each in section("docs/how-to/credits.md", "## When the balance is low", "## Change stream"):
        if each.startswith(("def ", "LOW =", "TOP_UP =")):
            recipes.run(each)
    recipes.names["send_warning"] = lambda user: recipes.raw.rpush("warnings", user)
    recipes.names["charge_card"] = lambda _user, _amount, key: recipes.raw.rpush("payments", key)
    client.init("ann", 600)
    return recipes.names


def end_leases(raw):
    """Free the locks of `once` that killed processes have held."""
    for key in raw.keys("*:redislock:turn") + raw.keys("*:holders"):
        raw.delete(key)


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


@pytest.mark.ci
def test_each_fall_tops_up_once_with_concurrent_and_repeated_requests(recipes, client, low):
    def charge_and_top_up(request_id):
        assert low["charge"]("ann", 20, request_id)
        low["top_up_if_low"]("ann")

    for fall in (1, 2):
        with ThreadPoolExecutor(8) as threads:
            list(threads.map(charge_and_top_up, [f"{fall}-{number // 2}" for number in range(40)]))
        assert (client.balance("ann"), recipes.raw.llen("payments")) == (2200, fall)
        client.withdraw("ann", 1600)
    assert len(set(recipes.raw.lrange("payments", 0, -1))) == 2


@pytest.mark.ci
@pytest.mark.parametrize("method", ["init", "balance"])
def test_caller_that_is_overtaken_after_a_read_adds_no_top_up(recipes, client, low, monkeypatch, method):
    read = getattr(Client, method)

    def read_and_let_another_caller_run(*arguments, **options):
        found = read(*arguments, **options)
        monkeypatch.setattr(Client, method, read)
        low["top_up_if_low"]("ann")
        return found

    client.withdraw("ann", 200)
    monkeypatch.setattr(Client, method, read_and_let_another_caller_run)
    low["top_up_if_low"]("ann")
    assert (client.balance("ann"), recipes.raw.llen("payments")) == (2400, 1)


@pytest.mark.ci
@pytest.mark.parametrize("call", range(1, 10))  # all calls to the server
def test_next_caller_completes_the_top_up_of_a_killed_process(recipes, client, low, call):
    def charge_and_top_up():
        client.withdraw("ann", 200, idempotency_key="request")
        low["top_up_if_low"]("ann")

    recipes.kill_after(call, charge_and_top_up)
    end_leases(recipes.raw)
    for _ in range(2):
        low["top_up_if_low"]("ann")
        assert (client.balance("ann"), recipes.raw.llen("payments")) == (2400, 1)


@pytest.mark.ci
def test_payment_of_a_killed_process_is_repeated_with_the_same_key(recipes, client, low):
    def pay_and_die(_user, _amount, key):
        recipes.raw.rpush("payments", key)
        os.kill(os.getpid(), signal.SIGKILL)

    def top_up():
        low["charge_card"] = pay_and_die
        low["top_up_if_low"]("ann")

    client.withdraw("ann", 200)
    recipes.kill_after(None, top_up)
    end_leases(recipes.raw)
    client.deposit("ann", 1000)  # the credits that were paid for wait until the balance is low again
    low["top_up_if_low"]("ann")
    assert client.withdraw("ann", 1000).balance == 400
    low["top_up_if_low"]("ann")
    first, second = recipes.raw.lrange("payments", 0, -1)
    assert (client.balance("ann"), second) == (2400, first)


@pytest.mark.ci
def test_declined_card_adds_no_credits(client, low):
    def decline(*_):
        raise RuntimeError("declined")

    low["charge_card"] = decline
    client.withdraw("ann", 200)
    for _ in range(2):
        with pytest.raises(RuntimeError, match="declined"):
            low["top_up_if_low"]("ann")
    assert client.balance("ann") == 400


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


@pytest.mark.ci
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
