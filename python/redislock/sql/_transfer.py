"""A transfer between two accounts, in one round trip and one transaction.

The first statement locks both rows in the order of the account names, so that transfers cannot deadlock with
each other. The second one changes both balances, or none if an account refuses. With an idempotency key, each
of the two accounts gets a record.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from redislock.sql._faults import DuplicateError
from redislock.sql._statements import TRIM_INTERVAL
from redislock.sql._strategies import Outcome, as_text, check_record, delete_old_data

if TYPE_CHECKING:
    from collections.abc import Generator

    from redislock.sql._statements import Step, Steps
    from redislock.sql._strategies import Request, Rows


def transfer(steps: Steps, request: Request) -> Generator[Step, list[Rows], Outcome]:
    """Move the amount from the account `user` to the account `other`."""
    while True:
        request.attempts += 1
        try:
            locked, changed = yield steps.transfer[request.keyed]
            if changed:
                return (yield from _finish(steps, request, changed))
            refused = _refuse(request, locked)
            if not request.keyed:
                return refused
            if refused.status == "missing":  # not recorded, as for withdrawals
                recorded = yield from _replay(steps, request)
                return refused if recorded is None else recorded
            yield steps.refuse_transfer
        except DuplicateError:
            recorded = yield from _replay(steps, request)
            if recorded is not None:
                return recorded
        else:
            return refused


def _finish(steps: Steps, request: Request, changed: Rows) -> Generator[Step, list[Rows], Outcome]:
    """Return the result of a successful transfer. Delete old data at intervals."""
    values = request.values
    result = Outcome("ok", None, balances={as_text(user): int(balance) for balance, _, user in changed})
    for _, version, user in changed:
        if int(version) % TRIM_INTERVAL == 0:
            values["user"] = as_text(user)
            yield from delete_old_data(steps, request)
    return result


def _refuse(request: Request, locked: Rows) -> Outcome:
    """Return why the transfer is impossible, and set the parameters for the records of this."""
    values = request.values
    balances = {as_text(user): int(balance) for user, balance in locked}
    source, target = balances.get(values["user"]), balances.get(values["other"])
    if source is None or target is None:
        status = "missing"
    else:
        status = "insufficient" if source < values["needed"] else "overflow"
    values.update(status=status, balance=source, other_balance=target)
    return Outcome(status, None, balances=balances)


def _replay(steps: Steps, request: Request) -> Generator[Step, list[Rows], Outcome | None]:
    """Return the recorded result for this key. If the records have expired, delete them and return None."""
    _, records = yield steps.read_transfer
    for operation, amount, *_ in records:
        check_record(request, operation, amount)
    if not records:
        return None
    balances = {as_text(user): int(balance) for *_, balance, user in records}
    return Outcome(as_text(records[0][2]), None, replayed=True, balances=balances)
