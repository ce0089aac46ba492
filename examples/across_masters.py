"""Transfers, and orders that are paid with credits, between different masters of a cluster.

No single call can change two masters. So a payment is a row in SQLite, and takes two idempotent steps: the
payer pays, and then the payee gets the money, or the buyer gets the goods. Any process can finish a pending
row, also while another one works on it. Run `finish_pending` every minute.

- All processes must use the same database file. Any thread can call these functions.
- Create a unique id for each payment. A repeated id continues the first payment.
- After an exception, the payment may still be completed. Repeat the call with the same id.
- If the masters have replicas, add `?acks=1` to the URL. Otherwise a failover can undo one of the steps.
- Never delete the account of a payer who has a pending row: a refund would be lost.
- Undo a finished transfer with a new transfer in the other direction. A refund of "pay:ID" would create
  money, because the payee keeps the deposit.

Connects to REDISLOCK_URL, else to localhost:6379, where `redislock serve` starts a server.
"""

import logging
import sqlite3
import time
import uuid
from contextlib import closing
from typing import NamedTuple

from redislock import Client, PartlyAppliedError

DAY = 86_400  # seconds
MAX_AGE = 15 * DAY  # an older row is left to a person, long before Redis forgets its keys
MAX_AMOUNT = 10**15 - 1  # the limit of redislock
MAX_ID_LENGTH = 200  # characters, which always fit into an idempotency key

log = logging.getLogger(__name__)
client = Client(idempotency_ttl=30 * DAY)


def execute(statement: str, values: tuple = ()) -> list[tuple]:
    """Run and commit a statement. It has its own connection, because threads cannot share one."""
    with closing(sqlite3.connect("payments.db", isolation_level=None)) as db:
        return db.execute(statement, values).fetchall()


execute(
    """CREATE TABLE IF NOT EXISTS payments (
        id TEXT PRIMARY KEY, status TEXT, created REAL, payer TEXT, amount INTEGER CHECK (amount > 0),
        payee TEXT, sku TEXT, quantity INTEGER)"""
)


class Payment(NamedTuple):
    id: str
    status: str  # "pending", "done", "refused", or "broken": a person must check the accounts
    created: float
    payer: str
    amount: int
    payee: str | None = None  # of a transfer
    sku: str | None = None  # of an order
    quantity: int | None = None


def transfer(payment_id: str, payer: str, payee: str, amount: int) -> str:
    """Return the status of the payment."""
    check_arguments(payment_id, amount=amount)
    status = "pending" if exists(payer) and exists(payee) else "refused"
    save(Payment(payment_id, status, time.time(), payer, amount, payee=payee))
    check_same(payment_id, payer=payer, amount=amount, payee=payee)
    return finish(payment_id)


def order(payment_id: str, buyer: str, sku: str, quantity: int, price: int) -> str:
    """Return the status of the payment. `price` is the total. Ship once for each row that is "done"."""
    check_arguments(payment_id, quantity=quantity, price=price)
    if load(payment_id) is None:
        # Redis does not store a refusal of `reserve`. So it must come before the row, and before any charge.
        is_reserved = exists(buyer) and client.reserve(
            client.stock(sku), amount=quantity, request_id=f"get:{payment_id}"
        )
        status = "pending" if is_reserved else "refused"
        save(Payment(payment_id, status, time.time(), buyer, price, sku=sku, quantity=quantity))
    check_same(payment_id, payer=buyer, amount=price, sku=sku, quantity=quantity)
    return finish(payment_id)


def finish_pending() -> None:
    """Finish the payments whose processes have died or failed."""
    for (payment_id,) in execute("SELECT id FROM payments WHERE status = 'pending'"):
        try:
            finish(payment_id)
        except Exception:  # one row, or one master that is down, must not stop the others
            log.exception("payment %s is not finished", payment_id)


def finish(payment_id: str) -> str:
    """Continue the payment if it is pending, and return its status."""
    payment = load(payment_id)
    if payment.status != "pending":
        return payment.status
    if time.time() - payment.created > MAX_AGE:
        log.error("payment %s is too old to repeat: finish it by hand", payment.id)
        return "pending"
    try:
        return run_steps(payment)
    except PartlyAppliedError:  # it must not be repeated
        end(payment, "broken")
        raise


