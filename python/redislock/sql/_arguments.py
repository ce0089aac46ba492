"""Checks the arguments of the SQL clients."""

from __future__ import annotations

import operator
from typing import Final

from redislock._base.durations import Seconds, to_seconds
from redislock._base.limits import MAX_AMOUNT, MAX_BALANCE
from redislock._base.text import to_name

_MAX_SECONDS: Final = 100_000_000


def check_integer(name: str, value: int, least: int, most: int) -> int:
    """Return the argument as an int, if it is an integer from `least` to `most`."""
    kind = type(value).__name__
    if kind in ("bool", "bool_") or not hasattr(value, "__index__"):  # Python's and NumPy's booleans
        raise TypeError(f"{name} must be an int, not {kind}")
    number = operator.index(value)
    if not least <= number <= most:
        error = OverflowError if number > most >= MAX_AMOUNT else ValueError
        raise error(f"{name} must be from {least} to {most}")
    return number


def check_amount(amount: int) -> int:
    """Return the amount of a withdrawal, deposit or transfer."""
    return check_integer("amount", amount, 1, MAX_AMOUNT)


def check_balance(balance: int) -> int:
    """Return the new balance of an account."""
    return check_integer("balance", balance, -MAX_BALANCE, MAX_BALANCE)


def check_floor(floor: int) -> int:
    """Return the lowest balance that a withdrawal may leave."""
    return check_integer("floor", floor, -MAX_AMOUNT, 0)


def check_seconds(name: str, value: Seconds, *, may_be_zero: bool = False) -> float:
    """Return a duration in seconds."""
    seconds: float | None = to_seconds(name, value)
    if seconds is None or not 0 <= seconds <= _MAX_SECONDS or (seconds == 0 and not may_be_zero):
        least = "from 0" if may_be_zero else "above 0"
        raise ValueError(f"{name} must be a number of seconds {least} to 100 million")
    return seconds


def check_name(name: str, value: str | int) -> str:
    """Return the name of an account, or an idempotency key, as text that a database can store."""
    text = to_name(name, value)
    if "\0" in text:
        raise ValueError(f"{name} must not contain a NUL character, which databases cannot store in text")
    try:
        text.encode()
    except UnicodeEncodeError:
        raise ValueError(f"{name} contains characters that cannot be encoded in UTF-8") from None
    return text
