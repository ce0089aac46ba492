"""The benchmarks. Each of them is a task, and the clients that perform it."""

import dataclasses
import importlib.util
import math
import sys
from typing import Any, Final

from bench import busy

RECOMMENDED: Final = "`appendfsync always`, a replica, `acks=1`"
"""The name of the client with the settings that docs/production.md recommends."""
_LARGEST_CROWD: Final = 5000
_PAST_TIMEOUT: Final = 6.0
"""Seconds. In the largest crowd, calls of `watch` wait until their timeout, so a run must be longer."""
_MODULES: Final = {
    "redis_py": ("redis", "hiredis"),
    "crowd": ("redis",),
    "locust_run": ("redis", "locust"),
    "memory": ("redis",),
    "pgbench": ("psycopg", "sqlalchemy"),
    "relay": ("redis", "psycopg", "sqlalchemy", "typer"),
    "cluster_relay": ("redis", "psycopg", "sqlalchemy", "typer"),
    "server_cost": ("redis",),
}


@dataclasses.dataclass(frozen=True)
class Client:
    """A client, and how it performs the task. See `Job` for `module`, `kind` and `options`."""

    name: str
    module: str
    kind: str
    options: dict[str, Any] = dataclasses.field(default_factory=dict)
    needs: tuple[str, ...] = ()
    """Modules that must be installed."""
    server: str = "redis"
    """A name in `runner.SERVERS`."""
    parameters: str = ""
    """The end of the URL, for example ?acks=1."""
    python: str = sys.executable
    """The interpreter of the environment that contains the client."""
    hardened: bool = True
    """If false, the interpreter is that of the option `--without-hardening`."""
    busy: bool = False
    """Whether other processes compute on its core, and its requests are delayed."""
    separate_sessions: bool = False
    """Whether each of these processes has a session of its own, instead of the client's."""
    delay: float = 0.0
    """The seconds that a proxy at least adds to each round trip."""
    min_warmup: float = 0.0
    min_duration: float = 0.0
    """The seconds of a run, if `--duration` is shorter."""

    def is_installed(self) -> bool:
        """Return whether all modules are installed."""
        needs = (*self.needs, *_MODULES.get(self.module, ()), *(("gevent",) if self.kind == "gevent" else ()))
        return all(map(importlib.util.find_spec, needs))


@dataclasses.dataclass(frozen=True)
class Row:
    """A benchmark, which is a row in most tables."""

    title: str
    clients: tuple[Client, ...]
    users: int = 64
    accounts: int = 1
    check_balance: bool = True
    """The clients withdraw money, and the balances must match their successful calls."""
    length: str = ""
    """The length of a run, if it does not depend on `--duration`. It measures no time, so it runs once."""
    max_duration: float = math.inf
    """The seconds of a run, if `--duration` is longer."""

    def with_builds(self, old_python: str) -> Row:
        """Return the same benchmark for its first client in another environment, and in this one."""
        new = self.clients[0]  # redislock is always the first
        old = dataclasses.replace(new, name="old build", python=old_python)
        return dataclasses.replace(self, clients=(old, new))


def _clients(kind: str, *names: str, **settings: Any) -> tuple[Client, ...]:
    glide = "glide" if kind == "asyncio" else "glide_sync"
    known = (
        Client("redislock", "redislock_client", kind, **settings),
        Client("redis-py", "redis_py", kind, **settings),
        Client("GLIDE", "glide", kind, needs=(glide,), **settings),
    )
    return tuple(client for client in known if not names or client.name in names)


def _with_idempotency_keys() -> dict[str, Row]:
    """Return the benchmarks of "Batching" in benchmarks.md. One thread has no calls to batch."""
    with_key = {"idempotency_key": True}
    ours, redis_py, glide = _clients("asyncio", options=with_key)
    batching = Client("redis-py with batching", "redis_py", "asyncio", {**with_key, "batching": True})
    return {
        "keys-sync": Row("1 thread", _clients("sync", options=with_key), users=1),
        "keys": Row("64 asyncio tasks", (ours, redis_py, batching, glide)),
    }


