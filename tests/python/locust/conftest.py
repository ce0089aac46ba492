"""Fixtures for all tests with Locust."""

import fork_server
import pytest

from redislock._servers.redis import check_port


@pytest.fixture(autouse=True)
def master_port(monkeypatch):
    """Choose a free port for Locust's master, because several processes run these tests at once."""
    port = str(check_port(0))
    monkeypatch.setenv("LOCUST_MASTER_BIND_PORT", port)  # read by the master
    monkeypatch.setenv("LOCUST_MASTER_NODE_PORT", port)  # read by its workers


@pytest.fixture(autouse=True)
def kill_locust():
    yield
    fork_server.kill_all()
