"""The statements, as text for PostgreSQL and SQLite, and the steps that consist of them.

The statements of a step are sent together: in one round trip, and in one transaction unless the step begins
or ends a longer one. Parameters are written `:name` in both dialects. PostgreSQL changes a balance, adds to
the history and inserts the record of an idempotency key in one statement. SQLite needs three statements; the
last two run only if the first one has changed a balance.
"""

from __future__ import annotations

import dataclasses
import re
from typing import Final

from redislock._base.limits import MAX_BALANCE

TRIM_INTERVAL: Final = 64
"""The history is trimmed to its limit whenever the version of an account is a multiple of this number."""

_TYPES: Final = {
    **dict.fromkeys(("user", "other", "key", "strategy", "operation", "status"), "text"),
    **dict.fromkeys(("sku", "stored_sku", "id_prefix"), "text"),
    **dict.fromkeys(
        ("amount", "needed", "balance", "other_balance", "seen", "read", "limit", "ttl"), "bigint"
    ),
    **dict.fromkeys(("balances", "entries"), "json"),
}
"""The types of the parameters on PostgreSQL."""
_PARAMETER: Final = re.compile(r"(?<!:):([a-z_]+)")
_NOW: Final = "(extract(epoch from clock_timestamp()) * 1000)::bigint"


@dataclasses.dataclass(frozen=True, eq=False)
class Statement:
    """One statement: its text for both databases, and its parameters in the order of PostgreSQL's ``$n``."""

    name: bytes
    postgres: bytes
    parameters: tuple[str, ...]
    sqlite: tuple[str, ...]
    writes: bool = False


class Step:
    """Statements that are sent together. `commits` is whether they commit more than a cleanup."""

    def __init__(self, *statements: Statement, commits: bool = False) -> None:
        self.statements = statements
        self.commits = commits
        last = statements[-1]
        self.transactions = int(last not in (COMMIT, ROLLBACK))
        """Number of transactions that this step begins: 0 if it only ends one, else 1."""
        self.commits_after = len(statements) - (last is COMMIT)
        """Number of results after which a change may be committed. With fewer, none is."""


def define(name: str, text: str, *sqlite: str, writes: bool = False) -> Statement:
    """Define a statement: its name, its text, and the text for SQLite if it differs.

    On SQLite it may consist of several statements. Then the others run only if the first one returns a row.
    """
    order: list[str] = []

    def number(found: re.Match[str]) -> str:
        if found[1] not in order:
            order.append(found[1])
        return f"${order.index(found[1]) + 1}::{_TYPES[found[1]]}"

    numbered = _PARAMETER.sub(number, text.replace("{now}", _NOW))
    return Statement(
        f"redislock_{name}".encode(),
        " ".join(numbered.split()).encode(),
        tuple(order),
        tuple(each.replace("{now}", ":now") for each in sqlite or (text,)),
        writes,
    )


_HISTORY_COLUMNS: Final = "user_id, version, amount, balance, time_ms, strategy, idempotency_key"
_RECORD_COLUMNS: Final = "user_id, idempotency_key, operation, amount, status, balance, expires_ms"
_BOTH: Final = "user_id IN (:user, :other)"
"""The condition for the two accounts of a transfer."""


def _make_change(
    name: str, new: str, change: str, condition: str = "", *, keyed: bool, logs: bool, both: bool = False
) -> Statement:
    """Return a change of a balance, with its history entry and, if `keyed`, its record.

    Args:
        name: the name of the statement.
        new: SQL for the new balance.
        change: SQL for the difference between the new and the old balance, for the history.
        condition: SQL that restricts the change, beginning with AND; empty for none.
        keyed: whether the request has an idempotency key.
        logs: whether to add an entry to the history.
        both: whether to change both accounts of a transfer.
    """
    accounts = _BOTH if both else "user_id = :user"
    update = (
        f"UPDATE redislock_accounts SET balance = {new}, version = version + 1 WHERE {accounts}{condition} "
        "RETURNING balance, version, user_id"
    )
    inserts: dict[str, str] = {}
    if logs:
        inserts["logged"] = (
            f"INSERT INTO redislock_history ({_HISTORY_COLUMNS}) SELECT user_id, version, {change}, "
            f"balance, {{now}}, :strategy, {':key' if keyed else 'NULL'} FROM "
        )
    if keyed:
        inserts["recorded"] = (
            f"INSERT INTO redislock_requests ({_RECORD_COLUMNS}) SELECT user_id, :key, :operation, :amount, "
            "'ok', balance, {now} + :ttl FROM "
        )
    more = "".join(f", {each} AS ({text}changed)" for each, text in inserts.items())
    columns = "balance, version, user_id" if both else "balance, version"
    return define(
        name + ("_keyed" if keyed else "") + ("" if logs else "_unlogged"),
        f"WITH changed AS ({update}){more} SELECT {columns} FROM changed",
        # SQLite:
        update,
        *(f"{text}redislock_accounts WHERE {accounts}" for text in inserts.values()),
        writes=True,
    )