def _busy(threads: int, *, separate_sessions: bool = False) -> Row:
    """Return a benchmark of "A busy machine". Each thread of redis-py already has its own connection."""
    kind, callers = ("sync", "1 thread") if threads == 1 else ("threads", f"{threads} threads")
    ours, redis_py = _clients(kind, "redislock", "redis-py", busy=True, separate_sessions=separate_sessions)
    unshared = dataclasses.replace(
        ours, name="redislock, a client for each thread", options={"unshared": True}
    )
    clients = (ours, redis_py) if threads == 1 or separate_sessions else (ours, unshared, redis_py)
    sessions = "separate sessions" if separate_sessions else "the same session"
    title = f"{callers}, {busy.PROCESSES} processes in {sessions}, +{busy.DELAY * 1000:g} ms"
    return Row(title, clients, threads, max_duration=busy.SECONDS)


def _locust(title: str, clients: dict[str, str]) -> Row:
    return Row(
        title,
        tuple(Client(name, "locust_run", "locust", {"client": library}) for name, library in clients.items()),
    )


def _locks(kind: str, *others: str, module: str = "lock_clients") -> tuple[Client, ...]:
    needs = {"python-redis-lock": ("redis_lock",), "pottery": ("pottery",), "redis-py": ("redis", "hiredis")}
    names = ("redislock", "redis-py", *others)
    return tuple(
        Client(library, module, kind, {"library": library}, needs.get(library, ())) for library in names
    )


def _cluster(kind: str, title: str, users: int) -> Row:
    with_key = {"idempotency_key": True}
    one_server = Client("redislock, one server", "redislock_client", kind, with_key)
    clients = (*_clients(kind, options=with_key, server="cluster"), one_server)
    return Row(f"3 masters, {title}", clients, users, accounts=users)


def _acks(title: str, users: int) -> Row:
    def client(acks: int) -> Client:
        return Client(f"acks={acks}", "timed", "timed", server="replicated", parameters=f"?acks={acks}")

    return Row(title, tuple(map(client, range(3))), users, check_balance=False)


def _safe_settings(title: str, users: int) -> Row:
    def client(name: str, server: str, acks: int = 0) -> Client:
        return Client(name, "timed", "timed", {"keyed": True, "client": {"acks": acks}}, server=server)

    clients = (
        client("no persistence", "redis"),
        client("`appendfsync always`", "disk"),
        client(RECOMMENDED, "replicated disk", acks=1),
        Client(
            "... with the change stream and a relay",
            "relay",
            "with_relay",
            {"keyed": True},
            server="replicated disk",
            parameters="?acks=1&change_stream=yes",
        ),
    )
    return Row(title, clients, users, check_balance=False)


def _cluster_relay(*, accounts: int, rate: int) -> Row:
    clients = (
        Client("without a relay", "cluster_relay", "payments", {"rate": rate}, server="cluster"),
        Client("with a relay", "cluster_relay", "with_relay", {"rate": rate}, server="cluster"),
    )
    title = f"3 masters, {accounts:,} accounts, {rate:,} withdrawals per second"
    return Row(title, clients, accounts=accounts, check_balance=False)


def _strategies(title: str, *names: str, users: int = 64, accounts: int = 1, **options: Any) -> Row:
    """Return a benchmark with the native load generator, which checks the balances itself."""
    options["keys"] = "hot" if accounts == 1 else "uniform"
    clients = (
        Client(strategy, "strategies", "strategy", {"strategy": strategy, **options})
        for strategy in names or ("lua", "lock", "watch")
    )
    return Row(title, tuple(clients), users, accounts, check_balance=False)


def _crowd(users: int, delay: float = 0.0) -> Row:
    """Return a benchmark of "Callers that share a client" in benchmarks.md."""

    def client(name: str, library: str, strategy: str, *needs: str) -> Client:
        return Client(name, "crowd", "crowd", {"library": library, "strategy": strategy}, needs, delay=delay)

    clients = (
        client("lock", "redislock", "lock"),
        client("watch", "redislock", "watch"),
        client("redis-py, `Lock`", "redis-py", "lock", "hiredis"),
        client("redis-py, `WATCH`", "redis-py", "watch", "hiredis"),
    )
    row = Row(f"{users:,} tasks" + f", +{delay * 1000:g} ms" * bool(delay), clients, users)
    return _prolong(row, watch=_PAST_TIMEOUT) if users >= _LARGEST_CROWD else row


