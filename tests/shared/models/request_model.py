"""What `budget_model` remembers of a request."""

import dataclasses
import math
from collections.abc import Mapping

from shared.models.balance_model import is_limit_of, kind_of, owner, replace

from redislock import Result

UNKNOWN = None  # balances or amounts that no rule demands
CHARGED = ("confirmed", "refunded")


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
        return sum(abs(each.paid) - each.refunded for each in self.sources)

    @property
    def is_money(self):  # whether it counts in the sums of a partial refund
        return kind_of(self.name) in ("account", "tuple")


@dataclasses.dataclass(eq=False)
class Request:
    """A request, also after its end."""

    name: str | None  # the id or key
    method: str
    budgets: list
    memo: str | None
    buyer: str | None = None
    is_shared: bool = False  # whether several calls of `reserve` have it
    is_reusable: bool = False  # whether only the end of a block has cancelled it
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
    def has_receiver(self):
        return any(each.paid < 0 for each in self.sources)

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
        sizes = {owner(each): abs(amount) for each, amount in named.items()}
        return sizes == {each: abs(amount) for each, amount in self.amounts.items()}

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
