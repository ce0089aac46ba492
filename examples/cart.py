"""A shop reserves all items of a cart, waits for the payment, and then confirms the order.

The payment provider reports the result with a webhook, which can arrive late and more than once.

Connects to REDISLOCK_URL, else to localhost:6379, where `redislock serve` starts a server.
"""

import uuid

from redislock import Client, Result, Stock

TIME_TO_PAY = 15 * 60  # seconds

client = Client()  # knows an order for a day; if webhooks can come later, pass a longer idempotency_ttl


def stocks_of(items: dict[str, int]) -> dict[Stock, int]:
    return {client.stock(sku): quantity for sku, quantity in items.items()}


def check_out(order: str, items: dict[str, int]) -> Result:
    """Reserve all items while the customer pays, or none. A changed cart or a new attempt needs a new id."""
    earlier = client.outcome(stocks_of(items), order)
    if earlier is not None and not earlier:  # it has ended without a sale, or was refunded
        return earlier  # `reserve` would open the order again, although its money may have been returned
    return client.reserve(stocks_of(items), order, hold=TIME_TO_PAY).result


def on_payment(order: str, items: dict[str, int], *, paid: bool) -> str:
    """Handle a webhook of the payment provider. A second webhook for the same payment changes nothing.

    It gets the same answer, so return money with the order's id as the provider's idempotency key.
    """
    settle = client.confirm if paid else client.cancel
    match settle(stocks_of(items), order).state:
        case None:  # it may have been sold long ago: look it up in your database, and return no money
            return "unknown order"
        case "confirmed":  # also after TIME_TO_PAY, if the items were still there
            return "ordered"
        case "refunded":
            return "refunded"
        case _:  # the order was cancelled, or others have bought the items
            return "return the money" if paid else "cancelled"


def main() -> None:
    client.stock("tee").set(3)
    client.stock("cap").set(1)
    for items, paid in ({"tee": 1, "cap": 1}, True), ({"cap": 1, "tee": 1}, True), ({"tee": 2}, False):
        order = f"order-{uuid.uuid4()}"
        if result := check_out(order, items):
            webhooks = [on_payment(order, items, paid=paid) for _ in range(2)]
            print(items, *webhooks)
        else:
            print(items, result.refused_by.name, "is sold out")
    print(client.stock("tee").level(), "tees left")


if __name__ == "__main__":
    main()