BEGIN = define("begin", "BEGIN")
BEGIN_SERIALIZABLE = define("begin_serializable", "BEGIN ISOLATION LEVEL SERIALIZABLE")
COMMIT = define("commit", "COMMIT")
ROLLBACK = define("rollback", "ROLLBACK")

READ = define("read", "SELECT balance FROM redislock_accounts WHERE user_id = :user")
READ_VERSION = define("read_version", "SELECT balance, version FROM redislock_accounts WHERE user_id = :user")
READ_FOR_UPDATE = define(
    "read_for_update", "SELECT balance FROM redislock_accounts WHERE user_id = :user FOR UPDATE"
)
LOCK_BOTH = define(
    "lock_both",
    f"SELECT user_id, balance FROM redislock_accounts WHERE {_BOTH} ORDER BY user_id FOR UPDATE",
    # SQLite:
    f"SELECT user_id, balance FROM redislock_accounts WHERE {_BOTH}",
)
READ_RECORD = define(
    "read_record",
    "SELECT operation, amount, status, balance FROM redislock_requests "
    "WHERE user_id = :user AND idempotency_key = :key AND expires_ms > {now}",
)
DELETE_RECORD = define(
    "delete_record",
    "DELETE FROM redislock_requests WHERE user_id = :user AND idempotency_key = :key AND expires_ms <= {now}",
    writes=True,
)
DELETE_EXPIRED = define(
    "delete_expired",
    "DELETE FROM redislock_requests WHERE (user_id, idempotency_key) IN "
    "(SELECT user_id, idempotency_key FROM redislock_requests WHERE expires_ms <= {now} LIMIT 256)",
    writes=True,
)
INSERT_RECORD = define(
    "insert_record",
    f"INSERT INTO redislock_requests ({_RECORD_COLUMNS}) "
    "VALUES (:user, :key, :operation, :amount, :status, :balance, {now} + :ttl)",
    writes=True,
)
DELETE_RECORDS = define(
    "delete_records",
    f"DELETE FROM redislock_requests WHERE {_BOTH} AND idempotency_key = :key AND expires_ms <= {{now}}",
    writes=True,
)
READ_RECORDS = define(
    "read_records",
    "SELECT operation, amount, status, balance, user_id FROM redislock_requests "
    f"WHERE {_BOTH} AND idempotency_key = :key",
)
INSERT_RECORDS = define(
    "insert_records",
    f"INSERT INTO redislock_requests ({_RECORD_COLUMNS}) "
    "VALUES (:user, :key, :operation, :amount, :status, :balance, {now} + :ttl), "
    "(:other, :key, :operation, :amount, :status, :other_balance, {now} + :ttl)",
    writes=True,
)
TRIM = define(
    "trim",
    "DELETE FROM redislock_history WHERE user_id = :user AND version <= "
    "(SELECT version FROM redislock_accounts WHERE user_id = :user) - :limit",
    writes=True,
)
HISTORY = define(
    "history",
    "SELECT amount, balance, time_ms, strategy, coalesce(idempotency_key, '') FROM redislock_history "
    "WHERE user_id = :user ORDER BY version DESC LIMIT :limit",
)
_OR_REPLACE: Final = (
    "ON CONFLICT (user_id) DO UPDATE SET balance = excluded.balance, version = redislock_accounts.version + 1"
)
SET = define(
    "set",
    "INSERT INTO redislock_accounts (user_id, balance) VALUES (:user, :balance) "
    f"{_OR_REPLACE} RETURNING version",
    writes=True,
)
SET_IF_MISSING = define(
    "set_if_missing",
    "INSERT INTO redislock_accounts (user_id, balance) VALUES (:user, :balance) "
    "ON CONFLICT (user_id) DO NOTHING RETURNING version",
    writes=True,
)
CLEAR_HISTORY = define("clear_history", "DELETE FROM redislock_history WHERE user_id = :user", writes=True)
DELETE = define(
    "delete", "DELETE FROM redislock_accounts WHERE user_id = :user RETURNING balance", writes=True
)

