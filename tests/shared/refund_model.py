"""Adds refunds to the model of requests."""

import math
from collections.abc import Mapping

from balance_model import kind_of, owner, replace
from budget_model import BudgetModel
from request_model import CHARGED, UNKNOWN, missing

from redislock import IdempotencyMismatchError, Result

MAX_REFUND_KEYS = 100


def split(budget, amount):
    """Return each source with its part of a refund. In a tuple, the last member comes first."""
    parts = []
    for source in reversed(budget.sources):
        parts.append((source, min(amount, abs(source.paid) - source.refunded)))
        amount -= parts[-1][1]
    return parts


class RefundModel(BudgetModel):
    """The complete model."""

    def refund(self, budget, request_id, amount=None, *, idempotency_key=None, floor=0, memo=None):
        if amount is not None and idempotency_key is None:
            raise ValueError("an amount needs a key")
        if (request := self.find(budget, request_id)) is None:
            return missing()
        asked = request.spread(amount, dict.fromkeys(request.amounts, None if amount is None else 0))
        if request.state not in CHARGED:
            return missing(self.outcome(budget, request_id).state)
        if any(kind_of(each) == "stock" and amount < 0 for each, amount in request.amounts.items()):
            raise IdempotencyMismatchError(request_id)
        if request.has_receiver and isinstance(amount, Mapping):
            raise ValueError("a dict for a deposit or transfer")
        if isinstance(budget, Mapping) and not request.has_amounts(budget):
            raise ValueError("the dict is not that of the charge")
        is_ambiguous = isinstance(amount, int) and list(map(kind_of, request.amounts)).count("stock") > 1
        self.count("one number is to be refunded to several stocks", is_ambiguous)
        if is_ambiguous:
            raise ValueError("several stocks need a dict")
        if idempotency_key in request.refunds:
            first, result = request.refunds[idempotency_key]
            if asked != first:
                raise IdempotencyMismatchError(idempotency_key)
            return replace(result, replayed=True)
        return self.refund_once(request, amount, asked, idempotency_key, floor, memo)

    def refund_once(self, request, amount, asked, idempotency_key, floor, memo):
        """`asked` contains `amount` for each budget."""
        is_full = idempotency_key is not None and len(request.refunds.keys() - {None}) == MAX_REFUND_KEYS
        self.count("too many keys of refunds", is_full)
        if is_full:
            raise ValueError("too many keys")
        paid = {sum(abs(source.paid) for source in each.sources) for each in request.budgets}
        if isinstance(amount, int) and len(paid) > 1:
            raise ValueError("the paid amounts differ")
        parts = {each: each.left if amount is None else asked[owner(each.name)] for each in request.budgets}
        is_over = request.state == "refunded"
        self.count("a second complete refund", is_over and amount is None and idempotency_key)
        self.count("a refund without a key after a complete one", is_over and not idempotency_key)
        if refusals := {
            each.name: "insufficient" for each, part in parts.items() if part > each.left or is_over
        }:
            return Result("insufficient", balances=UNKNOWN, refused_by=refusals, state=request.state)
        if request.has_receiver and (refusals := self.refuse_reversal(parts, floor)):
            return Result(
                "insufficient", balances=self.balances_of(request), refused_by=refusals, state="confirmed"
            )
        self.count("a deposit is refunded", request.has_receiver and len(parts) == 1)
        self.count("a transfer is refunded", request.has_receiver and len(parts) > 1)
        self.count("a part of a deposit or transfer is refunded", request.has_receiver and amount is not None)
        result = self.refund_parts(request, parts)
        self.log(result.amounts, "refund", request.name, memo or request.memo)
        request.refunds[idempotency_key], request.kept_until = (asked, result), math.inf
        return result

    def refuse_reversal(self, parts, floor):
        """Return the budgets that prevent the refund of a request that has added to an account."""
        refusals = {}
        for budget, amount in parts.items():
            if any(
                part and not each.period and not self.exists(each) for each, part in split(budget, amount)
            ):
                refusals[budget.name] = "missing"
            elif budget.amount < 0 and self.can_pay(budget.sources[0], floor) < amount:
                refusals[budget.name] = "insufficient"
            elif budget.amount < 0:
                self.count("a receiver pays back into debt", self.can_pay(budget.sources[0]) < amount)
        for status in ("missing", "insufficient"):
            self.count(f"the refund of a deposit or transfer is {status}", status in refusals.values())
        return refusals

    def refund_parts(self, request, parts):
        """Refund an amount to each budget."""
        amounts, shortfalls = {}, {}
        for budget, amount in parts.items():
            self.count(
                "a part of a tuple is refunded",
                0 < amount < budget.left and sum(bool(each.paid) for each in budget.sources) > 1,
            )
            for source, part in split(budget, amount):
                source.refunded += part
                amounts[source.name] = self.refund_source(source, -part if source.paid < 0 else part)
                if part and source.period is None and not self.exists(source):
                    shortfalls[budget.name] = shortfalls.get(budget.name, 0) + part
        if not any(each.left for each in request.budgets):
            request.state = "refunded"
        balances, status = self.balances_of(request), "partial" if shortfalls else "ok"
        return Result(status, balances=balances, amounts=amounts, shortfalls=shortfalls, state=request.state)
