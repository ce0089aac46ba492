"""The task of each client: one complete withdrawal from one account.

The arguments of the script call are defined here. `check_command` compares them with the command that
redislock sends, so that no client gains by omitting a check. This module uses redis-py only to prepare
accounts and read balances.
"""

import contextlib
import dataclasses
import hashlib
import itertools
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final

from bench.job import Job, Sample

SCRIPTS: Final = Path(__file__).parents[1] / "src" / "accounts"
PREFIX: Final = "redislock"
AMOUNT: Final = 3
BALANCE: Final = 4_000_000_000_000
FLOOR: Final = 0
HISTORY: Final = 100
TTL_MS: Final = 86_400_000
_numbers: Final = itertools.count()


class ConsistencyError(RuntimeError):
    """The balances do not match the successful calls, or the clients send different commands."""


@dataclasses.dataclass(frozen=True)
class Keys:
    """The keys of one account."""

    balance: str
    history: str
    reservations: str
    absent: str
    """A key that never exists: see "Slot migration" in docs/explanation/protocols.md."""
    once: str
    """The start of the keys that record the results of requests with an idempotency key."""


def user_name(index: int) -> str:
    """Return the account of the user with this number."""
    return f"bench{index}"


def keys_of(user: str) -> Keys:
    """Return the account's keys as redislock names them."""
    stem = f"{PREFIX}:{{{user}}}"
    return Keys(
        balance=f"{stem}:balance",
        history=f"{stem}:history",
        reservations=f"{stem}:reservations",
        absent=f"{stem}:absent",
        once=f"{stem}:once:",
    )


def script(path: Path = SCRIPTS / "strategies" / "withdraw_lua.lua") -> str:
    """Return the withdrawal script as the build embeds it, see `cmake/embed_lua.cmake`."""
    return re.sub(
        r"-- include ([a-z_/]+)\n",
        lambda match: script(SCRIPTS / f"{match[1]}.lua"),
        path.read_text(encoding="utf-8"),
    )


def sha1() -> str:
    """Return the SHA-1 digest of the withdrawal script, its name on the server."""
    return hashlib.sha1(script().encode()).hexdigest()


def withdraw_command(user: str, idempotency_key: str = "") -> list[str]:
    """Return the command of a withdrawal by script, as `add_short_path` in the core builds it."""
    keys = keys_of(user)
    names = [keys.balance, keys.history, keys.reservations]
    arguments = ["lua", user, str(-AMOUNT), str(FLOOR), "default"]  # the limit of the history
    if idempotency_key:
        names.append(keys.once + idempotency_key)
        arguments += [idempotency_key, str(TTL_MS)]
    names.append(keys.absent)
    return ["EVALSHA", sha1(), str(len(names)), *names, *arguments]


def command_maker(user: str) -> Callable[[], list[str]]:
    """Return a function that returns the command of a withdrawal with a new idempotency key.

    It only replaces the key in a prepared command, because its CPU time counts as the client's.
    """
    template, once = withdraw_command(user, "key"), keys_of(user).once
    record, key = template.index(f"{once}key"), template.index("key")

    def make_command() -> list[str]:
        command = template.copy()
        command[key] = request = f"request-{next(_numbers)}"
        command[record] = once + request
        return command

    return make_command


def _open_accounts(server: Any, count: int) -> None:
    """Create accounts with a balance and a full history, so that each withdrawal does the same work."""
    server.flushall()
    server.script_load(script())
    for index in range(count):
        keys = keys_of(user_name(index))
        server.set(keys.balance, BALANCE)
        server.rpush(keys.history, *[f"{-AMOUNT} {BALANCE} 1700000000000 lua"] * HISTORY)


@contextlib.contextmanager
def checked_accounts(job: Job) -> Iterator[Sample]:
    """Create the accounts of a run. At the end, compare the balances with `ok` of the yielded sample."""
    import redis

    client: Any = redis.RedisCluster if job.cluster else redis.Redis
    with client.from_url(job.url) as server:
        _open_accounts(server, job.accounts)
        sample: Sample = {}
        yield sample
        balances = [int(server.get(keys_of(user_name(index)).balance)) for index in range(job.accounts)]
    withdrawn = job.accounts * BALANCE - sum(balances)
    applied, rest = divmod(withdrawn, AMOUNT)
    if rest or not 0 <= applied - sample["ok"] <= sample.get("unknown", 0):
        raise ConsistencyError(
            f"{sample['ok']} withdrawals of {AMOUNT} succeeded, but the balances dropped by {withdrawn}"
        )


def check_command(url: str) -> None:
    """Withdraw with redislock, with and without an idempotency key, and compare the commands."""
    import redis

    import redislock

    user = user_name(0)
    with redis.Redis.from_url(url) as server, redislock.Client(url, prefix=PREFIX) as client:
        _open_accounts(server, 1)
        client.balance(user)
        server.config_set("slowlog-log-slower-than", 0)
        results = [client.withdraw_lua(user, AMOUNT, idempotency_key=key) for key in (None, "key")]
        commands = {entry["command"].decode() for entry in server.slowlog_get(16)}
    expected = {" ".join(withdraw_command(user, key)) for key in ("", "key")}
    if not all(results) or not expected <= commands:
        raise ConsistencyError(
            f"redislock and the other clients send different commands: {sorted(commands)}. If the installed "
            "redislock was built from other scripts, install it again: pip install ."
        )
