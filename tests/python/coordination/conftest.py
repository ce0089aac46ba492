"""Fixtures for the tests of coordination."""

import pytest


@pytest.fixture
def once(client, user):
    return client.make("once", user, ttl=60)
