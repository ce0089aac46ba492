"""The machine: cores, CPU use, and installed versions.

Contains nothing that identifies the machine: no host name, no paths.
"""

import contextlib
import importlib.metadata
import os
import platform
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

PACKAGES: Final = (
    "redis",
    "hiredis",
    "valkey-glide",
    "gevent",
    "locust",
    "python-redis-lock",
    "pottery",
    "fastapi",
    "uvicorn",
)


def choose_cores() -> tuple[int | None, int | None]:
    """Return a core for the server and one for the client, or None if they cannot be pinned."""
    if not hasattr(os, "sched_getaffinity"):
        return None, None
    cores = sorted(os.sched_getaffinity(0))
    return (cores[0], cores[1]) if len(cores) > 1 else (None, None)


def pin_server(pid: int, core: int | None) -> None:
    """Keep all threads of the server on one core."""
    if core is not None:
        for thread in Path(f"/proc/{pid}/task").iterdir():
            os.sched_setaffinity(int(thread.name), {core})


@contextlib.contextmanager
def on_all_cores() -> Iterator[None]:
    """Let the processes that a client starts in this block use all cores of the runner."""
    if not hasattr(os, "sched_getaffinity"):
        yield
        return
    own = os.sched_getaffinity(0)
    os.sched_setaffinity(0, os.sched_getaffinity(os.getppid()))
    try:
        yield
    finally:
        os.sched_setaffinity(0, own)


def busy_seconds() -> float | None:
    """Return the time that all cores together were busy since boot, or None if unknown."""
    with contextlib.suppress(OSError):
        fields = Path("/proc/stat").read_text(encoding="ascii").split("\n", 1)[0].split()
        user, nice, system, _idle, _wait, irq, softirq, steal = map(int, fields[1:9])
        ticks = user + nice + system + irq + softirq + steal
        return ticks / os.sysconf("SC_CLK_TCK")
    return None


def server_seconds(*pids: int) -> float:
    """Return the CPU time of all these servers, or 0 if it is unknown, as on macOS."""
    with contextlib.suppress(OSError):
        # The clock that clock_getcpuclockid() returns on Linux. Times in /proc are rounded to 10 ms.
        return sum(time.clock_gettime((~pid << 3) | 2) for pid in pids)
    return 0.0


def wait_until_idle(timeout: float, max_load: float = 0.1) -> None:
    """Wait until the machine uses less than `max_load` cores, but at most `timeout` seconds."""
    deadline = time.monotonic() + timeout
    while time.monotonic() < deadline:
        before, start = busy_seconds(), time.monotonic()
        if before is None:
            return
        time.sleep(0.5)
        after = busy_seconds()
        if after is None or (after - before) / (time.monotonic() - start) < max_load:
            return


def describe(*, pins: bool = True) -> str:
    """Return the processor, its cores, and the Python version. `pins`: the benchmark uses `choose_cores`."""
    processor = platform.processor()
    with contextlib.suppress(OSError):
        lines = Path("/proc/cpuinfo").read_text(encoding="utf-8").splitlines()
        processor = next(line.partition(": ")[2] for line in lines if line.startswith("model name"))
    pinned = ", one for the server and one for the client" if pins and choose_cores()[0] is not None else ""
    return f"{processor}, {os.cpu_count()} cores{pinned}; Python {platform.python_version()}"


def versions(packages: tuple[str, ...] = PACKAGES) -> str:
    """Return the installed versions of the other clients."""
    installed = []
    for name in packages:
        with contextlib.suppress(importlib.metadata.PackageNotFoundError):
            installed.append(f"{name} {importlib.metadata.version(name)}")
    return ", ".join(installed)
