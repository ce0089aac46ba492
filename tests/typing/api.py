"""Calls of the public API that mypy --strict must accept, and some that it must refuse. This code never runs.

Lines that mypy must refuse end with a `type: ignore` comment that names the error. If mypy accepts such a
line, it reports the comment as unused.
"""

import json
import pickle
from datetime import datetime, timedelta
from typing import Any, assert_type
from uuid import uuid4

import redislock
import redislock.asyncio
from redislock import Client, Health, HistoryEntry, Reservation, Result, Status, Stock
from redislock.testing import AsyncStrategyCheck, StrategyCheck, StrategyReport, check_strategy


def results(client: Client) -> dict[str, Any]:
    result = client.withdraw_lua("alice", 3)
    assert_type(result, Result)
    assert_type(result.status, Status)
    assert_type(result.balance, int | None)
    assert_type(result.attempts, int)
    assert_type(result.elapsed, float)
    assert_type(result.replayed, bool)
    if result and result.balance is not None:
        left: int = result.balance + 1
        return {f"{result.status:>10}": left}
    if result.status == "ok":
        return {result.status.upper(): hash(result)}
    result.balance + 1  # type: ignore[operator]
    result.balance = 5  # type: ignore[misc]
    result.status = Status.ok  # type: ignore[misc]
    _, _ = result  # type: ignore[misc]
    return result.as_dict()


def states_and_reservations(client: Client) -> bool:
    found = client.reservations("alice")
    assert_type(found.balance, int | None)
    assert_type(found.reserved, int)
    assert_type(found.open, tuple[redislock.OpenReservation, ...])
    found.balance = 5  # type: ignore[misc]
    reservation = client.reserve("alice", 3, "id")
    assert_type(reservation.status, Status)
    try:
        assert_type(reservation.confirm().raise_for_status(), Result)
    except redislock.StatusError as error:
        assert_type(error.result, Result)
        return error.result.state == "cancelled"
    return reservation.result.state == "canceled"  # type: ignore[comparison-overlap]


def threads() -> None:
    with Client("redis://localhost", prefix="shop", timeout=1.5, max_retries=3, lock_wait=0, db=1) as client:
        assert_type(client, Client)
        assert_type(client.create("alice", 100), Result)
        assert_type(client.balance(7), int | None)
        assert_type(client.deposit("alice", 5, idempotency_key="k", timeout=2), Result)
        assert_type(client.withdraw("alice", 5, strategy="watch", max_retries=1, wait=1.0), Result)
        assert_type(client.withdraw_lock("alice", 5, wait=1, lease=2.5), Result)
        assert_type(client.withdraw_watch("alice", 5, idempotency_key=None, max_retries=0), Result)
        assert_type(client.withdraw_naive("alice", 5), Result)
        assert_type(client.deposit_naive("alice", 5), Result)
        assert_type(client.history("alice", 10), list[HistoryEntry])
        assert_type(client.outcome("alice", "k"), Result | None)
        assert_type(client.delete("alice"), Result)
        assert_type(client.health(), Health)
        assert_type(client.keys("alice"), dict[str, str])
        assert_type(client.url, str)
    Client.from_url("unix:///run/redis.sock", db=1)
    Client(balance_key="acct:{user}:bal", waiter="thread").close()

    client.withdraw_lua("alice", 1.5)  # type: ignore[arg-type]
    client.withdraw_lua("alice", "5")  # type: ignore[arg-type]
    client.withdraw_lua(b"alice", 5)  # type: ignore[arg-type]
    client.withdraw_lua("alice")  # type: ignore[call-arg]
    client.withdraw_lua("alice", 5, "k")  # type: ignore[call-arg]
    client.withdraw_lua("alice", 5, wait=1)  # type: ignore[call-arg]
    client.withdraw("alice", 5, strategy="lau")  # type: ignore[arg-type]
    client.balance("alice", timeout="3")  # type: ignore[arg-type]
    client.withdraw_naive("alice", 5, idempotency_key="k")  # type: ignore[call-arg]
    client.init("alice", None)  # type: ignore[arg-type]
    client.outcome("alice")  # type: ignore[call-arg]
    client.borrow("alice", 5)  # type: ignore[attr-defined]


