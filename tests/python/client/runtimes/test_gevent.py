"""Blocking clients under gevent: a waiting call suspends its greenlet, not the hub."""

import signal
import subprocess

import pytest
from shared.locks.native_locks import queue_key
from shared.processes.programs import finish, run_python, start_python
from shared.timing.waiting import wait_until

import redislock

pytest.importorskip("gevent")


def output_of(program, url):
    """Run a program, and return the words that it has printed, also as errors."""
    return run_python(program, url, stderr=subprocess.STDOUT).split()


@pytest.mark.ci
def test_client_created_before_monkey_patching_is_cooperative(backend_url, user):
    program = f"""
import sys, redislock
client = redislock.Client(sys.argv[1])
client.init({user!r}, 1000)
from gevent import monkey; monkey.patch_all()
import gevent

ticks = []
def tick():
    while True:
        ticks.append(1)
        gevent.sleep(0.001)

ticker = gevent.spawn(tick)
greenlets = [gevent.spawn(client.withdraw_lock, {user!r}, 1, wait=20, timeout=20) for _ in range(64)]
gevent.joinall(greenlets, raise_error=True)
ticker.kill()
print(sum(bool(each.value) for each in greenlets), client.balance({user!r}), len(ticks) > 3)
"""
    succeeded, balance, has_ticked = output_of(program, backend_url)
    assert (succeeded, balance) == ("64", "936")
    assert has_ticked == "True" or backend_url.startswith("memory://")  # calls in memory do not wait


# With a client that blocks the hub, greenlets would run one after the other, without conflicts.
@pytest.mark.ci
def test_withdrawals_of_greenlets_conflict(backend_url, user):
    program = f"""
from gevent import monkey; monkey.patch_all()
import gevent, sys, redislock
client = redislock.Client(sys.argv[1])
client.init({user!r}, 10_000)
def work():
    return [client.withdraw_watch({user!r}, 1) for _ in range(5)]
greenlets = [gevent.spawn(work) for _ in range(10)]
gevent.joinall(greenlets, raise_error=True)
results = [each for greenlet in greenlets for each in greenlet.value]
ok = sum(bool(each) for each in results)
assert client.balance({user!r}) == 10_000 - ok
print(sum(each.attempts for each in results) > len(results))
print({{str(each.status) for each in results}} <= {{"ok", "conflict"}})
"""
    assert output_of(program, backend_url) == ["True", "True"]


def test_greenlets_share_one_connection(server, user, raw):
    program = f"""
import gevent, sys, redislock
client = redislock.Client(sys.argv[1], client_name={user!r})
greenlets = [gevent.spawn(client.balance, "alice") for _ in range(64)]
gevent.joinall(greenlets, raise_error=True)
import redis
with redis.Redis.from_url(sys.argv[1]) as raw:
    print(sum(each["name"] == {user!r} for each in raw.client_list()))
"""
    assert output_of(program, server.url) == ["1"]


def test_one_client_serves_greenlets_and_threads(backend_url, user):
    program = f"""
import gevent, sys, threading, redislock
client = redislock.Client(sys.argv[1])
client.init({user!r}, 1000)
def work():
    for _ in range(50):
        client.withdraw_lua({user!r}, 1)
def spawn():
    gevent.joinall([gevent.spawn(work) for _ in range(4)], raise_error=True)
threads = [threading.Thread(target=each) for each in [work, work, spawn, spawn]]
for each in threads: each.start()
for each in threads: each.join()
print(client.balance({user!r}))
"""
    assert output_of(program, backend_url) == ["500"]


def test_every_waiter_works_under_gevent(backend_url, user):
    program = f"""
import gevent, sys, redislock
gevent.get_hub()
used = []
for waiter in ["thread", "gevent", None]:
    client = redislock.Client(sys.argv[1], waiter=waiter)
    client.init({user!r}, 5)
    assert client.balance({user!r}) == 5
    used.append(waiter)
    client.close()
print(len(used))
"""
    assert output_of(program, backend_url) == ["3"]


def test_only_the_thread_waiter_blocks_the_hub(server, user):
    """Another greenlet releases the lock of the account, if it gets to run."""
    program = f"""
import gevent, sys, redislock
blocking = redislock.Client(sys.argv[1], waiter="thread", prefix="")  # so the lock has no reserved name
cooperative = redislock.Client(sys.argv[1], prefix="")
blocking.init({user!r}, 1)
held = blocking.lock(blocking.keys({user!r})["lock"]).acquire()
gevent.spawn(held.release)
print(blocking.withdraw_lock({user!r}, 1, wait=0.05).status)
print(cooperative.withdraw_lock({user!r}, 1, wait=30).status)
"""
    assert output_of(program, server.url) == ["lock_busy", "ok"]


def test_killed_greenlet_does_not_affect_others(server, user):
    program = f"""
import gevent, sys, redislock
client = redislock.Client(sys.argv[1])
client.init({user!r}, 1000)
import redis
with redis.Redis.from_url(sys.argv[1]) as raw:
    raw.set(client.keys({user!r})["lock"], "another token", px=60_000)
waiting = [gevent.spawn(client.withdraw_lock, {user!r}, 1, wait=30) for _ in range(3)]
gevent.sleep(0.02)
waiting[0].kill()
with gevent.Timeout(0.02, False):
    client.withdraw_lock({user!r}, 1, wait=30)
others = [gevent.spawn(client.withdraw_lua, {user!r}, 1) for _ in range(20)]
gevent.joinall(others, raise_error=True)
print(client.balance({user!r}), [each.dead for each in waiting] == [True, False, False])
gevent.killall(waiting)
client.close()
"""
    assert output_of(program, server.url) == ["980", "True"]


