"""Start Python programs that use Locust or pytest. Their import takes longer than most runs.

So a server process imports the packages once, and forks a child for each program. The programs can import
from `shared`.
"""

import atexit
import contextlib
import functools
import gc
import importlib
import inspect
import json
import os
import runpy
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from shared.processes.programs import LIMIT, TESTS, environment

LOCUST = ("locust.main", "redislock.locust")
PYTEST = ("pytest", "redis")

_started = []


class Child:
    """A program like ``["-m", "locust", ...]`` or ``["-c", code]``. It appends its output to two files."""

    def __init__(self, packages, arguments, files, cwd=".", **variables):
        self._packages, self._code = packages, None
        request = {"arguments": arguments, "files": files, "cwd": Path(cwd).resolve()}
        self.pid = _ask(packages, {**request, "variables": environment(**variables)})
        _started.append(self)

    def poll(self):
        """Return the exit code, or None while the program runs."""
        if self._code is None:
            self._code = _ask(self._packages, {"poll": self.pid})
        return self._code

    def wait(self):
        """Return the exit code. Fail if the program hangs."""
        deadline = time.monotonic() + LIMIT
        while self.poll() is None:
            assert time.monotonic() < deadline, "the program hangs"
            time.sleep(0.02)
        return self._code


def run(packages, arguments, **options):
    """Run a `Child`, and return its `returncode`, `stdout` and `stderr`."""
    with tempfile.NamedTemporaryFile("r") as stdout, tempfile.NamedTemporaryFile("r") as stderr:
        try:
            code = Child(packages, arguments, [stdout.name, stderr.name], **options).wait()
        finally:
            kill_all()
            output = stdout.read(), stderr.read()
            sys.stderr.writelines(output)  # pytest shows it if the test fails
    return subprocess.CompletedProcess(arguments, code, *output)


def kill_all():
    """Kill the programs that still run, and their child processes."""
    while _started:
        if (child := _started.pop()).poll() is None:
            with contextlib.suppress(ProcessLookupError, PermissionError):  # macOS refuses to kill zombies
                os.killpg(child.pid, signal.SIGKILL)


@functools.cache
def _server(packages):
    command = [sys.executable, "-m", __name__, *packages]
    server = subprocess.Popen(command, cwd=TESTS, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    atexit.register(server.communicate)
    return server


def _ask(packages, request):
    server = _server(packages)
    server.stdin.write(json.dumps(request, default=str).encode() + b"\n")
    server.stdin.flush()
    return json.loads(server.stdout.readline())


# ---- The server process


def _serve():
    """Import the packages, then answer requests."""
    fork, wait = os.fork, os.waitpid  # gevent replaces both
    for package in sys.argv[1:]:
        importlib.import_module(package)
    inspect.stack()  # fills a cache that Locust's parser of arguments needs
    gc.freeze()  # otherwise each child would search these modules for garbage, and so copy their memory
    while line := sys.stdin.buffer.readline():
        request = json.loads(line)
        if "poll" in request:
            ended, status = wait(request["poll"], os.WNOHANG)
            reply = os.waitstatus_to_exitcode(status) if ended else None
        elif (reply := fork()) == 0:
            _end_after(functools.partial(_run, **request))
        os.write(1, json.dumps(reply).encode() + b"\n")


def _end_after(program):
    """End like the interpreter, but without deleting all modules, which would copy their memory."""
    code = 0
    try:
        program()
    except SystemExit as end:
        if not isinstance(end.code, int):
            raise
        code = end.code
    atexit._run_exitfuncs()
    sys.stdout.flush()
    os._exit(code)


def _run(arguments, files, cwd, variables):
    """Run a program as the interpreter does with ``-m module`` or ``-c code``."""
    if gevent := sys.modules.get("gevent"):
        gevent.reinit()
    os.chdir(cwd)
    os.setpgrp()
    os.environ.clear()
    os.environ.update(variables)
    for descriptor, path in enumerate([os.devnull, *files]):
        with Path(path).open("a+b") as file:
            os.dup2(file.fileno(), descriptor)
    option, program, *sys.argv[1:] = arguments
    sys.path.insert(0, cwd)
    if option == "-m":
        runpy.run_module(program, run_name="__main__", alter_sys=True)
    else:
        exec(compile(program, "<string>", "exec"), {"__name__": "__main__"})


if __name__ == "__main__":
    _serve()
