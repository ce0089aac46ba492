"""Save and load the data of servers, and describe their format. See "Stored formats" in CONTRIBUTING.md."""

import contextlib
import json
import re
import socket
import sqlite3

from shared.processes.programs import run_tool
from shared.servers.all_keys import read_all
from shared.servers.sql_query import query

from redislock._tools.servers.postgres import find_postgres

# The name of each table, and a part of its definition. Views store nothing.
_SQLITE_TABLES = "SELECT tbl_name, sql FROM sqlite_master WHERE type <> 'view' AND sql IS NOT NULL"
_POSTGRES_TABLES = """
SELECT table_name, concat_ws(' ', ordinal_position, column_name, data_type, character_maximum_length,
  'COLLATE ' || collation_name, CASE is_nullable WHEN 'NO' THEN 'NOT NULL' END, 'DEFAULT ' || column_default)
FROM information_schema.columns JOIN pg_tables ON (schemaname, tablename) = (table_schema, table_name)
WHERE table_schema = 'public'
UNION ALL SELECT tablename, indexdef FROM pg_indexes WHERE schemaname = 'public'
UNION ALL SELECT CAST(CAST(conrelid AS regclass) AS text), pg_get_constraintdef(oid) FROM pg_constraint
WHERE connamespace = CAST('public' AS regnamespace) AND contype <> 'n'
"""
# What differs from run to run. Times and random ids keep their length, which shows their unit.
_MASKS = [
    (r"[\w.-]+:\d+:[0-9a-f]{16}\b", "<process>"),
    (r"\bt\d+\b", "<thread>"),
    (r"(?<= [a-z] \d )\d+(?= \d \d )", "<waiter>"),
    (r"[0-9a-f]{10,}", lambda found: f"<{len(found[0])}>"),
    (r"\b\d+:(?=<)", "<length>:"),
]


def dump_keys(raw):
    """Return all keys of a server, without the name of this machine."""
    keys = {key: {"type": raw.type(key), "ttl_ms": ttl, "value": value} for key, value, ttl in read_all(raw)}
    host = socket.gethostname()
    # Some values contain the length of a token.
    return json.loads(re.sub(rf"\b{re.escape(host)}(?=:\d+:)", "h" * len(host), json.dumps(keys)))


def load_keys(raw, keys):
    for key, stored in keys.items():
        value = stored["value"]
        match stored["type"]:
            case "string":
                raw.set(key, value)
            case "hash":
                raw.hset(key, mapping=value)
            case "list":
                raw.rpush(key, *value)
            case "zset":
                raw.zadd(key, dict(zip(value[::2], value[1::2], strict=True)))
            case "stream":
                for entry_id, fields in value:
                    raw.execute_command("XADD", key, entry_id, *fields)
        if stored["ttl_ms"] > 0:
            raw.pexpire(key, stored["ttl_ms"])


def describe_keys(keys):
    """Return the format of each key of a dump: its type, whether it expires, and the fields of its value."""
    formats = {}
    for key, stored in keys.items():
        value = stored["value"]
        if stored["type"] == "stream":
            value = [" ".join(fields) for _, fields in value]
        formats[_mask(key)] = {"type": stored["type"], "expires": stored["ttl_ms"] > 0, "value": _mask(value)}
    return formats


def dump_tables(url, scratch_file):
    """Return the statements that create a database's tables and rows."""
    if url.startswith("sqlite:"):
        with _open_sqlite(url) as connection:
            return "\n".join(connection.iterdump()) + "\n"
    run_tool(find_postgres().path("pg_dump"), "--inserts", "--no-owner", "--file", scratch_file, url)
    lines = scratch_file.read_text(encoding="utf-8").splitlines(keepends=True)
    # Other versions of PostgreSQL do not know all settings.
    return "".join(line for line in lines if not re.match(r"$|--|\\|SET |SELECT pg_catalog", line))


def load_tables(url, statements):
    if url.startswith("sqlite:"):
        with _open_sqlite(url) as connection:
            connection.executescript(statements)
    else:
        import psycopg

        with psycopg.connect(url) as connection:
            connection.execute(statements)


def describe_tables(url):
    """Return the format of each table: its definition, and the fields of its rows."""
    formats = {}
    for table, text in sorted(query(url, _SQLITE_TABLES if url.startswith("sqlite:") else _POSTGRES_TABLES)):
        rows = sorted(_mask(" | ".join(map(str, row))) for row in query(url, f"SELECT * FROM {table}"))
        formats.setdefault(table, {"definition": [], "rows": rows})["definition"].append(
            " ".join(text.split())
        )
    return formats


def _open_sqlite(url):
    return contextlib.closing(sqlite3.connect(url.removeprefix("sqlite:///")))


def _mask(value):
    if isinstance(value, dict):
        return sorted(_mask(f"{field} = {text}") for field, text in value.items())
    if isinstance(value, list):
        return list(map(_mask, value))
    for pattern, replacement in _MASKS:
        value = re.sub(pattern, replacement, value)
    return value
