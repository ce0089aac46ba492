"""Fixtures for all tests with Locust."""

import pytest


@pytest.fixture(autouse=True)
def use_locust_processes(locust_processes):
    """Every test in this folder starts Locust."""
