"""Entries of the change stream.

Names and values from Redis are bytes. Here, they are strings with one character for each byte (Latin-1).
"""

import hashlib
from collections.abc import Sequence
from typing import NamedTuple


class Entry(NamedTuple):
    """An entry of the change stream."""

    id: str
    digest: str
    """The SHA-1 of its fields. It tells apart entries with the same id, which different servers can have."""
    fields: dict[str, str]
    """Those that do not belong to one account."""
    changes: list[dict[str, str]]
    """The fields of each changed account."""


def parse_entry(stream_id: str, words: Sequence[str]) -> Entry:
    """Return an entry. `words` are the names and values of its fields; `user` begins an account."""
    digest = hashlib.sha1("\0".join(words).encode("latin-1"), usedforsecurity=False).hexdigest()
    entry = Entry(stream_id, digest, {}, [])
    fields = entry.fields
    for name, value in zip(words[::2], words[1::2], strict=True):
        if name == "user":
            fields = {}
            entry.changes.append(fields)
        fields[name] = value
    return entry


def to_sortable(entry_id: str) -> str:
    """Pad both parts of an id with zeros, so that ids can be compared as text."""
    milliseconds, _, number = entry_id.partition("-")
    return f"{milliseconds.zfill(16)}-{number.zfill(16)}"


def to_integer(text: str | None) -> int | None:
    """Return the number in a field, or None if it is not an integer of 64 bits."""
    try:
        number = int(text or "")
    except ValueError:
        return None
    return number if -(2**63) <= number < 2**63 else None
