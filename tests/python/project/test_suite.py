"""The test suite itself: which cases run, which are repeated, warnings, and signals for its programs."""

import re
import shutil
import signal
import sys
from collections import defaultdict
from pathlib import Path

import pytest
from shared.processes.programs import finish, run, start

TESTS = Path(__file__).parents[2]
PYTEST = (sys.executable, "-m", "pytest", "-n0", "-p", "no:cacheprovider")

# Each test fails at its first attempt. Stopping the watchdog looks like a pause of the machine.
FAILING_ONCE = """
import signal, time, hooks, pytest

@pytest.mark.parametrize("pause", [0, 0.2])
@pytest.mark.parametrize("kind", ["plain", pytest.param("timing", marks=pytest.mark.timing)])
def test_it(request, kind, pause):
    if getattr(request.node, "execution_count", 1) == 1:
        hooks._watchdog.reset()
        hooks._watchdog._process.send_signal(signal.SIGSTOP)
        time.sleep(pause)
        hooks._watchdog._process.send_signal(signal.SIGCONT)
        assert False
"""

OTHER_PACKAGE = """
import threading, warnings

class Broken:
    def __del__(self):
        raise ValueError

def warn(category, level):
    warnings.warn("something new", category, stacklevel=level)

def leak():
    open(__file__)

def fail_in_thread():
    thread = threading.Thread(target=lambda: 1 / 0)
    thread.start()
    thread.join()
"""

WARNING_TESTS = """
import asyncio, threading, warnings, other, pytest, redislock

@pytest.mark.parametrize("level", [1, 2])
@pytest.mark.parametrize("category", [DeprecationWarning, RuntimeWarning, UserWarning])
def test_other_warning(category, level):
    other.warn(category, level)

def test_other_leak():
    other.leak()

def test_other_finalizer():
    other.Broken()

def test_other_thread():
    other.fail_in_thread()

def test_own_warning():
    async def block():
        redislock.Client("memory://").balance("ann")
    asyncio.run(block())

def test_own_coroutine():
    asyncio.sleep(0)

def test_own_leak():
    open(__file__)

def test_own_finalizer():
    type("Broken", (), {"__del__": lambda _: 1 / 0})()

def test_own_thread():
    thread = threading.Thread(target=lambda: 1 / 0)
    thread.start()
    thread.join()

def test_ignored():
    warnings.warn("Using `httpx` with `starlette.testclient` is deprecated")
"""


@pytest.mark.ci
@pytest.mark.parametrize(("command", "passing"), [("README", ("other", "ignored")), ("CI", ("ignored",))])
def test_warnings_of_other_packages_fail_only_in_ci(tmp_path, command, passing):
    clone = tmp_path / "redislock"
    packages, tests = clone / ".venv/site-packages", clone / "tests"
    for folder, file, text in (packages, "other.py", OTHER_PACKAGE), (tests, "test_it.py", WARNING_TESTS):
        folder.mkdir(parents=True)
        (folder / file).write_text(text, encoding="utf-8")
    shutil.copy(TESTS.parent / "pyproject.toml", clone)
    setup = ""
    if command == "CI":
        script = (TESTS.parent / ".ci/run").read_text(encoding="utf-8")
        [setup] = re.findall(r"^ *(?:export )?PYTEST_ADDOPTS=.*", script, re.MULTILINE)
    options = ("-rpfE", "-o", f"pythonpath={packages}")
    output = run(["bash", "-c", f'{setup}\n"$@"', "bash", *PYTEST, *options], 1, cwd=clone).stdout
    results = re.findall(r"^(PASSED|FAILED|ERROR) \S+::test_([a-z]+)", output, re.MULTILINE)
    assert len(results) == 15, output
    assert all((result == "PASSED") == (kind in passing) for result, kind in results), output


@pytest.mark.ci
def test_each_function_runs_with_three_apis_and_all_its_other_parameters():
    def collect(**variables):
        output = run([*PYTEST, "--collect-only", "-q", TESTS / "python/client/test_accounts.py"], **variables)
        functions = defaultdict(set)
        for function, case in re.findall(r"::(\w+)\[(.*)\]", output.stdout):
            functions[function].add(case)
        return functions

    def values_of(cases):
        return {value for case in cases for value in case.split("-")} - {"uvloop"}

    chosen, every = collect(REDISLOCK_LONG=None), collect(REDISLOCK_LONG=1)
    assert chosen == collect(REDISLOCK_LONG=None)
    assert 0 < 2 * sum(map(len, chosen.values())) < sum(map(len, every.values()))
    for function, cases in every.items():
        assert values_of(chosen[function]) == values_of(cases)


@pytest.mark.timing
def test_only_timing_tests_are_repeated_and_only_after_a_pause(tmp_path):
    (tmp_path / "test_it.py").write_text(FAILING_ONCE, encoding="utf-8")
    shutil.copy(TESTS / "conftest.py", tmp_path / "hooks.py")
    options = ("-c", TESTS.parent / "pyproject.toml", "-p", "hooks", "-m", "", "-rp")
    output = run([*PYTEST, *options, tmp_path], 1, PYTHONPATH=tmp_path).stdout
    assert re.findall(r"PASSED .*\[(.*)\]", output) == ["timing-0.2"]
    assert "3 failed" in output


@pytest.mark.parametrize("signal_number", [signal.SIGINT, signal.SIGHUP, signal.SIGQUIT])
def test_signal_ends_a_started_program(signal_number):
    program = start(["sleep", "60"])
    program.send_signal(signal_number)
    finish(program, -signal_number)


@pytest.mark.ci
def test_signals_end_started_programs_under_nohup_and_in_the_background():
    """`nohup pytest` and `pytest &` ignore signals, and programs inherit that."""
    ignore = ("sh", "-c", "trap '' INT HUP QUIT; exec \"$@\"", "sh")
    test = f"{__file__}::{test_signal_ends_a_started_program.__name__}"
    assert "3 passed" in run([*ignore, *PYTEST, test]).stdout


@pytest.mark.ci
def test_variables_of_the_user_do_not_reach_tests(tmp_path):
    names = {"GITHUB_ACTIONS", "FORCE_COLOR", "http_proxy", "ALL_PROXY", "LOCUST_USERS", "PGPORT"}
    test = f"import os\nfound = {names} & set(os.environ)\ndef test_it(): assert not found"
    (tmp_path / "test_it.py").write_text(test, encoding="utf-8")
    shutil.copy(TESTS / "conftest.py", tmp_path / "hooks.py")
    options = ("-c", TESTS.parent / "pyproject.toml", "-p", "hooks")
    run(["env", *(f"{each}=1" for each in names), *PYTEST, *options, tmp_path], PYTHONPATH=tmp_path)
