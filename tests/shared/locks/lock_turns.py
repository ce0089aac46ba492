"""Processes that take turns with locks, and the check that they never were inside together.

Each caller appends a line to a common file when it has entered, and one before it leaves. So the order of the
lines shows who was inside, without clocks and without redislock.
"""

import asyncio
import collections
import concurrent.futures
import contextlib
import os
import random
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from shared.processes import programs

import redislock
import redislock.asyncio

PERMITS = 2
SHARED = {"permit": PERMITS, "reader": sys.maxsize}  # how many callers in this role may be inside together


# Each kind of lock: the names that it locks, the caller's role, and how it is made. The lease is 30 s.
KINDS: dict[str, tuple[str, str, Any]] = {
    "lock": ("a", "only", lambda client: client.lock("a")),
    "no-lease": ("a", "only", lambda client: client.lock("a", lease=None)),
    "unfair": ("b", "only", lambda client: client.lock("b", fair=False)),
    "not-renewed": ("a", "only", lambda client: client.lock("a", auto_renew=False)),
    "multi": ("ab", "only", lambda client: client.multi_lock(["a", "b"])),
    "semaphore": ("s", "permit", lambda client: client.semaphore("s", PERMITS)),
    "read": ("r", "reader", lambda client: client.rw_lock("r").read()),
    "write": ("r", "only", lambda client: client.rw_lock("r").write()),
    "once": ("o", "only", lambda client: client.once("o", ttl=0.001)),
}


class Caller:
    """Chooses locks and durations at random, and writes the lines of one thread or task."""

    def __init__(self, file: int, seed: str, kinds: list[str], durations: list[float]) -> None:
        self._file, self._name, self._kinds, self._durations = file, seed, kinds, durations
        self._random = random.Random(seed)

    def choose_kind(self) -> str:
        return self._random.choice(self._kinds)

    @contextlib.contextmanager
    def inside(self, kind: str, held: Any) -> Iterator[float]:
        """Yield for how many seconds the caller has to work."""
        if kind == "once" and not held.mine:
            yield 0
            return
        os.write(self._file, f"enter {kind} {self._name}\n".encode())
        yield self._random.choice(self._durations)
        os.write(self._file, f"leave {kind} {self._name}\n".encode())
        assert not held.lost, f"{self._name} has lost its lock: {kind}"


def _run_threads(url: str, callers: list[Caller], stop: threading.Event) -> None:
    def run(caller: Caller) -> None:
        while not stop.is_set():
            kind = caller.choose_kind()
            with KINDS[kind][2](client) as held, caller.inside(kind, held) as seconds:
                time.sleep(seconds)

    with redislock.Client(url) as client, concurrent.futures.ThreadPoolExecutor(len(callers)) as threads:
        list(threads.map(run, callers))


async def _run_tasks(url: str, callers: list[Caller], stop: threading.Event) -> None:
    async def run(caller: Caller) -> None:
        while not stop.is_set():
            kind = caller.choose_kind()
            async with KINDS[kind][2](client) as held:
                with caller.inside(kind, held) as seconds:
                    await asyncio.sleep(seconds)

    async with redislock.asyncio.Client(url) as client:
        await asyncio.gather(*map(run, callers))


def run_process(url: str, log: str, seed: str, *, callers: int, tasks: bool, **choices: Any) -> None:
    """Take turns until the standard input is closed. Any error of a lock ends the process with an error."""
    file = os.open(log, os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    stop = threading.Event()
    threading.Thread(target=lambda: (sys.stdin.read(), stop.set()), daemon=True).start()
    everybody = [Caller(file, f"{seed}.{number}", **choices) for number in range(callers)]
    print("ready")  # noqa: T201
    if tasks:
        asyncio.run(_run_tasks(url, everybody, stop))
    else:
        _run_threads(url, everybody, stop)


def start_processes(urls: list[str], log: Path, seed: int, **options: Any) -> list[Any]:
    """Start a process for each URL; every second one uses asyncio. `options` are those of `run_process`."""
    source = "from shared.locks import lock_turns; lock_turns.run_process(*sys.argv[1:], tasks={}, **{!r})"
    started = [
        programs.start_python(source.format(number % 2 == 1, options), url, log, f"{seed}.{number}")
        for number, url in enumerate(urls)
    ]
    for each in started:
        assert each.stdout.readline() == "ready\n", each.stderr.read()
    return started


def finish_processes(processes: list[Any], log: Path) -> collections.Counter[str]:
    """Fail if callers overlapped or lost a lock. Return how often each kind of lock was entered."""
    with concurrent.futures.ThreadPoolExecutor(len(processes)) as threads:
        ended = list(threads.map(lambda each: programs.finish(each, code=None), processes))
    lines = log.read_text().splitlines()
    inside: dict[str, dict[str, str]] = collections.defaultdict(dict)  # by lock: the role of each caller
    for number, line in enumerate(lines, 1):
        event, kind, caller = line.split()
        names, role, _ = KINDS[kind]
        for name in names:
            roles = inside[name]
            if event == "leave":
                del roles[caller]
                continue
            roles[caller] = role
            is_allowed = set(roles.values()) == {role} and len(roles) <= SHARED.get(role, 1)
            assert is_allowed, f"overlap in line {number} of {log}: {roles}"
    for each in ended:
        assert each.returncode == 0, each.stderr
    return collections.Counter(line.split()[1] for line in lines if line.startswith("enter"))