def options(seconds: timedelta) -> None:
    Client(timeout=seconds, lock_lease=timedelta(seconds=5), ssl_cert_reqs="none", password=None)
    Client(address_map={"10.0.0.1:6379": "localhost:7001"}, sentinel_ssl_cert_reqs="none")
    redislock.asyncio.Client("redis://localhost", prefix="shop", connect_timeout=1)
    Client(timout=3)  # type: ignore[call-arg]
    Client(timeout="3")  # type: ignore[arg-type]
    Client(waiter="fork")  # type: ignore[arg-type]
    Client.from_url("redis://localhost", timout=3)  # type: ignore[call-arg]
    redislock.asyncio.Client(timout=3)  # type: ignore[call-arg]
    redislock.asyncio.Client(timeout="3")  # type: ignore[arg-type]
    redislock.asyncio.Client(waiter="thread")  # type: ignore[call-arg]


def constructed() -> tuple[Result, Result]:
    Result()  # type: ignore[call-arg]
    Result("ok", "5")  # type: ignore[arg-type]
    return Result("conflict", balance=5), Result("ok", 3, amount=2, state="confirmed")


def entries(client: Client) -> list[tuple[int, int, str | None]]:
    rows = []
    for each in client.history("alice"):
        assert_type(each.time, datetime)
        assert_type(each.action, str)
        assert_type(each.idempotency_key, str | None)
        rows.append((each.amount, each.balance, each.idempotency_key))
    return rows


def reports(client: Client) -> list[str]:
    report = client.health()
    assert_type(report.reachable, bool)
    assert_type(report.latency, float)
    assert_type(report.details, dict[str, str])
    return report.warnings


async def tasks() -> None:
    async with redislock.asyncio.Client("redis://localhost") as client:
        assert_type(client, redislock.asyncio.Client)
        assert_type(await client.withdraw_watch("alice", 5, max_retries=1), Result)
        assert_type(await client.balance("alice"), int | None)
        assert_type(await client.history("alice"), list[HistoryEntry])
        assert_type(await client.outcome("alice", "k"), Result | None)
        assert_type(await client.health(), Health)
        client.balance("alice").bit_length()  # type: ignore[attr-defined]
        await client.withdraw_lua("alice", 1.5)  # type: ignore[arg-type]
    await client.aclose()


def stock(client: Client) -> None:
    shirts = client.stock("tee")
    assert_type(shirts, Stock)
    assert_type(shirts.create(10), Result)
    assert_type(shirts.level(), int | None)
    reservation = shirts.reserve(1, "o1", hold=1.5, user=7, limit=2, timeout=1)
    assert_type(reservation, Reservation)
    assert_type(reservation.confirm(), Result)
    with client.reserve({shirts: 1, shirts.limit("bob", 3): 1, "bob": 40}, "o2", memo="gift") as entered:
        assert_type(entered, Reservation)
    assert_type(shirts.order(1, 5, strategy="watch", wait=1), Result)
    assert_type(client.extend(shirts, "o1", timedelta(minutes=1)), Result)
    assert_type(client.refund(shirts, "o2", {shirts: 1, "bob": 40}, idempotency_key=1), Result)
    assert_type(shirts.add(5, "d1"), Result)
    assert_type(client.outcome(shirts, "o1"), Result | None)
    assert_type(client.history(shirts), list[HistoryEntry])
    shirts.order("1", "o1")  # type: ignore[arg-type]
    shirts.order(1, "o1", strategy="lau")  # type: ignore[arg-type]
    client.reserve((shirts, "bob"), 1, "o3")  # type: ignore[arg-type]
    client.refund(shirts, "o1")  # type: ignore[call-arg]
    client.refund(shirts, "o1", 1.5, idempotency_key="undo")  # type: ignore[arg-type]


def expiry(client: Client, at: datetime) -> None:
    assert_type(client.expire("alice", at), Result)
    assert_type(client.expires_at("alice"), datetime | None)
    client.expire("alice", 60)  # type: ignore[arg-type]


