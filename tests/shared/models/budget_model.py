"""A model of requests: what a client should return for accounts, stocks, quotas and tuples.

Its methods have the names and arguments of the client's methods. It must not know how Redis stores anything.
In its results, `refused_by` contains the status of each budget that may refuse.
"""

import math
from collections.abc import Mapping

from shared.models.balance_model import BalanceModel, kind_of, members, owner, replace
from shared.models.request_model import CHARGED, UNKNOWN, Budget, Request, missing

from redislock import IdempotencyMismatchError, Result

MAX_PARTIAL_REFUNDS = 100


def split(budget, amount):
    """Return each source with its part of a refund. In a tuple, the last member comes first."""
    parts = []
    for source in reversed(budget.sources):
        parts.append((source, min(amount, abs(source.paid) - source.refunded)))
        amount -= parts[-1][1]
    return parts


class BudgetModel(BalanceModel):
    """Budgets with their requests. `user` is that of a method of `Stock`; for other calls, it is `...`."""

    def make_request(self, name, method, amounts, floor, memo, user):
        """Return a new request. The floor applies only to accounts outside tuples."""
        names = [name for budget in amounts for name in members(budget)]
        if len(set(names)) < len(names):
            raise ValueError("an account or quota is named twice")
        if any(amount < 0 and kind_of(each) not in ("account", "stock") for each, amount in amounts.items()):
            raise ValueError("quotas and tuples can only pay")
        if method == "move" and any(kind_of(each) == "stock" and amounts[each] < 0 for each in amounts):
            self.count("move adds to a stock", True)
            raise ValueError("move never adds to a stock")
        pays_nothing = method == "move" and max(amounts.values()) < 0
        self.count("a move in which nothing pays", pays_nothing)
        if pays_nothing:
            raise ValueError("nothing pays")
        budgets = [
            Budget(each, amount, self.make_sources(each), floor if kind_of(each) == "account" else 0)
            for each, amount in amounts.items()
        ]
        limits = [each.kind.split(":", 2)[2] for each in amounts if kind_of(each) == "limit"]
        return Request(name, method, budgets, memo, next(iter(limits), None) if user is ... else user)

    def balances_of(self, request):
        """Return `balances` of a result: all budgets that exist."""
        return {
            each.name: self.balances.get(each.name, sum(map(self.can_pay, each.sources)))
            for each in request.budgets
            if any(map(self.exists, each.sources))
        }

    def lacks(self, budget, amount):
        """Whether a budget cannot pay this amount, even with what the request has reserved."""
        return amount > sum(self.can_pay_with_reserved(each, budget.floor) for each in budget.sources)

    def can_pay_with_reserved(self, source, floor):
        if source.period is None or not self.exists(source):
            return source.reserved + self.can_pay(source, floor)
        others = max(0, self.used[source.name, source.period] - source.reserved)
        return max(source.reserved, source.name.limit - others)

    def charge(self, budget, price, *, beyond_limit=False):
        """Return what is reserved. Charge as much, then the balances, in order. Return the shortfall."""
        for source in budget.sources:
            source.paid = min(price, source.reserved)
            price -= source.paid
            self.credit(source, source.reserved)
            self.credit(source, -source.paid)
            source.reserved = 0
        for source in budget.sources:
            more = price if beyond_limit else min(price, self.can_pay(source, budget.floor))
            source.paid += more
            price -= more
            self.credit(source, -more)
        return price

    def take(self, request):
        """Charge all budgets. Or charge none, and return the refusal."""
        refusals = {}
        for each in request.budgets:
            if not any(map(self.exists, each.sources)):
                refusals[each.name] = "missing"
            elif request.method != "add" and self.lacks(each, each.amount):
                refusals[each.name] = "insufficient"
        self.count("only the buyer's limit refuses", set(map(kind_of, refusals)) == {"limit"})
        self.count("a negative level refuses", any(self.balances.get(each, 0) < 0 for each in refusals))
        if refusals:
            return Result("insufficient", balances=self.balances_of(request), refused_by=refusals)
        for each in request.budgets:
            self.charge(each, each.amount, beyond_limit=request.method == "add")
        return None

    def find_repeated(self, new, user):
        """Return the request that a new one repeats, or None."""
        found = {self.requests[key] for key in new.keys if key in self.requests}
        if not found:
            return None
        request = found.pop()
        self.count(
            "a withdrawal with the id of a reservation",
            (new.method, request.method) == ("withdraw", "reserve"),
        )
        if found or request.method != new.method or set(request.amounts) != set(new.amounts):
            raise IdempotencyMismatchError(new.name)
        self.count("a repetition with another buyer", user not in (..., request.buyer))
        self.count("a repetition with another memo", new.memo != request.memo)
        if user not in (..., request.buyer):
            raise IdempotencyMismatchError(new.name)
        if request.is_cancelled_for_good:
            return request
        has_ended = request.state in ("cancelled", "expired")
        if request.amounts != new.amounts and (new.is_order or not has_ended):
            raise IdempotencyMismatchError(new.name)
        if not has_ended or (request.state == "cancelled" and new.is_order and not request.is_reusable):
            return request
        self.count("an order is reserved again after its block", request.is_reusable and new.is_order)
        self.count("an order that has lost a part is reserved again", request in self.open_requests)
        self.give_back(request)  # the same budgets can use the id again
        new.buyer = request.buyer
        return None

    def check_move(self, request, exchange):
        """Raise ValueError if a move with a receiver creates or destroys money, and is no exchange."""
        paid = sum(budget.amount for budget in request.budgets if budget.is_money)
        self.count("an exchange", exchange and paid != 0)
        self.count("a move would create money", not exchange and paid < 0)
        self.count("a move would destroy money", not exchange and paid > 0)
        self.count("a move sums to zero", not exchange and paid == 0)
        if paid != 0 and not exchange:
            raise ValueError("the changes do not sum to zero")

    def change(self, method, changes, key, *, action, floor=0, memo=None, user=..., ttl=None, exchange=False):
        """Change all budgets or none, for `withdraw`, `deposit`, `move` and `add`."""
        request = self.make_request(
            key, method, {name: -each for name, each in changes.items()}, floor, memo, user
        )
        if method == "move" and max(changes.values()) > 0:
            self.check_move(request, exchange)
        if action != "naive" and (repeated := self.find_repeated(request, user)):
            return repeated.replay(repeated.result)
        request.result = self.take(request)
        if request.result is None:
            amounts = request.by_source("paid", -1)
            request.state, request.result = (
                "confirmed",
                Result("ok", balances=self.balances_of(request), amounts=amounts),
            )
            self.log(amounts, action, key, memo)
        if key is not None and action != "naive" and (request.result or not request.is_order):
            request.kept_until = self.now + (ttl or math.inf)
            self.requests |= dict.fromkeys(request.keys, request)
        return request.result

    # ---- Reservations

    def reserve(self, amounts, request_id, *, hold, floor=0, memo=None, user=...):
        request = self.make_request(request_id, "reserve", amounts, floor, memo, user)
        if repeated := self.find_repeated(request, user):
            if repeated.is_cancelled_for_good:
                return repeated.replay(repeated.settlement)
            self.count("a cancelled order is reserved again", repeated.state == "cancelled")
            if repeated.state == "cancelled":
                return missing("cancelled")
            repeated.is_shared = True
            result = replace(repeated.result, state=repeated.state)
            if repeated.state == "confirmed":
                result = replace(
                    result, status=repeated.settlement.status, shortfalls=repeated.settlement.shortfalls
                )
            return repeated.replay(result)
        if (refusal := self.take(request)) is not None:
            return refusal
        for source in request.sources:
            source.reserved, source.paid = source.paid, 0
        request.state, request.expires_at = "reserved", self.now + hold
        request.result = Result(
            "ok", balances=self.balances_of(request), amounts=request.by_source("reserved"), state="reserved"
        )
        self.requests |= dict.fromkeys(request.keys, request)
        return request.result

    def find(self, budget, request_id):
        """Return a request, or None. `budget` can also be the dict of the request."""
        return self.requests.get(
            (owner(next(iter(budget)) if isinstance(budget, Mapping) else budget), request_id)
        )

    def find_reservation(self, budget, request_id):
        """Return a reservation and its state, or None twice."""
        request = self.find(budget, request_id)
        if request and request.method != "reserve":
            raise IdempotencyMismatchError(request_id)
        return request, request and request.state

    def confirm(self, budget, request_id, amount=None, *, floor=None, memo=None):
        """Charge all budgets of a request."""
        named = list(budget) if isinstance(budget, Mapping) else [budget]
        if floor is not None and "stock" in map(kind_of, named):
            raise ValueError("floor is not for orders")
        if (request := self.find(budget, request_id)) is None:
            return missing()
        prices = request.spread(amount, request.amounts)
        _, state = self.find_reservation(budget, request_id)
        self.check_charge(request, budget, amount, prices, floor)
        if state in CHARGED and prices != request.prices:
            raise IdempotencyMismatchError(request_id)
        if state in CHARGED or request.is_cancelled_for_good:
            return request.replay(request.settlement)
        if state == "cancelled":
            self.count("confirm ends the reuse of an order's id", request.is_reusable and request.is_order)
            request.is_reusable = False
            return missing(state)
        if not request.is_order and not any(each.period or self.exists(each) for each in request.sources):
            self.count("an expired account pays what is reserved", state == "reserved")
            self.count("no account is left to pay", state == "expired")
            if state == "expired":
                return replace(missing(), refused_by={each.name: "missing" for each in request.budgets})
        if request.is_order and (refusals := self.refuse_order(request, prices)):
            self.end(request, "insufficient", refused_by=refusals)
            return request.settlement
        return self.charge_all(request, prices, floor, memo)

    def check_charge(self, request, budget, amount, prices, floor):
        """Raise ValueError if the arguments of `confirm` do not fit the request."""
        if isinstance(budget, Mapping) and not request.has_amounts(budget):
            self.count("confirm with another dict", True)
            raise ValueError("the dict is not that of reserve")
        if floor is not None and request.is_order:
            raise ValueError("floor is not for orders")
        if isinstance(amount, int) and list(map(kind_of, request.amounts)).count("stock") > 1:
            raise ValueError("several stocks need a dict")
        if isinstance(amount, int) and len(set(request.amounts.values())) > 1:
            raise ValueError("the reserved amounts differ")
        if request.is_order and any(prices[each] > asked for each, asked in request.amounts.items()):
            raise ValueError("an order cannot charge more than it has reserved")

    def charge_all(self, request, prices, floor, memo):
        """Confirm a reservation. A quota outside a tuple also pays beyond its limit."""
        shortfalls = {}
        for each in request.budgets:
            is_quota = kind_of(each.name) in ("quota", "limit")
            if floor is not None and kind_of(each.name) == "account":
                self.count(
                    "confirm has a lower floor", floor < each.floor and self.lacks(each, prices[each.name])
                )
                each.floor = floor
            if rest := self.charge(each, prices[owner(each.name)], beyond_limit=is_quota):
                shortfalls[each.name] = rest
        self.log(request.by_source("paid", -1), "confirm", request.name, memo or request.memo)
        request.state, request.prices = "confirmed", prices
        request.settlement = Result(
            "partial" if shortfalls else "ok",
            balances=self.balances_of(request),
            amounts=request.by_source("paid"),
            shortfalls=shortfalls,
            state="confirmed",
        )
        return request.settlement

    def refuse_order(self, request, prices):
        """Return the budgets that cannot pay their whole price."""
        short = [each for each in request.budgets if self.lacks(each, prices[owner(each.name)])]
        over = [each for each in request.sources if each.period and not self.exists(each)]
        self.count("a late order succeeds", request.state == "expired" and not short)
        self.count("an order charges less", prices != request.amounts and not short)
        self.count(
            "a quota pays for an order after its period", any(each.reserved for each in over) and not short
        )
        self.count("an order fails while a part is reserved", short and request in self.open_requests)
        for kind in ("stock", "account", "limit", "quota", "tuple"):
            self.count(
                f"a late order is refused only by: {kind}", {kind_of(each.name) for each in short} == {kind}
            )
        return {each.name: "insufficient" for each in short}

    def end(self, request, status, **fields):
        """Cancel a reservation, and return what is reserved."""
        self.give_back(request)
        request.state = "cancelled"
        request.settlement = Result(status, balances=self.balances_of(request), state="cancelled", **fields)

    def cancel(self, budget, request_id):
        """Afterwards, `confirm` is refused, also if the reservation had expired."""
        request, state = self.find_reservation(budget, request_id)
        if request and isinstance(budget, Mapping) and not request.has_amounts(budget):
            raise ValueError("the dict is not that of reserve")
        if state == "cancelled" and not request.is_cancelled_for_good:
            self.count("cancel ends the reuse of an order's id", request.is_reusable and request.is_order)
            request.is_reusable = False
            return replace(request.settlement, replayed=bool(request.settlement))
        if state not in ("reserved", "expired"):
            return missing(state)
        has_parts = request in self.open_requests
        self.end(request, "ok", amounts=request.by_source("reserved"))
        if not has_parts:
            request.settlement = missing(state)
        return request.settlement

    def end_block(self, request):
        """End the `with` block of the call that has made a request. Return whether this cancels it."""
        budget, _ = key = request.keys[0]
        is_own = self.requests.get(key) is request and not request.is_shared
        cancels = is_own and request.state in ("reserved", "expired")
        self.count("a block cancels its reservation", cancels)
        if cancels:
            self.cancel(budget, request.name)
            request.is_reusable = True
        return cancels

    def extend(self, budget, request_id, hold):
        """Let a reservation last for at least `hold` seconds from now."""
        request, state = self.find_reservation(budget, request_id)
        if state != "reserved":
            return missing(state)
        request.expires_at = max(request.expires_at, self.now + hold)
        return Result("ok", balances=UNKNOWN, amounts=request.result.amounts, state=state)

    def outcome(self, budget, request_id):
        """Return the present state of any request, or None."""
        if (request := self.find(budget, request_id)) is None:
            return None
        result = request.replay(request.result if request.settlement is None else request.settlement)
        if request.state in CHARGED:
            paid = {name: max(0, each) for name, each in request.by_source("paid").items()}
            return replace(result, state=request.state, paid=paid, refunded=request.by_source("refunded"))
        if request.state == "reserved":
            return replace(result, expires_in=request.expires_at - self.now)
        if result.status == "insufficient":
            return replace(result, amounts=UNKNOWN)
        return replace(missing(request.state), amounts=UNKNOWN, replayed=True)

    def refund(self, budget, request_id, amount=None, *, idempotency_key, floor=0, memo=None):
        self.count("a refund without a key", idempotency_key is None)
        if idempotency_key is None:
            raise ValueError("a refund needs a key")
        if (request := self.find(budget, request_id)) is None:
            return missing()
        asked = request.spread(amount, dict.fromkeys(request.amounts, None if amount is None else 0))
        if request.state not in CHARGED:
            return missing(self.outcome(budget, request_id).state)
        if any(kind_of(each) == "stock" and amount < 0 for each, amount in request.amounts.items()):
            raise IdempotencyMismatchError(request_id)
        if request.has_receiver and isinstance(amount, Mapping):
            self.check_sums(request, asked)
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

    def check_sums(self, request, asked):
        """Raise ValueError unless a move, and the dict that refunds a part of it, both sum to zero."""
        money = [budget for budget in request.budgets if budget.is_money]
        has_sum = sum(budget.amount for budget in money) != 0
        self.count("a dict for a request whose changes do not sum to zero", has_sum)
        if has_sum:
            raise ValueError("the changes do not sum to zero")
        given = sum(asked[owner(budget.name)] for budget in money if budget.amount > 0)
        returned = sum(asked[owner(budget.name)] for budget in money if budget.amount < 0)
        self.count("payers would get more than receivers return", given > returned)
        self.count("payers would get less than receivers return", given < returned)
        if given != returned:
            raise ValueError("the refund does not sum to zero")

    def refund_once(self, request, amount, asked, idempotency_key, floor, memo):
        """`asked` contains `amount` for each budget."""
        paid = {sum(abs(source.paid) for source in each.sources) for each in request.budgets}
        if isinstance(amount, int) and len(paid) > 1:
            raise ValueError("the paid amounts differ")
        parts = {each: each.left if amount is None else asked[owner(each.name)] for each in request.budgets}
        is_over = request.state == "refunded"
        self.count("a second complete refund", is_over and amount is None)
        if refusals := {
            each.name: "insufficient" for each, part in parts.items() if part > each.left or is_over
        }:
            return Result("insufficient", balances=UNKNOWN, refused_by=refusals, state=request.state)
        is_full = len(request.refunds) == MAX_PARTIAL_REFUNDS
        is_partial = any(part < budget.left for budget, part in parts.items())
        self.count("too many partial refunds", is_full and is_partial)
        self.count("the rest follows the last partial refund", is_full and not is_partial)
        if is_full and is_partial:
            raise ValueError("too many partial refunds")
        if request.has_receiver and (refusals := self.refuse_reversal(parts, floor)):
            return Result(
                "insufficient", balances=self.balances_of(request), refused_by=refusals, state="confirmed"
            )
        self.count("a deposit is refunded", request.has_receiver and len(parts) == 1)
        self.count("a transfer is refunded", request.has_receiver and len(parts) > 1)
        self.count("a part of a deposit or transfer is refunded", request.has_receiver and amount is not None)
        is_by_dict = request.has_receiver and isinstance(amount, Mapping)
        self.count("a sale is refunded by a second dict", is_by_dict and request.refunds)
        for kind in ("tuple", "stock", "quota"):
            has_part = any(part and kind_of(budget.name) == kind for budget, part in parts.items())
            self.count(f"a dict refunds a sale with: {kind}", is_by_dict and has_part)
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
