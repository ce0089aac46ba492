"""The application of fastapi_app.py, with more requests for load tests and demonstrations.

    pip install fastapi uvicorn
    redislock serve &                     # or set REDISLOCK_URL=redis://...
    uvicorn --app-dir examples demo_app:app &

    curl -X POST localhost:8000/reset     # the accounts of `redislock bank`, and 1, 2 and 3
    curl localhost:8000/balance/1
    curl -g -X POST 'localhost:8000/withdraw?userId={bank}:1&amount=50'
    curl -g 'localhost:8000/balance?userId={bank}:1'
    curl -X POST 'localhost:8000/stock?sku=lamp&level=10'
    curl -X POST 'localhost:8000/order?sku=lamp'

locust/service.py puts load on it. /withdraw_naive and orders with the strategy `naive` have no protection:
they lose updates. No request writes to the change stream of the URL, so keep real accounts elsewhere.

This example has no login: everybody can change every account.
"""

import uuid
from typing import Annotated, Literal

from fastapi import HTTPException, Path, Query
from fastapi.responses import JSONResponse
from fastapi_app import (
    CLIENT_OPTIONS,
    Amount,
    AppClient,
    Key,
    Text,
    User,
    app,
    balance,
    field,
    request_id,
    to_response,
    withdraw_lock,
    withdraw_lua,
)

# Even if the URL has a change stream: a load test could fill it, which would stop real payments.
CLIENT_OPTIONS["change_stream"] = False

MAX_LEVEL = 10**15 - 1
INITIAL_BALANCES = dict.fromkeys(("{bank}:1", "{bank}:2", "{bank}:3", "1", "2", "3"), 1000)

Sku = Annotated[str, field(Text, "sku", min_length=1, max_length=200)]
SkuInQuery = Annotated[str, Query(min_length=1, max_length=200)]
Level = Annotated[int, field(int, "level", ge=0, le=MAX_LEVEL)]
Strategy = Literal["lua", "lock", "watch", "naive"]


@app.post("/deposit")
async def deposit(client: AppClient, user: User, amount: Amount, key: Key = None) -> JSONResponse:
    return to_response(await client.deposit(user, amount, idempotency_key=request_id(user, key)))


@app.post("/withdraw")
async def withdraw(client: AppClient, user: User, amount: Amount, key: Key = None) -> JSONResponse:
    return to_response(await client.withdraw(user, amount, idempotency_key=request_id(user, key)))


@app.post("/withdraw_naive")
async def withdraw_naive(client: AppClient, user: User, amount: Amount) -> JSONResponse:
    return to_response(await client.withdraw_naive(user, amount))


# Other names, which existing load scripts use. Despite its name, the first route takes no lock.
app.post("/withdraw_lock_lua")(withdraw_lua)
app.post("/withdraw_medallion_distributed_lock")(withdraw_lock)


@app.get("/balance/{user}")
async def balance_of(client: AppClient, user: Annotated[str, Path(max_length=200)]) -> dict[str, int]:
    return await balance(client, user)


@app.post("/reset")
async def reset(client: AppClient) -> dict[str, int]:
    """Set the accounts of `redislock bank` and the accounts 1, 2 and 3. Return their balances."""
    for user, amount in INITIAL_BALANCES.items():
        await client.init(user, amount)
    return INITIAL_BALANCES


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
    user: Annotated[str, field(Text, "userId", "user", default="guest", min_length=1, max_length=200)],
    strategy: Annotated[Strategy, field(Strategy, "strategy", default="lua")],
    key: Key = None,
) -> JSONResponse:
    """Order one unit. Without an Idempotency-Key, the order's id is random."""
    order_id = request_id(user, key) or uuid.uuid4().hex
    return to_response(await client.stock(sku).order(1, order_id, strategy=strategy))
