"""A shop reserves all items of a cart, waits for the card payment, and then confirms the order.

The payment provider reports payments and refunds with webhooks, which can arrive late, more than once, and in
any order. docs/how-to/shop.md explains each step.

The shop creates the order's id, and stores the items with it. If the browser chooses a key, the id is
f"order:{customer}:{key}". Ship once for each row of the table `orders` whose status is "ordered".

Connects to REDISLOCK_URL, else to localhost:6379, where `redislock serve` starts a server. Creates the file
orders.db in the current directory.
"""

import sqlite3
import uuid
from contextlib import closing

from redislock import Client, Stock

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


def check_out(order: str, items: dict[str, int]) -> str:
    """Reserve all items, or none. Ask for the payment only after "please pay".

    Create the payment with the idempotency key f"pay:{order}", and stop checking out an id long before the
    provider forgets this key. A changed cart or a cancelled order needs a new id.
    """
    reservation = client.reserve(stocks_of(items), order, hold=TIME_TO_PAY)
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
            return f"{result.refused_by.name} is sold out"
        case _:  # for example, the reservation has expired just before `extend`
            return "try again"


def on_paid(order: str, items: dict[str, int]) -> str:
    state = client.confirm(stocks_of(items), order).state
    if state == "refunded" or is_returned(order):
        return "refunded"
    if state == "confirmed":  # also after TIME_TO_PAY, if the items were still there
        mark_ordered(order)
        return "ordered"
    if state == "cancelled":  # Redis has stored this refusal, so no later webhook can confirm
        return "return the money"
    return "unknown order"  # it may have been sold long ago: leave it to a person, and return no money


def on_abandoned(order: str, items: dict[str, int]) -> str:
    match client.cancel(stocks_of(items), order).state:
        case "cancelled" | "expired":
            return "cancelled"
        case "confirmed" | "refunded":  # the customer has paid after all
            return "ignored"
        case _:
            return "unknown order"


def on_refunded(order: str, items: dict[str, int], refund_id: str) -> str:
    """Handle the refund of the whole payment. The customer has the money: never ship or pay here."""
    mark_returned(order)  # first, so that the ticket is invalid even if Redis is down
    state = client.confirm(stocks_of(items), order).state  # "paid" may not have arrived yet
    if state is None:
        return "unknown order"
    if state == "confirmed":
        state = client.refund(stocks_of(items), order, idempotency_key=f"refund:{refund_id}").state
    return "refunded" if state in ("refunded", "cancelled") else "ask a person"


def on_payment(order: str, items: dict[str, int], event: str, refund_id: str | None = None) -> str:
    """Handle a webhook. `items` are all items of the order, as the shop has stored them.

    After "return the money", call `refund_card` with the key f"return:{order}". If either function raises,
    let the webhook fail, so that the provider repeats it.
    """
    match event:
        case "paid":
            return on_paid(order, items)
        case "abandoned":
            return on_abandoned(order, items)
        case "fully refunded" if refund_id:
            return on_refunded(order, items, refund_id)
        case "declined":  # the customer can still pay with another card
            return "ignored"
        case _:  # such as a partial refund, a failed refund or a chargeback
            return "ask a person"


def refund_card(order: str, key: str) -> None:
    """Refund the payment, with `key` as the provider's idempotency key. Raise unless it is refunded."""


def return_order(order: str, items: dict[str, int], return_id: str) -> str:
    """Return a whole order. Save `return_id` first, and repeat the call after a crash or an exception."""
    found = client.outcome(stocks_of(items), order)
    if found is None or found.state not in ("confirmed", "refunded"):
        return "missing"
    mark_returned(order)  # before `refund`, because others can then buy the goods
    key = f"goods-return:{order}:{return_id}"
    result = client.refund(stocks_of(items), order, idempotency_key=key)
    if result.status in ("ok", "partial"):  # partial: an item's stock was deleted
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


if __name__ == "__main__":
    main()
