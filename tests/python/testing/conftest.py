"""Fixtures for the tests of the pytest plugin and of `race`."""

import contextlib
from textwrap import dedent

import pytest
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
    monkeypatch.setattr("redislock.testing._race.race.separate_connections", contextlib.nullcontext)
