"""Fixtures for the tests of the pytest plugin and of `race`."""

import contextlib
from textwrap import dedent

import pytest
from shared.examples.import_time_clients import BALANCE, SHOP, SHOW_WARNINGS, block_of
from shared.processes.nested_pytest import run_pytest

ARGUMENTS = ["-W", "error"]
# An editable install imports the package before pytest does, through the plugin's entry point.
ARGUMENTS += [
    "-W",
    "ignore:Module already imported so cannot be rewritten; _editable:pytest.PytestAssertRewriteWarning",
]


@pytest.fixture
def run_suite(tmp_path, server):
    """Run a test suite and return pytest's result."""

    def run_suite(suite, *arguments, **variables):
        (tmp_path / "test_suite.py").write_text(dedent(suite), encoding="utf-8")
        return run_pytest(*ARGUMENTS, *arguments, cwd=tmp_path, **variables)

    return run_suite


@pytest.fixture
def shared_connection(monkeypatch):
    """Let the callers of `race` share a client's connection, as they do if it is in another process."""
    monkeypatch.setattr("redislock.testing._race.runner.separate_connections", contextlib.nullcontext)


@pytest.fixture
def shop(tmp_path):
    (tmp_path / "payments.py").write_text(block_of("production.md", "# payments.py"), encoding="utf-8")
    (tmp_path / "shop.py").write_text(SHOP, encoding="utf-8")


@pytest.fixture
def run_beside(run_suite, own_server, own_raw):
    """Run a suite with `own_server` as the real server, and check that its data remains."""

    def run_beside(suite, *arguments, **variables):
        own_raw.set(BALANCE, 5000)
        result = run_suite(suite, *SHOW_WARNINGS, *arguments, **{"REDISLOCK_URL": own_server.url} | variables)
        assert own_raw.keys() == [BALANCE]
        assert own_raw.get(BALANCE) == b"5000"
        return result

    return run_beside
