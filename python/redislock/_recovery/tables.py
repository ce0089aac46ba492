"""What the relay reads and writes in the database. `schema.py` defines the tables."""

from __future__ import annotations

import contextlib
import hashlib
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import sqlalchemy as sa

from redislock._recovery.database import Database
from redislock._recovery.entries import ZERO, Image, check_format, epoch_of, images_of, next_epoch, to_integer
from redislock._recovery.errors import ConflictError
from redislock._recovery.schema import (
    State,
    account_changes,
    late_changes,
    redis_keys,
    redis_members,
    relay_epochs,
    relay_state,
)

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from redislock._recovery.entries import Entry

KEYS_PER_PAGE: Final = 1000  # also keeps statements below their limit of parameters
MEMBERS_PER_PAGE: Final = 5000
_KEPT_LONGER: Final = 3_600_000  # milliseconds for which a row remains after its `keep`
_CLEANING_ROUND: Final = 5000  # milliseconds after which the search for old rows begins at the start again
_MAX_TEXT: Final = 2000  # bytes

# Statements that most steps run. Building one takes longer than running it.
_ALL_STATES: Final = sa.select(relay_state)
_REPLACE_STATE: Final = relay_state.update().where(
    *(column == sa.bindparam(f"old_{column.name}") for column in relay_state.c)
)
_OLD_KEYS: Final = (
    sa.select(redis_keys.c.id, redis_keys.c.keep)
    .where(redis_keys.c.stream == sa.bindparam("stream"))
    .where(redis_keys.c.keep >= sa.bindparam("begin"), redis_keys.c.keep < sa.bindparam("end"))
    .order_by(redis_keys.c.keep)
    .limit(sa.bindparam("limit"))
)
_DELETE_KEYS: Final = redis_keys.delete().where(redis_keys.c.id.in_(sa.bindparam("ids")))
_DELETE_ALL_MEMBERS: Final = redis_members.delete().where(redis_members.c.key_id.in_(sa.bindparam("ids")))
_DELETE_MEMBER: Final = redis_members.delete().where(
    redis_members.c.key_id == sa.bindparam("key"), redis_members.c.id == sa.bindparam("removed")
)


class Place(NamedTuple):
    """A place in the list of all keys, which is sorted by position and id. Ids are hexadecimal."""

    position: str
    key_id: str = "ff" * 33  # after all keys of this position
    member_id: str = ""
    """The last member that was read, if the key has more."""


