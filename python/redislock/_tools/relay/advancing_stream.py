"""The only write of a rebuild to the change stream itself. It needs no right that the application lacks."""

import time

import redislock
import redislock.asyncio
from redislock import _core


async def advance(client: redislock.asyncio.Client, part: str, entry_id: str) -> None:
    """Let the later entries of a part of the stream have greater ids than this one.

    It adds an entry without an account, which the relay deletes without a row.
    """
    milliseconds, number = map(int, entry_id.split("-"))
    words = ("XADD", part, f"{milliseconds}-{number + 1}", "at", str(time.time_ns() // 1_000_000))
    try:
        await client._run(_core.Probe(client._options).command(words), acks=0)
    except redislock.ServerError as error:
        if "equal or smaller" not in str(error):  # then the part already has a greater id
            raise
