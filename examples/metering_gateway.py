"""A gateway to an AI model. It charges for each token that it sends, even if the client disconnects.

    pip install 'fastapi>=0.118' uvicorn
    redislock serve &                     # or set REDISLOCK_URL=redis://...
    redislock init key-1 1000 --if-missing  # the API key key-1 has 1,000 credits
    uvicorn --app-dir examples metering_gateway:app

    curl -N --json '{"prompt": "Why is the sky blue?"}' -H "Idempotency-Key: $(date +%s)" \
         localhost:8000/ask/key-1

Three budgets limit each request: the credits of the API key, and the quotas of its team and organisation. The
price is known only when the answer ends. Until then, the gateway reserves the highest possible price in all
three, so concurrent requests cannot spend more than is left. docs/how-to/metering.md explains this, and
also which names you need on a cluster.

A repeated Idempotency-Key gets 409, because answers are not stored, and the prompt may be a new one.

This example has no login: everybody who knows the name of an account can spend its credits.
"""

import asyncio
import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Annotated, Any
from weakref import WeakSet

from fastapi import Body, Depends, FastAPI, Header, Request
from fastapi.responses import JSONResponse, StreamingResponse

from redislock import Error, ReservationError
from redislock.asyncio import Client, Quota, Reservation

MAX_TOKENS = 50  # in one answer; a token costs one credit
MAX_SECONDS = 600  # for one answer
HOLD = MAX_SECONDS + 180  # leaves time to confirm; after a crash, the reserved credits return after this time

Key = Annotated[str, Header(alias="Idempotency-Key", min_length=1, max_length=200)]
Prompt = Annotated[str, Body(embed=True)]

log = logging.getLogger(__name__)
requests: WeakSet[Any] = WeakSet()  # the tasks that may still have to charge


@dataclass
class Answer:
    sent: int = 0  # tokens


async def model(prompt: str) -> AsyncIterator[str]:
    """Repeat the prompt, in place of a real model."""
    for word in prompt.split()[:MAX_TOKENS]:
        await asyncio.sleep(0.02)
        yield f"{word} "


def find_budgets(client: Client, api_key: str) -> list[str | Quota]:
    """Return what limits the requests of an API key. A real gateway looks up its team and organisation."""
    team = client.quota("team:ml", 100_000, per="day")
    organisation = client.quota("organisation:acme", 1_000_000, per="month")
    return [api_key, team, organisation]


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    async with Client() as app.state.client:
        yield
        # uvicorn does not wait for the requests that it cancels at shutdown. They still need the client.
        await asyncio.gather(*requests, return_exceptions=True)


app = FastAPI(title="Metering gateway", lifespan=lifespan)


@app.exception_handler(ReservationError)
async def refuse(_: Request, error: ReservationError) -> JSONResponse:
    result = error.result
    if result.replayed:  # "reserved": the first request is still running; otherwise it was charged
        return JSONResponse({"detail": f"this Idempotency-Key was used before: {result.state}"}, 409)
    if result.status == "insufficient":
        limit = result.refused_by.name if isinstance(result.refused_by, Quota) else "key"
        detail = {"limit": limit, "balance": result.balances[result.refused_by], "needed": MAX_TOKENS}
        return JSONResponse({"detail": detail}, 402)
    return JSONResponse({"detail": result.status}, 404 if result.status == "missing" else 503)


async def meter(api_key: str, key: Key) -> AsyncIterator[Answer]:
    """Reserve the highest price. FastAPI continues after `yield` when the response has ended in any way."""
    requests.add(asyncio.current_task())
    client, answer = app.state.client, Answer()
    amounts = dict.fromkeys(find_budgets(client, api_key), MAX_TOKENS)
    async with client.reserve(amounts, f"ask:{api_key}:{key}", hold=HOLD) as reservation:
        try:
            async with asyncio.timeout(MAX_SECONDS):
                yield answer
        finally:
            await charge(reservation, answer.sent)


async def charge(reservation: Reservation, tokens: int) -> None:
    try:
        if not tokens:
            await reservation.cancel()  # the customer can use the id again
        elif not (result := await reservation.confirm(tokens, timeout=60)):  # retries for a minute
            log.error("%d tokens are not fully charged: %r: %r", tokens, reservation, result)
    except Error:
        log.exception("%d tokens may not be charged: %r", tokens, reservation)


@app.post("/ask/{api_key}")
async def ask(prompt: Prompt, answer: Annotated[Answer, Depends(meter)]) -> StreamingResponse:
    async def stream() -> AsyncIterator[str]:
        async for token in model(prompt):
            yield token
            answer.sent += 1  # the web server has accepted the token

    return StreamingResponse(stream(), media_type="text/plain")
