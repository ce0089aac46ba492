"""Fixtures for the tests of clients."""

import pytest

import redislock


@pytest.fixture(params=["server", "memory"])
def backend_url(request, user):
    """The URL of each backend, for tests that create their own client."""
    return f"memory://{user}" if request.param == "memory" else request.getfixturevalue("server").url


@pytest.fixture(params=["lua", "lock", "watch"])
def strategy(request):
    """Each strategy that loses no update."""
    return request.param


@pytest.fixture
def shop(backend_url, user):
    """A blocking client with keys of its own, on each backend. The account "ann" has 100."""
    with redislock.Client(backend_url, prefix=user, timeout=30) as client:
        client.init("ann", 100)
        yield client


@pytest.fixture
def mugs(shop):
    """A stock of ten units."""
    stock = shop.stock("mug")
    stock.set(10)
    return stock
