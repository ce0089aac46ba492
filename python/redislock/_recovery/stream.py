"""The relay's access to Redis. Each method calls an operation of `src/recovery/scripts/relay.lua`."""

from __future__ import annotations

import functools
import json
import os.path
import re
import secrets
import urllib.parse
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import redislock
from redislock import _core
from redislock._recovery.entries import (
    FORMAT,
    ZERO,
    Image,
    apply_writes,
    check_format,
    parse_entry,
    to_id,
    to_position,
)
from redislock._recovery.errors import ConflictError

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from redislock._recovery.entries import Entry
    from redislock._recovery.schema import State

# Precedes the token in `copied` during the first copy. Clients do not know such a token, so they keep waiting
# for the database, which could not restore their changes yet.
_INCOMPLETE: Final = "incomplete-"
# These operations may run while a cluster moves the slot. The others delete keys, or must see all keys.
_SAFE_DURING_MIGRATION: Final = frozenset({"read", "trim", "report", "status"})


class Guard(NamedTuple):
    """Says whether clients may use a server."""

    mode: str = ""
    """``open``, ``closed``, ``manual``, or empty if there is no guard."""
    token: str = ""
    server: str = ""
    """The `master_replid` of the server for which it was written."""


class View(NamedTuple):
    """What Redis contained at one moment."""

    server: str
    """The `master_replid`. Empty without recovery."""
    has_hash: bool
    last: str
    """The position of the last entry that was appended, even if it was deleted. Empty without a stream."""
    guard: Guard
    token: str
    """The token in `copied`."""
    copied: str
    """The position in `copied`. Empty if this field is missing."""
    cursor: str
    restoring: str
    digest: str
    """Of the entry at the database's position. Empty if there is none."""
    entries: list[Entry]
    """The oldest ones; during a restore, those after the cursor."""

    def has_guard(self, mode: str) -> bool:
        """Return whether the guard has this mode, and was written for this server."""
        return self.guard.mode == mode and self.guard.server == self.server


