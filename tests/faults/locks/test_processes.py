"""Processes that use locks are killed, stopped, forked or exit; the server loses its scripts or data."""

import concurrent.futures
import itertools
import os
import random
import signal
import sys
import time

import pytest
import redis
from shared.locks.lock_types import RENEWED
from shared.locks.native_locks import queue_key
from shared.processes import programs
from shared.timing.waiting import in_background, wait_until

pytestmark = pytest.mark.gate

# A write protected by a fencing token: it is refused if a newer token was seen.
FENCED_WRITE = """
    local seen = tonumber(redis.call('GET', KEYS[2]) or 0)
    if tonumber(ARGV[1]) < seen then return 0 end
    redis.call('SET', KEYS[2], ARGV[1])
    return redis.call('RPUSH', KEYS[1], ARGV[2] .. ' ' .. ARGV[1] .. ' ' .. ARGV[3])
"""

WORKER = """
    import os, sys, time, redis
    from shared.locks.native_locks import Locker
    url, name, script, lease = sys.argv[1], sys.argv[2], sys.argv[3], float(sys.argv[4])
    locker, raw = Locker(url, timeout=10), redis.Redis.from_url(url, retry_on_timeout=True)
    write = raw.register_script(script)
    locker.release(locker.acquire(f"{name}:{os.getpid()}"))
    print("connected")
    while True:
        held = locker.acquire(name, lease=lease, wait=60, renew=True)
        if write(keys=[name + ":log", name + ":seen"], args=[held.fence, "in", os.getpid()]):
            time.sleep(0.001)
            write(keys=[name + ":log", name + ":seen"], args=[held.fence, "out", os.getpid()])
        locker.release(held)
"""

# A process with many threads that wait for one lock.
WAITERS = """
    import sys, threading
    from shared.locks.native_locks import Locker
    url, name, kind, number, wait = sys.argv[1:]
    locker = Locker(url)
    def wait_for_lock():
        locker.acquire(name, kind=kind, wait=float(wait))
    threads = [threading.Thread(target=wait_for_lock) for _ in range(int(number))]
    for each in threads: each.start()
    for each in threads: each.join()
    print("exited")
"""


def check_exclusion(lines):
    """Check that only one worker at a time held the lock, and that writes of expired holders were refused."""
    last_fence = 0
    current = None
    for previous, line in itertools.pairwise(["", *lines]):
        event, fence, _ = line.split()
        if line == previous:
            continue  # redis-py repeats a write if its connection was killed before the reply
        if event == "in":
            assert int(fence) > last_fence
            last_fence, current = int(fence), fence
        else:
            assert fence == current, "an expired holder was not refused"
            current = None


@pytest.mark.ci
def test_lock_excludes_while_processes_die_and_stop(own_server, name):
    lease = 0.5
    rng = random.Random(5)

    def start_worker():
        worker = programs.start_python(WORKER, own_server.url, name, FENCED_WRITE, lease)
        # A client does not try again if the server closes its first connection during the handshake.
        assert worker.stdout.readline() == "connected\n", worker.stderr.read()
        return worker

    with redis.Redis.from_url(own_server.url, decode_responses=True) as raw:
        workers = [start_worker() for _ in range(4)]

        def progress(entries):
            before = raw.llen(name + ":log")
            wait_until(lambda: raw.llen(name + ":log") >= before + entries, 20)

        progress(20)
        # "clients" closes all connections except subscriptions, "pubsub" only the subscriptions.
        for event in ("kill", "stop", "flush", "clients", "kill", "stop", "pubsub", "clients"):
            i = rng.randrange(len(workers))
            if event == "kill":
                workers[i].kill()
                workers[i] = start_worker()
            elif event == "stop":
                workers[i].send_signal(signal.SIGSTOP)
                progress(10)
                time.sleep(lease)  # if it was the holder, its lease expires
                workers[i].send_signal(signal.SIGCONT)
            elif event == "flush":
                raw.script_flush()
            else:
                raw.client_kill_filter(_type="pubsub" if event == "pubsub" else "normal", skipme=True)
            progress(20)
        for each in workers:
            assert each.poll() is None, each.stderr.read()
        check_exclusion(raw.lrange(name + ":log", 0, -1))


