"""The webhook and the monthly fee of payments.md, and the rollover of metering.md, with repetitions.

test_recipes.py also kills each statement of these snippets after each of its calls.
"""

import ast
import itertools
import re
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest
from shared.examples.recipes import DAY, TOP, section

from redislock import Client, IdempotencyMismatchError, ReservationError

DEFINITIONS = [
    statement
    for statement in section("docs/how-to/metering.md", "## One account", "## Quotas")
    + section("docs/how-to/payments.md", "## Refunds", "## Known prices")
    if re.match(r"def |from |import |[A-Z_]+ =", statement)
]


@pytest.fixture
def client(recipes):
    client = recipes.names["client"] = Client()
    client.init("ann", 0)
    return client


@pytest.fixture
def page(recipes, client):
    """The functions of the page."""
    for each in DEFINITIONS:
        recipes.run(each)
    return SimpleNamespace(**recipes.names)


def concurrently(function):
    with ThreadPoolExecutor(8) as threads:
        return list(threads.map(lambda _: function(), range(16)))


# --- the payment webhook ----------------------------------------------------------------------------

EVENTS = {
    "payment": ("paid", {"amount": 500}),
    "refund": ("refunded", {"amount": 100, "refund_id": "r1"}),
    "chargeback": ("chargeback", {"amount": 200, "dispute_id": "d1"}),
    "win": ("dispute won", {"amount": 200, "dispute_id": "d1"}),
    "later refund": ("refunded", {"amount": 30, "refund_id": "r2"}),
    "second chargeback": ("chargeback", {"amount": 370, "dispute_id": "d2"}),
    "second win": ("dispute won", {"amount": 370, "dispute_id": "d2"}),
    "failure": ("refund failed", {"amount": 100, "refund_id": "r1"}),
}


@pytest.fixture
def send(page):
    def send(event, user="ann"):
        kind, fields = EVENTS[event]
        page.on_event(kind, user, "payment", **fields)

    return send


