"""Fixtures for the tests of pages."""

import pytest
from shared.examples.recipes import Recipes


@pytest.fixture
def recipes(own_server, own_raw, monkeypatch):
    """Runs recipes, whose clients use an empty server."""
    monkeypatch.setenv("REDISLOCK_URL", own_server.url)
    recipes = Recipes(own_raw, monkeypatch)
    yield recipes
    for client in recipes.clients:
        client.close()
