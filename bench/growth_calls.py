"""The calls that `growth.py` measures. Each is made when it is yielded; the code between is not measured."""

import contextlib
import dataclasses
import time
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any, Final

import redis
from typer.testing import CliRunner

import redislock
from bench.work import BALANCE
from redislock._commands import app

HOUR: Final = 3600
WAIT: Final = 0.02
type Calls = Iterator[tuple[str, Callable[[], object]]]


@dataclasses.dataclass
class Scene:
    """A server with `size` readers, holders of permits, waiters, and reservations of the account `ann`.

    The stored results of the reservations are the other keys.
    """

    size: int
    pid: int
    client: redislock.Client
    raw: redis.Redis
    held: list[Any]

    def command(self, name: str, *arguments: str) -> tuple[str, Callable[[], None]]:
        def run() -> None:
            words = [*name.split(), *arguments, "--json", "--url", self.client.url]
            result = CliRunner().invoke(app, words, catch_exceptions=False)
            if result.exit_code > 1:
                raise RuntimeError(f"redislock {name} has failed: {result.output}")

        return f"`redislock {name}`", run

    def copy_reservations(self, budget: Any, *, expired: bool = False) -> None:
        """Give a budget the reservations of `ann`. Real calls would take longer than the benchmark."""
        source, target = (self.client.keys(owner)["reservations"] for owner in ("ann", budget))
        self.raw.zunionstore(target, {source: 0 if expired else 1})


def add_waiters(
    raw: redis.Redis, name: str, count: int, *, kind: str = "m", silent_for: float = -HOUR
) -> list[str]:
    """Write waiters as queue.lua does, and return the keys. Real ones would send requests all the time."""
    queue, requests, alive = (f"{{{name}}}:redislock:{end}" for end in ("queue", "waiters", "alive"))
    tickets = {f"waiter-{number}": number + 1 for number in range(count)}
    raw.zadd(queue, tickets)
    raw.hset(requests, mapping=dict.fromkeys(tickets, f"{kind} 0 1 0 0 channel "))
    raw.zadd(alive, {"channel": int(1000 * (time.time() - silent_for))})
    return [queue, requests, alive]


def _method(target: object, name: str, *arguments: Any, **options: Any) -> tuple[str, Callable[[], object]]:
    owner = "" if isinstance(target, redislock.Client) else f"{type(target).__name__}."
    return f"`{owner}{name}`", partial(getattr(target, name), *arguments, **options)


def _be_refused(lock: Any) -> None:
    with contextlib.suppress(redislock.LockError), lock:
        raise RuntimeError("the lock was free")


def _hold(lock: Any) -> Calls:
    held = []
    yield f"`{type(lock).__name__}.acquire`", lambda: held.append(lock.acquire())
    yield _method(held[0], "extend", 30)
    for name in ("locked", "release"):
        yield _method(lock, name)


def readers(scene: Scene, _: str) -> Calls:
    lock = scene.client.rw_lock("readers")
    yield from _hold(lock.read())
    yield "a refusal in `with`", lambda: _be_refused(lock.write(wait=0))
    yield "waiting as a writer", lock.write(wait=WAIT).acquire
    keys = add_waiters(scene.raw, "readers", 1, kind="w")
    yield "`ReadLock.acquire` while a writer waits", lock.read(wait=0).acquire
    scene.raw.delete(*keys)


def permits(scene: Scene, _: str) -> Calls:
    full, free = (scene.client.semaphore("permits", scene.size + more, wait=0) for more in (0, 1))
    yield from _hold(free)
    yield "a refusal in `with`", lambda: _be_refused(full)
    yield "waiting", lambda: full.acquire(wait=WAIT)
    yield "`locks(name)`", lambda: scene.client.locks("permits")


def waiters(scene: Scene, _: str) -> Calls:
    lock = scene.client.lock("queue", wait=0)
    yield _method(scene.client, "try_lock", "queue")
    yield "waiting", lambda: lock.acquire(wait=WAIT)
    yield "waiting for a `multi_lock`", scene.client.multi_lock(["queue", "free"], wait=WAIT).acquire
    yield "a refusal in `with`", lambda: _be_refused(lock)
    yield _method(lock, "locked")
    yield "`locks(name)`", lambda: scene.client.locks("queue")
    yield scene.command("unlock", "queue")