def test_open_client_does_not_keep_the_program_running(backend_url, user):
    program = f"""
import gevent, sys, redislock
client = redislock.Client(sys.argv[1])
gevent.spawn(client.balance, {user!r}).join()
print("end")
gevent.wait()
"""
    assert output_of(program, backend_url) == ["end"]


def test_greenlets_switch_during_the_work_of_once():
    """The stacks differ in depth, and the greenlet that has begun first ends first."""
    program = """
import gevent, sys, redislock
client = redislock.Client(sys.argv[1])
def run_at_depth(depth, seconds):
    if depth:
        return next(map(run_at_depth, [depth - 1], [seconds]))  # also makes the native stack deeper
    return client.once(f"job:{seconds}", ttl=60).run(gevent.sleep, seconds).ran
jobs = [gevent.spawn(run_at_depth, 0, 0.05), gevent.spawn(run_at_depth, 5, 0.2)]
print(*(job.get() for job in jobs))
"""
    assert output_of(program, "memory://") == ["True", "True"]


def test_greenlets_switch_in_a_log_handler_during_blocking_calls():
    """As with eventlet. The greenlet that has begun first ends first."""
    program = """
import gevent, logging, sys, redislock
class WaitingHandler(logging.Handler):
    def handle(self, record):
        print("logged")
        gevent.sleep(0.05)
logging.getLogger("redislock").addHandler(WaitingHandler())
def call_at_depth(depth):
    if depth:
        return next(map(call_at_depth, [depth - 1]))  # also makes the native stack deeper
    try:
        redislock.Client(sys.argv[1], waiter="thread", timeout=0.2).balance("alice")
    except redislock.Error:
        print("failed")
gevent.joinall([gevent.spawn(call_at_depth, 0), gevent.spawn(call_at_depth, 5)], raise_error=True)
"""
    assert output_of(program, "redis://127.0.0.1:1") == ["logged", "logged", "failed", "failed"]


@pytest.mark.parametrize(
    "start",
    [
        "monkey.patch_all(); import redislock; client = redislock.Client(url)",
        "import redislock; monkey.patch_all(); client = redislock.Client(url)",
        "import redislock; client = redislock.Client(url); monkey.patch_all()",
    ],
    ids=["patched first", "patched after the import", "patched last"],
)
def test_ctrl_c_ends_the_wait_for_a_lock(server, raw, user, start):
    program = f"""
import sys
from gevent import monkey
url = sys.argv[1]
{start}
client.balance("ann")  # connect now, because signal handlers also run while a new connection is logged
try:
    client.lock({user!r}, wait=600).acquire()
except KeyboardInterrupt:
    print("interrupted")
"""
    with redislock.Client(server.url) as client, client.lock(user):
        waiter = start_python(program, server.url)
        wait_until(lambda: raw.exists(queue_key(user)))
        waiter.send_signal(signal.SIGINT)
        waiter.wait(timeout=30)
    assert finish(waiter).stdout == "interrupted\n"


def test_ctrl_c_at_each_place_in_the_hub_stops_no_call(server, user):
    """Python runs a signal handler at the start of a function, and after a call of C code."""
    program = f"""
import contextlib, gc, gevent, itertools, sys, redislock
hub = gevent.get_hub()
hub.print_exception = lambda *_: None
gc.disable()  # otherwise, a finalizer could be interrupted instead

def interrupt(frame, event, _):
    if gevent.getcurrent() is hub and frame.f_globals["__name__"] == "redislock._base.waiters":
        if event in ("call", "c_return"):
            places.append(frame.f_code.co_name)
            if len(places) > number:
                raise KeyboardInterrupt

for number in itertools.count():
    with redislock.Client(sys.argv[1], timeout=60) as client:
        places, greenlets = [], [gevent.spawn(client.balance, {user!r}) for _ in range(2)]
        sys.setprofile(interrupt)
        with contextlib.suppress(KeyboardInterrupt):
            gevent.joinall(greenlets, timeout=30)
        sys.setprofile(None)
        gevent.joinall(greenlets, timeout=30)
        assert all(each.successful() for each in greenlets), places
    if len(places) <= number:
        break
print(number)
"""
    [number] = output_of(program, server.url)
    assert int(number) > 10


def test_ctrl_c_in_the_hub_drops_no_replies(server, user):
    """Locust continues to run its greenlets after Ctrl-C, until their calls have ended."""
    program = f"""
import contextlib, gevent, signal, sys, redislock
client, hub, interrupts = redislock.Client(sys.argv[1], timeout=60), gevent.get_hub(), []
hub.print_exception = lambda *_: None
CALLBACKS = ("_pump", "pump", "_flush", "_take", "_deliver")

def interrupt(_, frame):
    if gevent.getcurrent() is hub and frame.f_code.co_name in CALLBACKS:
        if len(interrupts) < 50:
            interrupts.append(frame.f_lineno)
            raise KeyboardInterrupt

def work():
    while len(interrupts) < 50:
        client.balance({user!r})

greenlets = [gevent.spawn(work) for _ in range(100)]
signal.signal(signal.SIGALRM, interrupt)
signal.setitimer(signal.ITIMER_REAL, 0.002, 0.002)
while True:
    with contextlib.suppress(KeyboardInterrupt):
        gevent.joinall(greenlets, timeout=30)
        break
signal.setitimer(signal.ITIMER_REAL, 0)
print(sum(each.successful() for each in greenlets))
"""
    assert output_of(program, server.url) == ["100"]