async def awaited_stock(client: redislock.asyncio.Client) -> None:
    shirts = client.stock("tee")
    assert_type(shirts, redislock.asyncio.Stock)
    assert_type(await client.cancel(shirts, "o1", timeout=1), Result)
    assert_type(await shirts.reserve(1, "o1"), redislock.asyncio.Reservation)
    assert_type(await client.reserve({shirts: 1}, request_id="o3"), redislock.asyncio.Reservation)
    async with shirts.reserve(1, "o2") as reservation:
        assert_type(await reservation.confirm(), Result)


def functions() -> None:
    assert_type(redislock.withdraw_lua("alice", 3, idempotency_key="k"), Result)
    assert_type(redislock.balance("alice"), int | None)
    assert_type(redislock.history("alice", limit=3), list[HistoryEntry])
    assert_type(redislock.default_client().outcome("alice", "k"), Result | None)
    assert_type(redislock.default_client(), Client)
    assert_type(redislock.__version__, str)
    redislock.withdraw_lua("alice", 1.5)  # type: ignore[arg-type]


def errors(client: Client) -> str:
    try:
        client.withdraw_lua("alice", 3)
    except redislock.OutcomeUnknownError as error:
        assert_type(error, redislock.OutcomeUnknownError)
        return str(error)
    except (redislock.ConnectionError, redislock.TimeoutError) as error:
        if isinstance(error, OSError):
            return "an OSError as well"
    except redislock.Error as error:
        return type(error).__name__
    return Status("ok")


def strategies(client: Client, fixture: StrategyCheck) -> int:
    assert_type(
        check_strategy(client.withdraw_lua, bank=client, users=4, duration=1, timeout=5), StrategyReport
    )
    report = fixture(client.withdraw_watch, users=64, amount=5)
    assert_type(report.consistency.passed, bool)
    assert_type(report.latency.p99, float)
    assert_type(report.throughput, float)
    check_strategy(client.withdraw_lua)  # type: ignore[call-arg]
    check_strategy(client.withdraw_lua, bank=3)  # type: ignore[arg-type]
    return report.lost


async def strategies_in_a_loop(client: redislock.asyncio.Client, fixture: AsyncStrategyCheck) -> None:
    assert_type(await fixture(client.withdraw_lua, users=64), StrategyReport)


def entities(client: Client) -> None:
    entity = client.entity("user:1", codec="bytes", ttl=60)
    assert_type(entity, redislock.Entity[bytes])
    value, etag = entity.get()
    assert_type(value, bytes | None)
    assert_type(etag, str | None)
    assert_type(entity.put(b"x", if_match=etag), str)
    assert_type(entity.put(b"x", if_match=redislock.ANYTHING), str)
    assert_type(entity.create(b"x"), str)
    assert_type(entity.delete(if_match=None, timeout=1), bool)
    assert_type(entity.update(lambda old: old or b"", retries=3), redislock.Versioned[bytes])
    entity.put("x")  # type: ignore[arg-type]
    entity.put(b"x", if_match=b"x")  # type: ignore[arg-type]
    client.entity("k", codec="pickle")  # type: ignore[call-overload]

    visits: redislock.Entity[int] = client.entity("visits", ttl=timedelta(hours=1))
    assert_type(visits.update(lambda old: (old or 0) + 1).value, int)
    visits.put("1")  # type: ignore[arg-type]


def rates(client: Client) -> str:
    limit = client.rate_limit(b"login", 5, 60, burst=0, wait=5)
    result = limit.acquire(2, wait=None)
    assert_type(result, redislock.RateLimitResult)
    assert_type(result.retry_after, float)
    assert_type(limit.wait(5, cost=2).allowed, bool)
    assert_type(limit.peek().remaining, int)
    limit.reset()

    @limit
    def send(text: str, *, loud: bool = False) -> str:
        return text.upper() if loud else text

    with limit as entered:
        assert_type(entered, redislock.RateLimit)
    send(5)  # type: ignore[arg-type]
    client.rate_limit("login", "5", 60)  # type: ignore[arg-type]
    return send("a", loud=True)


