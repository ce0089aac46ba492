"""How the records and the consistency check name accounts and stocks. Quotas are not checked."""

from collections.abc import Iterable, Sequence
from typing import Any, Final, Literal, NamedTuple

from redislock import BudgetName
from redislock._base.text import enum_value

type Kind = Literal["account", "stock"]
type Cause = Literal["payment", "delivery", "loss"]

KINDS: Final[tuple[Kind, ...]] = ("account", "stock")


class Budget(NamedTuple):
    """An account or a stock. Both can have the same name."""

    kind: Kind
    name: str

    @property
    def argument(self) -> Any:
        """What stands for the budget in the methods of a client."""
        return self.name if self.kind == "account" else BudgetName(self.name, self.kind)

    def flow(self, cause: Cause = "payment") -> Flow:
        """Return the budget's changes with this cause."""
        return Flow(self.kind, self.name, cause)

    def __str__(self) -> str:
        return f"the {self.kind} {self.name}"


class Flow(NamedTuple):
    """The changes of a budget that have one cause. The records have one sum for each flow."""

    kind: Kind
    name: str
    cause: Cause
    """Of a stock, ``payment`` means sales and their refunds, and ``loss`` a negative `add`. An account has
    only payments."""

    @property
    def budget(self) -> Budget:
        """The account or stock."""
        return Budget(self.kind, self.name)


def name_first(budgets: Sequence[Budget]) -> str:
    """Return a text like ``the stock seat (and 2 more)``."""
    return f"{budgets[0]} (and {len(budgets) - 1:,} more)" if len(budgets) > 1 else str(budgets[0])


def name_budget(budget: Any) -> str:
    """Return the name of an account, a stock or a quota. That of a tuple keeps the order of its members."""
    if isinstance(budget, tuple):
        return " + ".join(map(name_budget, budget))
    if isinstance(budget, BudgetName):
        return f"the {budget.kind} {budget.name}"
    return str(enum_value(budget))


def qualify(key: str, budgets: Iterable[Any]) -> str:
    """Return a key together with its budgets, in any order. Other budgets can use the same key."""
    return "\0".join([key, *sorted(map(name_budget, budgets))])


def to_flow(argument: Any, cause: Cause = "payment") -> Flow | None:
    """Return a flow of the account or stock that a call names, or None for a quota. `cause` is for stocks."""
    if isinstance(argument, BudgetName):
        return Flow("stock", argument.name, cause) if argument.kind == "stock" else None
    return Flow("account", argument if type(argument) is str else str(enum_value(argument)), "payment")
