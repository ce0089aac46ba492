"""The application of fastapi_app.py, with more requests for load tests and demonstrations.

    pip install fastapi uvicorn
    redislock serve &                     # or set REDISLOCK_URL=redis://...
    uvicorn --app-dir examples demo_app:app &

    curl -X POST localhost:8000/reset     # the accounts of `redislock bank`
    curl -g -X POST 'localhost:8000/withdraw?userId={bank}:1&amount=50'
    curl -g 'localhost:8000/balance?userId={bank}:1'
    curl -X POST 'localhost:8000/stock?sku=lamp&level=10'
    curl -X POST 'localhost:8000/order?sku=lamp'

locust/service.py puts load on it. /withdraw_naive and orders with the strategy `naive` have no protection:
they lose updates.
"""

import uuid
from typing import Annotated, Literal

from fastapi import HTTPException, Query
from fastapi.responses import JSONResponse
from fastapi_app import Amount, AppClient, Key, Text, User, app, field, to_response

from redislock.demos.bank.run import create_accounts

MAX_LEVEL = 10**15 - 1

Sku = Annotated[str, field(Text, "sku", min_length=1, max_length=200)]
SkuInQuery = Annotated[str, Query(min_length=1, max_length=200)]
Level = Annotated[int, field(int, "level", ge=0, le=MAX_LEVEL)]
Strategy = Literal["lua", "lock", "watch", "naive"]


@app.post("/deposit")
async def deposit(client: AppClient, user: User, amount: Amount, key: Key = None) -> JSONResponse:
    return to_response(await client.deposit(user, amount, idempotency_key=key))


@app.post("/withdraw")
async def withdraw(client: AppClient, user: User, amount: Amount, key: Key = None) -> JSONResponse:
    return to_response(await client.withdraw(user, amount, idempotency_key=key))


@app.post("/withdraw_naive")
async def withdraw_naive(client: AppClient, user: User, amount: Amount) -> JSONResponse:
    return to_response(await client.withdraw_naive(user, amount))


@app.post("/reset")
async def reset(client: AppClient) -> dict[str, int]:
    """Set the accounts of `redislock bank` to their initial balances, and return these."""
    return await create_accounts(client)


@app.post("/stock")
async def set_stock(client: AppClient, sku: Sku, level: Level) -> JSONResponse:
    return to_response(await client.stock(sku).set(level))


@app.get("/stock")
async def stock(client: AppClient, sku: SkuInQuery) -> dict[str, int]:
    level = await client.stock(sku).level()
    if level is None:
        raise HTTPException(404, f"{sku} has no stock")
    return {"level": level}


@app.post("/order")
async def order(
    client: AppClient,
    sku: Sku,
    strategy: Annotated[Strategy, field(Strategy, "strategy", default="lua")],
    key: Key = None,
) -> JSONResponse:
    """Order one unit. The order's id is the Idempotency-Key, else random."""
    return to_response(await client.stock(sku).order(1, key or uuid.uuid4().hex, strategy=strategy))
