"""Recognizes the data that redislock itself stores. docs/explanation/protocols.md describes their formats."""

import re
from collections.abc import Iterable
from typing import Final

from redislock.testing._race.model import Entry

_KEY_OF_STORED_RESULT: Final = re.compile(r":(?:once|delivery):")


def parse_fields(text: str) -> dict[str, str]:
    """Return the fields of a stored result or of a reply, such as ``status=ok balances=9``."""
    return {name: value for name, _, value in (field.partition("=") for field in text.split(" "))}


def has_reservation(data: Iterable[Entry]) -> bool:
    """Return whether the data contain the stored result of an open or confirmed reservation."""
    return any(_stored_result(entry).get("state") in {"reserved", "confirmed"} for entry in data)


def without_traces_of_repetitions(data: Iterable[Entry]) -> list[Entry]:
    """Return the data without the bookkeeping that changes when a call is repeated."""
    return [_without_reservation_token(entry) for entry in data]


def _without_reservation_token(entry: Entry) -> Entry:
    """A repeated `reserve` removes this token."""
    fields = _stored_result(entry)
    if fields.get("operation") != "reserve":
        return entry
    kept = [f"{name}={value}" for name, value in fields.items() if name != "token"]
    return entry._replace(value=" ".join(kept))


def _stored_result(entry: Entry) -> dict[str, str]:
    """Return the fields of a stored result, and none for other data."""
    fields = parse_fields(entry.value) if _KEY_OF_STORED_RESULT.search(entry.key) else {}
    return fields if {"status", "operation"} <= fields.keys() else {}
