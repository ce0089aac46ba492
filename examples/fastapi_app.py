"""A web application that uses redislock.

    pip install fastapi uvicorn
    redislock serve &                     # or set REDISLOCK_URL=redis://...
    uvicorn --app-dir examples fastapi_app:app &

    curl --json '{"userId": "alice", "balance": 100}' localhost:8000/init
    curl --json '{"userId": "alice", "amount": 3}' -H "Idempotency-Key: $(date +%s)" \
         localhost:8000/withdraw_lua
    curl -X POST 'localhost:8000/withdraw_lua?userId=alice&amount=3'

Fields can be in JSON or in the query, and `user` means the same as `userId`. localhost:8000/docs lists all
requests. demo_app.py adds more of them, for load tests.

A withdrawal returns the result of the client as JSON, with a matching HTTP status code. 503 means that
nothing was changed. 504 means that the outcome is unknown: with an Idempotency-Key, send the same request
again; it is applied once. A repeated key proves nothing about the rest of a request: a shop must deliver the
same goods again, never new ones.

This example has no login: everybody can change every account.

The environment variables are those of all clients, such as REDISLOCK_URL and REDISLOCK_PREFIX. KEY_PREFIX and
MAX_RETRIES are short names of REDISLOCK_PREFIX and REDISLOCK_MAX_RETRIES. They win if both are set.
"""

import inspect
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from http import HTTPStatus
from typing import Annotated, Any, Final

from fastapi import Body, Depends, FastAPI, Header, HTTPException, Query, Request
from fastapi.exceptions import RequestValidationError
from fastapi.responses import JSONResponse
from pydantic import Field

import redislock
from redislock.asyncio import Client

MAX_AMOUNT: Final = 10**15 - 1
MAX_BALANCE: Final = 2**53 - 1

# Further options of the client. They take precedence over the URL.
CLIENT_OPTIONS: Final[dict[str, Any]] = {}

# What a response shows of a result.
FIELDS: Final = ("status", "balance", "amount", "attempts", "elapsed", "replayed", "created")

# All other statuses, such as `insufficient`, are refusals: 409.
HTTP_CODES: Final = {
    "ok": 200,
    "missing": 404,
    "conflict": 503,
    "lock_busy": 503,
    "lock_lost": 503,
    "retry_later": 503,
}

# The first match counts: an AuthenticationError is also a ConnectionError.
ERROR_CODES: Final = (
    (redislock.OutcomeUnknownError, 504),
    (redislock.IdempotencyMismatchError, 422),  # see draft-ietf-httpapi-idempotency-key-header
    ((redislock.AuthenticationError, redislock.PermissionDeniedError), 500),
    ((redislock.ConnectionError, redislock.TimeoutError), 503),
)


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    """Create the client when the application starts, and close it when it stops."""
    prefix, retries = (os.environ.get(name, "").strip() or None for name in ("KEY_PREFIX", "MAX_RETRIES"))
    if retries is not None and not retries.isdecimal():
        raise ValueError(f"MAX_RETRIES must be an integer, not {retries!r}")
    async with Client(prefix=prefix, max_retries=retries and int(retries), **CLIENT_OPTIONS) as client:
        app.state.client = client
        yield


async def client_of(request: Request) -> Client:
    """Return the client created by `lifespan`."""
    client: Client = request.app.state.client
    return client


def field(kind: Any, *names: str, default: Any = None, in_json: bool = True, **limits: Any) -> Any:
    """Declare a field with one or more names. It can be in the query or in JSON."""

    async def find(**given: Any) -> Any:  # FastAPI would call a plain function in a thread
        found = next((value for value in given.values() if value is not None), default)
        if found is None:
            error = {"type": "missing", "loc": ("query or body", names[0]), "msg": "Field required"}
            raise RequestValidationError([error])
        return found

    # Strict: in JSON, true and 3.0 are not accepted as amounts.
    sources = {"query": (Query, {}), "json": (Body, {"embed": True, "strict": True if kind is int else None})}
    # FastAPI reads this signature. So it checks the values, and /docs lists the fields.
    find.__signature__ = inspect.Signature(  # type: ignore[attr-defined]
        inspect.Parameter(
            f"{source}_{name}",
            inspect.Parameter.KEYWORD_ONLY,
            default=None,
            annotation=Annotated[kind | None, declare(alias=name, **options, **limits)],
        )
        for source, (declare, options) in sources.items()
        for name in names
        if in_json or source == "query"
    )
    return Depends(find)


AppClient = Annotated[Client, Depends(client_of)]
Text = Annotated[str, Field(coerce_numbers_to_str=True)]
User = Annotated[str, field(Text, "userId", "user", min_length=1, max_length=200)]
UserInQuery = Annotated[str, field(str, "userId", "user", in_json=False, min_length=1)]
Balance = Annotated[int, field(int, "balance", ge=0, le=MAX_BALANCE)]
Amount = Annotated[int, field(int, "amount", ge=1, le=MAX_AMOUNT)]
Key = Annotated[str | None, Header(alias="Idempotency-Key", min_length=1, max_length=200)]

app = FastAPI(title="redislock example", lifespan=lifespan)


@app.exception_handler(redislock.Error)
async def handle_error(_: Request, error: redislock.Error) -> JSONResponse:
    """Convert an exception to an HTTP status code."""
    code = next((code for types, code in ERROR_CODES if isinstance(error, types)), 500)
    return JSONResponse({"detail": str(error)}, code, _headers(code))


@app.get("/health")
async def health(client: AppClient) -> JSONResponse:
    report = await client.health()
    return JSONResponse(report.as_dict(), 200 if report else 503)


@app.post("/init")
async def init(client: AppClient, user: User, balance: Balance) -> JSONResponse:
    return to_response(await client.init(user, balance))


@app.get("/balance")
async def balance(client: AppClient, user: UserInQuery) -> dict[str, int]:
    found = await client.balance(user)
    if found is None:
        raise HTTPException(404, f"{user} has no account")
    return {"balance": found}


@app.post("/withdraw_watch")
async def withdraw_watch(client: AppClient, user: User, amount: Amount, key: Key = None) -> JSONResponse:
    return to_response(await client.withdraw_watch(user, amount, idempotency_key=request_id(user, key)))


@app.post("/withdraw_lua")
async def withdraw_lua(client: AppClient, user: User, amount: Amount, key: Key = None) -> JSONResponse:
    return to_response(await client.withdraw_lua(user, amount, idempotency_key=request_id(user, key)))


@app.post("/withdraw_lock")
async def withdraw_lock(client: AppClient, user: User, amount: Amount, key: Key = None) -> JSONResponse:
    return to_response(await client.withdraw_lock(user, amount, idempotency_key=request_id(user, key)))


def request_id(user: str, key: str | None) -> str | None:
    """Keep a user's Idempotency-Key apart from the ids of other users, and of the application itself."""
    return None if key is None else f"web:{user}:{key}"


def to_response(result: redislock.Result) -> JSONResponse:
    """Return the result as JSON, with the HTTP status code for its status."""
    code = HTTP_CODES.get(result.status, 409)
    return JSONResponse({name: getattr(result, name) for name in FIELDS}, code, _headers(code))


def _headers(code: int) -> dict[str, str]:
    return {"Retry-After": "1"} if code == HTTPStatus.SERVICE_UNAVAILABLE else {}
