"""The requests of demo_app.py for accounts, with PostgreSQL instead of Redis.

    pip install '.[sql]' fastapi uvicorn
    DATABASE_URL=postgresql:///bank uvicorn --app-dir examples bank_app:app &

    curl -X POST localhost:8000/reset     # the accounts of `redislock bank`, and 1, 2 and 3
    curl localhost:8000/balance/1
    curl -g -X POST 'localhost:8000/withdraw?userId={bank}:1&amount=50'
    curl -g 'localhost:8000/balance?userId={bank}:1'

The database must exist. Missing tables are created. /withdraw uses the strategy `atomic`. /withdraw_naive has
no protection: it loses updates. To see this, run locust/service.py with `--withdraw-path /withdraw_naive`,
and then with `--withdraw-path /withdraw`.

This example has no login: everybody can change every account.
"""

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from demo_app import balance_of, deposit, reset, withdraw, withdraw_naive
from fastapi import FastAPI
from fastapi_app import balance, handle_error, health, init

import redislock
from redislock.sql.asyncio import connect


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    """Create the client and the tables when the application starts, and close the client when it stops."""
    async with connect(os.environ["DATABASE_URL"]) as client:
        await client.migrate()
        app.state.client = client
        yield


app = FastAPI(title="redislock bank", lifespan=lifespan)
app.exception_handler(redislock.Error)(handle_error)

# The clients for SQL and for Redis have the same methods, so both applications use the same functions.
for handler in (health, balance):
    app.get(f"/{handler.__name__}")(handler)
app.get("/balance/{user}")(balance_of)
for handler in (init, reset, deposit, withdraw, withdraw_naive):
    app.post(f"/{handler.__name__}")(handler)