class Stream:
    """A change stream and its recovery hash.

    Methods that get a `View` raise `ConflictError` if the server, the guard or the cursor has changed since.

    Args:
        client: its options say how to connect, and contain the prefix and the patterns of existing keys.
        name: what the clients pass as `change_stream`.
    """

    def __init__(self, client: redislock.Client, name: str | None = None) -> None:
        self.client = client
        self.prefix = client._prefix
        self.layout: str = client._accounts.layout
        """The patterns of the keys to restore, with commas between them."""
        options = client._options
        names = _core.Accounts(options, prefix=self.prefix, change_stream=name or True)
        self.key, self.hash = names.changes, names.recovery_key
        self.tag = _hash_tag(self.key.encode().decode("latin-1"))
        self.address = _address_of(client.url)
        self._make = _core.Relay(options)
        # Recovery does not depend on replicas, and must continue while they are down.
        self._run: Any = functools.partial(client._run, acks=0)

    def owner_of(self, key: str) -> str | None:
        """Return the name of the account, stock or quota to which a key belongs, if any."""
        owner: str | None = self.client._accounts.owner_of(key.encode("latin-1"))
        return owner

    def call(self, operation: str, view: View | None = None, keys: Iterable[str] = (), **request: Any) -> Any:
        """Call an operation of the script, and return its result."""
        request["operation"] = operation
        if view is not None:
            guard = ":".join(view.guard) if view.guard.mode else ""
            request["expected"] = {"server": view.server, "guard": guard, "cursor": view.cursor}
        names = [key.encode() for key in (self.key, self.hash, f"{self.key}:status")]
        if operation not in _SAFE_DURING_MIGRATION:
            names.append(f"{self.key}:absent".encode())
        names += [key.encode("latin-1") for key in keys]
        call = self._make.call(names, json.dumps(request, ensure_ascii=False).encode("latin-1"))
        try:
            reply = self._run(call)
        except ValueError:  # the keys are in different slots
            raise redislock.ConfigurationError(
                "on a cluster, each stream has a hash tag; pass it with --stream, e.g. --stream '{eu}'"
            ) from None
        result = json.loads(reply.decode("latin-1"))
        if result is None:
            raise ConflictError
        return result

    def read(self, position: str, count: int, expected: View | None = None, after: str = "") -> View:
        """Return the hash and at most `count` entries: the oldest ones, or those `after` a position.

        `position` is the database's; empty if it has none. Raises `FormatError` for another version's hash.
        """
        start = {"after": to_id(after)} if after else {}
        found = self.call("read", expected, (), id=position and to_id(position), count=count, **start)
        stored_format = found.pop("format")
        if found["has_hash"]:
            check_format(stored_format, self.hash)
        if (position or found["has_hash"]) and not found["server"]:
            raise redislock.ConfigurationError(
                f"recovery needs INFO replication in scripts, which {self.client.url} does not allow; allow "
                "+info in its ACL, or use change_stream=True without recovery"
            )
        if found.pop("is_replica"):
            raise redislock.ServerError(f"{self.client.url} is a replica; use the URL of its master")
        found["token"], _, copied = found["copied"].removeprefix(_INCOMPLETE).partition(":")
        found["copied"], found["last"] = to_position(copied), to_position(found["last"])
        found["guard"] = Guard(*found["guard"].split(":", 2))
        found["entries"] = [parse_entry(*entry) for entry in found["entries"]]
        return View(**found)

    def read_again(self, view: View) -> View:
        """Return a newer view of the same server and guard, without entries."""
        return self.read(ZERO, 0, view)

    def trim(self, view: View, last: Entry) -> None:
        """Delete the entries up to this one."""
        self.call("trim", view, id=to_id(last.position), digest=last.digest, copied="")

    def acknowledge(self, view: View, state: State) -> None:
        """Delete the entries that the database contains, and set `copied`."""
        last, token = to_id(state.position), state.token if state.complete else _INCOMPLETE + state.token
        self.call("trim", view, id=last, digest=state.digest, copied=f"{token}:{last}")

    def close(self, view: View, mode: str) -> View:
        """Let all clients wait, under a guard with a new token. Return the view that later calls expect."""
        guard = Guard(mode, secrets.token_hex(16), view.server)
        self.call("close", view, guard=":".join(guard), format=FORMAT)
        return view._replace(guard=guard, cursor="")

    def restore(self, view: View, images: Mapping[str, Image], cursor: str) -> None:
        """Write keys, and store how far the restore has come."""
        page = [
            {
                "value": image.value,
                "members": image.members,
                "expires": None if image.expires is None else str(image.expires),
                "replaces": image.replaces,
            }
            for image in images.values()
        ]
        self.call("restore", view, images, images=page, cursor=cursor, restoring=view.guard.token)

    def open(self, view: View, position: str, layout: str) -> Guard:
        """Begin an empty stream at this position, and let the clients continue. Return the new guard."""
        guard, first = view.guard._replace(mode="open"), to_id(position)
        layout = layout.encode().decode("latin-1")
        self.call(
            "open", view, id=first, copied=f"{guard.token}:{first}", layout=layout, guard=":".join(guard)
        )
        return guard

    def check_master(self, view: View) -> None:
        """Raise an error unless the Sentinels or the cluster call the server of this view the master."""
        if not self._run(self._make.is_master(self.key)):
            raise redislock.ServerError(
                f"waiting until most Sentinels or nodes of {self.client.url} agree on the master"
            )
        self.read_again(view)  # checks that requests still go to the server of the view

    def scan(self, view: View, layout: str) -> Iterator[list[str]]:
        """Yield lists of the keys that match a layout and belong to this stream. A key can appear twice."""
        patterns = _Patterns(layout)
        cursor = ""
        while cursor != "0":
            found = self.call("scan", view, cursor=cursor or "0", pattern=patterns.common)
            cursor = found["cursor"]
            matching = filter(patterns.matches, found["keys"])
            if keys := [key for key in matching if not self.tag or _hash_tag(key) == self.tag]:
                yield keys

    def has_keys(self, view: View, layout: str) -> bool:
        """Return whether Redis has any key that a relay would copy."""
        return any(self.images(view, keys) for keys in self.scan(view, layout))

    def images(self, view: View, keys: Iterable[str], *, append: bool = False) -> dict[str, Image]:
        """Return those of the keys that are strings or sorted sets, or `append` them to the stream."""
        images: dict[str, Image] = {}
        cursors = dict.fromkeys(keys, "")
        while cursors:
            found = self.call("describe", view, cursors, cursors=cursors, append=append)
            apply_writes(images, found["writes"])
            cursors = found["cursors"]
        return images