def run_steps(payment: Payment) -> str:
    """Run all steps from the beginning. Those that have run before only return their stored result."""
    withdrawal = client.withdraw(payment.payer, payment.amount, idempotency_key=f"pay:{payment.id}")
    if withdrawal.status in ("insufficient", "refunded"):  # refunded: by an earlier attempt, see below
        if payment.sku:
            client.cancel(client.stock(payment.sku), f"get:{payment.id}")
        return refund_and_refuse(payment) if withdrawal.status == "refunded" else end(payment, "refused")
    if not withdrawal:
        return "pending"

    status = confirm_goods(payment) if payment.sku else pay_payee(payment)
    if status == "done":
        return end(payment, "done")
    return refund_and_refuse(payment) if status == "refused" else "pending"


def refund_and_refuse(payment: Payment) -> str:
    """End the payment only if the money is back: a refund can overflow, or find the account deleted."""
    refund = client.refund(payment.payer, f"pay:{payment.id}", idempotency_key="undo")
    return end(payment, "refused") if refund.status == "ok" else "pending"


def pay_payee(payment: Payment) -> str:
    deposit = client.deposit(payment.payee, payment.amount, idempotency_key=f"get:{payment.id}")
    if deposit:
        return "done"
    # Redis stores `overflow`, but not `missing`: another process can deposit once the account exists.
    return "refused" if deposit.status == "overflow" else "pending"


def confirm_goods(payment: Payment) -> str:
    confirmation = client.confirm(client.stock(payment.sku), f"get:{payment.id}")
    if confirmation:  # also after the reservation has expired, if the goods were still there
        return "done"
    # A cancelled order can never be confirmed. Its status can be `insufficient` or `missing`.
    return "refused" if confirmation.state == "cancelled" else "pending"


def check_arguments(payment_id: str, **amounts: int) -> None:
    """Refuse what Redis cannot accept, such as the float `19.99 * 100`. Its row would stay pending."""
    if not isinstance(payment_id, str) or not 0 < len(payment_id) <= MAX_ID_LENGTH:
        raise ValueError(f"payment_id must be a str of 1 to {MAX_ID_LENGTH} characters")
    for name, amount in amounts.items():
        if type(amount) is not int or not 0 < amount <= MAX_AMOUNT:
            raise ValueError(f"{name} must be an int from 1 to {MAX_AMOUNT}, not {amount!r}")


def exists(account: str) -> bool:
    return client.balance(account) is not None


def save(payment: Payment) -> None:
    """Insert the row, unless its id exists: the first caller decides."""
    execute("INSERT INTO payments VALUES (?, ?, ?, ?, ?, ?, ?, ?) ON CONFLICT DO NOTHING", payment)


def check_same(
    payment_id: str,
    payer: str,
    amount: int,
    *,
    payee: str | None = None,
    sku: str | None = None,
    quantity: int | None = None,
) -> None:
    """Refuse the id of another payment, whose status would be taken for that of this one."""
    # In SQL, which converts the values as it did for the row: the account 42 is saved as "42".
    query = """SELECT 1 FROM payments
        WHERE id = ? AND payer = ? AND amount = ? AND payee IS ? AND sku IS ? AND quantity IS ?"""
    if not execute(query, (payment_id, payer, amount, payee, sku, quantity)):
        raise ValueError(f"{payment_id!r} is the id of another payment")


def load(payment_id: str) -> Payment | None:
    rows = execute("SELECT * FROM payments WHERE id = ?", (payment_id,))
    return Payment(*rows[0]) if rows else None


def end(payment: Payment, status: str) -> str:
    execute("UPDATE payments SET status = ? WHERE id = ? AND status = 'pending'", (status, payment.id))
    return load(payment.id).status  # another process may have ended it first


def main() -> None:
    client.init("ann", 100)
    client.init("bob", 0)
    client.stock("tee").set(1)
    print("ann sends 30:", transfer(str(uuid.uuid4()), "ann", "bob", 30))
    for buyer in ("bob", "ann"):
        print(f"{buyer} buys a tee:", order(str(uuid.uuid4()), buyer, "tee", quantity=1, price=50))
    finish_pending()
    print(f"ann has {client.balance('ann')}, bob has {client.balance('bob')}")


if __name__ == "__main__":
    main()
