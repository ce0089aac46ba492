"""Checks that the packages of an extra are installed, without importing them."""

import importlib.util

from redislock._base.errors import ConfigurationError


def require_sql() -> None:
    """Raise ConfigurationError if the extra `sql` is not installed."""
    if missing := [
        each for each in ("psycopg", "sqlalchemy", "aiosqlite") if importlib.util.find_spec(each) is None
    ]:
        raise ConfigurationError(
            f"SQL databases need {' and '.join(missing)}; install it with: pip install 'redislock[sql]'"
        )
