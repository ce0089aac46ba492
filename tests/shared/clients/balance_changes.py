"""The operations that change a balance, and how many bytes each of them sends and receives."""

import time
from collections.abc import Callable, Iterable
from typing import Any

import pytest
from shared.network.proxy import Direction, Proxy
from shared.timing.waiting import in_background

from redislock import Client, Result

WITHDRAWALS = ["lua", "lock", "watch"]
CHANGES = [*WITHDRAWALS, "deposit"]
RESERVATIONS = ["reserve", "confirm", "reserve budgets", "confirm budgets"]
HOLD = 3600.0  # seconds; longer than any test
# Seconds for calls that are meant to time out. They reach their last step even if the machine pauses.
SHORT_TIMEOUT = 1.0


def others_in_ci(values: Iterable[Any], quick: Any) -> list[Any]:
    """Return the parameters of a slow test. All but one are marked `ci`."""
    return [each if each == quick else pytest.param(each, marks=pytest.mark.ci) for each in values]


def check_all_raise(
    call: Callable[[Any], object], values: Iterable[Any], error: Any, match: str = ""
) -> None:
    """Check that the call raises an error for each value. The calls run at the same time."""
    for running in [in_background(lambda each=each: call(each)) for each in values]:
        with pytest.raises(error, match=match or None):
            running.result()


def receiver(user: str) -> str:
    """Return the account that receives what the operation "move" takes from `user`. It must exist."""
    return f"{user}-receiver"


def budgets_of(client: Client, user: str) -> dict[Any, int]:
    """Return budgets with an amount for each: a quota, and a tuple whose second account pays."""
    return {client.quota(user, 10**9): 1, (f"{user}-empty", user): 1}


def prepare(client: Client, operation: str, user: str, key: str | None) -> None:
    """Reserve what the operations that confirm need."""
    if operation == "confirm":
        assert client.reserve(user, 2, key or "", hold=HOLD)
    if operation == "confirm budgets":
        assert client.reserve(budgets_of(client, user), key or "", hold=HOLD)


def change_reservation(client: Client, operation: str, user: str, key: str) -> Result:
    """Reserve one, or charge one more than is reserved."""
    kind, *others = operation.split()
    budget = (f"{user}-empty", user) if others else user
    if kind == "reserve":
        reserved = client.reserve(budgets_of(client, user) if others else {user: 1}, key, hold=HOLD)
        result = reserved.result
    else:
        result = client.confirm(budget, key, 2 if others else 3)
    return Result(result.status, result.balances.get(budget), replayed=result.replayed)


def change(client: Client, operation: str, user: str, key: str | None = None, **options: Any) -> Result:
    """Change the balance by one. For "reserve" and "confirm", `key` is the id of the reservation.

    Only the operations in `CHANGES` accept options and asyncio clients.
    """
    if operation == "deposit":
        return client.deposit(user, 1, idempotency_key=key, **options)
    if operation in RESERVATIONS:
        return change_reservation(client, operation, user, key or "first")
    if operation.startswith("rule "):
        strategy = operation.removeprefix("rule ")
        return client.change(user, lambda _: -1, strategy=strategy, idempotency_key=key)
    if operation == "move":
        moved = client.move({user: -1, receiver(user): 1}, idempotency_key=key)
        return Result(moved.status, moved.balances.get(user), replayed=moved.replayed)
    return client.withdraw(user, 1, strategy=operation, idempotency_key=key, **options)


def expected_balance(operation: str, before: int) -> int:
    """Return the balance after one `change`."""
    return before + 1 if operation == "deposit" else before - 1


def warm_up(client: Client, operation: str) -> None:
    """Open the connection that the operation uses, so that no handshake precedes it."""
    if operation == "watch":
        assert client.withdraw_watch("nobody", 1).status == "missing"
    else:
        assert client.balance("nobody") is None


def wait_for_six_digits() -> None:
    """Wait until the reply to TIME has six digits of microseconds. Other replies are 0 to 5 bytes shorter."""
    while not 0.1 < time.time() % 1 < 0.9:
        time.sleep(0.01)


def count_bytes(
    client: Client, proxy: Proxy, operation: str, user: str, key: str | None
) -> dict[Direction, int]:
    """Count the bytes of one operation on an open connection, with its scripts loaded."""
    change(client, operation, user)
    client.outcome(user, "unused")  # a rule with a key calls this script first
    prepare(client, operation, user, key)
    warm_up(client, operation)
    wait_for_six_digits()

    def change_successfully() -> None:
        assert change(client, operation, user, key).status == "ok"

    return proxy.count_bytes(change_successfully)
