"""A gateway to an AI model. It charges for each token that it sends, even if the client disconnects.

    pip install 'fastapi>=0.118' uvicorn
    redislock serve &                     # or set REDISLOCK_URL=redis://...
    redislock init key-1 1000             # the API key key-1 has 1,000 credits
    uvicorn --app-dir examples metering_gateway:app

    curl -N --json '{"prompt": "Why is the sky blue?"}' -H "Idempotency-Key: $(date +%s)" \
         localhost:8000/ask/key-1

Three budgets limit each request: the credits of the API key, and the quotas of its team and organisation. The
price is known only when the answer ends. Until then, the gateway reserves the highest possible price in all
three, so concurrent requests cannot spend more than is left. docs/how-to/credits.md explains this, and
also which names you need on a cluster.

Answers are not stored. After a 409 with "confirmed", a new key asks the model again, and costs again.
"""

import asyncio
import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Annotated

from fastapi import Body, Depends, FastAPI, Header, HTTPException, Request
from fastapi.responses import StreamingResponse

from redislock.asyncio import Client, Quota, Reservation

MAX_TOKENS = 50  # in one answer; a token costs one credit
MAX_SECONDS = 600  # for one answer; if the gateway crashes, the reserved credits return after this time

log = logging.getLogger(__name__)


class Answer:
    """Counts the tokens that were sent to a client."""

    def __init__(self) -> None:
        self.sent = 0
        self.ended = asyncio.Event()


async def model(prompt: str) -> AsyncIterator[str]:
    """Repeat the prompt, in place of a real model."""
    for word in prompt.split()[:MAX_TOKENS]:
        await asyncio.sleep(0.02)
        yield f"{word} "


async def charge(reservation: Reservation, answer: Answer) -> None:
    """Charge for the answer when it has ended. A disconnect cancels the request, but not this task."""
    await answer.ended.wait()
    try:
        if not answer.sent:
            await reservation.cancel()
        elif not (result := await reservation.confirm(answer.sent, timeout=60)):  # retries for a minute
            log.error("%d tokens are not fully charged: %r: %r", answer.sent, reservation, result)
    except Exception:
        log.exception("%d tokens may not be charged: %r", answer.sent, reservation)


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    """Create the client. When the application stops, wait for all charges before the client is closed."""
    async with Client() as app.state.client, asyncio.TaskGroup() as app.state.charges:
        yield


def find_budgets(client: Client, api_key: str) -> dict[str | Quota, str]:
    """Return what limits the requests of an API key. A real gateway looks up its team and organisation."""
    return {
        api_key: "key",
        client.quota("team:ml", 100_000, per="day"): "team",
        client.quota("organisation:acme", 1_000_000, per="month"): "organisation",
    }


async def reserve(
    request: Request, api_key: str, key: Annotated[str, Header(alias="Idempotency-Key", min_length=1)]
) -> AsyncIterator[Answer]:
    """Reserve the highest price. FastAPI continues after `yield` when the response has ended in any way."""
    state = request.app.state
    budgets = find_budgets(state.client, api_key)
    request_id = f"{api_key}:{key}"  # other members of the team may send the same Idempotency-Key
    reservation = await state.client.reserve(dict.fromkeys(budgets, MAX_TOKENS), request_id, hold=MAX_SECONDS)
    if reservation.status == "missing":
        raise HTTPException(404, "there is no such API key")
    if reservation.replayed:  # "reserved": the first request is still running; otherwise it was charged
        raise HTTPException(409, f"this Idempotency-Key was used before: {reservation.result.state}")
    if not reservation:
        refused_by = reservation.result.refused_by
        balance = reservation.result.balances[refused_by]
        raise HTTPException(402, {"limit": budgets[refused_by], "balance": balance, "needed": MAX_TOKENS})
    answer = Answer()
    state.charges.create_task(charge(reservation, answer))
    try:
        yield answer
    finally:
        answer.ended.set()


app = FastAPI(title="Metering gateway", lifespan=lifespan)


@app.post("/ask/{api_key}")
async def ask(
    prompt: Annotated[str, Body(embed=True)], answer: Annotated[Answer, Depends(reserve)]
) -> StreamingResponse:
    async def stream() -> AsyncIterator[str]:
        async for token in model(prompt):
            yield token
            answer.sent += 1  # the token has been sent

    return StreamingResponse(stream(), media_type="text/plain")