def _prolong(row: Row, *, warmup: float = 0, **seconds: float) -> Row:
    """Return the benchmark with a minimum warm-up, and a minimum duration for each of these strategies."""
    clients = (
        dataclasses.replace(client, min_warmup=warmup, min_duration=seconds[client.options["strategy"]])
        if client.options["strategy"] in seconds
        else client
        for client in row.clients
    )
    return dataclasses.replace(row, clients=tuple(clients))


def _databases(title: str, accounts: int) -> Row:
    """Return a benchmark with native clients, in which both servers write each change to disk."""
    clients = [
        Client(
            f"{strategy}, Redis",
            "strategies",
            "strategy",
            {"strategy": strategy, "keys": "uniform"},
            server="disk",
        )
        for strategy in ("lua", "lock", "watch")
    ]
    clients += (
        Client(f"{strategy}, PostgreSQL", "pgbench", "pgbench", {"strategy": strategy}, server="postgres")
        for strategy in ("atomic", "for_update")
    )
    return Row(title, tuple(clients), 16, accounts, check_balance=False)


def _hardening(title: str, client: Client, users: int) -> Row:
    builds = (
        dataclasses.replace(client, name="with hardening"),
        dataclasses.replace(client, name="without", hardened=False),
    )
    return Row(title, builds, users, check_balance=client.module == "redislock_client")


def _batches(title: str, kind: str, **options: Any) -> Row:
    """Return a benchmark of the server's CPU time. It has only one client, so `--old-build` compares it."""
    client = Client("redislock", "server_cost", kind, options)
    return Row(title, (client,), users=1, check_balance=kind == "client")


def _budgets(*, move: bool = False, **accounts: int) -> Row:
    clients = (
        Client(name.replace("_", " "), "budgets", "asyncio", {"accounts": count, "move": move})
        for name, count in accounts.items()
    )
    # One user: the server handles concurrent requests together, and more of them if the client is faster.
    return Row("budgets", tuple(clients), users=1, check_balance=False)


def _memory() -> Row:
    requests = {
        "withdrawal with an idempotency key": "withdrawal",
        "transfer": "transfer",
        "confirmed reservation": "reservation",
        "order of one item": "order",
        "... with the limit of a new buyer": "order_with_limit",
        "order of two items, with this limit and credits": "mixed_order",
        "each further refund of a withdrawal": "refund",
        "new account": "account",
        "entry of a history": "history",
    }
    clients = (Client(name, "memory", "memory", {"request": request}) for name, request in requests.items())
    return Row("one request", tuple(clients), users=1, check_balance=False, length="10,000 requests")


