"""Budgets: accounts, quotas, and tuples of them, which pay in this order."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, TypeAlias

from redislock._base.budget_result import BudgetResult
from redislock._coordination.quota_base import BaseQuota, QuotaName

if TYPE_CHECKING:
    from collections.abc import Sequence

    from redislock._core import BudgetReply

Budget: TypeAlias = str | int | BaseQuota | tuple[str | int | BaseQuota, ...]
"""What can pay: an account, a quota, or a tuple of them, which pay in this order."""


def sources_of(budgets: Sequence[Any]) -> list[Any]:
    """Return the accounts and quotas in budgets."""
    return [source for each in budgets for source in (each if isinstance(each, tuple) else (each,))]


def update_quotas(budgets: Sequence[Any], server_ms: int) -> None:
    """Find the period of each quota at the server's time."""
    for each in sources_of(budgets):
        if isinstance(each, BaseQuota):
            each._set_time(server_ms // 1000)


def read_result(reply: BudgetReply, budgets: Sequence[Any]) -> BudgetResult:
    """Return the result of an operation of `_core.Accounts`, for budgets in the order of the reply."""
    sources, stored, refused_by = sources_of(budgets), reply.stored_budgets, reply.refused_by
    if stored is not None:  # the caller did not name all budgets, or named other accounts in a tuple
        budgets, sources = _find_stored(stored, budgets)
    return BudgetResult(
        status=reply.status,
        balances={budgets[i]: each for i, each in enumerate(reply.balances) if each is not None},
        amounts={sources[i]: each for i, each in enumerate(reply.amounts)},
        shortfalls={budgets[i]: each for i, each in enumerate(reply.shortfalls) if each},
        refused_by=None if refused_by is None else budgets[refused_by],
        state=reply.state or None,
        elapsed=reply.elapsed,
        replayed=reply.replayed,
    )


def _find_stored(stored: list[list[Any]], passed: Sequence[Any]) -> tuple[list[Any], list[Any]]:
    """Return budgets and sources of a stored request, as the caller has named them if possible."""

    def name_of(source: Any) -> Any:
        return QuotaName(source.name, source.per) if isinstance(source, BaseQuota) else str(source)

    names = [[QuotaName(*each) if isinstance(each, tuple) else each for each in budget] for budget in stored]
    sources = {name_of(each): each for each in sources_of(passed)}
    budgets = {name_of(sources_of([each])[-1]): each for each in passed}
    return (
        [budgets.get(each[-1], each[-1]) for each in names],
        [sources.get(each, each) for budget in names for each in budget],
    )
