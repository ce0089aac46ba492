"""Closed loops: each user starts the next call when the last one has ended.

All contestants use these loops. The module of each client provides the call, and a function that checks the
reply. Rates and CPU time are those of the measured window, which follows the warm-up.
"""

import asyncio
import resource
import threading
import time
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from typing import Any

from bench import machine
from bench.job import Job, Sample

type Call = Callable[[], Any]
type IsOk = Callable[[Any], bool]

CALLS_PER_CHECK = 32  # of the clock
MAX_WINDOWS = 100  # one is enough, unless no call has ended in it


def cpu_seconds(process: int = resource.RUSAGE_SELF) -> float:
    """Return user and system time used so far by this process or its children."""
    usage = resource.getrusage(process)
    return usage.ru_utime + usage.ru_stime


class Counter:
    """Counts the calls of all users, and marks the start and end of the measured window."""

    def __init__(self, users: int, server_pids: list[int]) -> None:
        self.ok = [0] * users
        self.refused = [0] * users
        self.stopped = False
        self._server_pids = server_pids
        self._start = self._end = (0, 0, 0.0, 0.0, 0.0)

    def _read(self) -> tuple[int, int, float, float, float]:
        cpu, server_cpu = cpu_seconds(), machine.server_seconds(*self._server_pids)
        return sum(self.ok), sum(self.refused), time.perf_counter(), cpu, server_cpu

    def begin(self) -> None:
        """Start the measured window."""
        self._start = self._read()

    def idle(self) -> bool:
        """Whether no call has succeeded yet in the window, because it is short or the machine busy."""
        return sum(self.ok) == self._start[0]

    def end(self) -> None:
        """End the measured window; users stop after their current call."""
        self._end = self._read()
        self.stopped = True

    def measure(self, run_for: Callable[[float], Any], job: Job) -> None:
        """Let the calls run for the warm-up and the measured window. `run_for` takes the seconds."""
        run_for(job.warmup)
        self.begin()
        for _ in range(MAX_WINDOWS):
            run_for(job.duration)
            if not self.idle():
                break
        self.end()

    def sample(self) -> Sample:
        """Return the figures after all users have stopped."""
        ok, refused, seconds, cpu, server_cpu = (b - a for a, b in zip(self._start, self._end, strict=True))
        if not ok:
            raise RuntimeError("no call succeeded")
        sample = {"ok": sum(self.ok), "rate": ok / seconds, "cpu": cpu / ok * 1e6}
        if server_cpu:
            sample["server_cpu"] = server_cpu / ok * 1e6
        return {**sample, "gave_up": refused / (ok + refused)}


def user_loop(call: Call, is_ok: IsOk, index: int, counter: Counter) -> None:
    """A blocking user."""
    ok, refused = counter.ok, counter.refused
    while not counter.stopped:
        if is_ok(call()):
            ok[index] += 1
        else:
            refused[index] += 1


async def async_user_loop(call: Call, is_ok: IsOk, index: int, counter: Counter) -> None:
    """An asyncio user."""
    ok, refused = counter.ok, counter.refused
    while not counter.stopped:
        if is_ok(await call()):
            ok[index] += 1
        else:
            refused[index] += 1


def run_sync(make_call: Callable[[int], Call], is_ok: IsOk, job: Job) -> Sample:
    """One user in the main thread, without other threads."""
    counter = Counter(1, job.server_pids)
    call, ok, refused = make_call(0), counter.ok, counter.refused

    def run_for(seconds: float) -> None:
        deadline = time.perf_counter() + seconds
        while time.perf_counter() < deadline:
            for _ in range(CALLS_PER_CHECK):
                if is_ok(call()):
                    ok[0] += 1
                else:
                    refused[0] += 1

    counter.measure(run_for, job)
    return counter.sample()


def run_threads(make_call: Callable[[int], Call], is_ok: IsOk, job: Job) -> Sample:
    """One thread per user."""
    counter = Counter(job.users, job.server_pids)
    threads = [
        threading.Thread(target=user_loop, args=(make_call(index), is_ok, index, counter), daemon=True)
        for index in range(job.users)
    ]
    for thread in threads:
        thread.start()
    counter.measure(time.sleep, job)
    for thread in threads:
        thread.join(30)
    if any(thread.is_alive() for thread in threads):
        raise RuntimeError("a thread did not end")
    return counter.sample()


def run_gevent(make_call: Callable[[int], Call], is_ok: IsOk, job: Job) -> Sample:
    """One greenlet per user."""
    import gevent

    counter = Counter(job.users, job.server_pids)
    users = [gevent.spawn(user_loop, make_call(index), is_ok, index, counter) for index in range(job.users)]
    counter.measure(gevent.sleep, job)
    gevent.joinall(users, timeout=30, raise_error=True)
    if not all(user.dead for user in users):
        raise RuntimeError("a greenlet did not end")
    return counter.sample()


def run_asyncio(
    connect: Callable[[Job], AbstractAsyncContextManager[Callable[[int], Call]]],
    is_ok: IsOk,
    job: Job,
) -> Sample:
    """One task per user."""

    async def main() -> Sample:
        async with connect(job) as make_call:
            counter = Counter(job.users, job.server_pids)
            users = [
                asyncio.ensure_future(async_user_loop(make_call(index), is_ok, index, counter))
                for index in range(job.users)
            ]
            await asyncio.sleep(job.warmup)
            counter.begin()
            for _ in range(MAX_WINDOWS):
                await asyncio.sleep(job.duration)
                if not counter.idle():
                    break
            counter.end()
            await asyncio.wait_for(asyncio.gather(*users), 30)
            return counter.sample()

    return asyncio.run(main())
