"""A lock is renewed as long as any of its objects is referenced. Closing the client releases the others."""

import gc

import pytest
from shared.timing.waiting import wait_until

import redislock


def keep_a_later_acquisition(lock):
    held = lock.acquire()
    for _ in range(2):
        held, earlier = lock.acquire(), held
        earlier.release()
    return held


@pytest.mark.parametrize("keep", [keep_a_later_acquisition, lambda lock: lock.acquire().lost])
def test_lock_is_renewed_after_its_first_object_was_deleted(server, raw, name, keep):
    with redislock.Client(server.url) as client:
        kept = keep(client.lock(name, lease=2.4, reentrant=True))
        gc.collect()
        raw.persist(name)
        wait_until(lambda: raw.pttl(name) > 0, 10)  # renewed
        del kept


def test_deleted_lock_with_a_known_token_is_not_released_while_the_core_refers_to_it(server, raw, name):
    with redislock.Client(server.url) as client:
        lock = redislock.Lock(client, name, timeout=30, auto_renew=True)
        lock.acquire()
        token, _reference = lock.local.token, lock._held()._native.copy()  # as during a renewal
        del lock
        gc.collect()
    assert raw.get(name) == token.decode()


def test_deleted_lock_is_not_released_if_a_worker_may_have_its_token(server, raw, name):
    def acquire(client):
        lock = redislock.Lock(client, name, timeout=30, auto_renew=True)
        lock.acquire()
        return lock.local.token

    def pass_on(client, token):
        redislock.Lock(client, name, timeout=30, auto_renew=True).local.token = token

    with redislock.Client(server.url) as client:
        token = acquire(client)
        pass_on(client, token)
        gc.collect()
    assert raw.get(name) == token.decode()
