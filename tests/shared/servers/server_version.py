"""Lets tests run on older servers."""

import re

import pytest

from redislock._servers.redis import find_server


def is_older_than(*version):
    found = re.search(r" (\d+)\.(\d+)", find_server().describe())
    return (int(found[1]), int(found[2])) < version


def require_redis(*version, reason):
    """Skip the test if the server is older."""
    if is_older_than(*version):
        pytest.skip(f"needs Redis {'.'.join(map(str, version))}: {reason}")


def require_atomic_migration():
    """Skip the test unless the server can move a slot atomically."""
    require_redis(8, 4, reason="atomic slot migration, which Valkey has since version 9")


def rule_against(command):
    """Return an ACL rule that forbids a command. Redis 6.2 can allow subcommands, but not forbid them."""
    if not command.startswith("client|"):
        return f"-{command}"
    used = (f"client|{each}" for each in ("id", "info", "kill", "setname"))
    return " ".join(["-client", *(f"+{each}" for each in used if each != command)])
