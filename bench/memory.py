"""How much memory of the server stored results, accounts and their histories take."""

import uuid
from collections.abc import Callable
from typing import Any, Final

import redis

from bench.job import Job, Sample
from bench.work import AMOUNT, BALANCE
from redislock import Client

COUNT: Final = 10_000
HISTORY_LIMIT: Final = 1000


def _requests(client: Client) -> dict[str, Callable[[str], Any]]:
    """Create the budgets. Return a function for each kind of request, which takes the request's id."""
    tees, caps = client.stock("tee"), client.stock("cap")
    for budget in ("alice", "bob", tees, caps):
        client.init(budget, BALANCE)

    def buyer(order: str) -> str:
        return f"user-{order[-8:]}"

    def mixed_order(order: str) -> Any:
        amounts = {tees: 2, tees.limit(buyer(order), 4): 2, caps: 1, "alice": AMOUNT}
        return client.reserve(amounts, order).confirm()

    def open_account(user: str) -> Any:
        client.init(user, 0)
        return client.deposit(user, AMOUNT)  # creates the history

    return {
        "account": open_account,
        "withdrawal": lambda key: client.withdraw("alice", AMOUNT, idempotency_key=key),
        "transfer": lambda key: client.transfer("alice", "bob", AMOUNT, idempotency_key=key),
        "reservation": lambda key: client.reserve("alice", AMOUNT, key).confirm(),
        "order": lambda key: tees.order(1, key, user=buyer(key)),
        "order_with_limit": lambda key: tees.order(1, key, user=buyer(key), limit=4),
        "mixed_order": mixed_order,
        "refund": lambda key: client.refund("alice", key, 1, idempotency_key=str(uuid.uuid4())),
    }


def _measure_history(client: Client, raw: redis.Redis) -> Sample:
    """Return the size of one entry. `used_memory` would also count the stored results."""
    history = client.keys("alice")["history"]
    return {"memory": raw.memory_usage(history, samples=0) / raw.llen(history), "keys": 0}


def run_memory(job: Job) -> Sample:
    """Empty the server, and return by how much its memory and the number of keys grow per request."""
    ids, kind = [str(uuid.uuid4()) for _ in range(COUNT)], job.options["request"]
    limit = HISTORY_LIMIT if kind in ("account", "history") else 0
    with Client(job.url, history_limit=limit, timeout=60) as client, redis.Redis.from_url(job.url) as raw:
        raw.flushall()
        requests = _requests(client)

        def send(request: str, keys: list[str]) -> None:
            if not all(map(requests[request], keys)):
                raise RuntimeError(f"a request was refused: {request}")

        def measure() -> Sample:
            return {"memory": raw.info("memory")["used_memory"], "keys": raw.dbsize()}

        if kind == "history":
            send("withdrawal", ids)
            return _measure_history(client, raw)
        if kind == "refund":
            send("withdrawal", ids)
            send("refund", ids)
        else:
            send(kind, [str(uuid.uuid4())])  # loads the scripts
        before = measure()
        send(kind, ids)
        return {name: (value - before[name]) / COUNT for name, value in measure().items()}