_CLIENTS: Final = {
    "sync": Row("1 thread", _clients("sync"), users=1),
    "threads": Row("16 threads", _clients("threads"), users=16),
    "asyncio": Row("64 asyncio tasks", _clients("asyncio")),
    "http": Row(
        "64 asyncio tasks, over HTTP",
        (Client("over HTTP", "http_client", "http", needs=("fastapi", "uvicorn")),),
    ),
    "otel": Row(
        "64 asyncio tasks, with OpenTelemetry",
        tuple(
            Client(name, "redislock_client", "asyncio", {"spans": spans}, ("opentelemetry",))
            for name, spans in (("with metrics", False), ("with metrics and spans", True))
        ),
    ),
    "gevent": Row("64 greenlets", _clients("gevent", "redislock", "redis-py")),
    "locust": _locust("64 Locust users", {"redislock": "redislock", "redis-py": "redis-py"}),
}
_SERVER: Final = {
    "server": Row(
        "a withdrawal",
        (
            Client("redislock", "server_cost", "client", {"client": {}, "keyed": False}),
            Client("short script", "server_cost", "withdrawals", needs=("hiredis",)),
        ),
        users=1,
    ),
    "server-key": _batches("a withdrawal with an idempotency key", "client", client={}, keyed=True),
    "server-stream": _batches(
        "a withdrawal with a change stream", "client", client={"change_stream": True}, keyed=False
    ),
    "server-quota": _batches("`acquire` of a quota", "budgets", accounts=0),
    "server-move": _batches("a transfer", "budgets", accounts=2, move=True),
    "server-reserve": Row(
        "`reserve` and `confirm`",
        (
            Client("redislock", "server_cost", "budgets", {"accounts": 1}),
            Client("short script", "server_cost", "reservations", needs=("hiredis",)),
        ),
        users=1,
        check_balance=False,
    ),
    "order": _batches("an order of one item", "orders", limit=False),
    "order-limit": _batches("an order with `limit=`", "orders", limit=True),
}
_STRATEGIES: Final = {
    "accounts": _strategies("64 users, 1,000 accounts", accounts=1000),
    "naive-accounts": _strategies("64 users, 1,000 accounts, no protection", "naive", accounts=1000),
    "accounts-rtt-0.5": _strategies("64 users, 1,000 accounts, +0.5 ms", accounts=1000, rtt=0.0005),
    "accounts-rtt-2": _strategies("64 users, 1,000 accounts, +2 ms", accounts=1000, rtt=0.002),
    "rtt-0.5": _strategies("64 users, +0.5 ms", rtt=0.0005),
    "rtt-2": _strategies("64 users, +2 ms", rtt=0.002),
    "naive": _strategies("64 users, no protection", "naive"),
    "users-64": _strategies("64 users"),
}
_SAFE: Final = {"safe-1": _safe_settings("1 task", 1), "safe-64": _safe_settings("64 tasks", 64)}
GROUPS: Final = {
    # Readers compare these rates with each other, and with the server's CPU time, which limits them.
    "readme": _CLIENTS | _with_idempotency_keys() | _SAFE | _STRATEGIES | _SERVER,
    "contention": {
        "users-1": _strategies("1 user", users=1),
        "users-8": _strategies("8 users", users=8),
        "users-256": _strategies("256 users", users=256),
        # The users connect in the warm-up. A run outlasts a call, because only calls that begin in it count.
        "users-1000": _prolong(_strategies("1,000 users", users=1000), warmup=1, lock=2, watch=2),
        "users-5000": _prolong(_strategies("5,000 users", users=5000), warmup=1, lock=2, watch=_PAST_TIMEOUT),
    },
    "crowd": {
        **{f"crowd-{users}": _crowd(users) for users in (8, 64, 1000, 5000)},
        **{f"crowd-{users}-rtt": _crowd(users, delay=0.001) for users in (64, 1000, 5000)},
    },
    "busy": {
        "busy-sync": _busy(1),
        "busy-4": _busy(4),
        "busy-16": _busy(16),
        "busy-sessions-4": _busy(4, separate_sessions=True),
        "busy-sessions-16": _busy(16, separate_sessions=True),
    },
    "open": {"open": _strategies("20,000 withdrawals due per second", users=256, rate=20_000)},
    "databases": {
        "databases": _databases("16 callers, one account", 1),
        "databases-accounts": _databases("16 callers, 1,000 accounts", 1000),
    },
    "budgets": {
        "budgets": _budgets(one_account=1, four_accounts=4),
        "quota": _budgets(one_quota=0),
        "move": _budgets(move=True, two_accounts=2),
    },
    "locks": {
        "lock-sync": Row(
            "1 thread", _locks("sync", "python-redis-lock", "pottery"), users=1, check_balance=False
        ),
        "lock-asyncio": Row("64 asyncio tasks", _locks("asyncio"), check_balance=False),
        "lock-turns": Row(
            "8 processes that hold the same lock for 1 ms each",
            _locks("turns", "python-redis-lock", "pottery", module="contended_lock"),
            users=8,
            check_balance=False,
        ),
    },
    "cluster": {
        "cluster-threads": _cluster("threads", "16 threads", 16),
        "cluster-asyncio": _cluster("asyncio", "64 asyncio tasks", 64),
    },
    "acks": {
        "acks-1": _acks("1 asyncio task", 1),
        "acks-64": _acks("64 asyncio tasks", 64),
    },
    "relay": {"cluster-relay": _cluster_relay(accounts=10_000, rate=1_000)},
    "memory": {"memory": _memory()},
    "hardening": {
        "hardening-threads": _hardening("a withdrawal, 8 threads", _clients("threads")[0], 8),
        "hardening-asyncio": _hardening("a withdrawal, 32 asyncio tasks", _clients("asyncio")[0], 32),
    },
}
"""The benchmarks that a reader compares. Those of a group take turns, and are saved together."""
ROWS: Final = {name: row for group in GROUPS.values() for name, row in group.items()}
OF_STRATEGIES: Final = [
    name for name, row in ROWS.items() if row.clients[0].module in ("strategies", "crowd")
]
"""The benchmarks that compare strategies. Their tables show how many calls gave up."""
