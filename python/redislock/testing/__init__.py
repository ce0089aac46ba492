"""Test helpers that check whether code which withdraws money is correct under concurrency.

    >>> from redislock.testing import check_strategy
    >>> print(check_strategy(lambda user, amount: client.withdraw_lua(user, amount), bank=client))
    <lambda>: consistency check: passed; 8 users withdrew 3 at a time for 1.0 s: 24,310 ok, 3,040 refused, ...

redislock's pytest plugin provides the fixtures `redislock_server`, `redislock_cluster`, `redislock_sentinel`,
`redislock_client`, `check_strategy`, `check_strategy_async`, `race` and `race_postgres`. Each name of this
module is imported when it is first used.
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from redislock._tools.servers.cluster import TemporaryCluster
    from redislock._tools.servers.postgres import TemporaryPostgres
    from redislock._tools.servers.redis import TemporaryServer
    from redislock._tools.servers.sentinel import TemporarySentinel
    from redislock.testing._allow import allow_server
    from redislock.testing._check import check_strategy, check_strategy_async
    from redislock.testing._race.postgres import RacePostgres
    from redislock.testing._race.race import Race
    from redislock.testing._report import LostMoneyError, StrategyReport
    from redislock.testing._types import AsyncStrategyCheck, Bank, StrategyCheck

__all__ = [
    "AsyncStrategyCheck",
    "Bank",
    "LostMoneyError",
    "Race",
    "RacePostgres",
    "StrategyCheck",
    "StrategyReport",
    "TemporaryCluster",
    "TemporaryPostgres",
    "TemporarySentinel",
    "TemporaryServer",
    "allow_server",
    "check_strategy",
    "check_strategy_async",
]

_NAMES: Final = {
    "redislock._tools.servers.cluster": ["TemporaryCluster"],
    "redislock._tools.servers.postgres": ["TemporaryPostgres"],
    "redislock._tools.servers.redis": ["TemporaryServer"],
    "redislock._tools.servers.sentinel": ["TemporarySentinel"],
    "redislock.testing._allow": ["allow_server"],
    "redislock.testing._check": ["check_strategy", "check_strategy_async"],
    "redislock.testing._race.postgres": ["RacePostgres"],
    "redislock.testing._race.race": ["Race"],
    "redislock.testing._report": ["LostMoneyError", "StrategyReport"],
    "redislock.testing._types": ["AsyncStrategyCheck", "Bank", "StrategyCheck"],
}
_MODULES: Final = {name: module for module, names in _NAMES.items() for name in names}


def __getattr__(name: str) -> Any:
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    value = getattr(importlib.import_module(_MODULES[name]), name)
    globals()[name] = value
    return value


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
