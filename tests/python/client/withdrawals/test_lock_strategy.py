"""`withdraw_lock` while the account's lock is held by another program, or expires."""

import time

import pytest
from shared.clients.adapters import on_server
from shared.timing.waiting import in_background, wait_until

import redislock

pytestmark = on_server


@pytest.fixture
def lock(client, user):
    return client.client.keys(user)["lock"]


@pytest.mark.timing
def test_withdrawal_waits_for_a_held_lock_until_the_timeout(client, user, raw, lock, user_has_10):
    raw.set(lock, "another token", px=60_000)
    start = time.monotonic()
    result = client.withdraw_lock(user, 1, wait=0.1)
    assert (result.status, result.balance, bool(result)) == ("lock_busy", None, False)
    assert result.attempts > 1
    assert 0.1 <= result.elapsed <= time.monotonic() - start < 1
    assert client.balance(user) == 10
    assert raw.get(lock) == "another token"


def test_withdrawal_without_wait_tries_once(make_client, user, raw, lock):
    client = make_client(lock_wait=0)
    client.init(user, 10)
    raw.set(lock, "another token", px=60_000)
    result = client.withdraw_lock(user, 1)
    assert (result.status, result.attempts) == ("lock_busy", 1)


def test_withdrawal_continues_when_the_lock_expires(client, user, raw, lock, user_has_10):
    raw.set(lock, "another token", px=60_000)
    with raw.monitor() as monitor:
        withdrawal = in_background(lambda: client.withdraw_lock(user, 1, wait=30, timeout=30))
        attempts = (each for each in monitor.listen() if lock in each["command"])
        for _ in range(3):  # the first two could only send the script
            next(attempts)
    raw.pexpire(lock, 1)
    result = withdrawal.result()
    assert (result.status, result.balance) == ("ok", 9)
    assert result.attempts > 1


@pytest.mark.parametrize("case", ["ok", "insufficient", "missing", "replayed", "corrupt"])
def test_lock_is_released_whatever_the_result(client, user, raw, lock, case):
    if case != "missing":
        client.init(user, 10)
    if case == "replayed":
        client.withdraw_lock(user, 1, idempotency_key="k")
    if case == "corrupt":
        raw.set(client.client.keys(user)["balance"], "ten")
        with pytest.raises(redislock.CorruptBalanceError):
            client.withdraw_lock(user, 1)
    else:
        amount = {"insufficient": 11}.get(case, 1)
        result = client.withdraw_lock(user, amount, idempotency_key="k" if case == "replayed" else None)
        assert result.status == {"replayed": "ok"}.get(case, case)
    wait_until(lambda: not raw.exists(lock))  # without a commit, it is released after the call has returned


def test_lock_is_stored_with_its_lease(client, user, raw, lock):
    lease = in_background(lambda: wait_until(lambda: max(0, raw.pttl(lock))))
    while not lease.done():
        client.init(user, 10)
        client.withdraw_lock(user, 1, lease=70)
    assert 60_000 < lease.result() <= 70_000
