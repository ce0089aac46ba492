"""What a cart costs the client and the server: `reserve` and `confirm` of two stocks, a quota and an account.

    python -m bench.carts    measure for 50 seconds; write carts.json, and the figures in the docs

Each task is a customer with an account and a daily quota. All customers buy the same two items. The clients
take turns, because a machine's speed can change.
"""

import contextlib
import datetime as dt
import itertools
import json
import math
import os
import re
import statistics
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any, Final

import redis

import redislock.asyncio
from bench import loops, machine, redis_py, report
from bench.figures import FIGURES, ROUNDS, SECONDS, show, two_digits
from bench.job import Job, Sample
from bench.work import AMOUNT, BALANCE, HISTORY, ConsistencyError, keys_of, user_name
from redislock.testing import TemporaryServer

type MakeCall = Callable[[int], Callable[[], Awaitable[Any]]]

RESULT: Final = Path(__file__).with_suffix(".json")
DOCS: Final = Path(__file__).parents[1] / "docs"
TASKS: Final = 32
WARMUP: Final = 0.1
ITEMS: Final = ("tee", "cap")
PEERS: Final = ("redis", "hiredis")
SHOWN: Final = ("cpu", "server_cpu", "memory")

# What somebody would write by hand. KEYS: the state of this order, the open orders, the quota's usage, and
# three balances. ARGV: the order's id, the quota's limit, and an amount for the quota and each balance.
RESERVE: Final = """
if redis.call('EXISTS', KEYS[1]) == 1 then return 'replayed' end
if (redis.call('GET', KEYS[3]) or 0) + ARGV[3] > tonumber(ARGV[2]) then return 'insufficient' end
for i = 4, 6 do
  if tonumber(redis.call('GET', KEYS[i])) < tonumber(ARGV[i]) then return 'insufficient' end
end
redis.call('INCRBY', KEYS[3], ARGV[3])
redis.call('EXPIRE', KEYS[3], 86400)
for i = 4, 6 do redis.call('DECRBY', KEYS[i], ARGV[i]) end
redis.call('ZADD', KEYS[2], redis.call('TIME')[1] + 60, ARGV[1])
redis.call('SET', KEYS[1], table.concat(ARGV, ' ', 3), 'EX', 86400)
return 'ok'
"""
# KEYS: the state of this order, the open orders, three balances, and their histories. ARGV: the order's id,
# and an amount for each balance.
CONFIRM: Final = f"""
if redis.call('ZREM', KEYS[2], ARGV[1]) == 0 then return 'missing' end
local now = redis.call('TIME')
for i = 3, 5 do
  local amount, balance = ARGV[i - 1], redis.call('GET', KEYS[i])
  local entry = string.format('-%s %s %s%03d confirm %s', amount, balance, now[1], now[2] / 1000, ARGV[1])
  redis.call('LPUSH', KEYS[i + 3], entry)
  redis.call('LTRIM', KEYS[i + 3], 0, {HISTORY - 1})
end
redis.call('SET', KEYS[1], 'confirmed', 'EX', 86400)
return 'ok'
"""

_orders: Final = (f"{number:036}" for number in itertools.count())  # as long as UUIDs


@contextlib.asynccontextmanager
async def _with_redislock(job: Job) -> AsyncIterator[MakeCall]:
    """The stocks and the quota are created for each cart, as in a web application."""
    async with redislock.asyncio.Client(job.url, timeout=60) as client:

        async def buy(user: str) -> bool:
            tees, caps = map(client.stock, ITEMS)
            cart = {tees: 1, caps: 1, client.quota(user, BALANCE, per="day"): 2, user: AMOUNT}
            reservation = await client.reserve(cart, next(_orders))
            return bool(await reservation.confirm())

        yield lambda index: lambda: buy(user_name(index))


@contextlib.asynccontextmanager
async def _with_short_scripts(job: Job) -> AsyncIterator[MakeCall]:
    """The scripts use redislock's keys for balances and histories, so the same check applies."""
    with redislock.Client(job.url) as client:
        stocks = [client.keys(client.stock(item)) for item in ITEMS]
    async with redis_py.connect_async(job) as server:
        reserve, confirm = await server.script_load(RESERVE), await server.script_load(CONFIRM)
        send: Any = (redis_py.Batcher(server) if job.options["batching"] else server).execute_command

        def make_call(index: int) -> Callable[[], Awaitable[bool]]:
            account = keys_of(user_name(index))
            balances = [*(stock["balance"] for stock in stocks), account.balance]
            histories = [*(stock["history"] for stock in stocks), account.history]

            async def buy() -> bool:
                order, usage = next(_orders), f"usage:{index}:{dt.datetime.now(dt.UTC).date()}"
                keys, amounts = [f"order:{order}", "open"], [1, 1, AMOUNT]
                await send("EVALSHA", reserve, 6, *keys, usage, *balances, order, BALANCE, 2, *amounts)
                reply: bytes = await send(
                    "EVALSHA", confirm, 8, *keys, *balances, *histories, order, *amounts
                )
                return reply == b"ok"

            return buy

        yield make_call


