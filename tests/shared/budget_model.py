"""A model of requests: what a client should return for accounts, stocks, quotas and tuples.

Its methods have the names and arguments of the client's methods. It must not know how Redis stores anything.
In its results, `refused_by` contains the status of each budget that may refuse.
"""

import dataclasses
import math
from collections.abc import Mapping

from balance_model import BalanceModel, is_limit_of, kind_of, members, owner, replace

from redislock import IdempotencyMismatchError, Result

UNKNOWN = None  # balances or amounts that no rule demands
CHARGED = ("confirmed", "refunded")
MAX_REFUND_KEYS = 100


def missing(state=None):
    """Return the result if nothing can be settled."""
    return Result("missing", balances=UNKNOWN, state=state)


@dataclasses.dataclass(eq=False)
class Budget:
    """One budget of a request."""

    name: object
    amount: int  # negative if it receives money
    sources: list
    floor: int

    @property
    def left(self):  # to be refunded
        return sum(each.paid - each.refunded for each in self.sources)


@dataclasses.dataclass(eq=False)
class Request:
    """A request, also after its end."""

    name: str | None  # the id or key
    method: str
    budgets: list
    memo: str | None
    result: Result | None = None
    state: str | None = None  # None: it was refused
    expires_at: float = 0
    kept_until: float = math.inf
    prices: dict | None = None  # what `confirm` was to charge
    settlement: Result | None = None  # the result of `confirm` or `cancel`
    refunds: dict = dataclasses.field(default_factory=dict)  # amounts and result, by key

    @property
    def amounts(self):  # by what the id belongs to
        return {owner(each.name): each.amount for each in self.budgets}

    @property
    def sources(self):
        return [source for each in self.budgets for source in each.sources]

    @property
    def is_order(self):
        takes_stock = any(kind_of(each.name) == "stock" and each.amount > 0 for each in self.budgets)
        return takes_stock and self.method != "add"

    @property
    def is_cancelled_for_good(self):
        return self.settlement is not None and self.settlement.status == "insufficient"

    @property
    def keys(self):
        """The ids of `add` are separate from all others."""
        return [(each, (self.name,) if self.method == "add" else self.name) for each in self.amounts]

    def by_source(self, field, sign=1):
        return {each.name: sign * getattr(each, field) for each in self.sources}

    def has_amounts(self, named):
        return all(abs(self.amounts[owner(each)]) == abs(amount) for each, amount in named.items())

    def replay(self, result):
        """Return the result of a repetition."""
        if self.state == "refunded":
            result = replace(result, status="refunded", state="refunded")
        return replace(result, replayed=True)

    def spread(self, amount, defaults):
        """Return what the `amount` of `confirm` or `refund` means for each budget."""
        if not isinstance(amount, Mapping):
            return dict.fromkeys(self.amounts, amount) if amount is not None else defaults
        named = {owner(each): number for each, number in amount.items()}
        if not set(named) <= set(self.amounts):
            raise ValueError("amount names another budget")
        limits = {each: named[stock] for stock in named for each in self.amounts if is_limit_of(stock, each)}
        return defaults | limits | named


