"""A fixture and pytest plugin that makes the `duration` of `check_strategy` independent of the machine."""

import itertools

import pytest


@pytest.fixture(autouse=True)
def counted_clock(monkeypatch):
    """Let a millisecond pass each time the check reads its clock, which it does after each call."""
    readings = itertools.count()
    monkeypatch.setattr("redislock.testing._check.monotonic", lambda: next(readings) / 1000)
