"""Within a lease of 30 s, no stall lets two callers hold a lock, or makes a caller lose one."""

import contextlib
import random
import time

import pytest
from shared.cluster.server_changes import paused
from shared.locks.lock_turns import KINDS, finish_processes, start_processes
from shared.suite.matrix import LONG, choose_seed
from shared.timing.waiting import in_background

import redislock

pytestmark = [pytest.mark.gate, pytest.mark.ci]


def make_slow_script(raw, seconds):
    """Return a script that runs for about this time. It counts, because TIME does not advance in scripts."""
    start, rounds = time.monotonic(), 10**7
    raw.eval(f"for _ = 1, {rounds} do end", 0)
    return f"for _ = 1, {round(rounds * seconds / (time.monotonic() - start))} do end"


def test_slow_commands_of_others_let_no_second_caller_in(own_server, own_raw, tmp_path):
    log, slow_script = tmp_path / "turns", make_slow_script(own_raw, 0.35)
    processes = start_processes([own_server.url] * 3, log, 0, callers=1, kinds=["lock"], durations=[0.6])
    for _ in range(3):
        for _ in range(3):
            own_raw.eval(slow_script, 0)
        time.sleep(0.3)
    assert finish_processes(processes, log)["lock"] >= 3


@contextlib.contextmanager
def held_back(proxy, directions):
    proxy.hold(*directions)
    yield
    proxy.release()


def count_hand_overs(messages):
    """Return how many locks were handed over since the last call."""
    received = iter(lambda: messages.get_message(timeout=0), None)
    return sum(each["type"] == "pmessage" and b" handed" in each["data"] for each in received)


@pytest.mark.timeout(900)
def test_random_stalls_cause_no_overlap_and_no_loss(own_server, own_raw, make_proxy, tmp_path):
    seed = choose_seed()
    choose = random.Random(seed)
    seconds, wanted = (180, 5000) if LONG else (12, 100)
    proxies, log = [make_proxy(own_server) for _ in range(4)], tmp_path / "turns"
    # Some callers stay inside for longer than the 300 ms of a hand-over.
    options = {"callers": 3, "kinds": list(KINDS), "durations": [0.002] * 150 + [0.6]}
    processes = start_processes([each.url for each in proxies], log, seed, **options)
    stalls = [
        lambda: held_back(choose.choice(proxies), ["request"]),
        lambda: held_back(choose.choice(proxies), choose.choice([["reply"], ["request", "reply"]])),
        lambda: paused(choose.choice(processes)),
        lambda: paused(own_server),
    ]
    hand_overs, end = 0, time.monotonic() + seconds
    with own_raw.pubsub() as messages:
        messages.psubscribe("redislock:wake:*")
        while (time.monotonic() < end or hand_overs < wanted) and all(p.poll() is None for p in processes):
            time.sleep(choose.uniform(0.1, 0.4))
            with contextlib.ExitStack() as stack:
                for stall in choose.sample(stalls, choose.choice([1, 2])):
                    stack.enter_context(stall())
                time.sleep(choose.triangular(0.3, 2, 0.3))
            hand_overs += count_hand_overs(messages)
    entries = finish_processes(processes, log)
    print(f"{hand_overs} hand-overs, {entries}")  # noqa: T201
    assert entries.keys() == KINDS.keys()


def test_caller_does_not_wait_for_itself_after_its_check_has_timed_out(proxy, connect, name):
    """The stall outlasts the check, but not the request that would follow it."""
    client = connect(proxy.url, timeout=2)

    def ask_twice():
        with client.lock(name):
            proxy.hold()
            in_background(lambda: (time.sleep(3), proxy.release()))
            client.lock(name).acquire()

    with pytest.raises((redislock.TimeoutError, redislock.DeadlockError)):
        in_background(ask_twice).result(20)
