"""The list of all strategies and backends, which the whole package uses."""

from __future__ import annotations

import dataclasses
from typing import TYPE_CHECKING, Final, Literal, TypeAlias

if TYPE_CHECKING:
    from collections.abc import Iterable

Backend: TypeAlias = Literal["redis", "memory", "postgresql", "sqlite"]
Strategy: TypeAlias = Literal["lua", "lock", "watch", "increx", "naive"]
"""A strategy of the Redis clients."""
SqlStrategy: TypeAlias = Literal["for_update", "version", "atomic", "serializable", "naive"]
"""A strategy of the SQL clients."""
AnyStrategy: TypeAlias = Strategy | SqlStrategy | Literal["lua_no_history"]
"""A strategy of `load.run`."""

_REDIS: Final[tuple[Backend, ...]] = ("redis", "memory")
_SQL: Final[tuple[Backend, ...]] = ("postgresql", "sqlite")


@dataclasses.dataclass(frozen=True)
class StrategyInfo:
    """One strategy, with its backends and its appearance in charts."""

    name: str
    summary: str
    """How the strategy changes a balance, for help texts."""
    backends: tuple[Backend, ...]
    colour: str
    """Colour on a light background."""
    dark_colour: str
    """Colour on a dark background."""
    marker: str
    """matplotlib's name of the marker, which distinguishes strategies without colour."""
    can_lose: str = ""
    """What can be lost under contention. Empty for correct strategies."""
    writes_history: bool = True
    """Whether it can write a history. If not, it is only for withdrawals."""

    @property
    def marker_path(self) -> str:
        """The same marker as an SVG path around the origin, about ten units wide."""
        return _PATHS[self.marker]


_PATHS: Final = {
    "o": "M-4.5 0a4.5 4.5 0 1 0 9 0a4.5 4.5 0 1 0-9 0z",
    "s": "M-4-4h8v8h-8z",
    "^": "M0-5L5 4H-5z",
    "v": "M0 5L5-4H-5z",
    "D": "M0-5.5L5.5 0 0 5.5-5.5 0z",
    "P": "M-2-5h4v3h3v4h-3v3h-4v-3h-3v-4h3z",
    "h": "M0-5L4.5-2.5v5L0 5-4.5 2.5v-5z",
    "p": "M0-5L4.8-1.5 2.9 4h-5.8L-4.8-1.5z",
    "d": "M0-5.5L3.3 0 0 5.5-3.3 0z",
    "X": "M-5-3l2-2 3 3 3-3 2 2-3 3 3 3-2 2-3-3-3 3-2-2 3-3z",
}
_POSTGRESQL: Final[tuple[Backend, ...]] = ("postgresql",)

_ALL: Final = (
    StrategyInfo("lua", "one Lua script", _REDIS, "#1b66b0", "#6db3f2", "o"),
    StrategyInfo("lock", "read and write under a lock", _REDIS, "#b8500a", "#f39a55", "s"),
    StrategyInfo("watch", "WATCH and EXEC", _REDIS, "#1f8a50", "#63cf92", "^"),
    StrategyInfo(
        "lua_no_history",
        "one Lua script, without a history",
        _REDIS,
        "#4b8fa8",
        "#8fd0e6",
        "d",
        writes_history=False,
    ),
    StrategyInfo("increx", "the command INCREX", _REDIS, "#c0392b", "#f0877b", "p", writes_history=False),
    StrategyInfo("for_update", "SELECT ... FOR UPDATE", _POSTGRESQL, "#7a3db8", "#c79bf2", "D"),
    StrategyInfo("version", "a version column", _SQL, "#a8326e", "#f08fbd", "v"),
    StrategyInfo("atomic", "one conditional UPDATE", _SQL, "#0b7a83", "#5cc9d1", "P"),
    StrategyInfo("serializable", "a SERIALIZABLE transaction", _POSTGRESQL, "#806000", "#dcb94a", "h"),
    StrategyInfo(
        "naive",
        "read, compute, write",
        _REDIS + _SQL,
        "#6f767e",
        "#a9b0b8",
        "X",
        can_lose="updates that other callers make between its read and its write",
    ),
)

STRATEGIES: Final = {each.name: each for each in _ALL}
"""All strategies by name."""


def names_on(*backends: Backend) -> tuple[str, ...]:
    """Return the strategies for all changes on any of these backends; those that can lose money come last."""
    return tuple(each.name for each in _ALL if each.writes_history and set(backends) & set(each.backends))


FOR_ALL_CHANGES: Final = names_on(*_REDIS, *_SQL)
ON_REDIS: Final = names_on("redis")
ON_SQL_ONLY: Final = tuple(name for name in names_on(*_SQL) if name not in ON_REDIS)
UNSAFE: Final = frozenset(each.name for each in _ALL if each.can_lose)
"""The strategies that are expected to lose money under contention."""


def or_list(names: tuple[str, ...] = FOR_ALL_CHANGES) -> str:
    """Return the names as text, e.g. ``lua, lock or naive``."""
    return f"{', '.join(names[:-1])} or {names[-1]}"


SCHEMES: Final[dict[str, Backend]] = {
    "redis": "redis",
    "rediss": "redis",
    "valkey": "redis",
    "valkeys": "redis",
    "redis+cluster": "redis",
    "rediss+cluster": "redis",
    "redis+sentinel": "redis",
    "rediss+sentinel": "redis",
    "unix": "redis",
    "memory": "memory",
    "postgresql": "postgresql",
    "postgres": "postgresql",
    "sqlite": "sqlite",
}

BACKEND_TITLES: Final = {"redis": "Redis", "memory": "Redis", "postgresql": "PostgreSQL", "sqlite": "SQLite"}


def backend_of(url: str) -> Backend | None:
    """Return the kind of server of a URL, or None if its scheme is unknown.

    Text without a scheme counts as Redis, so that the Redis client reports the invalid URL.
    """
    scheme = url.partition(":")[0]
    return SCHEMES.get(scheme, None if "://" in url else "redis")


def runs_on_sqlite(names: Iterable[str]) -> bool:
    """Return whether all these strategies run on SQLite."""
    return all("sqlite" in STRATEGIES[each].backends for each in names)


def is_sql_url(url: str | None) -> bool:
    """Return whether this is the URL of a SQL database."""
    return url is not None and backend_of(url) in _SQL
