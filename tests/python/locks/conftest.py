"""Fixtures for the tests of locks."""

import pytest

from redislock._locks import async_held, held


@pytest.fixture
def lock(rt, make_lock, name):
    """A lock with default options, for tests with the parameter `make_lock`."""
    return make_lock(rt.client, name)


@pytest.fixture(autouse=True)
def wait_for_explanations(monkeypatch):
    """An error names the holder of the lock only if the server answers in 0.2 s. Allow for a pause."""
    for module in (held, async_held):
        monkeypatch.setattr(module, "_EXPLAIN_TIMEOUT", 30)
