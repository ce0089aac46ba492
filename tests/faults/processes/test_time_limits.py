"""Real signals at random moments, as from Celery's soft time limit. The program keeps all exceptions."""

import json

import pytest
from shared.processes.programs import run_python
from shared.suite.matrix import LONG, choose_seed

pytestmark = pytest.mark.gate

SIGNALS = 2000 if LONG else 200

PROGRAM = """
import contextlib, itertools, json, random, signal, sys
import redislock
from shared.timing.waiting import wait_until

url, name, case, signals, seed = sys.argv[1:]
client, observer = redislock.Client(url), redislock.Client(url)
numbers, rng = itertools.count(), random.Random(seed)
rings, kept, late_reservations = [], [], 0
lasting_lock, received = client.lock(name), None

class TimeLimit(Exception):
    pass

def ring(*_):
    rings.append(1)
    raise TimeLimit

def is_free(lock_name):
    return not observer.locks(lock_name)[0].holders

def plain():
    with client.lock(name, on_lost=print):
        pass

def long_operation(numbers=range(5000)):
    with client.semaphore(name, 1):
        0.5 in numbers  # runs no signal handler, so Python does this at the start of __exit__

@client.locked(name)
def decorated():
    pass

def nested():
    with client.semaphore(name, 3), client.semaphore(name, 3):
        pass

def tried():
    with client.try_lock(name, wait=10):
        pass

def permit():
    with client.semaphore(name, 3).acquire(wait=10):
        pass

def acquired():
    global received
    received = lasting_lock.acquire()
    received.release()

def reservation():
    with client.reserve(name, 1, next(numbers), hold=600):
        pass

def once():
    client.once(f"{name}:{next(numbers)}", ttl=600).run(int)

def once_block():
    with client.once(f"{name}:{next(numbers)}", ttl=600) as turn:
        turn.result = 1

def interrupt(step):
    rings.clear()
    try:
        signal.setitimer(signal.ITIMER_REAL, rng.uniform(1e-5, 2e-3))
        while not rings:
            step()
        sys.exit("the exception was swallowed")
    except TimeLimit as error:
        kept.append(error)

def all_once_are_free():
    return not any(lock.holders for lock in observer.locks() if name.encode() in lock.key)

signal.signal(signal.SIGALRM, ring)
client.init(name, 1000)
step = globals()[case.removeprefix("inside ")]
step()  # imports modules, and starts threads
for _ in range(int(signals)):
    if case.startswith("inside "):
        with client.semaphore(name, 3) as outer:
            interrupt(step)
            client.balance(name)
            outer.extend(30)  # raises unless the server still has the permit
            assert not outer.lost
    else:
        interrupt(step)
    if received:  # the program releases only what it has received
        with contextlib.suppress(redislock.LockError):
            received.release()
    if case == "reservation":
        try:
            wait_until(lambda: observer.balance(name) == 1000, 5)
        except AssertionError:
            late_reservations += 1
            client.init(name, 1000)
    elif not case.startswith("once"):
        wait_until(lambda: is_free(name), 10)
wait_until(all_once_are_free, 10)
print(json.dumps({"signals": len(kept), "late_reservations": late_reservations}))
"""

CASES = [
    "plain",
    "long_operation",
    "decorated",
    "nested",
    "inside nested",
    "tried",
    "inside permit",
    "acquired",
    "reservation",
    "once",
    "once_block",
]


@pytest.mark.ci
@pytest.mark.parametrize("case", CASES)
def test_no_signal_is_swallowed_or_leaves_a_lock(server, name, case):
    counts = json.loads(run_python(PROGRAM, server.url, name, case, SIGNALS, choose_seed()))
    print(counts)  # noqa: T201
    assert counts["signals"] == SIGNALS
    # A handler can run between `__enter__` and the block.
    assert counts["late_reservations"] <= SIGNALS // 100
