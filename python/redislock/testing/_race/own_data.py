"""Recognizes the data that redislock itself stores. docs/explanation/protocols.md describes their formats."""

import re
from collections.abc import Iterable
from typing import Final

from redislock._tools.servers.resp import to_text
from redislock.testing._race.model import Entry

LOCK_TOKEN: Final = re.compile(rb"[^:]+:\d+:[0-9a-f]{16}:[^/]*/[0-9a-f]{32}")  # see src/locks/identity.cpp
# See `side_key` in src/types/keys.hpp. With a prefix, brackets enclose the side keys that `once` uses.
_SIDE_KEY: Final = re.compile(r"(?:\}:redislock|:redislock:t):(?P<role>[a-z]+)\]?\Z")
_KEY_OF_STORED_RESULT: Final = re.compile(r":(?:once|delivery):")
_HISTORY: Final = re.compile(r"\[-?\d+ -?\d+ \d{13} ")  # the change, balance and time of its first entry


def parse_fields(text: str) -> dict[str, str]:
    """Return the fields of a stored result or of a reply, such as ``status=ok balances=9``."""
    return {name: value for name, _, value in (field.partition("=") for field in text.split(" "))}


def role_of(key: str) -> str:
    """Return what an additional key of a lock or an entity is for, such as "queue". Empty for other keys."""
    return found["role"] if (found := _SIDE_KEY.search(key)) else ""


def is_shared_lock(key: bytes, members: Iterable[bytes]) -> bool:
    """Return whether a sorted set is a semaphore or a read-write lock, given some of its members.

    The queue of a lock and the lease of `once` contain the same tokens, but they are additional keys.
    """
    return not role_of(to_text(key)) and any(map(LOCK_TOKEN.match, members))


def is_recent_writes(key: str) -> bool:
    """Return whether a key is an entity's list of recent writes. Each write adds a token to this string."""
    return role_of(key) == "writes"


def is_history_or_stored_result(entry: Entry) -> bool:
    """Return whether an entry only records what has happened to a budget."""
    is_history = entry.key.endswith(":history") and _HISTORY.match(entry.value)
    return bool(is_history or _stored_result(entry))


def has_reservation(data: Iterable[Entry]) -> bool:
    """Return whether the data contain the stored result of an open or confirmed reservation."""
    return any(_stored_result(entry).get("state") in {"reserved", "confirmed"} for entry in data)


def without_traces_of_repetitions(data: Iterable[Entry]) -> list[Entry]:
    """Return the data without the bookkeeping that changes when a call is repeated."""
    return [_without_reservation_token(entry) for entry in data if not is_recent_writes(entry.key)]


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
