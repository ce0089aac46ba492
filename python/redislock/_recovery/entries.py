"""Entries of the change stream, their positions, and the keys that they write.

Names and values from Redis are bytes. Here, they are strings with one character for each byte (Latin-1).

A position is a stream id, padded with zeros so that positions can be compared as text. With recovery, the
first part of an id is 10^15 plus the epoch, and the second part counts the entries of this epoch.
"""

from __future__ import annotations

import dataclasses
import hashlib
import json
from typing import TYPE_CHECKING, Final, NamedTuple

from redislock._recovery.errors import FormatError, MissingChangesError

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

FOREVER: Final = 2**63 - 1
_EPOCH_ZERO: Final = 10**15  # beyond any clock, so that XADD only increases the second part of the id


def to_position(stream_id: str) -> str:
    """Return the position of a stream id. An empty id has an empty position."""
    first, _, number = stream_id.partition("-")
    return stream_id and f"{first.zfill(16)}-{number.zfill(16)}"


def to_id(position: str) -> str:
    """Return the stream id of a position."""
    first, _, number = position.partition("-")
    return f"{int(first)}-{int(number)}"


def advance(position: str, count: int) -> str:
    """Return the position that is `count` entries later in the same epoch."""
    first, _, number = position.partition("-")
    return to_position(f"{first}-{int(number) + count}")


def epoch_of(position: str) -> int:
    """Return the epoch of a position. It is 0 for ids from the clock."""
    first, _, _ = position.partition("-")
    return max(0, int(first) - _EPOCH_ZERO)


def next_epoch(position: str) -> str:
    """Return the position before the first entry of the next epoch."""
    return to_position(f"{_EPOCH_ZERO + epoch_of(position) + 1}-0")


FORMAT: Final = "1"
"""Stored in the state and the recovery hash. Increase it if another version would misread what is stored."""

ZERO: Final = to_position("0-0")


class Entry(NamedTuple):
    """An entry of the change stream."""

    position: str
    digest: str
    """The SHA-1 of its fields. It tells apart entries with the same id, which different servers can have."""
    fields: dict[str, str]
    """Those that do not belong to one account."""
    changes: list[dict[str, str]]
    """The fields of each changed account."""


def parse_entry(stream_id: str, words: Sequence[str]) -> Entry:
    """Return an entry. `words` are the names and values of its fields; `user` begins an account."""
    digest = hashlib.sha1("\0".join(words).encode("latin-1"), usedforsecurity=False).hexdigest()
    entry = Entry(to_position(stream_id), digest, {}, [])
    fields = entry.fields
    for name, value in zip(words[::2], words[1::2], strict=True):
        if name == "user":
            fields = {}
            entry.changes.append(fields)
        elif name == "writes":
            fields = entry.fields
        fields[name] = value
    return entry


def to_integer(text: str | None) -> int | None:
    """Return the number in a field, or None if it is not an integer of 64 bits."""
    try:
        number = int(text or "")
    except ValueError:
        return None
    return number if -FOREVER - 1 <= number <= FOREVER else None


@dataclasses.dataclass(slots=True)
class Image:
    """What a key contains, or what some writes have changed in it."""

    value: str | None = None
    """Of a string. None for a sorted set or a deleted key."""
    members: dict[str, str | None] = dataclasses.field(default_factory=dict)
    """Of a sorted set, with their scores. None: the member was removed."""
    expires: int | None = None
    """In milliseconds since 1970."""
    keep: int = 0
    """The latest expiry that the key has had."""
    replaces: bool = False
    """Whether nothing remains of the earlier content."""


def apply_writes(images: dict[str, Image], writes: Iterable[Sequence[str]]) -> None:
    """Change the images of keys as the writes of the ledger have changed the keys."""
    for kind, key, expires, *arguments in writes:
        image = images.get(key) or images.setdefault(key, Image())
        image.expires = int(expires) if expires else None
        image.keep = max(image.keep, FOREVER if image.expires is None else image.expires)
        match kind, arguments:
            case "set", [value]:
                image.value, image.members, image.replaces = value, {}, True
            case "delete", []:
                image.value, image.members, image.replaces, image.expires = None, {}, True, None
            case "add", [member, score]:
                image.members[member] = score
            case "remove", [member]:
                image.members[member] = None
            case "expire", []:
                pass
            case _:
                raise ValueError(kind)


def images_of(entries: Iterable[Entry]) -> dict[str, Image]:
    """Return the last image of each key that the entries write."""
    images: dict[str, Image] = {}
    for entry in entries:
        try:
            apply_writes(images, json.loads(entry.fields.get("writes", "[]")))
        except (ValueError, TypeError):  # skipping it would acknowledge a change that cannot be restored
            raise MissingChangesError(
                f"the writes of the entry {to_id(entry.position)} cannot be read. Use the clients' version "
                "of redislock, and run `redislock reconcile --trust redis`. If Redis has also lost data, "
                "use `--trust database` instead"
            ) from None
    return images


def check_format(stored: str | None, place: str) -> None:
    """Raise `FormatError` unless a state or recovery hash has the format of this version."""
    if stored != FORMAT:
        raise FormatError(place, f"format {stored or 'unknown'}, not {FORMAT}")