class Tables:
    """The rows of one stream. Use an object in one thread only.

    Methods that get a `State` raise `ConflictError` and write nothing if another relay has changed it.
    """

    def __init__(self, url: str, stream: str, timeout: float) -> None:
        self.database = Database(url, timeout)
        self.url = self.database.url
        self._stream = stream
        self._round = self._cleaned = 0  # the round of `_clean`, and the `keep` that it has reached

    # ---- The state

    def states(self) -> dict[str, State]:
        """Return the states of all streams. Raise `FormatError` if another version has written one."""
        states = {row.stream: State._make(row) for row in self.database.read(_ALL_STATES)}
        for state in states.values():
            check_format(state.format, self.url)
        return states

    def state(self) -> State | None:
        """Return the state, or None if this database has no copy of the stream's keys."""
        return self.states().get(self._stream)

    def check(self, state: State | None) -> None:
        """Raise `ConflictError` if this is no longer the state."""
        if self.state() != state:
            raise ConflictError

    def epoch_ends(self, state: State) -> dict[str, str]:
        """Return the last position of each epoch by its token, including the current epoch."""
        rows = self.database.read(sa.select(relay_epochs).where(relay_epochs.c.stream == self._stream))
        return {row.token: row.position for row in rows} | {state.token: state.position}

    @contextlib.contextmanager
    def _change(self, old: State, new: State) -> Iterator[sa.Connection]:
        """Begin a transaction with the update of the state. Its row lock makes other relays wait."""
        expected = {f"old_{name}": value for name, value in old._asdict().items()}
        with self.database.transaction() as db:
            if db.execute(_REPLACE_STATE, expected | new._asdict()).rowcount != 1:
                raise ConflictError
            yield db

    def update(self, state: State, **fields: str) -> None:
        """Change some fields of the state."""
        with self._change(state, state._replace(**fields)):
            pass

    def begin_epoch(self, state: State, token: str, **fields: str) -> None:
        """End the current epoch. From now on, its remaining entries do not count."""
        new = state._replace(token=token, position=next_epoch(state.position), digest="", **fields)
        with self._change(state, new) as db:
            db.execute(
                relay_epochs.insert().values(stream=state.stream, token=state.token, position=state.position)
            )

    def reset(self, old: State | None, new: State) -> None:
        """Delete the copy of all keys, before a first copy."""
        with self._change(old, new) if old else self.database.transaction() as db:
            if old is None:
                db.execute(relay_state.insert(), new._asdict())
            for table in (relay_epochs, redis_keys, redis_members):
                db.execute(table.delete().where(table.c.stream == self._stream))

    # ---- Copying

    def append(self, entries: Sequence[Entry]) -> None:
        """Store only the changes of entries, not their writes."""
        rows = self._change_rows(entries)
        with self.database.transaction() as db:
            self.database.upsert(db, account_changes, rows)

    def copy(self, state: State, entries: Sequence[Entry]) -> State:
        """Store the entries that follow the position, and delete some old rows. Return the new state."""
        last = entries[-1]
        complete = next((entry.position for entry in entries if "complete" in entry.fields), "")
        new = state._replace(position=last.position, digest=last.digest, complete=state.complete or complete)
        images, changes = self._by_id(images_of(entries)), self._change_rows(entries)
        with self._change(state, new) as db:
            self._write_keys(db, images, last.position)
            self._write_members(db, images)
            self.database.upsert(db, account_changes, changes)
            # By the clock, a relay that lags would delete sets that later entries prolong.
            self._clean(db, now=to_integer(last.fields.get("at")) or 0, limit=2 * len(images) + 100)
        return new

    def _write_keys(
        self, db: sa.Connection, images: Mapping[bytes, tuple[str, Image]], position: str
    ) -> None:
        replaced: list[tuple[Any, ...]] = []
        changed: list[tuple[Any, ...]] = []
        for key_id, (name, image) in images.items():
            value = None if image.value is None else image.value.encode("latin-1")
            row = (self._stream, key_id, name.encode("latin-1"), value, image.expires, image.keep, position)
            (replaced if image.replaces else changed).append(row)
        self.database.upsert(db, redis_keys, replaced, "value", "expires", "keep", "position")
        self.database.upsert(db, redis_keys, changed, "expires", "keep", "position")

    def _write_members(self, db: sa.Connection, images: Mapping[bytes, tuple[str, Image]]) -> None:
        emptied, added, removed = [], [], []
        for key_id, (_, image) in images.items():
            if image.replaces and image.value is None:
                emptied.append(key_id)
            for text, score in image.members.items():
                member = text.encode("latin-1")
                if score is not None:
                    added.append((self._stream, key_id, hashlib.sha256(member).digest(), member, score))
                elif not image.replaces:
                    removed.append({"key": key_id, "removed": hashlib.sha256(member).digest()})
        _delete(db, _DELETE_ALL_MEMBERS, emptied)
        if removed:
            db.execute(_DELETE_MEMBER, removed)
        self.database.upsert(db, redis_members, added, "score")

    def _clean(self, db: sa.Connection, *, now: int, limit: int) -> None:
        """Delete at most `limit` keys that no snapshot of Redis can bring back.

        PostgreSQL keeps deleted rows in the index until a vacuum, so the search continues after them.
        The next round finds rows that were written behind this place, or whose deletion was rolled back.
        """
        if self._round != now // _CLEANING_ROUND:
            self._round, self._cleaned = now // _CLEANING_ROUND, 0
        times = {"begin": self._cleaned, "end": max(0, now - _KEPT_LONGER)}
        rows = db.execute(_OLD_KEYS, {"stream": self._stream, "limit": limit, **times}).all()
        if rows:
            self._cleaned = rows[-1].keep
        ids = [row.id for row in rows]
        _delete(db, _DELETE_ALL_MEMBERS, ids)
        _delete(db, _DELETE_KEYS, ids)

    def _id_of(self, name: str) -> bytes:
        return hashlib.sha256(self._stream.encode() + b"\0" + name.encode("latin-1")).digest()

    def _by_id(self, images: Mapping[str, Image]) -> dict[bytes, tuple[str, Image]]:
        """Return the names and images by id, sorted, because indexes take sorted rows faster."""
        return dict(sorted((self._id_of(name), (name, image)) for name, image in images.items()))

    def _change_rows(self, entries: Sequence[Entry]) -> list[tuple[Any, ...]]:
        """Return the rows for a table of changes. The database can store them whatever the fields contain."""
        return [
            (
                self._stream,
                entry.position,
                entry.digest,
                n,
                to_integer(entry.fields.get("at")),
                _to_text(change.get("kind", "account")),
                _to_text(change.get("user")),
                to_integer(change.get("amount")),
                to_integer(change.get("balance")),
                to_integer(change.get("expires_at")),
                _to_text(entry.fields.get("strategy")),
                _to_text(entry.fields.get("id")),
                _to_text(entry.fields.get("memo")),
                _to_text(change.get("buyer")),
            )
            for entry in entries
            for n, change in enumerate(entry.changes)
        ]

    # ---- Restoring

    def undo(self, state: State, entries: Sequence[Entry]) -> None:
        """Make the restore replace all keys that these entries have written, and report the late ones."""
        rows = [
            (self._stream, key_id, name.encode("latin-1"), None, None, image.keep, state.position)
            for key_id, (name, image) in self._by_id(images_of(entries)).items()
        ]
        with self._change(state, state) as db:
            self.database.upsert(db, redis_keys, rows, "keep", "position")
        self.report_late(state, entries)

    def report_late(self, state: State, entries: Sequence[Entry]) -> None:
        """Store the changes of the late ones among these entries."""
        rows = self._change_rows(self.find_late(state, entries))
        with self._change(state, state) as db:
            self.database.upsert(db, late_changes, [(*row, None) for row in rows])

    def find_late(self, state: State, entries: Sequence[Entry]) -> list[Entry]:
        """Return the entries that were never copied, and follow their epoch or reuse a position."""
        ends = {epoch_of(end): end for end in self.epoch_ends(state).values()}
        changes = account_changes.c
        # PostgreSQL refuses BETWEEN with parameters that have a collation.
        positions = (changes.entry_id >= entries[0].position) & (changes.entry_id <= entries[-1].position)
        query = sa.select(changes.entry_id, changes.digest).where(changes.stream == self._stream, positions)
        # A position can have several digests: epochs begin again if the row of the state was deleted.
        copied = {(row.entry_id, row.digest) for row in self.database.read(query)}
        used = {position for position, _ in copied}
        return [
            entry
            for entry in entries
            if (entry.position, entry.digest) not in copied
            and (entry.position in used or entry.position > ends.get(epoch_of(entry.position), ZERO))
        ]

    def count_late(self) -> int:
        """Return the number of late changes that nobody has handled."""
        columns = late_changes.c
        query = sa.select(sa.func.count()).where(columns.stream == self._stream, columns.handled.is_(None))
        [(count,)] = self.database.read(query)
        return int(count)

    def page_after(self, place: Place) -> tuple[dict[str, Image], Place]:
        """Return the next keys, or the next members of one large set, and the place after them."""
        columns, key_id = redis_keys.c, bytes.fromhex(place.key_id)
        if place.member_id:
            query = sa.select(redis_keys).where(columns.id == key_id)
        else:
            later = sa.tuple_(columns.position, columns.id) > (place.position, key_id)
            query = sa.select(redis_keys).where(columns.stream == self._stream, later)
        keys = self.database.read(query.order_by(columns.position, columns.id).limit(KEYS_PER_PAGE))
        if not keys:
            return {}, place
        members = self._members_of(keys, place.member_id, MEMBERS_PER_PAGE)
        while len(members) == MEMBERS_PER_PAGE and len(keys) > 1:
            keys = keys[: max(1, len(keys) // 8)]
            members = self._members_of(keys, "", MEMBERS_PER_PAGE)
        member_id = members[-1].id.hex() if len(members) == MEMBERS_PER_PAGE else ""
        images = _to_images(keys, members, replaces=not place.member_id)
        return images, Place(keys[-1].position, keys[-1].id.hex(), member_id)

    def _members_of(
        self, keys: Sequence[sa.Row[Any]], after: str, limit: int | None
    ) -> Sequence[sa.Row[Any]]:
        columns, ids = redis_members.c, [key.id for key in keys if key.value is None]
        query = sa.select(redis_members).where(columns.key_id.in_(ids), columns.id > bytes.fromhex(after))
        return self.database.read(query.order_by(columns.key_id, columns.id).limit(limit)) if ids else []

    # ---- Comparing

    def images(self, names: Sequence[str]) -> dict[str, Image]:
        """Return the images of some keys, also of deleted ones."""
        keys = self._rows_of(names)
        return _to_images(keys, self._members_of(keys, "", None), replaces=True)

    def written_after(self, names: Sequence[str], position: str) -> set[str]:
        """Return those of the keys that were written after a position."""
        return {row.name.decode("latin-1") for row in self._rows_of(names) if row.position > position}

    def _rows_of(self, names: Sequence[str]) -> Sequence[sa.Row[Any]]:
        return self.database.read(
            sa.select(redis_keys).where(redis_keys.c.id.in_([*map(self._id_of, names)]))
        )

    def names(self) -> Iterator[list[str]]:
        """Yield lists with the names of all keys."""
        columns, last = redis_keys.c, b""
        query = sa.select(columns.stream, columns.id, columns.name).order_by(columns.id).limit(KEYS_PER_PAGE)
        while rows := self.database.read(query.where(columns.id > last)):
            yield [row.name.decode("latin-1") for row in rows if row.stream == self._stream]
            last = rows[-1].id


def _to_images(
    keys: Sequence[sa.Row[Any]], members: Sequence[sa.Row[Any]], *, replaces: bool
) -> dict[str, Image]:
    images = {}
    for key in keys:
        value = None if key.value is None else key.value.decode("latin-1")
        images[key.id] = Image(value, expires=key.expires, replaces=replaces)
    for row in members:
        images[row.key_id].members[row.member.decode("latin-1")] = row.score
    return {key.name.decode("latin-1"): images[key.id] for key in keys}


def _delete(db: sa.Connection, statement: sa.Delete, ids: Sequence[bytes]) -> None:
    for first in range(0, len(ids), KEYS_PER_PAGE):
        db.execute(statement, {"ids": ids[first : first + KEYS_PER_PAGE]})


def _to_text(field: str | None) -> str | None:
    """Return a field as text that every database accepts, or None if it is empty."""
    if not field:
        return None
    if field.isascii() and "\0" not in field:
        return field[:_MAX_TEXT]
    text = field.encode("latin-1").decode(errors="backslashreplace").replace("\0", "\\0")
    return text.encode()[:_MAX_TEXT].decode(errors="ignore")
