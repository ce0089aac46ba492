"""The memo with which `redislock record` notes the accounts' `balance_key` in the table of changes.

The table has only the names of accounts. With another pattern, a rebuild would open a second account for each
name, and an audit would compare these instead of the real ones.
"""

from __future__ import annotations

import hashlib
import shlex
from typing import TYPE_CHECKING, Final

import redislock
from redislock._client.base import BaseClient

if TYPE_CHECKING:
    from redislock._tools.relay.rows import Rows

_START: Final = "redislock:record:"
_MAX_PATTERN: Final = 1900  # bytes; with the start and a digest, it fits into the 2,000 of the table's texts


def record_memo(client: BaseClient) -> str:
    """Return the memo for this client's accounts. A digest replaces the end of a very long pattern."""
    pattern = _pattern_of(client)
    encoded = pattern.encode()
    if len(encoded) <= _MAX_PATTERN:
        return _START + pattern
    beginning = encoded[:_MAX_PATTERN].decode(errors="ignore")
    return f"{_START}{beginning}...{hashlib.sha256(encoded).hexdigest()}"


def check_balance_key(client: BaseClient, rows: Rows) -> None:
    """Raise `redislock.Error` if the latest recording has used another `balance_key` than this client.

    The message must not advise another recording. After a loss of data, that would store the wrong balances.
    """
    memo = rows.newest_memo("expire", _START)
    if memo is None or memo == record_memo(client):
        return
    recorded, own = memo.removeprefix(_START), _pattern_of(client)
    if recorded:
        advice = f"pass --balance-key {shlex.quote(recorded)}, or put this balance_key into the URL"
    else:
        advice = "remove --balance-key, and balance_key from the URL"
    raise redislock.Error(
        f"the table's accounts have {_describe(recorded)}, but this command uses {_describe(own)}; {advice}. "
        "Only if the application has moved to this command's keys, add --other-keys"
    )


def _pattern_of(client: BaseClient) -> str:
    return client._key_patterns["balance_key"]


def _describe(pattern: str) -> str:
    return f"the keys {pattern}" if pattern else "the default keys"
