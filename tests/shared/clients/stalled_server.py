"""Confirm reservations while the server is stopped, so that all callers give up before it answers."""

import asyncio

import redis
from shared.clients.balance_changes import SHORT_TIMEOUT
from shared.cluster.server_changes import pause
from shared.timing.waiting import wait_until

from redislock import OutcomeUnknownError

# After a reset, Redis reads only 16 KB or one TLS record. These requests are several times as large.
REQUEST_IDS = [f"request-{number}" for number in range(400)]
BALANCE, ESTIMATE, PRICE = 10_000, 10, 3
FINAL_BALANCE = BALANCE - PRICE * len(REQUEST_IDS)


async def confirm_during_stall(client, server, ending, caplog):
    """Stop the server, and call `confirm` for "ann". The calls end by "timeout" or by "cancellation"."""
    await client.init("ann", BALANCE)
    await client.confirm("ann", "unknown", PRICE)  # so that the server knows the script
    assert all(
        await asyncio.gather(*(client.reserve("ann", ESTIMATE, each, hold=600) for each in REQUEST_IDS))
    )
    pause(server)
    calls = [
        asyncio.ensure_future(client.confirm("ann", each, PRICE, timeout=SHORT_TIMEOUT))
        for each in REQUEST_IDS
    ]
    if ending == "timeout":
        errors = await asyncio.gather(*calls, return_exceptions=True)
        assert {type(each) for each in errors} == {OutcomeUnknownError}
        return
    for _ in range(5):  # the tasks begin, and the client writes their requests
        await asyncio.sleep(0)
    for call in calls:
        call.cancel()
    # The client repeats the calls in the background, where they time out.
    await asyncio.to_thread(wait_until, lambda: caplog.text.count("interrupted confirm") == len(calls))


async def wait_until_all_are_confirmed(client, server):
    """Read the balance on another connection, while `client` is idle."""
    with redis.Redis(unix_socket_path=str(server.socket)) as raw:
        key = client.keys("ann")["balance"]
        await asyncio.to_thread(wait_until, lambda: int(raw.get(key)) == FINAL_BALANCE, 10)
