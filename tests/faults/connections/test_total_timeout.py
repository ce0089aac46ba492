"""All requests of a call share its timeout."""

import time
from datetime import UTC, datetime

import pytest
from shared.timing.waiting import at_most

import redislock

pytestmark = [pytest.mark.gate, pytest.mark.ci]


def delay_replies(client, monkeypatch, seconds):
    """Let each request of the client, and of the objects that it creates from now on, seem this slow."""
    run, monotonic, delays = client._run, time.monotonic, []

    def run_slowly(*arguments):
        delays.append(seconds)
        return run(*arguments)

    monkeypatch.setattr(client, "_run", run_slowly)
    monkeypatch.setattr(time, "monotonic", lambda: monotonic() + sum(delays))


@pytest.mark.parametrize("create", [True, False])
def test_reset_of_a_quota(create, server, connect, user, monkeypatch):
    client = connect(server.url)
    delay_replies(client, monkeypatch, 20)
    with pytest.raises(redislock.TimeoutError):
        client.quota(user, 5, per="day", create=create).reset(timeout=10)


def test_quota_that_must_find_its_period(server, connect, user, monkeypatch):
    client = connect(server.url, timeout=10)
    delay_replies(client, monkeypatch, 20)
    quota = client.quota(user, 5, per="month")
    quota._source = quota._in_period_of(datetime(2020, 1, 1, tzinfo=UTC))._source
    with pytest.raises(redislock.TimeoutError):
        quota.acquire()


def test_unlock_of_several_holders(server, connect, user, monkeypatch):
    semaphore = connect(server.url).semaphore(user, 3)
    for _ in range(3):
        semaphore.acquire()
    client = connect(server.url, timeout=30)
    delay_replies(client, monkeypatch, 20)
    with pytest.raises(redislock.OutcomeUnknownError, match="1 of 3"):
        client.unlock(user)


def test_change_that_waits_for_the_lock(server, connect, raw, user):
    client = connect(server.url, lock_wait=6)
    client.init(user, 5)
    raw.set(client.keys(user)["lock"], "other", ex=60)
    with at_most(4), pytest.raises(redislock.TimeoutError):
        client.change(user, lambda _: -1, strategy="lock", timeout=0.3)
