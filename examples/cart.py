"""A shop reserves all items of a cart, waits for the card payment, and then confirms the order.

The payment provider reports payments and refunds with webhooks, which can arrive late, more than once, and in
any order. docs/how-to/shop.md explains each step.

The shop creates the order's id, and stores the cart with it. If the browser chooses a key, the id is
f"order:{customer}:{key}". Ship once for each row of the table `orders` whose status is "ordered".

Create the payment with the idempotency key f"pay:{order}", and stop checking out an id long before the
provider forgets this key. A changed cart or a cancelled order needs a new id.

After "return the money", call `refund_card` with the key f"return:{order}". If it or `on_payment` raises, let
the webhook fail, so that the provider repeats it.

Connects to REDISLOCK_URL, else to localhost:6379, where `redislock serve` starts a server. Creates the file
orders.db in the current directory.
"""

import sqlite3
import uuid
from contextlib import closing
from typing import NamedTuple

from redislock import Client, Quota, Stock

TIME_TO_PAY = 15 * 60  # seconds

client = Client(idempotency_ttl=30 * 86_400)  # a webhook or a return can be 30 days late


def execute(statement: str, *values: str) -> list[tuple[str, ...]]:
    """Run and commit one statement. It has its own connection, so any thread can call this."""
    with closing(sqlite3.connect("orders.db", isolation_level=None, timeout=30)) as db:
        return db.execute(statement, values).fetchall()


execute("CREATE TABLE IF NOT EXISTS orders (id TEXT PRIMARY KEY, status TEXT)")


def mark_ordered(order: str) -> None:
    execute("INSERT INTO orders VALUES (?, 'ordered') ON CONFLICT (id) DO NOTHING", order)


def mark_returned(order: str) -> None:
    execute(
        "INSERT INTO orders VALUES (?, 'returned') ON CONFLICT (id) DO UPDATE SET status = 'returned'", order
    )


def is_returned(order: str) -> bool:
    return bool(execute("SELECT id FROM orders WHERE id = ? AND status = 'returned'", order))


def stocks_of(items: dict[str, int]) -> dict[Stock, int]:
    stocks = {client.stock(sku): quantity for sku, quantity in items.items()}
    if len(stocks) < len(items):  # for example, 7 and "7" name the same stock
        raise ValueError(f"the cart names a stock twice; add up the two quantities: {items}")
    return stocks


ITEMS_PER_CUSTOMER = 4


class CustomerCart(NamedTuple):
    customer: str
    items: dict[str, int]
    credit: int = 0  # the part of the price that the customer's account pays; the card pays the rest
    sale: str = ""  # each sale, such as "spring", has its own limit


type Cart = dict[str, int] | CustomerCart


def budgets_of(cart: Cart) -> dict[Stock | Quota | str, int]:
    if isinstance(cart, dict):
        return {**stocks_of(cart)}
    name = f"items-{cart.sale}:{cart.customer}" if cart.sale else f"items:{cart.customer}"
    limit = client.quota(name, ITEMS_PER_CUSTOMER, per=None)
    credit = {f"credit:{cart.customer}": cart.credit} if cart.credit else {}
    return {**stocks_of(cart.items), limit: sum(cart.items.values()), **credit}


def explain_refusal(budget: Stock | Quota | str) -> str:
    match budget:
        case Stock():
            return f"{budget.name} is sold out"
        case Quota():
            return f"the limit is {budget.limit} for each customer"
        case _:  # the account has too little, or does not exist
            return "not enough credit"


def check_out(order: str, cart: Cart) -> str:
    """Reserve all items, or none. Ask for the payment only after "please pay"."""
    reservation = client.reserve(budgets_of(cart), order, hold=TIME_TO_PAY)
    result = reservation.result
    if result.replayed and result.state == "reserved":
        # The customer is back, and needs time to pay. It is the same order, so it ships only once.
        result = reservation.extend(TIME_TO_PAY)
    match result.state:
        case "reserved":
            return "please pay"
        case "confirmed":  # the status is "ok" here, too, but the customer has paid already
            return "ordered"
        case "cancelled" | "refunded":
            return result.state
        case None if result.status in ("insufficient", "missing"):
            return explain_refusal(result.refused_by)
        case _:  # for example, the reservation has expired just before `extend`
            return "try again"