_BALANCES: Final = "json_to_recordset(:balances) AS given (user_id text, balance bigint)"
RESET = define(
    "reset",
    "INSERT INTO redislock_accounts (user_id, balance) "
    f"SELECT given.user_id, given.balance FROM {_BALANCES} ORDER BY 1 {_OR_REPLACE}",
    # SQLite:
    "INSERT INTO redislock_accounts (user_id, balance) SELECT json_extract(value, '$.user_id'), "
    f"json_extract(value, '$.balance') FROM json_each(:balances) WHERE true {_OR_REPLACE}",
    writes=True,
)
CLEAR_HISTORIES = define(
    "clear_histories",
    f"DELETE FROM redislock_history WHERE user_id IN (SELECT given.user_id FROM {_BALANCES})",
    # SQLite:
    "DELETE FROM redislock_history WHERE user_id IN "
    "(SELECT json_extract(value, '$.user_id') FROM json_each(:balances))",
    writes=True,
)
HEALTH = define(
    "health",
    "SELECT current_setting('server_version'), "
    "CASE WHEN pg_is_in_recovery() THEN 'replica' ELSE 'primary' END, "
    "current_setting('fsync'), current_setting('synchronous_commit'), current_setting('full_page_writes')",
    # SQLite:
    "SELECT sqlite_version(), 'primary', (SELECT journal_mode FROM pragma_journal_mode())",
)


class Steps:
    """The steps of one client. `logs` is whether the client keeps a history.

    Some steps are tuples of two variants, without and with an idempotency key. `Request.keyed` is the index.
    """

    def __init__(self, *, logs: bool) -> None:
        def change(*texts: str, both: bool = False) -> tuple[Statement, Statement]:
            made = [_make_change(*texts, keyed=keyed, logs=logs, both=both) for keyed in (False, True)]
            return made[0], made[1]

        self.logs = logs
        fits = f"balance <= {MAX_BALANCE} - :amount"
        write = change("write", ":balance", ":balance - :read")
        self.take = _as_steps(change("take", "balance - :amount", "-:amount", " AND balance >= :needed"))
        self.add = _as_steps(change("add", "balance + :amount", ":amount", f" AND {fits}"))
        # The balance is checked, too: if an account is deleted and created again, its version starts at 0.
        self.swap = _as_steps(
            change("swap", ":balance", ":balance - :read", " AND version = :seen AND balance = :read")
        )
        self.overwrite = Step(write[0], commits=True)
        self.commit_write = tuple(Step(each, COMMIT, commits=True) for each in write)
        moved = "CASE user_id WHEN :user THEN -:amount ELSE :amount END"
        possible = (
            " AND (SELECT count(*) FROM redislock_accounts "
            f"WHERE (user_id = :user AND balance >= :needed) OR (user_id = :other AND {fits})) = 2"
        )
        transfer = change("transfer", f"balance + {moved}", moved, possible, both=True)
        self.transfer = tuple(Step(LOCK_BOTH, each, commits=True) for each in transfer)
        # The locks prevent a deadlock between requests that insert the same two records.
        self.refuse_transfer = Step(LOCK_BOTH, INSERT_RECORDS, commits=True)
        self.read_transfer = Step(DELETE_RECORDS, READ_RECORDS)
        self.read = _with_record(READ)
        self.read_version = _with_record(READ_VERSION)
        self.lock = _with_record(BEGIN, READ_FOR_UPDATE)
        self.begin_serializable = _with_record(BEGIN_SERIALIZABLE, READ)
        self.rollback = Step(ROLLBACK)
        self.commit_record = Step(INSERT_RECORD, COMMIT, commits=True)
        self.insert_record = Step(INSERT_RECORD, commits=True)
        self.read_record = Step(READ_RECORD)
        self.read_records = Step(READ_RECORDS)
        self.delete_record = Step(DELETE_RECORD)
        self.trim = Step(TRIM)
        self.delete_expired = Step(DELETE_EXPIRED)
        self.history = Step(HISTORY)
        self.init = Step(SET, CLEAR_HISTORY, commits=True)
        self.init_if_missing = Step(SET_IF_MISSING, READ, commits=True)
        self.delete = Step(DELETE, CLEAR_HISTORY, commits=True)
        self.reset = Step(RESET, CLEAR_HISTORIES, commits=True)
        self.health = Step(HEALTH)


def _as_steps(pair: tuple[Statement, Statement]) -> tuple[Step, ...]:
    return tuple(Step(each, commits=True) for each in pair)


def _with_record(*statements: Statement) -> tuple[Step, Step]:
    return Step(*statements), Step(*statements, READ_RECORD)