def test_each_event_counts_once_although_the_credits_are_spent(recipes, client, send):
    send("payment")
    assert client.withdraw("ann", 500)
    for count, balance in enumerate([0, -100, -300, -100, -130, -500, -130, -30], 1):
        *earlier, event = list(EVENTS)[:count]
        concurrently(lambda event=event: send(event))
        recipes.pass_time(399 * DAY // len(EVENTS))  # the payment's key lasts 400 days
        for each in earlier:
            send(each)
        assert client.balance("ann") == balance, event


@pytest.mark.parametrize(
    ("events", "balance"),
    [
        (("payment", "chargeback"), 300),
        (("payment", "win"), 500),
        (("payment", "failure"), 500),
        (("payment", "refund", "failure", "later refund"), 470),
        (("payment", "refund", "chargeback", "later refund"), 170),
        (("payment", "refund", "chargeback", "win", "later refund"), 370),
        (("payment", "refund", "chargeback", "win", "second chargeback"), 30),
        pytest.param(sorted(EVENTS.keys() - {"later refund", "failure"}), 400, marks=pytest.mark.ci),
    ],
)
def test_events_can_arrive_in_any_order_and_several_times(client, send, events, balance):
    for number, arrivals in enumerate(itertools.permutations(events)):
        user = f"user-{number}"
        client.init(user, 0)
        for events_in_order in (arrivals, reversed(arrivals)):
            for event in events_in_order:
                send(event, user)
            assert client.balance(user) == balance, arrivals


def test_late_dispute_can_be_won_after_the_400_days_of_its_payment(recipes, client, send):
    for event, balance in [("payment", 500), ("chargeback", 300)]:
        send(event)
        recipes.pass_time(399 * DAY)
        send(event)
        assert client.balance("ann") == balance
    send("win")
    assert client.balance("ann") == 500


@pytest.mark.ci
@pytest.mark.parametrize("call", [1, 2])
@pytest.mark.parametrize(("reversal", "event"), [("win", "chargeback"), ("failure", "refund")])
def test_killed_reversal_is_repeated_before_its_event_arrives(recipes, client, send, call, reversal, event):
    send("payment")
    recipes.kill_after(call, lambda: send(reversal))
    send(reversal)
    send(event)
    assert client.balance("ann") == 500


def test_unknown_kind_of_event_raises(page):
    with pytest.raises(ValueError, match="refund_failed"):
        page.on_event("refund_failed", "ann", "payment", 100, refund_id="r1")


@pytest.mark.parametrize("missing", [None, ""])
@pytest.mark.parametrize(
    ("kind", "needed"),
    [
        ("paid", "payment_id"),
        ("refunded", "refund_id"),
        ("refund failed", "refund_id"),
        ("chargeback", "dispute_id"),
        ("dispute won", "dispute_id"),
    ],
)
def test_event_fails_until_it_has_the_id_that_it_needs(client, page, kind, needed, missing):
    names = ("payment_id", "refund_id", "dispute_id")
    before = client.history("ann")
    with pytest.raises(ValueError, match=needed):
        page.on_event(kind, "ann", amount=500, **dict.fromkeys(names, "other") | {needed: missing})
    assert client.history("ann") == before
    page.on_event(kind, "ann", amount=500, **dict.fromkeys(names, missing) | {needed: 0})
    assert client.history("ann") != before


@pytest.mark.parametrize("event", EVENTS)
def test_event_that_is_not_applied_raises(send, event):
    with pytest.raises(RuntimeError, match="missing"):
        send(event, "nobody")


def test_chargeback_of_a_refunded_payment_is_a_debt_until_the_dispute_is_won(client, page, send):
    send("payment")
    page.on_event("refunded", "ann", "payment", 500, refund_id="all")
    for event, balance in [("payment", 0), ("chargeback", -200), ("win", 0)]:
        send(event)
        assert client.balance("ann") == balance


def test_only_the_provider_limits_card_refunds_to_the_payment(client, page, send):
    send("payment")
    send("refund")
    page.on_event("refunded", "ann", "payment", 500, refund_id="all")  # because the first one has failed
    assert client.balance("ann") == -100
    send("failure")
    assert client.balance("ann") == 0


# --- the monthly fee --------------------------------------------------------------------------------


@pytest.fixture
def fee(page):
    return lambda: page.charge_fee("ann", "2027-01", 900)


def test_fee_is_charged_once_after_a_top_up(recipes, client, fee):
    assert set(concurrently(fee)) == {"insufficient"}
    client.deposit("ann", 2_000)
    for _ in range(2):
        assert (set(concurrently(fee)), client.balance("ann")) == ({"ok"}, 1_100)
        recipes.pass_time(399 * DAY)


@pytest.mark.parametrize("seconds", [0, DAY])
def test_fee_is_charged_after_a_crash_between_its_calls(recipes, client, fee, seconds):
    client.init("ann", 2_000)
    recipes.kill_after(1, fee)
    recipes.pass_time(seconds)
    assert set(concurrently(fee)) == {"ok"}
    assert (client.outcome("ann", "fee-2027-01").state, client.balance("ann")) == ("confirmed", 1_100)


def test_fee_is_not_confirmed_after_a_refusal(recipes, client, fee):
    client.init("ann", 900)
    recipes.kill_after(1, fee)
    recipes.pass_time(DAY)
    assert client.withdraw("ann", 100)
    assert (fee(), client.balance("ann")) == ("insufficient", 800)


def test_each_repetition_reports_the_shortfall_of_a_paused_job(recipes, client, fee, monkeypatch, caplog):
    def confirm_late(*arguments):
        monkeypatch.setattr(Client, "confirm", confirm)
        recipes.pass_time(DAY)
        assert client.withdraw("ann", 100)
        return confirm(*arguments)

    confirm = Client.confirm
    monkeypatch.setattr(Client, "confirm", confirm_late)
    client.init("ann", 900)
    for balance in (0, 1_000):
        assert (fee(), client.balance("ann")) == ("partial", balance)
        assert "owes 100" in caplog.text
        caplog.clear()
        client.deposit("ann", 1_000)


def test_fee_can_be_repeated_only_with_the_stored_price(client, page, fee):
    client.init("ann", 5_000)
    fee()
    with pytest.raises(IdempotencyMismatchError):
        page.charge_fee("ann", "2027-01", 1_900)
    assert (fee(), client.balance("ann")) == ("ok", 4_100)


def test_refunded_fee_is_not_charged_again(client, fee):
    client.init("ann", 900)
    fee()
    assert client.refund("ann", "fee-2027-01", idempotency_key="undo")
    assert (fee(), client.balance("ann")) == ("refunded", 900)


# --- the rollover -----------------------------------------------------------------------------------

DECEMBER, JANUARY = datetime(2099, 12, 31, tzinfo=UTC), datetime(2100, 1, 1, tzinfo=UTC)


@pytest.mark.parametrize("is_confirmed", [False, True])
def test_request_that_is_repeated_in_the_next_month_pays_once(client, page, is_confirmed):
    def repeat():
        page.grant("ann", DECEMBER)
        page.grant("ann", JANUARY)
        with pytest.raises(ReservationError), client.reserve(page.credits_of("ann", JANUARY), 300, "req"):
            pass

    page.grant("ann", DECEMBER)
    first = client.reserve(page.credits_of("ann", DECEMBER), 300, "req")
    assert not is_confirmed or first.confirm()
    concurrently(repeat)
    assert first.confirm()
    assert client.reserve(page.credits_of("ann", JANUARY), 800, "next").confirm().amounts == {
        "ann:2099-12": 700,
        "ann:2100-01": 100,
        "ann:paid": 0,
    }
    assert client.expires_at("ann:2099-12") == datetime(2100, 2, 1, tzinfo=UTC)


def test_job_of_the_page_grants_the_next_month_before_it_begins(recipes, client):
    for statement in section("docs/how-to/metering.md", "## One account", "## Quotas"):
        recipes.run(statement)  # leaves 800 credits of this month
    page = SimpleNamespace(**recipes.names)
    paid = f"{page.user}:paid"
    client.init(paid, 5_000)
    next_month = page.credits_of(page.user, page.month_start(page.today, 1))
    assert client.reserve(next_month, 1_800, "at midnight").confirm().amounts[paid] == 0


STACK = ("job:1", "job:2", "job:3")


@pytest.fixture
def stacked(recipes, client):
    """Work that has reserved 100 three times, and has lasted longer than one `hold`. Nothing else is left."""
    client.init("ann", 300)
    for count, request_id in enumerate(STACK):
        assert client.reserve("ann", amount=100, request_id=request_id, hold=600)
        assert all(client.extend("ann", earlier, hold=600) for earlier in STACK[:count])
        recipes.pass_time(400)
        assert not client.withdraw("ann", 301 - 100 * (count + 1))  # no reservation has returned


def spend_the_rest(client):
    """Be another caller, and return what it has got."""
    rest = client.balance("ann")
    return rest if rest and client.withdraw("ann", rest) else 0


@pytest.mark.usefixtures("stacked")
@pytest.mark.parametrize("parts", [(0, 0, 0), (100, 50, 0), (100, 100, 100)])
@pytest.mark.parametrize("killed_after", [1, 2, 3])
def test_stacked_reservations_pay_the_whole_price_once(client, parts, killed_after):
    def confirm(count):
        for request_id, part in list(zip(STACK, parts, strict=True))[:count]:
            assert client.confirm("ann", request_id, amount=part)
            yield spend_the_rest(client)

    spent = sum(confirm(killed_after))
    assert all(client.reserve("ann", amount=100, request_id=request_id).replayed for request_id in STACK)
    assert spent + sum(confirm(len(STACK))) == 300 - sum(parts)
    with pytest.raises(IdempotencyMismatchError):
        client.confirm("ann", STACK[0], amount=parts[0] + 1)


@pytest.mark.usefixtures("stacked")
def test_cancelling_stacked_reservations_lets_another_caller_take_the_money(client):
    assert all(client.cancel("ann", request_id) for request_id in STACK[1:])
    assert spend_the_rest(client) == 200
    assert client.confirm("ann", STACK[0], amount=150).shortfall == 50


def test_guides_pass_the_amount_by_name():
    """`reserve` takes it before the id, and `confirm` after it."""
    calls = [
        node
        for page in (TOP / "docs/how-to").glob("*.md")
        for code in re.findall(r"(?ms)^```python\n(.*?)^```", page.read_text(encoding="utf-8"))
        for node in ast.walk(ast.parse(code))
        if isinstance(node, ast.Call) and getattr(node.func, "attr", "") in ("reserve", "confirm")
    ]
    assert calls
    assert [ast.unparse(call) for call in calls if len(call.args) > 2] == []


def test_bought_credits_pay_while_a_reservation_holds_the_allowance(client):
    client.init("ann", 1_000)
    monthly = client.quota("monthly", 500, per=None)
    first, second = (client.reserve((monthly, "ann"), 500, request_id) for request_id in ("a", "b"))
    assert first.confirm(100)
    assert second.confirm(100).amounts == {monthly: 0, "ann": 100}


def test_late_job_does_not_grant_expired_credits_again(client, page):
    month = page.month_start(datetime.now(UTC), -3)
    page.grant("ann", month)
    assert client.balance(f"ann:{month:%Y-%m}") is None


# --- a zero amount ----------------------------------------------------------------------------------


def test_only_confirm_charges_a_zero_amount(client):
    client.init("ann", 1)
    for call in (lambda: client.withdraw("ann", 0), lambda: client.reserve("ann", 0, "req")):
        with pytest.raises(ValueError, match="amount"):
            call()
    assert client.reserve("ann", 1, "req").confirm(0).balance == 1
