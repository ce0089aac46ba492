"""Whether a server has the command INCREX of Redis 8.8."""

from __future__ import annotations

import pytest
import redis


def has_increx(url: str) -> bool:
    """Ask the server itself, not the library under test."""
    with redis.Redis.from_url(url) as raw:
        try:
            raw.execute_command("INCREX")  # without a key, which is an error in any case
        except redis.ResponseError as error:
            return "unknown command" not in str(error)
    return True


def require_increx(url: str) -> None:
    """Skip the test if the server lacks the command."""
    if not has_increx(url):
        pytest.skip("needs Redis 8.8")