@pytest.mark.timing
@pytest.mark.parametrize("event", ["killed", "stopped", "cancelled"])
@pytest.mark.parametrize(("kind", "waiters"), [("m", 1), ("m", 50), ("p", 50), ("w", 50)])
def test_dead_waiters_delay_the_next_by_less_than_a_second(kind, event, waiters, server, locker, raw, name):
    first, last = locker(server.url), locker(server.url)
    held = first.acquire(name, kind=kind)
    process = programs.start_python(
        WAITERS, server.url, name, kind, waiters, 0.3 if event == "cancelled" else 60
    )
    if event == "cancelled":
        assert process.stdout.readline() == "exited\n"
        assert not raw.exists(queue_key(name))
    else:
        wait_until(lambda: raw.zcard(queue_key(name)) == waiters, 20)
    waiting = in_background(lambda: (last.acquire(name, kind=kind, wait=60), time.monotonic()))
    wait_until(lambda: raw.zcard(queue_key(name)) == (1 if event == "cancelled" else waiters + 1))
    if event != "cancelled":
        process.send_signal(signal.SIGKILL if event == "killed" else signal.SIGSTOP)
        os.waitpid(process.pid, os.WUNTRACED)  # the signal has taken effect
    start = time.monotonic()
    assert first.release(held)
    lock, acquired_at = waiting.result(30)
    assert lock is not None
    assert acquired_at - start < 2.5  # usually below 1 s; allow for a busy machine
    last.release(lock)


def test_waiters_recover_from_lost_notifications(own_server, locker, name, own_raw):
    client = locker(own_server.url)
    for _ in range(3):
        held = client.acquire(name)
        waiting = in_background(lambda: client.acquire(name, wait=30))
        wait_until(lambda: own_raw.zcard(queue_key(name)) == 1)
        # Without subscriptions, nobody receives the notification of the release.
        own_raw.client_kill_filter(_type="pubsub")
        client.release(held)
        client.release(waiting.result(20))
    # A holder that uses redis-py does not notify waiters.
    own_raw.set(name, "redis-py", px=60000)
    waiting = in_background(lambda: client.acquire(name, wait=30))
    wait_until(lambda: own_raw.zcard(queue_key(name)) == 1)
    own_raw.delete(name)
    client.release(waiting.result(20))


def test_clients_and_databases_are_independent(server, locker, name):
    clients = [locker(f"{server.url}/{db}") for db in (0, 1, 0, 1)]
    held = [each.acquire(name, renew=True) for each in clients[:2]]
    assert held[0] is not None
    assert held[1] is not None
    waiting = [in_background(lambda each=each: each.acquire(name, wait=30)) for each in clients[2:]]
    for db, each in enumerate(held):
        assert clients[db].release(each)
        lock = waiting[db].result(20)
        assert lock.fence > each.fence
        assert clients[2 + db].release(lock)


def test_waiters_without_subscribe_permission_poll(own_server, locker, name, own_raw):
    own_raw.acl_setuser("default", commands=["-subscribe"], reset_channels=True, enabled=True)
    clients = [locker(own_server.url) for _ in range(3)]
    held = clients[0].acquire(name)
    start = time.monotonic()
    waiting = [in_background(lambda each=each: each.acquire(name, wait=30)) for each in clients]
    wait_until(lambda: own_raw.zcard(queue_key(name)) == 3)
    clients[0].release(held)
    for each in concurrent.futures.as_completed(waiting, 30):
        assert clients[0].release(each.result())
    assert time.monotonic() - start < 15  # a waiter without notifications would poll after 20 s


@pytest.mark.parametrize("event", ["flushall", "restart"])
def test_waiters_requeue_after_the_server_lost_its_data(event, own_server, locker, name):
    client = locker(own_server.url, timeout=10)
    held = client.acquire(name, renew=True, lease=RENEWED)
    waiting = [in_background(lambda: client.acquire(name, wait=30)) for _ in range(3)]
    with redis.Redis.from_url(own_server.url) as raw:
        wait_until(lambda: raw.zcard(queue_key(name)) == 3)
        if event == "flushall":
            raw.flushall()
    if event == "restart":
        own_server.kill()
        own_server.start()
    wait_until(lambda: held.lost, 20)
    fences = [held.fence]
    for each in concurrent.futures.as_completed(waiting, 30):
        fences.append(each.result().fence)
        assert client.release(each.result())
    assert fences == sorted(set(fences))


@pytest.mark.timing
def test_no_renewal_is_sent_after_the_release(own_server, locker, name):
    client = locker(own_server.url)
    with redis.Redis.from_url(own_server.url) as raw, raw.monitor() as monitor:
        for number in range(30):
            # If the reply takes longer than this short lease, the lock is not acquired.
            held = wait_until(lambda: client.acquire(name, lease=0.03, renew=True))
            time.sleep(0.001 * number)
            client.release(held)
            raw.echo("released")
            time.sleep(0.02)  # longer than a renewal takes
            raw.echo("again")
        raw.echo("done")
        released = False
        renewed = 0
        for line in monitor.listen():
            command = line["command"]
            if command.startswith("ECHO"):
                released = command == "ECHO released"
            assert command.startswith("ECHO") or not released, command
            renewed += command.startswith("PEXPIRE " + name)
            if command == "ECHO done":
                break
        assert renewed > 0