def budgets(client: Client) -> None:
    monthly = client.quota("calls", 100)
    own = ("free", "paid")
    reservation = client.reserve({monthly: 5, "team": 5, own: 5}, "r", hold=60)
    assert_type(reservation, redislock.Reservation)
    assert_type(reservation.confirm(3), Result)
    assert_type(client.reserve(own, 5, "s").confirm({own: 3}), Result)
    assert_type(client.confirm(monthly, "r", {"team": 3}).balances[monthly], int)
    assert_type(client.move({monthly: -1, "team": -1, 7: 2}, exchange=True), Result)
    assert_type(client.reserve({monthly: 5}, request_id="r"), redislock.Reservation)
    client.reserve({monthly: 5}, amount=5)  # type: ignore[call-overload]
    client.reserve("team", request_id="t")  # type: ignore[call-overload]
    client.reserve(5.0, 5, "t")  # type: ignore[call-overload]
    client.reserve({monthly: 5}, 5, "u")  # type: ignore[call-overload]


def quotas(client: Client) -> float:
    quota = client.quota("tokens:acme", 1_000_000, per="month", tz="Europe/Berlin")
    assert_type(quota, redislock.Quota)
    call = quota.acquire(5_000)
    assert_type(call, redislock.QuotaResult)
    assert_type(call.reset_at, datetime | None)
    assert_type(quota.peek().remaining, int)
    assert_type(call.used, int)
    quota.reset()
    quota.acquire(1.5)  # type: ignore[arg-type]
    client.quota("tokens:acme", 5, per="second")  # type: ignore[arg-type]
    return call.retry_after


async def coordination_in_a_loop(client: redislock.asyncio.Client) -> None:
    entity = client.entity("user:1")
    assert_type(await entity.put([1]), str)

    async def longer(value: list[int] | None) -> list[int]:
        return [*(value or []), 1]

    numbers: redislock.asyncio.Entity[list[int]] = entity
    assert_type(await numbers.update(longer), redislock.Versioned[list[int]])
    limit = client.rate_limit("login", 5, 60)
    assert_type(await limit.acquire(), redislock.RateLimitResult)
    assert_type(await client.quota("logins", 5, "day").acquire(), redislock.QuotaResult)

    @limit
    async def send(text: str) -> int:
        return len(text)

    assert_type(await send("a"), int)
    async with limit:
        pass


class NumberCodec:
    def dumps(self, value: int) -> str:
        return str(value)

    def loads(self, stored: bytes) -> int:
        return int(stored)


def once(client: Client, order: int) -> int:
    assert_type(client.once("k", ttl=None, lease=10, wait=5).run(len, "abc"), redislock.OnceResult[int])
    client.once("k", ttl=None).run(len, 5)  # type: ignore[arg-type]
    assert_type(client.once("k", ttl=60).forget(), bool)
    assert_type(client.once(b"k", ttl=60, codec=NumberCodec()).peek(), redislock.OnceResult[int] | None)
    client.once("k", ttl=60, codec=json)
    client.once("k", ttl=60, codec=pickle)
    client.once("k", ttl=60, codec="bytes")  # type: ignore[call-overload]

    @client.once("charge:{order}", ttl=86400)
    def charge(order: int, *, amount: float = 1.5) -> int:
        return round(order * amount)

    with client.once("migrate", ttl=None) as turn:
        assert_type(turn, redislock.OnceTurn[Any])
        assert_type(turn.mine, bool)
        assert_type(turn.fence, int | None)
        turn.result = 5
    client.once("k")  # type: ignore[call-overload]
    charge("5")  # type: ignore[arg-type]
    return charge(order, amount=2)


async def once_in_a_loop(client: redislock.asyncio.Client) -> None:
    @client.once("charge:{order}", ttl=86400)
    async def charge(order: int) -> int:
        return order

    assert_type(await charge(5), int)
    assert_type(await client.once("k", ttl=60).run(charge, 5), redislock.OnceResult[int])
    async with client.once("migrate", ttl=None) as turn:
        turn.result = None


def uuids(client: redislock.Client) -> None:
    name, other = uuid4(), uuid4()
    assert_type(client.withdraw(name, 1, idempotency_key=other), redislock.Result)
    assert_type(client.transfer(name, other, 1), redislock.Result)
    assert_type(client.move({(name, other): -1}), redislock.Result)
    assert_type(client.confirm(name, other), redislock.Result)
    assert_type(client.stock(name).order(1, other, user=name), redislock.Result)
    client.quota(name, 1, per=None)
    client.lock(name)
    client.entity(name)
    client.rate_limit(name, 1, 60)
