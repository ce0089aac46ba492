"""Withdrawals over HTTP: examples/fastapi_app.py runs in a process of its own.

This client sends prepared requests and hardly reads the responses, so the application limits the rate.
"""

import asyncio
import contextlib
import os
import re
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

from bench.job import Job, Sample
from bench.loops import run_asyncio
from bench.work import AMOUNT, PREFIX, user_name

EXAMPLES = Path(__file__).parents[1] / "examples"


def _is_ok(head: bytes) -> bool:
    return head.startswith(b"HTTP/1.1 200")


@contextlib.asynccontextmanager
async def _serve(job: Job) -> AsyncIterator[int]:
    """Start the application on the core of this process, and return its port."""
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "uvicorn", "--app-dir", str(EXAMPLES), "fastapi_app:app"),
        *("--port", "0", "--no-access-log"),
        env={**os.environ, "REDISLOCK_URL": job.url, "KEY_PREFIX": PREFIX},
        stderr=asyncio.subprocess.PIPE,
    )
    assert process.stderr is not None
    job.server_pids[:] = [process.pid]  # its CPU time counts
    try:
        while not (found := re.search(rb"running on http://.*?:(\d+)", await process.stderr.readline())):
            if process.returncode is not None:
                raise RuntimeError("the application did not start")
        yield int(found[1])
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.terminate()
        await process.communicate()


@contextlib.asynccontextmanager
async def _connect(job: Job) -> AsyncIterator[Callable[[int], Callable[[], Awaitable[bytes]]]]:
    async with _serve(job) as port, contextlib.AsyncExitStack() as stack:
        if job.core is not None:  # the application keeps this core for itself
            os.sched_setaffinity(0, set(range(os.cpu_count() or 1)) - {job.core})
        connections = []
        for _ in range(job.users):
            connections.append(await asyncio.open_connection("127.0.0.1", port))
            stack.callback(connections[-1][1].close)

        def make_call(index: int) -> Callable[[], Awaitable[bytes]]:
            reader, writer = connections[index]
            body = f'{{"userId": "{user_name(index % job.accounts)}", "amount": {AMOUNT}}}'
            request = (
                "POST /withdraw_lua HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"
                f"Content-Length: {len(body)}\r\n\r\n{body}"
            ).encode()

            async def withdraw() -> bytes:
                writer.write(request)
                head = await reader.readuntil(b"\r\n\r\n")
                length = re.search(rb"(?i)content-length: (\d+)", head)
                await reader.readexactly(int(length[1]) if length else 0)
                return head

            return withdraw

        yield make_call


def run_http(job: Job) -> Sample:
    """Return the CPU time of the application, not of this process."""
    sample = run_asyncio(_connect, _is_ok, job)
    del sample["cpu"]
    if "server_cpu" in sample:
        sample["cpu"] = sample.pop("server_cpu")
    return sample
