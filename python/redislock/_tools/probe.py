"""Finds out which features work on a server, for `redislock health`, and deletes the keys of trials.

Hosted servers forbid some commands. So each command that a feature needs is tried, with the keys of a random
account and a random lock. These keys are deleted afterwards.
"""

import contextlib
import functools
import hashlib
import re
import secrets
import time
from collections.abc import Callable, Sequence
from typing import Any, Final, Literal

import redislock
from redislock import _core
from redislock._client.budgets import AccountOrStock

_NO_SCRIPTS: Final = "the server does not run scripts"
_NO_TIME: Final = "scripts may not call TIME"
_NO_UNDECLARED_KEYS: Final = "scripts may not use the keys redislock:waits:*, which they have not declared"
_NO_TRANSACTIONS: Final = "the server refuses WATCH, MULTI or EXEC"
_NO_WAIT: Final = "the server refuses WAIT"
_NO_STREAMS: Final = "scripts may not use streams"
_NO_PUB_SUB: Final = "the server refuses Pub/Sub"
_NO_KILL: Final = "the server refuses CLIENT KILL or CLIENT ID"
_EVICTS: Final = "the server evicts keys, so the client refuses changes without allow_eviction"
_NO_WITHDRAWAL: Final = "the server refuses a withdrawal"
_NO_WITHDRAWAL_WITH_WATCH: Final = "the server refuses a withdrawal with WATCH"
_NO_LOCK: Final = "the server refuses a lock"
_NO_BALANCE_KEY: Final = "the user may not use the keys of balance_key"
_NO_STOCK_KEY: Final = "the user may not use the keys of stock_key"

_SCRIPTS: Final = (_NO_SCRIPTS, _NO_TIME)
"""The problems that prevent nearly every call. Looking for them writes nothing."""

_WITHDRAWALS: Final = (*_SCRIPTS, _EVICTS, _NO_BALANCE_KEY, _NO_WITHDRAWAL)
_LOCKS: Final = (*_SCRIPTS, _EVICTS, _NO_LOCK)

_FEATURES: Final = {
    "withdraw": _WITHDRAWALS,
    "withdraw_watch": (_NO_TRANSACTIONS, _EVICTS, _NO_BALANCE_KEY, _NO_WITHDRAWAL_WITH_WATCH),
    "locks": _LOCKS,
    "waiting for locks without polling": (*_LOCKS, _NO_PUB_SUB),
    "deadlock detection": (*_LOCKS, _NO_UNDECLARED_KEYS),
    "acks": (_NO_WAIT,),
    "change_stream": (*_WITHDRAWALS, _NO_STREAMS),
    "protection from late requests": (_NO_KILL,),
}
"""For each feature, the problems that prevent it."""


def delete_keys(client: redislock.Client, keys: Sequence[str]) -> None:
    """Delete the keys of a trial with one DEL. Never use this function for keys that other clients use.

    Unlike `Client.delete`, it can delete the lock and the stored results of an account. It records nothing in
    the change stream.
    """
    client._run(_core.Probe(client._options).command(["DEL", *keys]))


def identify_database(client: redislock.Client, key: str) -> str:
    """Return the `run_id` of the server that stores `key`, with the number of the client's database.

    The result is empty if the server does not tell. This writes nothing, and raises errors of connections.
    """
    script = "return string.match(redis.call('INFO', 'server'), 'run_id:(%x+)')"
    try:
        run_id = client._run(_core.Probe(client._options).command(["EVAL", script, "1", key]))
    except redislock.ServerError:
        return ""
    return f"{run_id}/{client._options.db}" if run_id else ""