def releases(scene: Scene, key: str) -> Calls:
    mutex, writer = scene.client.lock(key), scene.client.rw_lock(key).write()
    for name, lock, options in (
        ("to the next waiter", mutex, {}),
        ("if the waiters have crashed", mutex, {"silent_for": HOUR}),
        ("to waiting readers", writer, {"kind": "r"}),
    ):
        lock.acquire()
        keys = add_waiters(scene.raw, key, scene.size, **options)
        yield f"`release` {name}", lock.release
        scene.raw.delete(key, *keys)


def accounts(scene: Scene, key: str) -> Calls:
    call = partial(_method, scene.client)
    scene.client.init("bob", BALANCE)
    for name in ("balance", "history", "expires_at", "reservations"):
        yield call(name, "ann")
    for name in ("deposit", "deposit_naive", "withdraw", "withdraw_lock", "withdraw_watch", "withdraw_naive"):
        yield call(name, "ann", 1)
    yield call("change", "ann", lambda _: 1)
    yield call("transfer", "ann", "bob", 1)
    yield call("move", {"ann": -1, "bob": 1})
    yield call("reserve", "ann", 1, key)
    yield call("extend", "ann", key, 60)
    for name in ("confirm", "outcome"):
        yield call(name, "ann", key)
    yield call("refund", "ann", key, idempotency_key="undo")
    scene.client.reserve("ann", 1, f"{key}-cancel")
    yield call("cancel", "ann", f"{key}-cancel")
    scene.copy_reservations("bob")
    yield call("expire", "bob", datetime.now(UTC) + timedelta(days=1))
    yield call("init", "bob", BALANCE)
    scene.copy_reservations("bob")
    yield call("delete", "bob")


def stocks(scene: Scene, key: str) -> Calls:
    stock = scene.client.stock("tee")
    scene.copy_reservations(stock)
    yield _method(stock, "level")
    for name in ("add", "order", "reserve"):
        yield _method(stock, name, 1, f"{key}-{name}")
    yield scene.command("stock level", "tee")
    yield _method(stock, "set", BALANCE)


def commands(scene: Scene, key: str) -> Calls:
    yield scene.command("balance", "ann")
    yield scene.command("history", "ann")
    yield scene.command("deposit", "ann", "1")
    yield scene.command("withdraw", "ann", "1", "--idempotency-key", f"{key}-command")
    yield scene.command("outcome", "ann", f"{key}-command")
    yield scene.command("refund", "ann", f"{key}-command", "--idempotency-key", "undo")


def expired_reservations(scene: Scene, _: str) -> Calls:
    scene.client.init("eve", 0)
    scene.copy_reservations("eve", expired=True)
    yield "a withdrawal that needs all their money", lambda: scene.client.withdraw("eve", scene.size)


def other_keys(scene: Scene, key: str) -> Calls:
    client = scene.client
    for limit in (client.quota("quota", 100), client.rate_limit("rate", 100, 1)):
        for name in ("acquire", "peek", "reset"):
            yield _method(limit, name)
    entity, once = client.entity("entity"), client.once("once", ttl=HOUR)
    for step in (["create", 1], ["get"], ["put", 2], ["update", str], ["delete"]):
        yield _method(entity, *step)
    for step in (["run", int], ["peek"], ["forget"]):
        yield _method(once, *step)
    yield from _hold(client.lock("free"))
    yield _method(client, "health")
    yield scene.command("health")
    yield scene.command("init", "eve", "1", "--force")
    yield "`accounts`", lambda: list(client.accounts())
    client.stock(key).set(1)
    yield _method(client.stock(key), "delete")
    yield scene.command("locks", "--prefix", "unused")


def many_budgets(scene: Scene, key: str) -> Calls:
    amounts = {f"part-{number}": 1 for number in range(100)}
    for name in amounts:
        scene.client.init(name, 1)
    yield "`reserve` with 100 budgets", lambda: scene.client.reserve(amounts, key)
    scene.raw.delete(*scene.raw.keys("*part-*"))


GROUPS: Final = {
    "readers": readers,
    "holders of permits": permits,
    "waiters": waiters,
    "waiters (release)": releases,
    "reservations": accounts,
    "reservations (commands)": commands,
    "reservations (stock)": stocks,
    "expired reservations": expired_reservations,
    "other keys": other_keys,
    "other keys (large request)": many_budgets,
}
