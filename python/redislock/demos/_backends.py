"""Checks whether a strategy runs on a server."""

from redislock import ConfigurationError
from redislock._base.strategies import (
    BACKEND_TITLES,
    ON_SQL_ONLY,
    SCHEMES,
    STRATEGIES,
    backend_of,
    is_sql_url,
    names_on,
    or_list,
)


class InvalidOptionError(ConfigurationError):
    """An option of a scenario is invalid. `option` is its name, `reason` the explanation."""

    def __init__(self, option: str, reason: str) -> None:
        super().__init__(f"{option}: {reason}")
        self.option = option
        self.reason = reason


def is_sql(strategy: str, url: str | None) -> bool:
    """Return whether the strategy runs on a SQL database. For `naive`, this depends on the URL."""
    return is_sql_url(url) or strategy in ON_SQL_ONLY


def check_strategy(strategy: str, url: str | None) -> None:
    """Raise InvalidOptionError if the strategy is unknown or does not run on this kind of server."""
    if strategy not in STRATEGIES:
        raise InvalidOptionError("strategy", f"must be {or_list()}, not {strategy!r}")
    if url is None:
        return
    backend = backend_of(url)
    if backend is None:
        scheme = url.partition("://")[0]
        raise InvalidOptionError("url", f"the scheme must be {or_list(tuple(SCHEMES))}, not {scheme!r}")
    if backend not in STRATEGIES[strategy].backends:
        here, usable = BACKEND_TITLES[backend], or_list(names_on(backend))
        raise InvalidOptionError("strategy", f"{strategy} does not run on {here}; use {usable}")