class Probe:
    """Tries what features need, each thing once. `health` is a result of `client.health()`.

    The methods raise the errors of connections, because then the answer is unknown.
    """

    def __init__(self, client: redislock.Client, health: redislock.Health) -> None:
        self._client = client
        self._run: Callable[..., Any] = client._run
        self._make = _core.Probe(client._options)
        make_accounts = functools.partial(
            _core.Accounts, client._options, prefix=client._prefix, change_stream=False
        )
        self._accounts = make_accounts(**client._key_patterns)
        self._name = f"health-{secrets.token_hex(16)}"
        keys_with_prefix = make_accounts().keys(self._name)  # an ACL may demand the prefix
        self._key, self._lock = keys_with_prefix["balance"], keys_with_prefix["lock"]
        tag = f"{{{self._name}}}:" if health.details.get("redis_mode") == "cluster" else ""
        self._waits = f"{client._locks.start}{tag}redislock:waits:{self._name}"
        self._warnings = health.warnings
        self._refusal = functools.cache(self._try)

    def try_features(self) -> dict[str, str | None]:
        """Return for each feature why it does not work, or None if it works. The server must be a master."""
        found = {name: self._find(problems) for name, problems in _FEATURES.items()}
        if self._client._key_patterns["stock_key"]:
            found["stock"] = self._find((*_SCRIPTS, _EVICTS, _NO_STOCK_KEY))
        return found

    def try_scripts(self) -> str | None:
        """Return why the scripts of redislock cannot run, or None if they can. This writes nothing."""
        return self._find(_SCRIPTS)

    def _find(self, problems: Sequence[str]) -> str | None:
        """Return the first of these problems that the server has, with the server's words."""
        for problem in problems:
            if refusal := self._refusal(problem):
                return f"{problem} ({refusal})"
        return None

    def _try(self, problem: str) -> str | None:
        if problem == _EVICTS:
            return self._find_eviction()
        if problem == _NO_BALANCE_KEY:
            return self._advise_on_acl("balance_key", self._name)
        if problem == _NO_STOCK_KEY:
            return self._advise_on_acl("stock_key", self._client.stock(self._name))
        attempts: dict[str, Callable[[], object]] = {
            _NO_SCRIPTS: self._try_eval,
            _NO_TIME: lambda: self._script("redis.call('TIME')"),
            _NO_UNDECLARED_KEYS: lambda: self._script("redis.call('HDEL', ARGV[1], '')", self._waits),
            _NO_TRANSACTIONS: lambda: self._run(self._make.watch(self._key)),
            _NO_WAIT: lambda: self._command("WAIT", "1", "1"),
            _NO_STREAMS: self._try_stream,
            _NO_PUB_SUB: self._try_pub_sub,
            _NO_KILL: self._try_kill,
            _NO_WITHDRAWAL: lambda: self._try_withdrawal("lua"),
            _NO_WITHDRAWAL_WITH_WATCH: lambda: self._try_withdrawal("watch"),
            _NO_LOCK: self._try_lock,
        }
        try:
            attempts[problem]()
        except redislock.ServerError as error:
            return str(error).partition(": ")[2] or str(error)
        return None

    def _find_eviction(self) -> str | None:
        """Return the policy that evicts keys, or None. A trial would reach only one node of a cluster."""
        if self._client._options.allow_eviction:
            return None
        found = re.search(r"maxmemory-policy is [^:]*", "\n".join(self._warnings))
        return found[0] if found else None

    def _advise_on_acl(self, option: str, budget: AccountOrStock) -> str | None:
        """Return which patterns the ACL lacks for the keys of this option, or None. This writes nothing."""
        if not self._client._key_patterns[option] or self._refusal(_NO_SCRIPTS):
            return None
        keys = self._client.keys(budget)
        value, history = self._to_acl_pattern(keys["balance"]), self._to_acl_pattern(keys["history"])
        needed = {value: keys["balance"], history.removesuffix("history") + "*": keys["history"]}
        missing = [pattern for pattern, key in needed.items() if not self._may_use(key)]
        return f"add {' '.join(missing)} to its ACL" if missing else None

    def _to_acl_pattern(self, key: str) -> str:
        """Return a pattern for this key with any name. '?' replaces what ACL files would need to quote."""
        return "~" + re.sub(r"[][*\\\s'\"]", "?", key).replace(self._name, "*")

    def _may_use(self, key: str) -> bool:
        try:
            self._command("EVAL", "return 1", "1", key)  # needs the permission to read and write the key
        except redislock.ServerError as error:
            return not isinstance(error, redislock.PermissionDeniedError)  # a trial reports other errors
        return True

    def _command(self, *words: str) -> Any:
        return self._run(self._make.command(words))

    def _script(self, source: str, *arguments: str) -> Any:
        return self._command("EVAL", source, "1", self._key, *arguments)

    def _try_eval(self) -> None:
        source = "return 1"
        self._script(source)
        digest = hashlib.sha1(source.encode(), usedforsecurity=False).hexdigest()
        self._command("EVALSHA", digest, "1", self._key)

    def _try_stream(self) -> None:
        stream = f"{self._key}:stream"
        delete = "redis.call('DEL', KEYS[1])"  # also first, so that no key remains if DEL is forbidden
        self._command("EVAL", f"{delete} redis.call('XADD', KEYS[1], '*', 'a', 'b') {delete}", "1", stream)

    def _try_pub_sub(self) -> None:
        channel = f"{self._client._locks.start}redislock:wake:{self._name}"
        self._script("redis.call('PUBLISH', ARGV[1], '')", channel)
        self._run(self._make.subscribe(channel))

    def _try_kill(self) -> None:
        self._command("CLIENT", "ID")
        self._command("CLIENT", "KILL", "ID", str(2**62))  # no client has this id

    def _try_withdrawal(self, strategy: Literal["lua", "watch"]) -> None:
        accounts = self._accounts
        run = functools.partial(self._run, acks=0)
        tomorrow = 1000 * (int(time.time()) + 86_400)  # in case it cannot be deleted
        run(accounts.init(self._name, 1, expires_at_ms=tomorrow))
        try:
            run(accounts.withdraw(strategy, self._name, 1))
        finally:
            with contextlib.suppress(redislock.ServerError):
                run(accounts.delete(self._name))

    def _try_lock(self) -> None:
        locks = self._client._locks
        name = self._lock
        try:
            # A semaphore uses the commands of a mutex, and more.
            held = self._run(locks.acquire([name], "p", self._name, 30, 0, as_keys=True), 0)
            if held is not None:
                self._run(locks.release(held))
        finally:
            with contextlib.suppress(redislock.ServerError):
                delete_keys(self._client, [f"{name}:redislock:t:fence"])
