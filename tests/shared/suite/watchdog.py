"""Measures whether the machine has paused, as an overloaded one does.

The watchdog is a process, because a thread would also be stopped by tests that hold the GIL.
"""

import subprocess
import sys

_PAUSE = 0.05  # seconds; shorter pauses do not count

# Replies to each line with the longest time that it was not run since the previous line.
_SOURCE = """
import select, sys, time
longest, last = 0.0, time.monotonic()
while True:
    asked = select.select([sys.stdin], [], [], 0.01)[0]
    longest, last = max(longest, time.monotonic() - last - 0.01), time.monotonic()
    if asked:
        if not sys.stdin.readline():
            break
        print(longest, flush=True)
        longest = 0.0
"""


class Watchdog:
    """Its process runs from the first `reset` until `stop`."""

    def __init__(self):
        self._process = None
        self._longest = 0.0

    def reset(self):
        """Forget all pauses so far."""
        if self._process is None:
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
            self._process = subprocess.Popen([sys.executable, "-I", "-S", "-c", _SOURCE], bufsize=0, **pipes)
        self.has_seen_a_pause()
        self._longest = 0.0

    def has_seen_a_pause(self):
        """Return whether there was a pause since `reset`."""
        self._process.stdin.write(b"\n")
        self._longest = max(self._longest, float(self._process.stdout.readline()))
        return self._longest > _PAUSE

    def stop(self):
        if self._process is not None:
            with self._process:
                self._process.kill()