class BudgetModel(BalanceModel):
    """Budgets with their requests. With `is_buyer`, the memo is the `user` of a method of `Stock`."""

    def make_request(self, name, method, amounts, floor, memo):
        """Return a new request. The floor applies only to accounts outside tuples."""
        names = [name for budget in amounts for name in members(budget)]
        if len(set(names)) < len(names):
            raise ValueError("an account or quota is named twice")
        if any(amount < 0 and kind_of(each) not in ("account", "stock") for each, amount in amounts.items()):
            raise ValueError("quotas and tuples can only pay")
        budgets = [
            Budget(each, amount, self.make_sources(each), floor if kind_of(each) == "account" else 0)
            for each, amount in amounts.items()
        ]
        return Request(name, method, budgets, memo)

    def balances_of(self, request):
        """Return `balances` of a result: all budgets that exist."""
        return {
            each.name: self.balances.get(each.name, sum(map(self.can_pay, each.sources)))
            for each in request.budgets
            if any(map(self.exists, each.sources))
        }

    def lacks(self, budget, amount):
        """Whether a budget cannot pay this amount, even with what the request has reserved."""
        return amount > sum(each.reserved + self.can_pay(each, budget.floor) for each in budget.sources)

    def charge(self, budget, price, *, beyond_limit=False):
        """Charge what is reserved, then the balances, both in their order. Return what is not paid."""
        for source in budget.sources:
            source.paid = min(price, source.reserved)
            price -= source.paid
            self.credit(source, source.reserved - source.paid)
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

    def find_repeated(self, new, is_buyer):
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
        self.count("a repetition with another buyer", is_buyer and new.memo != request.memo)
        self.count("a repetition with another memo", not is_buyer and new.memo != request.memo)
        if is_buyer and new.memo != request.memo:
            raise IdempotencyMismatchError(new.name)
        if request.is_cancelled_for_good:
            return request
        has_ended = request.state in ("cancelled", "expired")
        if request.amounts != new.amounts and (new.is_order or not has_ended):
            raise IdempotencyMismatchError(new.name)
        return None if has_ended else request  # the same budgets can use the id again

    def change(self, method, changes, key, *, action, floor=0, memo=None, is_buyer=False, ttl=None):
        """Change all budgets or none, for `withdraw`, `deposit`, `move` and `add`."""
        request = self.make_request(key, method, {name: -each for name, each in changes.items()}, floor, memo)
        if action != "naive" and (repeated := self.find_repeated(request, is_buyer)):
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

    def reserve(self, amounts, request_id, *, hold, floor=0, memo=None, is_buyer=False):
        request = self.make_request(request_id, "reserve", amounts, floor, memo)
        if repeated := self.find_repeated(request, is_buyer):
            if repeated.is_cancelled_for_good:
                return repeated.replay(repeated.settlement)
            repeated.expires_at = max(repeated.expires_at, self.now + hold)
            return repeated.replay(replace(repeated.result, state=repeated.state))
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

    def confirm(self, budget, request_id, amount=None, *, memo=None):
        """Charge all budgets of a request."""
        if (request := self.find(budget, request_id)) is None:
            return missing()
        prices = request.spread(amount, request.amounts)
        _, state = self.find_reservation(budget, request_id)
        if isinstance(amount, int) and len(set(request.amounts.values())) > 1:
            raise ValueError("the reserved amounts differ")
        if request.is_order and any(prices[each] > asked for each, asked in request.amounts.items()):
            raise ValueError("an order cannot charge more than it has reserved")
        if state in CHARGED and prices != request.prices:
            raise IdempotencyMismatchError(request_id)
        if state in CHARGED or request.is_cancelled_for_good:
            return request.replay(request.settlement)
        if state == "cancelled":
            return missing(state)
        if not request.is_order and not any(each.period or self.exists(each) for each in request.sources):
            self.count("an expired account pays what is reserved", state == "reserved")
            self.count("no account is left to pay", state == "expired")
            if state == "expired":
                return missing()
        if request.is_order and (refusals := self.refuse_order(request, prices)):
            self.end(request, "insufficient", refused_by=refusals)
            return request.settlement
        return self.charge_all(request, prices, memo)

    def charge_all(self, request, prices, memo):
        """Confirm a reservation. A quota outside a tuple also pays beyond its limit."""
        shortfalls = {}
        for each in request.budgets:
            is_quota = kind_of(each.name) in ("quota", "limit")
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
        self.count("an order fails while a part is reserved", short and request.state == "reserved")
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
        if state == "cancelled" and not request.is_cancelled_for_good:
            return replace(request.settlement, replayed=bool(request.settlement))
        if state not in ("reserved", "expired"):
            return missing(state)
        self.end(request, "ok", amounts=request.by_source("reserved"))
        if state == "expired":
            request.settlement = missing(state)
        return request.settlement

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
        state = "expired" if request.state == "expired" else result.state
        return replace(missing(state), amounts=UNKNOWN, replayed=True)

    # ---- Refunds

    def refund(self, budget, request_id, amount=None, *, idempotency_key=None, memo=None):
        if amount is not None and idempotency_key is None:
            raise ValueError("an amount needs a key")
        if (request := self.find(budget, request_id)) is None:
            return missing()
        asked = request.spread(amount, dict.fromkeys(request.amounts, None if amount is None else 0))
        if request.state not in CHARGED:
            return missing(self.outcome(budget, request_id).state)
        if min(request.amounts.values()) < 0:
            raise IdempotencyMismatchError(request_id)
        if isinstance(budget, Mapping) and not request.has_amounts(budget):
            raise ValueError("the dict is not that of the charge")
        if idempotency_key in request.refunds:
            first, result = request.refunds[idempotency_key]
            if asked != first:
                raise IdempotencyMismatchError(idempotency_key)
            return replace(result, replayed=True)
        return self.refund_once(request, amount, asked, idempotency_key, memo)

    def refund_once(self, request, amount, asked, idempotency_key, memo):
        """`asked` contains `amount` for each budget."""
        is_full = idempotency_key is not None and len(request.refunds.keys() - {None}) == MAX_REFUND_KEYS
        self.count("too many keys of refunds", is_full)
        if is_full:
            raise ValueError("too many keys")
        paid = {sum(source.paid for source in each.sources) for each in request.budgets}
        if isinstance(amount, int) and len(paid) > 1:
            raise ValueError("the paid amounts differ")
        parts = {each: each.left if amount is None else asked[owner(each.name)] for each in request.budgets}
        if refusals := {each.name: "insufficient" for each, part in parts.items() if part > each.left}:
            return Result("insufficient", balances=UNKNOWN, refused_by=refusals, state=request.state)
        result = self.refund_parts(request, parts)
        self.log(result.amounts, "refund", request.name, memo or request.memo)
        request.refunds[idempotency_key], request.kept_until = (asked, result), math.inf
        return result

    def refund_parts(self, request, parts):
        """Refund an amount to each budget. In a tuple, the last member comes first."""
        amounts, shortfalls = {}, {}
        for budget, amount in parts.items():
            rest = amount
            self.count(
                "a part of a tuple is refunded",
                0 < rest < budget.left and sum(bool(each.paid) for each in budget.sources) > 1,
            )
            for source in reversed(budget.sources):
                part = min(rest, source.paid - source.refunded)
                rest -= part
                source.refunded += part
                amounts[source.name] = self.refund_source(source, part)
                if part and source.period is None and not self.exists(source):
                    shortfalls[budget.name] = shortfalls.get(budget.name, 0) + part
        if not any(each.left for each in request.budgets):
            request.state = "refunded"
        balances, status = self.balances_of(request), "partial" if shortfalls else "ok"
        return Result(status, balances=balances, amounts=amounts, shortfalls=shortfalls, state=request.state)
