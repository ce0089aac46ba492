"""The wall clock of the server or of a client is changed while locks are held and waited for."""

import time

import pytest
from shared.locks.native_locks import queue_key
from shared.processes import programs
from shared.timing.clocks import FROM_FILE, JUMPING, compile_shim, needs_shims
from shared.timing.waiting import in_background, wait_until

pytestmark = [pytest.mark.gate, *needs_shims]


@pytest.fixture
def server(server_with_clock):
    return server_with_clock


@pytest.mark.ci
@pytest.mark.parametrize("seconds", [0.5, -0.5, 5, -5, 3600, -3600])
@pytest.mark.parametrize("lease", [30.0, 2.5])
def test_waiter_gets_the_lock_alone_when_the_servers_clock_changes(
    set_clock, server, raw, locker, name, seconds, lease
):
    holder, client, another = locker(server.url), locker(server.url), locker(server.url)
    held = holder.acquire(name)
    waiting = in_background(lambda: client.acquire(name, wait=20, lease=lease))
    wait_until(lambda: raw.zcard(queue_key(name)) == 1)
    set_clock(seconds)
    holder.release(held)  # its lease may have expired because the clock was set forward
    new_lock = waiting.result(20)
    assert new_lock.fence > held.fence
    for _ in range(10):  # the client never assumes a longer lease than the server's
        start, remaining = time.monotonic(), new_lock.remaining
        assert 0 < remaining <= raw.pttl(name) / 1000 + time.monotonic() - start + 0.002  # PTTL rounds
        time.sleep(0.005)
    assert raw.get(name) == new_lock.token.decode()
    assert another.acquire(name) is None
    assert client.release(new_lock)
    assert another.acquire(name, wait=10).fence > new_lock.fence


def test_fences_grow_when_the_servers_clock_is_changed(set_clock, server, locker, name):
    client = locker(server.url)
    last = 0
    # A fence is at least the server's time in µs, and greater than the last one, if that is still stored.
    for seconds in (0, 3600, -3600, 86400, 0, -86400):
        set_clock(seconds)
        held = client.acquire(name, wait=10)
        assert held.fence > last
        last = held.fence
        client.release(held)


def test_loss_is_noticed_immediately_after_the_machine_has_slept(server, tmp_path, name):
    shim = compile_shim(tmp_path, FROM_FILE, "CLOCK_BOOTTIME")  # only this clock continues during the sleep
    offset = tmp_path / "offset"
    offset.write_bytes(bytes(8))
    output = programs.run_python(
        """
        import pathlib, struct, sys, redislock
        url, name, offset = sys.argv[1:]
        held = redislock.Client(url).lock(name).acquire()
        assert 25 < held.remaining <= 30
        with open(offset, "r+b") as file:
            file.write(struct.pack("q", 60 * 10**9))
        assert held.lost.is_set()
        assert held.remaining == 0.0
        # The thread that reports losses wakes immediately if its timer uses the same clock.
        files = [each.read_text() for each in pathlib.Path("/proc/self/fdinfo").iterdir() if each.exists()]
        timers = [each for each in files if "clockid" in each]
        assert timers
        assert all("clockid: 7" in each for each in timers)  # CLOCK_BOOTTIME
        print("ok")
        """,
        server.url,
        name,
        offset,
        LD_PRELOAD=shim,
        CLOCK_OFFSET_FILE=offset,
    )
    assert output == "ok\n"


@pytest.mark.timing
def test_leases_use_the_clients_monotonic_clock(server, tmp_path, name):
    shim = compile_shim(tmp_path, JUMPING)
    output = programs.run_python(
        """
        import sys, time, redislock
        url, name = sys.argv[1:]
        assert len({time.time() // 86400 for _ in range(12)}) > 3, "the clock does not jump"
        client = redislock.Client(url)
        lock = client.lock(name, lease=1.0, auto_renew=False).acquire()
        assert 0.9 < lock.remaining <= 1, lock.remaining
        begun = time.monotonic()
        assert not client.lock(name).acquire(wait=0.3)
        assert 0.29 < time.monotonic() - begun < 0.6
        assert lock.lost.wait(5)
        assert 0.9 < time.monotonic() - begun < 1.2, time.monotonic() - begun
        with client.lock(name, lease=0.5) as renewed:
            time.sleep(0.8)
            renewed.raise_if_lost()
        print("ok")
        """,
        server.url,
        name,
        LD_PRELOAD=shim,
    )
    assert output == "ok\n"
