"""Calls of redislock.sql that mypy --strict must accept, and some that it must refuse. See api.py."""

from datetime import timedelta
from typing import assert_type
from uuid import UUID

from sqlalchemy import Engine
from sqlalchemy.ext.asyncio import AsyncSession

from redislock import Health, HistoryEntry, Result, sql
from redislock.sql import asyncio as async_sql
from redislock.testing import TemporaryPostgres

URL = "postgresql://shop@localhost/shop"


def options() -> None:
    assert_type(sql.connect(URL, timeout=1, lock_wait=0.5), sql.Client)
    assert_type(async_sql.connect(URL, timeout=timedelta(seconds=1)), async_sql.Client)
    sql.Client(URL, timeout=timedelta(seconds=1), lock_lease=timedelta(seconds=5), max_retries=3, floor=-10)
    sql.Client(URL, timout=3)  # type: ignore[call-arg]
    sql.Client(URL, timeout="3")  # type: ignore[arg-type]
    sql.connect(URL, timout=3)  # type: ignore[call-arg]
    async_sql.Client(URL, timout=3)  # type: ignore[call-arg]
    async_sql.connect(URL, timeout="3")  # type: ignore[arg-type]


def blocking() -> None:
    with sql.connect(URL) as client:
        assert_type(client, sql.Client)
        client.migrate()
        assert_type(client.create("alice", 100), Result)
        assert_type(client.balance(1), int | None)
        assert_type(client.withdraw_for_update("alice", 3, wait=1.0, lease=timedelta(seconds=5)), Result)
        assert_type(client.withdraw_version("alice", 3, max_retries=3), Result)
        assert_type(client.withdraw_atomic("alice", 3, idempotency_key="k"), Result)
        assert_type(client.withdraw_serializable("alice", 3), Result)
        assert_type(client.withdraw_naive("alice", 3), Result)
        assert_type(
            client.withdraw("alice", 3, strategy="atomic", wait=0, timeout=timedelta(seconds=1)), Result
        )
        assert_type(client.withdraw_atomic("alice", 3, floor=-10), Result)
        assert_type(client.transfer("alice", 2, 3, idempotency_key=7, timeout=1), Result)
        assert_type(client.deposit("alice", 3), Result)
        assert_type(client.history("alice", 10), list[HistoryEntry])
        assert_type(client.outcome("alice", "k"), Result | None)
        assert_type(client.health(), Health)
        for strategy in client.strategies:
            client.withdraw("alice", 3, strategy=strategy)
        client.reset({1: 1000, 2: 1000})
        by_name: dict[str, int] = {"alice": 1}
        client.reset(by_name)
        mixed: dict[str | int, int] = {"alice": 1, 2: 1}
        client.reset(mixed)
        client.reset({"alice": "1"})  # type: ignore[arg-type]
        client.withdraw("alice", 1, strategy="lua")  # type: ignore[arg-type]
        client.withdraw_atomic("alice", 3, wait=1)  # type: ignore[call-arg]
        client.withdraw_for_update("alice", 3, lock_wait=1)  # type: ignore[call-arg]
        client.withdraw_naive("alice", 3, idempotency_key="k")  # type: ignore[call-arg]
        client.withdraw_atomic("alice", "3")  # type: ignore[arg-type]


async def awaited() -> None:
    async with async_sql.connect("sqlite:///bank.db") as client:
        await client.migrate()
        assert_type(await client.withdraw_atomic("alice", 3), Result)
        assert_type(await client.withdraw("alice", 3, strategy="version", timeout=1), Result)
        assert_type(await client.transfer("alice", "bob", 3), Result)
        assert_type(await client.balance("alice"), int | None)
        assert_type(await client.history("alice"), list[HistoryEntry])
        await client.withdraw("alice", 1, strategy="lua")  # type: ignore[arg-type]


async def in_transactions(engine: Engine, client: async_sql.Client, session: AsyncSession) -> None:
    blocking = sql.connect(engine)
    with blocking.engine.begin() as connection:
        assert_type(blocking.withdraw_atomic("alice", 3, connection=connection), Result)
        blocking.withdraw_version("alice", 3, connection=connection)  # type: ignore[call-arg]
    assert_type(await client.withdraw_for_update("alice", 3, connection=session), Result)
    blocking.withdraw("alice", 3, connection=session)  # type: ignore[arg-type]
    async_sql.connect(engine)  # type: ignore[arg-type]


def private() -> str:
    with TemporaryPostgres(durable=True, config={"max_connections": 50}) as server:
        return server.url


def uuids(client: sql.Client, balances: dict[UUID, int], name: UUID) -> None:
    client.reset(balances)
    client.withdraw(name, 1, idempotency_key=name)
