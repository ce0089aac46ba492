"""Entities and `once` store only values that fit into a reply."""

from types import SimpleNamespace

import pytest

import redislock
from redislock._base.limits import MAX_VALUE_SIZE
from redislock.testing import TemporaryServer

UNCHANGED = SimpleNamespace(dumps=bytes, loads=bytes)


@pytest.fixture
def patient():
    """A client with its own server, because large values would delay other tests."""
    with TemporaryServer() as server, redislock.Client(server.url, timeout=60) as client:
        yield client


def test_entity_refuses_a_value_that_could_not_be_read(patient):
    entity = patient.entity("file", codec="bytes")
    etag = entity.put(b"small")
    too_large = bytes(MAX_VALUE_SIZE + 1)
    for write in (lambda: entity.put(too_large), lambda: entity.update(lambda _: too_large)):
        with pytest.raises(ValueError, match="at most 67,108,832"):
            write()
    assert entity.get() == (b"small", etag)


def test_work_with_too_large_a_result_counts_as_done(patient):
    once, calls, too_large = patient.once("export", ttl=600, codec=UNCHANGED), [], bytes(MAX_VALUE_SIZE + 1)
    for reason, result in (("at most 67,108,832", too_large), ("could not be stored", None)):
        with pytest.raises(TypeError, match=reason) as caught:
            once.run(lambda: calls.append(1) or too_large)
        assert caught.value.result is result
    assert calls == [1]


@pytest.mark.ci
def test_largest_value_can_be_read(patient):
    largest = bytes(MAX_VALUE_SIZE)
    entity, once = patient.entity("file", codec="bytes"), patient.once("export", ttl=600, codec=UNCHANGED)
    entity.put(largest)
    once.run(lambda: largest)
    with pytest.raises(redislock.ConcurrencyError) as caught:
        entity.create(b"")
    assert len(entity.get().value) == len(caught.value.value) == len(once.peek().value) == MAX_VALUE_SIZE
