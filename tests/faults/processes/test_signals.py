"""Signals during calls: Ctrl-C in a blocking call, and SIGPIPE with its default action."""

import functools
import os
import signal
import time

import pytest
from shared.clients.balance_changes import others_in_ci
from shared.network.sigpipe import check_sigpipe
from shared.processes import programs
from shared.timing.waiting import in_background, wait_until

pytestmark = pytest.mark.gate

INTERRUPTED = """
    import signal, sys, threading, time, redislock
    signal.signal(signal.SIGINT, signal.default_int_handler)
    client, user, amount = redislock.Client(sys.argv[1], timeout=20), sys.argv[2], 1
    for strategy in ("lua", "watch", "lock"):
        client.withdraw(user, 1, strategy=strategy)
    client.deposit(user, 1)  # now the server knows all scripts
    withdraw = lambda strategy: client.withdraw(user, 1, strategy=strategy, wait=20)
    calls = {
        "balance": lambda: client.balance(user),
        "deposit": lambda: client.deposit(user, 1),
        "keyed": lambda: client.deposit(user, 1, idempotency_key="order"),
        "health": client.health,
        **{strategy: lambda strategy=strategy: withdraw(strategy) for strategy in ("lua", "lock", "watch")},
    }
    print("ready")
    for line in sys.stdin:
        name, thread_count = line.split()
        threads = [threading.Thread(target=calls["balance"]) for _ in range(int(thread_count))]
        for each in threads: each.start()
        while any(not each.is_alive() for each in threads): pass
        if threads: time.sleep(0.05)  # until one of them polls the socket
        print("begin")
        try:
            print("ended", calls[name]())
        except KeyboardInterrupt:
            print(time.monotonic())
        for each in threads: each.join()
        print(client.balance(user) is not None)
    client.close()
"""


@pytest.fixture
def program(proxy, server, connect, user):
    """A program that makes the requested calls on a connection through the proxy."""
    connect(server.url).init(user, 1000)
    process = programs.start_python(INTERRUPTED, proxy.url, user)
    assert process.stdout.readline() == "ready\n"
    yield process
    programs.finish(process)


def interrupt_call(program, name, wait_until_blocked, *, thread_count=0):
    """Start the call, send SIGINT while it blocks, and return the seconds until KeyboardInterrupt."""
    print(f"{name} {thread_count}", file=program.stdin, flush=True)
    assert program.stdout.readline() == "begin\n"
    wait_until_blocked()
    time.sleep(0.06)  # the request may have been that of another thread
    begin = time.monotonic()
    os.kill(program.pid, signal.SIGINT)
    return float(program.stdout.readline()) - begin


@pytest.mark.timing
@pytest.mark.parametrize("thread_count", [0, 2], ids=["alone", "with threads"])
def test_keyboard_interrupt_within_200_ms(thread_count, proxy, program, raw, user):
    for name in ("balance", "deposit", "keyed", "health", "lua", "watch", "lock"):
        proxy.hold("reply")
        wait_for_request = functools.partial(proxy.wait_for_bytes, "request", proxy.received["request"])
        took = interrupt_call(program, name, wait_for_request, thread_count=thread_count)
        if name == "lock":
            # The lock is released, although the reply to the acquire has not arrived yet.
            wait_until(lambda: not raw.exists(f"redislock:{{{user}}}:lock"), 1)
        proxy.release()
        assert took < 0.2, name
        assert program.stdout.readline() == "True\n", name


@pytest.mark.timing
def test_keyboard_interrupt_while_waiting_for_a_lock_or_a_connection(proxy, program, raw, user):
    lock = f"redislock:{{{user}}}:lock"
    raw.set(lock, "another", px=20000)
    before = proxy.received["request"]
    assert interrupt_call(program, "lock", lambda: proxy.wait_for_bytes("request", before + 500)) < 0.2
    assert program.stdout.readline() == "True\n"
    assert raw.get(lock) == "another"
    raw.delete(lock)
    proxy.drop()
    proxy.cut_all()
    accepted = proxy.accepted
    connecting = lambda: proxy.wait_for(lambda: proxy.accepted > accepted)  # noqa: E731
    assert interrupt_call(program, "balance", connecting) < 0.2
    proxy.release()
    proxy.cut_all()
    assert program.stdout.readline() == "True\n"


@pytest.mark.parametrize("unix", others_in_ci([False, True], False), ids=["tcp", "unix"])
def test_default_sigpipe_action_does_not_end_the_process(unix, make_proxy, server):
    proxy = make_proxy(server, unix=unix)
    check_sigpipe(proxy, proxy.url)


def test_sigpipe_handler_is_not_changed(proxy):
    output = programs.run_python(
        """
        import signal, sys, redislock
        seen = []
        signal.pthread_sigmask(signal.SIG_SETMASK, [])  # the parent may have blocked signals
        signal.signal(signal.SIGPIPE, lambda *_: seen.append(1))
        client = redislock.Client(sys.argv[1])
        client.balance("nobody")
        client.close()
        print(seen, signal.getsignal(signal.SIGPIPE) is not None, signal.pthread_sigmask(0, []))
        """,
        proxy.url,
    )
    assert output == "[] True set()\n"


