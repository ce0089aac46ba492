"""Start other programs. Every test uses these functions instead of `subprocess`.

Keyword arguments in capitals are environment variables; None removes one. All others go to `Popen`.
"""

import importlib.util
import os
import shutil
import subprocess
import sys
import warnings
from pathlib import Path
from textwrap import dedent

import pytest
from shared.processes.forks import run_after_fork

# These variables configure redislock. Programs do not inherit them, because the developer may have set them.
VARIABLES = ("REDISLOCK_URL", "REDIS_CONN", "REDIS_URL", "REDISLOCK_PREFIX", "REDISLOCK_MAX_RETRIES")
# Short names that only the Locust files and the web application read.
SHORT_NAMES = (
    "KEY_PREFIX",
    "MAX_RETRIES",
    "INIT_BALANCE",
    "USER_ID",
    "WITHDRAW_AMOUNT",
    "AMOUNT_JITTER",
    "STRATEGIES",
)

LIMIT = 100  # seconds until a program counts as hanging
TESTS = str(Path(__file__).parents[2])  # contains the package `shared`
# Free-threaded Python warns of this. The same warning about redislock's module must still be printed.
_GEVENT_ENABLES_GIL = "ignore:The global interpreter lock (GIL) has been enabled to load module 'gevent."

_started = []


def python(source, *arguments):
    """Return the command that runs Python code. The code may be indented, and can import from `shared`."""
    if "gevent" in source:
        pytest.importorskip("gevent")
    return sys.executable, "-u", "-c", f"import sys; sys.path += [{TESTS!r}]\n{dedent(source)}", *arguments


def redislock_command(*arguments):
    """Return the command that runs `redislock` in a process of its own."""
    return sys.executable, "-m", "redislock", *arguments


def environment(**variables):
    """Return the environment of a program."""
    found = os.environ | dict.fromkeys((*VARIABLES, *SHORT_NAMES, "PYTEST_ADDOPTS")) | variables
    found["ASAN_OPTIONS"] = f"{found.get('ASAN_OPTIONS', '')}:detect_leaks=0"  # killed programs always leak
    found["PYTHONWARNINGS"] = ",".join(filter(None, [found.get("PYTHONWARNINGS"), _GEVENT_ENABLES_GIL]))
    return {name: str(value) for name, value in found.items() if value is not None}


def start(command, *, sanitized=False, **options):
    """Start a program with pipes for text. It is killed at the end of the test.

    Under AddressSanitizer, programs are very slow. So the test is skipped there, unless `sanitized` is true.
    """
    if "libasan" in os.environ.get("LD_PRELOAD", "") and not sanitized:
        pytest.skip("starts a program, which is too slow under AddressSanitizer")
    variables = {name: options.pop(name) for name in list(options) if name.isupper()}
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    defaults = {**pipes, "text": True, "env": environment(**variables)}
    _started.append(subprocess.Popen([str(each) for each in command], **(defaults | options)))
    return _started[-1]


def finish(program, code=0):
    """Wait for a program, and return its `stdout`, `stderr` and `returncode`.

    Fails if the program hangs, or if its exit code is not `code`. None allows every code.
    """
    try:
        output, errors = program.communicate(timeout=LIMIT)
    except subprocess.TimeoutExpired:
        program.kill()
        output, errors = program.communicate()
        raise AssertionError(f"the program hangs\n{output}\n{errors}") from None
    assert code in (None, program.returncode), f"exit code {program.returncode}\n{output}\n{errors}"
    return subprocess.CompletedProcess(program.args, program.returncode, output, errors)


def run(command, code=0, **options):
    """Start a program and finish it."""
    return finish(start(command, **options), code)


def start_python(source, *arguments, **options):
    """Start Python code."""
    return start(python(source, *arguments), **options)


def run_python(source, *arguments, **options):
    """Run Python code, and return what it has printed. Fail unless its exit code is 0."""
    return run(python(source, *arguments), **options).stdout


def run_tool(*command, cwd=None):
    """Run a program of the system, such as a compiler, without the sanitizer of this process."""
    run(command, cwd=cwd, sanitized=True, LD_PRELOAD=None)


def run_in_child(function):
    """Call a function in a forked child of this process. Fail if it raises or hangs."""
    run_after_fork(function, _fork_without_warning)


def _fork_without_warning():
    with warnings.catch_warnings(action="ignore"):  # the process has threads
        return os.fork()


def find_redis_cli():
    """Return the path of redis-cli or valkey-cli, or skip the test."""
    cli = shutil.which("redis-cli") or shutil.which("valkey-cli")
    if cli is None:
        pytest.skip("needs redis-cli or valkey-cli")
    return cli


def skip_without(package):
    """Skip the test if a package is missing, without importing it: Locust would patch this process."""
    if importlib.util.find_spec(package) is None:
        pytest.skip(f"{package} is not installed")


def kill_all():
    """Kill the programs that still run, and close their pipes. This is done after each test."""
    while _started:
        with _started.pop() as program:
            program.kill()
