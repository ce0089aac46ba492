"""Lets tests run on older servers."""

import os
import re
import shutil
from typing import NoReturn

import pytest

from redislock._tools.servers.redis import ServerProgram, find_server


def default_version():
    found = re.search(r" (\d+)\.(\d+)", find_server().describe())
    return int(found[1]), int(found[2])


def is_older_than(*version):
    return default_version() < version


def require_redis(*version, reason):
    """Skip the test if the server is older."""
    if is_older_than(*version):
        pytest.skip(f"needs Redis {'.'.join(map(str, version))}: {reason}")


def require_permission_check():
    """Skip the test unless scripts can check their writes before the first one."""
    require_redis(7, reason="redis.acl_check_cmd")


def find_redis(major, minor):
    """Return this version of Redis, or skip the test. With REDISLOCK_TEST_ALL=1, it fails instead."""
    if default_version() == (major, minor):
        return find_server()
    version = f"{major}.{minor}"
    path = shutil.which(f"redis-server-{version}")
    if path is None:
        _end_test(f"needs redis-server-{version} on the PATH (conda-forge: redis-server={version})")
    return ServerProgram(path)


def find_valkey(version: str) -> ServerProgram:
    """The same for a release of Valkey, such as "9.1.0"."""
    path = shutil.which("valkey-server")
    if path is None or f" {version} " not in ServerProgram(path).describe():
        _end_test(f"needs valkey-server {version} on the PATH (conda-forge: valkey-server={version})")
    return ServerProgram(path)


def _end_test(reason: str) -> NoReturn:
    end = pytest.fail if os.environ.get("REDISLOCK_TEST_ALL") == "1" else pytest.skip
    end(reason)


def require_atomic_migration():
    """Skip the test unless the server can move a slot atomically."""
    require_redis(8, 4, reason="atomic slot migration, which Valkey has since version 9")


def truncates_safely() -> bool:
    """Return whether the server may have `aof-load-truncated yes` without a warning of `health`."""
    found = re.match(r"valkey-server (\d+\.\d+)\.(\d+)", find_server().describe())
    fixes = {"7.2": 15, "8.0": 11, "8.1": 10, "9.0": 6, "9.1": 2}
    return found is not None and int(found[2]) >= fixes.get(found[1], 0)


def rule_against(command):
    """Return an ACL rule that forbids a command. Redis 6.2 can allow subcommands, but not forbid them."""
    if not command.startswith("client|"):
        return f"-{command}"
    used = (f"client|{each}" for each in ("id", "info", "kill", "setname"))
    return " ".join(["-client", *(f"+{each}" for each in used if each != command)])