@pytest.mark.timing
def test_loss_is_noticed_before_the_lease_ends_on_the_server(proxy, server, locker, raw, name):
    client = locker(proxy.url)
    lease = 1.0
    held = client.acquire(name, lease=lease, renew=True)
    other = client.acquire(name + "2", lease=lease, watched=True)
    waiting = in_background(lambda: client.run(client.locks.wait_lost(held, 30.0)))
    first_end = time.monotonic() + held.remaining
    wait_until(lambda: time.monotonic() + held.remaining > first_end + lease / 10)  # it has been renewed
    proxy.drop()
    polls = 0
    while not held.lost:
        assert raw.get(name) is not None or held.lost, "the lease ended on the server first"
        polls += 1
        assert polls < 10**6
    assert held.remaining == 0
    assert waiting.result(10) is True
    wait_until(lambda: other.lost)
    wait_until(lambda: not raw.exists(name), 10)
    proxy.release()
    proxy.cut_all()
    time.sleep(0.1)
    assert held.lost, "a lost lock stays lost"


@pytest.mark.skipif(sys.platform != "linux", reason="the lock thread has a name only on Linux")
def test_forked_child_starts_its_own_lock_thread(server, raw, name):
    output = programs.run_python(
        """
        import os, sys, threading
        from shared.locks.native_locks import Locker
        from shared.timing.waiting import wait_until
        locker, name = Locker(sys.argv[1]), sys.argv[2]
        def lock_threads():
            threads = os.listdir("/proc/self/task")
            return sum(open(f"/proc/self/task/{each}/comm").read() == "redislock\\n" for each in threads)
        held = locker.acquire(name, renew=True)
        wait_until(lock_threads)  # the thread sets its name when it runs for the first time
        pid = os.fork()
        if pid == 0:
            before = lock_threads()
            # The child waits for the lock that its parent holds.
            waited = locker.acquire(name, wait=0.05)
            own = locker.acquire(name + "-child", renew=True)
            print("child", before, waited, wait_until(lock_threads), own.lost, locker.release(own))
            sys.stdout.flush()
            os._exit(0)
        code = os.waitpid(pid, 0)[1]
        print("parent", code, lock_threads(), held.lost, locker.release(held))
        locker.close()
        """,
        server.url,
        name,
    )
    # The child has no lock thread until it acquires a lock, and does not get the lock of its parent.
    assert output.splitlines() == ["child 0 None 1 False True", "parent 0 1 False True"]


def test_child_forked_while_threads_take_locks_does_not_hang(server, name):
    output = programs.run_python(
        """
        import os, sys, threading
        from shared.locks.native_locks import Locker
        locker, name = Locker(sys.argv[1]), sys.argv[2]
        stop = False
        def work(number):
            while not stop:
                held = locker.acquire(name if number else f"{name}-alone", wait=20)
                locker.release(held)
        threads = [threading.Thread(target=work, args=(each,)) for each in range(4)]
        for each in threads: each.start()
        good = 0
        for round in range(25):
            pid = os.fork()
            if pid == 0:
                held = locker.acquire(f"{name}-child", wait=20)
                os._exit(not locker.release(held))
            good += os.waitpid(pid, 0)[1] == 0
        stop = True
        for each in threads: each.join()
        print(good)
        """,
        server.url,
        name,
    )
    assert output == "25\n"


@pytest.mark.parametrize("stopped", [True, False], ids=["lock thread stopped", "lock thread running"])
def test_interpreter_exits_with_held_locks_and_waiters(server, raw, name, stopped):
    programs.run_python(
        f"""
        import atexit, sys, threading, time
        from shared.locks.native_locks import Locker
        from redislock import _core
        if {stopped}:
            atexit.register(_core.end_locks)
        locker, name = Locker(sys.argv[1]), sys.argv[2]
        held = [locker.acquire(f"{{name}}-{{each}}", lease=5, renew=True) for each in range(20)]
        def wait(each):
            locker.acquire(f"{{name}}-{{each}}", lease=5, wait=None)
        def losses():
            while True:
                _core.wait_for_notice(60.0)
                _core.take_lost()
        for each in range(20):
            threading.Thread(target=wait, args=(each,), daemon=True).start()
        threading.Thread(target=losses, daemon=True).start()
        time.sleep(0.3)
        print("end")
        """,
        server.url,
        name,
    )