def test_signal_handler_that_does_not_raise_interrupts_nothing(proxy, server, connect, user):
    connect(server.url).init(user, 1000)
    program = programs.start_python(
        """
        import signal, sys, redislock
        signal.signal(signal.SIGUSR1, lambda *_: print("handled"))
        client = redislock.Client(sys.argv[1], timeout=20)
        client.withdraw_lua(sys.argv[2], 1)
        print("ready"); input()
        print(client.withdraw_lua(sys.argv[2], 1).balance)
        """,
        proxy.url,
        user,
    )
    assert program.stdout.readline() == "ready\n"
    proxy.hold("reply")
    before = proxy.received["request"]
    print(file=program.stdin, flush=True)
    proxy.wait_for_bytes("request", before)
    for _ in range(3):
        os.kill(program.pid, signal.SIGUSR1)
        assert program.stdout.readline() == "handled\n"
    proxy.release()
    assert programs.finish(program).stdout == "998\n"


@pytest.mark.ci
@pytest.mark.threads
def test_many_interrupts_with_busy_threads(server, user, blocking_client):
    blocking_client.init(user, 10**6)
    program = programs.start_python(
        """
        import signal, sys, threading, redislock
        client, user = redislock.Client(sys.argv[1]), sys.argv[2]
        stop, ok, begun = False, [0] * 5, 0
        def work(number):
            while not stop:
                strategy = ("lua", "watch", "lock")[number % 3]
                ok[number] += client.withdraw(user, 1, strategy=strategy).status == "ok"
        threads = [threading.Thread(target=work, args=(each,)) for each in range(4)]
        for each in threads: each.start()
        in_call, interrupted = False, 0
        def interrupt(*_):
            global in_call
            if in_call:  # raise once, and only during the call
                in_call = False
                raise KeyboardInterrupt
        signal.signal(signal.SIGINT, interrupt)
        print("ready")
        while interrupted < 60:
            begun += 1
            try:
                in_call = True
                ok[4] += client.withdraw(user, 1, strategy=("lua", "watch", "lock")[begun % 3]).status == "ok"
                in_call = False
            except KeyboardInterrupt:
                interrupted += 1
        print("stopping")
        stop = True
        for each in threads: each.join()
        client.close()
        sys.stdin.readline()  # waits for `finish`, which misses lines that `readline` has already buffered
        print(sum(ok), interrupted)
        """,
        server.url,
        user,
    )
    assert program.stdout.readline() == "ready\n"
    stopped = in_background(program.stdout.readline)
    while not stopped.done():
        os.kill(program.pid, signal.SIGINT)
        time.sleep(0.004)
    assert stopped.result() == "stopping\n"
    ok, interrupted = map(int, programs.finish(program).stdout.split())
    assert ok <= 10**6 - blocking_client.balance(user) <= ok + interrupted
    assert blocking_client.withdraw_lock(user, 1, wait=0).status == "ok"


INTERRUPTED_ACQUIRE = """
    import random, signal, sys, time, redis, redislock
    client, raw, prefix = redislock.Client(sys.argv[1]), redis.Redis.from_url(sys.argv[1]), sys.argv[2]
    class Interruption(BaseException): pass
    acquiring = False
    def interrupt(*_):
        # The handler can run after the timer was stopped, if another thread has received the signal.
        if acquiring: raise Interruption
    signal.signal(signal.SIGALRM, interrupt)
    make_multi_lock = lambda name: client.multi_lock([name, name + "b"])
    makers = [client.lock, make_multi_lock, lambda name: client.semaphore(name, 2)]
    interrupted, rng = 0, random.Random(1)
    for i in range(100_000):
        lock = makers[i % 3](f"{prefix}-{i}")
        try:
            acquiring = True
            signal.setitimer(signal.ITIMER_REAL, rng.uniform(0.00001, 0.0003))
            lock.acquire()
            acquiring = False
        except Interruption:
            acquiring = False
            interrupted += 1
            if "not held" not in repr(lock): lock.release()  # the interrupt came after the lock was acquired
            if interrupted == 100: break
        else:
            lock.release()
        signal.setitimer(signal.ITIMER_REAL, 0)
    deadline = time.monotonic() + 10
    while (remaining := list(raw.scan_iter(f"{prefix}-*"))) and time.monotonic() < deadline: time.sleep(0.01)
    print(interrupted, [each for each in remaining])
"""


def test_interrupted_acquire_leaves_no_lock_behind(own_server, user):
    assert programs.run_python(INTERRUPTED_ACQUIRE, own_server.url, user).strip() == "100 []"


STATE_LOCK = """
import random, signal, threading
from redislock._base.state_lock import state_lock

def use_lock():
    with state_lock:
        pass

signal.signal(signal.SIGALRM, signal.default_int_handler)
for _ in range(300):
    try:
        signal.setitimer(signal.ITIMER_REAL, random.uniform(1e-4, 3e-4))
        while True:
            use_lock()
    except KeyboardInterrupt:
        pass
other = threading.Thread(target=use_lock, daemon=True)
other.start()
other.join(10)
print(other.is_alive())
"""


def test_signal_does_not_leave_the_state_lock_held():
    """On Python 3.14, it does with `threading.RLock`."""
    assert programs.run_python(STATE_LOCK).strip() == "False"