CLIENTS: Final = {
    "redislock": (_with_redislock, {}),
    "short scripts, redis-py": (_with_short_scripts, {"batching": False}),
    "short scripts, redis-py with batching": (_with_short_scripts, {"batching": True}),
}


def _measure_round(server: TemporaryServer, name: str, seconds: float) -> Sample:
    """Let one client sell on an empty server, and check the balances."""
    connect, options = CLIENTS[name]
    job = Job("", "", server.url, [server.pid], None, WARMUP, seconds, TASKS, TASKS, False, options)
    with redislock.Client(server.url, timeout=60) as client, redis.Redis.from_url(server.url) as raw:
        raw.flushall()
        budgets: list[Any] = [*map(client.stock, ITEMS), *map(user_name, range(TASKS))]
        for budget in budgets:
            client.init(budget, BALANCE)
        sample = loops.run_asyncio(connect, bool, job)
        spent = sum(BALANCE - (client.balance(budget) or 0) for budget in budgets)
        if sample["gave_up"] or spent != sample["ok"] * (len(ITEMS) + AMOUNT):
            raise ConsistencyError(f"{sample['ok']} carts were sold, but the balances dropped by {spent}")
        raw.delete(*(client.keys(budget)["history"] for budget in budgets))  # they do not grow with the carts
        full = raw.info("memory")["used_memory"]
        raw.flushall()
        return {**sample, "memory": (full - raw.info("memory")["used_memory"]) / sample["ok"]}


def measure(rounds: int, seconds: float, server_core: int | None = None) -> dict[str, Any]:
    """Return the conditions, and for each client and figure one value for each round."""
    clients: dict[str, dict[str, list[float]]] = {name: {figure: [] for figure in SHOWN} for name in CLIENTS}
    with TemporaryServer(port=0) as server:
        machine.pin_server(server.pid, server_core)
        for _ in range(rounds):
            for name, figures in clients.items():
                sample = _measure_round(server, name, seconds)
                for figure, values in figures.items():
                    values.append(round(sample[figure], 1))
        return {
            "server": server.name.partition(" (")[0],
            "rounds": rounds,
            "seconds": seconds,
            "clients": clients,
        }


def texts_of(result: dict[str, Any]) -> dict[Path, str]:
    """Return what each page says about this result."""
    medians = {
        name: {figure: statistics.median(values) for figure, values in figures.items()}
        for name, figures in result["clients"].items()
    }
    rows = [["one cart", *(FIGURES[figure].title for figure in SHOWN)], ["---", *["---:"] * len(SHOWN)]]
    rows += ([name, *(show(figure, found[figure]) for figure in SHOWN)] for name, found in medians.items())
    table = "\n".join(f"| {' | '.join(row)} |" for row in rows)
    conditions = (
        f"Commit {result['commit']}: {result['server']} over TCP; {result['machine']}. "
        f"Medians of {result['rounds']} rounds of {result['seconds']:g} s."
    )
    ours = medians["redislock"]
    return {
        DOCS / "reference" / "benchmarks.md": f"\n{table}\n\n{conditions}\n",
        DOCS / "how-to" / "shop.md": f"{two_digits(1e6 / ours['server_cpu'])} carts a second",
        DOCS / "production.md": f"{math.ceil(ours['memory'] / 100) * 100:,} bytes",
    }


def render(page: str, text: str) -> str:
    """Return the page with this text between its two comments."""
    return re.sub(r"(?s)(?<=<!-- carts -->).*(?=<!-- carts end -->)", lambda _: text, page)


def main() -> None:
    result = {
        "commit": report.current_commit(),
        "machine": f"{machine.describe()}, {machine.versions(PEERS)}",
    }
    server_core, client_core = machine.choose_cores()
    if client_core is not None:
        os.sched_setaffinity(0, {client_core})
    result |= measure(ROUNDS, SECONDS, server_core)
    RESULT.write_text(f"{json.dumps(result, indent=1)}\n", encoding="utf-8")
    for path, text in texts_of(result).items():
        path.write_text(render(path.read_text(encoding="utf-8"), text), encoding="utf-8")
        print(text)


if __name__ == "__main__":
    main()