def find_streams(client: redislock.Client) -> list[str]:
    """Return the names of the streams that have a recovery hash or a running relay. This reads all keys."""
    pattern = quote_pattern(Stream(client).key.removesuffix("changes")) + "*:changes:*"
    names, cursor = set(), ""
    while True:
        keys, cursor = client._run(client._accounts.scan_keys(pattern, cursor))
        ours = (key for key in keys if key.endswith((":changes:recovery", ":changes:status")))
        names |= {client._accounts.owner_of(key.encode()) for key in ours}
        if not cursor:
            return sorted(name for name in names if name)


def quote_pattern(text: str) -> str:
    """Return a pattern for SCAN that matches only this text."""
    return re.sub(r"[][*?\\]", r"\\\g<0>", text)


class _Patterns:
    """Matches keys with all patterns of a layout, by the rules of SCAN, which accepts only one pattern.

    Each character of a key stands for one byte. Layouts contain no sets like ``[a-z]``, and each of their
    patterns needs at least one character.
    """

    def __init__(self, layout: str) -> None:
        texts = [urllib.parse.unquote_to_bytes(encoded).decode("latin-1") for encoded in layout.split(",")]
        # A symbol is one character, with the backslash that quotes it.
        patterns: list[list[str]] = [re.findall(r"\\?.", text, re.DOTALL) for text in texts]
        if any("[" in symbols for symbols in patterns):
            raise redislock.ConfigurationError(f"the layout {layout!r} is damaged: a '[' is not quoted")
        start = "".join(os.path.commonprefix(patterns))  # noqa: RUF071  # these are not paths
        self.common = start.rstrip("\\") + "*"  # a backslash would quote the star
        """A pattern for SCAN that matches at least the same keys."""
        self._regex = re.compile("|".join(map(_to_regex, patterns)), re.DOTALL)

    def matches(self, key: str) -> bool:
        """Return whether any of the patterns matches the key."""
        return self._regex.fullmatch(key) is not None


def _to_regex(symbols: list[str]) -> str:
    """Translate a pattern for SCAN to a regular expression."""
    parts = [""]  # what stands between the stars
    for symbol in symbols:
        if symbol == "*":
            parts.append("")
        else:
            parts[-1] += "." if symbol == "?" else re.escape(symbol[-1])
    if len(parts) == 1:
        return parts[0]
    first, *middle, last = parts
    # An atomic group keeps the first occurrence of its part. Trying later ones would be slow for long keys.
    return first + "".join(f"(?>.*?{part})" for part in middle) + ".*" + last


def _hash_tag(key: str) -> str:
    """Return the part of a key that decides its slot in a cluster, or an empty string."""
    found = re.match(r"[^{]*\{([^}]*)\}", key)
    return found.group(1) if found else ""


def _address_of(url: str) -> str:
    """Return what identifies a server in the URL of a client, which shows a password as ``***``."""
    _, _, rest = url.partition("://")
    _, _, rest = rest.rpartition("***@")
    hosts, slash, path = rest.partition("/")  # the name of a Sentinels' service alone is not unique
    return ",".join(sorted(hosts.split(","))) + slash + path