def change_cart(old_order: str, old_cart: Cart, order: str, cart: Cart) -> str:
    """Cancel the old order, and check out the new one. Repeat the call after a crash or an exception."""
    if client.cancel(budgets_of(old_cart), old_order).state == "confirmed":
        return "the old cart is already ordered"
    return check_out(order, cart)


def on_paid(order: str, cart: Cart) -> str:
    state = client.confirm(budgets_of(cart), order).state
    if state == "refunded" or is_returned(order):
        return "refunded"
    if state == "confirmed":  # also after TIME_TO_PAY
        mark_ordered(order)
        return "ordered"
    if state == "cancelled":  # Redis has stored this refusal, so no later webhook can confirm
        return "return the money"
    return "unknown order"  # it may have been sold long ago: leave it to a person, and return no money


def on_abandoned(order: str, cart: Cart) -> str:
    match client.cancel(budgets_of(cart), order).state:
        case "cancelled" | "expired":
            return "cancelled"
        case "confirmed" | "refunded":  # the customer has paid after all
            return "ignored"
        case _:
            return "unknown order"


def on_refunded(order: str, cart: Cart, refund_id: str) -> str:
    """Handle the refund of the whole payment. The customer has the money: never ship or pay here."""
    mark_returned(order)  # first, so that the ticket is invalid even if Redis is down
    state = client.confirm(budgets_of(cart), order).state  # `refund` needs this; "paid" may come later
    if state is None:
        return "unknown order"
    if state == "confirmed":
        state = client.refund(budgets_of(cart), order, idempotency_key=f"refund:{refund_id}").state
    return "refunded" if state in ("refunded", "cancelled") else "ask a person"


def refund_card(order: str, key: str) -> None:
    """Refund the payment, with `key` as the provider's idempotency key. Raise unless it is refunded."""


def on_payment(order: str, cart: Cart, event: str, refund_id: str | None = None) -> str:
    """Handle a webhook. `cart` is the order's whole cart, as the shop has stored it."""
    match event:
        case "paid":
            return on_paid(order, cart)
        case "abandoned":
            return on_abandoned(order, cart)
        case "fully refunded" if refund_id:
            return on_refunded(order, cart, refund_id)
        case "declined":  # the customer can still pay with another card
            return "ignored"
        case _:  # such as a partial refund, a failed refund or a chargeback
            return "ask a person"


def return_order(order: str, cart: Cart, return_id: str) -> str:
    """Return a whole order. Save `return_id` first, and repeat the call after a crash or an exception."""
    found = client.outcome(budgets_of(cart), order)
    if found is None or found.state not in ("confirmed", "refunded"):
        return "missing"
    mark_returned(order)  # before `refund`, because others can then buy the goods
    key = f"goods-return:{order}:{return_id}"
    result = client.refund(budgets_of(cart), order, idempotency_key=key)
    if result.status in ("ok", "partial"):  # partial: a stock or the account was deleted
        refund_card(order, key)
    return result.status


def main() -> None:
    client.stock("tee").set(3)
    client.stock("cap").set(1)
    for items, events in (
        ({"tee": 1, "cap": 1}, ["declined", "paid", "paid"]),
        ({"cap": 1, "tee": 1}, ["paid"]),
        ({"tee": 2}, ["abandoned", "abandoned"]),
    ):
        order = f"order-{uuid.uuid4()}"
        answer = check_out(order, items)
        if answer == "please pay":
            print(items, *(on_payment(order, items, event) for event in events))
        else:
            print(items, answer)
    print(client.stock("tee").level(), "tees left")

    customer = f"customer-{uuid.uuid4()}"
    client.stock("seat").set(100)
    client.create(f"credit:{customer}", 500)
    for seats, credit in ((3, 300), (2, 0), (1, 300), (1, 200)):
        cart = CustomerCart(customer, {"seat": seats}, credit)
        print(cart.items, f"with {credit} credit:", check_out(f"order-{uuid.uuid4()}", cart))


if __name__ == "__main__":
    main()
