"""A shop reserves all items of a cart, waits for the payment, and then confirms the order.

The payment provider reports the result with a webhook, which can arrive late and more than once. Create the
payment with the idempotency key f"pay:{order}", so that two browser tabs cannot pay twice. Stop checking out
an id long before the provider forgets this key, which some do after one day.

The shop creates the id, and stores the items with it. If the browser chooses a key, the id is
f"order:{customer}:{key}". Ship once for each id, however often the answer is "ordered".

Connects to REDISLOCK_URL, else to localhost:6379, where `redislock serve` starts a server.
"""

import uuid

from redislock import Client, Stock

TIME_TO_PAY = 15 * 60  # seconds

client = Client(idempotency_ttl=30 * 86_400)  # a webhook can be 30 days late


def stocks_of(items: dict[str, int]) -> dict[Stock, int]:
    return {client.stock(sku): quantity for sku, quantity in items.items()}


def check_out(order: str, items: dict[str, int]) -> str:
    """Reserve all items, or none. Ask for the payment only after "please pay".

    A changed cart or a cancelled order needs a new id.
    """
    reservation = client.reserve(stocks_of(items), order, hold=TIME_TO_PAY)
    result = reservation.result
    if result.replayed and result.state == "reserved":
        # The customer is back, and needs time to pay. This delivers nothing new: it is the same order.
        result = reservation.extend(TIME_TO_PAY)
    match result.state:
        case "reserved":
            return "please pay"
        case "confirmed":  # this result is true, too, but the customer has paid already
            return "ordered"
        case "cancelled" | "refunded":
            return result.state
        case None if result.status in ("insufficient", "missing"):
            return f"{result.refused_by.name} is sold out"
        case _:  # for example, the reservation has expired just before `extend`
            return "try again"


def on_payment(order: str, items: dict[str, int], event: str) -> str:
    """Handle a webhook of the payment provider. A second webhook for the same payment changes nothing.

    It gets the same answer, so return money with the idempotency key f"return:{order}". Let the webhook fail
    unless you have saved the shipment or returned the money, so that the provider repeats it.
    `items` are all items of the order, as the shop has stored them.
    """
    if event not in ("paid", "abandoned"):  # after "declined", the customer can still pay with another card
        return "ignored"
    settle = client.confirm if event == "paid" else client.cancel
    match settle(stocks_of(items), order).state:
        case "confirmed":  # also after TIME_TO_PAY, if the items were still there
            return "ordered"
        case "refunded":
            return "refunded"
        case "cancelled" | "expired":  # Redis has stored this refusal, so no later webhook can confirm
            return "return the money" if event == "paid" else "cancelled"
        case _:  # it may have been sold long ago: leave it to a person, and return no money
            return "unknown order"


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
