"""Reads the URLs of databases. No message repeats a URL, because it may contain a password."""

from __future__ import annotations

import re
import urllib.parse
from typing import TYPE_CHECKING, Any

import psycopg
from psycopg.conninfo import conninfo_to_dict

from redislock._base.errors import ConfigurationError

if TYPE_CHECKING:
    from collections.abc import Mapping


def sqlite_path(url: str) -> str:
    """Return the path in ``sqlite:///relative`` or ``sqlite:////absolute``."""
    if not re.fullmatch(r"sqlite:///[^?#\0]+", url) or url.endswith("/:memory:"):
        raise ConfigurationError(
            "an SQLite URL names a file: sqlite:///bank.db in this folder, sqlite:////var/bank.db anywhere"
        )
    return urllib.parse.unquote(url.removeprefix("sqlite:///"))


def postgres_parameters(url: str) -> dict[str, Any]:
    """Return the parameters of libpq in ``postgresql://user:password@host:5432/database?name=value``."""
    try:
        # If a password contains / or @, libpq would take parts of it for the host or database, and show them.
        # It ignores what follows a NUL character.
        if "\0" not in url and re.fullmatch(r"postgres(ql)?://([^/@?]*@)?[^/@?]*(/[^@?]*)?(\?.*)?", url):
            parameters: dict[str, Any] = conninfo_to_dict(url)
            for host in parameters.get("host", "").split(","):
                if not host.startswith(("/", "@")):  # except for Unix sockets
                    host.encode("idna")  # raises ValueError for an invalid name
            if re.fullmatch(r"[\d,]*", parameters.get("port", "")):
                return parameters
    except (psycopg.Error, ValueError):
        pass
    raise ConfigurationError(
        "the URL must look like sqlite:///file or postgresql://user:password@host:5432/database, "
        "with / @ : ? # and % in a password written as %2F %40 %3A %3F %23 %25"
    )


def show_postgres(parameters: Mapping[str, Any]) -> str:
    """Return the URL for these parameters of libpq, with only the user, host, port and database."""
    user, database = (urllib.parse.quote(parameters.get(name, ""), safe="") for name in ("user", "dbname"))
    start = f"postgresql://{user}@" if user else "postgresql://"
    host, port = parameters.get("host", ""), parameters.get("port")
    if host.startswith("/"):
        query = {"host": host} | ({"port": port} if port else {})
        return f"{start}/{database}?{urllib.parse.urlencode(query, safe='/')}"
    if ":" in host:
        host = f"[{host}]"
    return f"{start}{host}:{port}/{database}" if port else f"{start}{host}/{database}"
