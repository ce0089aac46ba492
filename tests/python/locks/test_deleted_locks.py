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
