"""A reader of one docstring learns when a repetition can charge twice."""

import importlib
import inspect
import re

import pytest

import redislock
import redislock.asyncio

# A new method counts as a change until it is listed here.
READS = {
    "accounts",
    "balance",
    "expires_at",
    "get",
    "health",
    "history",
    "level",
    "locks",
    "outcome",
    "peek",
    "reservations",
}
SEND_NOTHING = {"entity", "keys", "limit", "once", "period_start", "quota", "rate_limit", "stats", "stock"}
# They change only locks, whose requests the client repeats by itself.
LOCKS = {"aclose", "close", "lock", "locked", "multi_lock", "rw_lock", "semaphore", "try_lock", "unlock"}


def changing_methods(cls):
    found = {
        name: method
        for name, method in inspect.getmembers(cls, inspect.isfunction)
        if not name.startswith("_") and name not in READS | SEND_NOTHING | LOCKS
    }
    assert found
    return found


def advice_of(method):
    """Return what the section "Raises" says about OutcomeUnknownError."""
    found = re.search(r"^    OutcomeUnknownError: (.*(\n {8}.*)*)", inspect.getdoc(method), re.MULTILINE)
    return " ".join(found[1].split()) if found else ""


def check_docstrings(cls):
    methods = changing_methods(cls)
    assert [name for name, method in methods.items() if "repeat" not in advice_of(method).lower()] == []


@pytest.mark.parametrize("module", [redislock, redislock.asyncio])
@pytest.mark.parametrize("name", ["Client", "Stock", "Reservation", "Quota", "RateLimit", "Entity", "Once"])
def test_changes_explain_unknown_outcomes(module, name):
    check_docstrings(getattr(module, name))


@pytest.mark.parametrize("module", ["redislock.sql", "redislock.sql.asyncio"])
def test_changes_in_sql_explain_unknown_outcomes(module):
    pytest.importorskip("sqlalchemy")
    check_docstrings(importlib.import_module(module).Client)
