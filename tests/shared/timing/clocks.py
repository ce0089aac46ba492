"""Run programs with a clock that tests can set: usually the wall clock. The other clocks are not changed."""

import mmap
import shutil
import struct
import sys
from pathlib import Path

import pytest
from shared.processes.programs import run_tool

SOURCE = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <time.h>
static long long offset_ns(void) { %s }
int clock_gettime(clockid_t clock, struct timespec *at) {
    static int (*real)(clockid_t, struct timespec *);
    if (!real) real = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
    int code = real(clock, at);
    if (clock == CHANGED_CLOCK) {
        long long now = at->tv_sec * 1000000000LL + at->tv_nsec + offset_ns();
        at->tv_sec = now / 1000000000LL;
        at->tv_nsec = now %% 1000000000LL;
    }
    return code;
}
time_t time(time_t *at) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (at) *at = now.tv_sec;
    return now.tv_sec;
}
int gettimeofday(struct timeval *restrict at, void *restrict zone) {
    struct timespec now;
    (void)zone;
    clock_gettime(CLOCK_REALTIME, &now);
    at->tv_sec = now.tv_sec;
    at->tv_usec = now.tv_nsec / 1000;
    return 0;
}
"""

JUMPING = """
    static _Atomic int calls;
    static const long long seconds[] = {0, 86400, -86400, 31536000, -31536000, 7};
    return seconds[calls++ % 6] * 1000000000LL;
"""

FROM_FILE = """
    static volatile long long *offset;
    if (!offset) {
        int file = open(getenv("CLOCK_OFFSET_FILE"), O_RDONLY);
        offset = mmap(NULL, sizeof *offset, PROT_READ, MAP_SHARED, file, 0);
    }
    return *offset;
"""

needs_shims = [
    pytest.mark.skipif(sys.platform != "linux", reason="LD_PRELOAD needs Linux"),
    pytest.mark.skipif(
        not shutil.which("cc"), reason="no C compiler to build the library that changes the clock"
    ),
]


def compile_shim(folder: Path, offset_code: str, clock: str = "CLOCK_REALTIME") -> Path:
    """Build a library for LD_PRELOAD that adds the result of `offset_code`, in ns, to a clock."""
    source, shim = folder / "clock.c", folder / "clock.so"
    source.write_text(SOURCE.replace("%s", offset_code).replace("%%", "%"), encoding="ascii")
    run_tool("cc", f"-DCHANGED_CLOCK={clock}", "-shared", "-fPIC", "-o", shim, source, "-ldl")
    return shim


class Clock:
    """The wall clock of the programs that `wrap` returns."""

    def __init__(self, folder: Path) -> None:
        self._shim = compile_shim(folder, FROM_FILE)
        self._folder = folder
        self._path = folder / "offset"
        self._path.write_bytes(bytes(8))
        with self._path.open("r+b") as file:
            self._offset = mmap.mmap(file.fileno(), 8)

    def wrap(self, program: str) -> str:
        """Return a script that runs the program with this clock."""
        script = self._folder / "with-clock"
        variables = f"LD_PRELOAD='{self._shim}' CLOCK_OFFSET_FILE='{self._path}'"
        script.write_text(f"#!/bin/sh\n{variables} exec '{program}' \"$@\"\n", encoding="utf-8")
        script.chmod(0o755)
        return str(script)

    def set(self, seconds: float) -> None:
        """Set the offset from the real time."""
        self._offset[:] = struct.pack("q", round(seconds * 1e9))
