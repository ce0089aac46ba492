"""A client is closed, garbage-collected or still open at interpreter exit while operations are in flight.

Each case runs in a process of its own, which must end with exit code 0 and not hang.
"""

import platform
from textwrap import dedent

import pytest
from shared.network.fake_server import FakeServer, after_handshake
from shared.processes import programs
from shared.timing.waiting import at_most, in_background, wait_until

from redislock import ClosedError, OutcomeUnknownError

pytestmark = pytest.mark.gate

# `silent` is the URL of a server that accepts connections, but answers no calls.
PREAMBLE = """
import asyncio, atexit, gc, logging, os, sys, threading, time
import redislock, redislock.asyncio
url, silent = sys.argv[1:3]
STRATEGIES = ("lua", "lock", "watch")

def start_calls(client):
    return [asyncio.ensure_future(client.withdraw("nobody", 1, strategy=strategy)) for strategy in STRATEGIES]
"""

STOPPED_LOOP = """
    async def main():
        client = redislock.asyncio.Client(silent)
        calls = start_calls(client)
        await asyncio.sleep(0.05)
        loop.stop()
        await asyncio.sleep(60)
    loop = asyncio.new_event_loop()
    task = loop.create_task(main())
    logging.getLogger("asyncio").disabled = True
    loop.run_forever()
"""

CASES = {
    # Calls of daemon threads end at any moment of the interpreter's shutdown.
    "daemon threads make calls": """
        client = redislock.Client(url)
        def work():
            while True:
                for strategy in ("lua", "watch", "lock"): client.withdraw("nobody", 1, strategy=strategy)
        for _ in range(8): threading.Thread(target=work, daemon=True).start()
        time.sleep(0.05)
    """,
    "daemon threads get errors": """
        client = redislock.Client(url, timeout=0.001)
        def work():
            while True:
                try: client.withdraw_lock("nobody", 1)
                except redislock.Error: pass
                try: redislock.Client("redis://127.0.0.1:1").balance("nobody")
                except redislock.Error: pass
        for _ in range(8): threading.Thread(target=work, daemon=True).start()
        time.sleep(0.05)
    """,
    "daemon threads wait for replies": """
        client = redislock.Client(silent, timeout=30)
        for strategy in (*STRATEGIES, "lua"):
            options = {"strategy": strategy}
            threading.Thread(target=client.withdraw, args=("nobody", 1), kwargs=options, daemon=True).start()
        time.sleep(0.1)
    """,
    "daemon threads time out during shutdown": """
        client = redislock.Client(silent, timeout=0.2)
        def work():
            try: client.balance("nobody")
            except redislock.Error: pass
        for _ in range(20): threading.Thread(target=work, daemon=True).start()
        time.sleep(0.19)  # the calls time out 10 ms later
        class Last:
            def __del__(self, sleep=time.sleep): sleep(0.1)
        last = Last()
    """,
    "a non-daemon thread is joined at exit": """
        client = redislock.Client(silent, timeout=0.3)
        def work():
            try: client.withdraw_lua("nobody", 1)
            except redislock.OutcomeUnknownError: pass
        threading.Thread(target=work).start()
    """,
    "asyncio: the loop is stopped and closed": dedent(STOPPED_LOOP) + "loop.close()",
    "asyncio: the loop is stopped and not closed": STOPPED_LOOP,
    "asyncio.run ends with calls in flight": """
        async def main():
            global client
            client = redislock.asyncio.Client(silent)
            start_calls(client)
            await asyncio.sleep(0.05)
        asyncio.run(main())
    """,
    "asyncio: client and loop are collected with calls in flight": """
        async def main():
            client = redislock.asyncio.Client(silent)
            calls = start_calls(client)
            await asyncio.sleep(0.05)
            for each in calls: each.cancel()
            del client, calls
            gc.collect()
            await asyncio.sleep(0.05)
        for _ in range(5): asyncio.run(main())
        gc.collect()
    """,
    "asyncio: one client in several loops": """
        client = redislock.asyncio.Client(url)
        async def main():
            assert (await client.withdraw_watch("nobody", 1)).status == "missing"
            asyncio.ensure_future(client.withdraw_lua("nobody", 1))
        for _ in range(5): asyncio.run(main())
        assert len(client._waiter._loops) <= 2, client._waiter._loops
    """,
    "gevent: exit with calls in flight": """
        import gevent
        client = redislock.Client(silent)
        for strategy in STRATEGIES: gevent.spawn(client.withdraw, "nobody", 1, strategy=strategy)
        gevent.sleep(0.05)
    """,
    "gevent: close with calls in flight": """
        import gevent
        client = redislock.Client(silent)
        jobs = [gevent.spawn(client.withdraw, "nobody", 1, strategy=strategy) for strategy in STRATEGIES]
        gevent.get_hub().handle_error = lambda *_: None
        gevent.sleep(0.05)
        client.close()
        gevent.joinall(jobs, timeout=5)
        assert all(isinstance(each.exception, redislock.Error) for each in jobs), jobs
    """,
    "gevent: the client is collected": """
        import gevent
        for _ in range(5):
            client = redislock.Client(url)
            jobs = [gevent.spawn(client.withdraw, "nobody", 1, strategy=strategy) for strategy in STRATEGIES]
            gevent.joinall(jobs, raise_error=True)
            del client
            gc.collect()
    """,
    "close by several threads at once": """
        for _ in range(20):
            client = redislock.Client(url)
            def work():
                try:
                    while True: client.withdraw_watch("nobody", 1)
                except redislock.Error: client.close()
            threads = [threading.Thread(target=work) for _ in range(4)]
            for each in threads: each.start()
            client.close()
            for each in threads: each.join()
    """,
    "collected while threads wait": """
        def start():
            client = redislock.Client(silent, timeout=0.3)
            def work():
                try: client.withdraw_lua("nobody", 1)
                except redislock.Error: pass
            threads = [threading.Thread(target=work) for _ in range(4)]
            for each in threads: each.start()
            return threads
        threads = start()
        for _ in range(20): gc.collect(); time.sleep(0.01)
        for each in threads: each.join()
        gc.collect()
    """,
    "calls in a finalizer and at exit": """
        client = redislock.Client(url)
        class Last:
            def __del__(self):
                try: client.balance("nobody")
                except Exception: pass
        last = Last()
        cycle = Last(); cycle.self = cycle
        atexit.register(client.withdraw_lua, "nobody", 1)
        atexit.register(client.close)
        client.balance("nobody")
    """,
    "the default client is never closed": """
        os.environ["REDIS_CONN"] = url
        for strategy in STRATEGIES: redislock.withdraw("nobody", 1, strategy=strategy)
    """,
    "a log filter that raises": """
        class Bad(logging.Filter):
            def filter(self, record): raise ValueError("no")
        logging.getLogger("redislock").addFilter(Bad())
        logging.getLogger("redislock").setLevel(1)
        async def main():
            client = redislock.asyncio.Client(silent)
            task = asyncio.ensure_future(client.withdraw_lock("nobody", 1, timeout=0.2))
            await asyncio.sleep(0.25)
            task.cancel()
            del client
            gc.collect()
        logging.getLogger("asyncio").disabled = True
        for _ in range(3):
            try: asyncio.run(main())
            except ValueError: pass
        gc.collect()
        client = redislock.Client(silent, timeout=0.2)
        try: client.balance("nobody")
        except (redislock.Error, ValueError): pass
        del client
        gc.collect()
    """,
    "exit of a forked child": """
        import multiprocessing
        client = redislock.Client(url)
        client.balance("nobody")
        def child():
            client.withdraw_lua("nobody", 1)
        job = multiprocessing.get_context("fork").Process(target=child)
        job.start(); job.join(20)
        assert job.exitcode == 0, job.exitcode
    """,
}


@pytest.mark.ci
@pytest.mark.parametrize("name", CASES)
def test_process_exits_with_code_0(name, server):
    with FakeServer(after_handshake(b"")) as silent, at_most(15):
        programs.run_python(PREAMBLE + dedent(CASES[name]), server.url, silent.url)


# A daemon thread runs `work`, which each case defines. The program ends when `ready` is set.
LOOP_IN_DAEMON_THREAD = """
import asyncio, contextvars, datetime, logging, os, sys, threading, time, uuid
import redislock, redislock.asyncio
url, name = sys.argv[1:]
client = redislock.asyncio.Client(url)
unreachable = redislock.asyncio.Client("redis://127.0.0.1:1", timeout=0.01)
ready = threading.Event()

def block(*_, **__):
    ready.set()
    while True: time.sleep(0.2)  # wakes up while the finalizer of `Last` sleeps

class BlocksWhenFreed:
    __del__ = block

{case}

thread = threading.Thread(target=asyncio.run, args=(work(),), daemon=True)
thread.start()
assert ready.wait(10)

class Last:
    thread_folder = "/proc/self/task/" + str(thread.native_id)
    def __del__(self, sleep=time.sleep, write=os.write, access=os.access, exists=os.F_OK):
        write(1, b"finalizer ran, ")
        sleep(0.3)
        write(1, b"thread waits" if access(self.thread_folder, exists) else b"thread is gone")
sys.last = Last()  # a global is not finalized while the thread runs
"""

# The Python code that the bindings have called when the program ends.
BUSY_IN = {
    "a task": """
        async def work():
            await client.withdraw("nobody", 1)
            block()
    """,
    "freeing a task": """
        async def one():
            await client.withdraw("nobody", 1)
            return BlocksWhenFreed()
        async def work():
            asyncio.create_task(one())
            await asyncio.sleep(60)
    """,
    "freeing a context variable": """
        async def one():
            await client.withdraw("nobody", 1)
            contextvars.ContextVar("request").set(BlocksWhenFreed())
        async def work():
            asyncio.create_task(one())
            await asyncio.sleep(60)
    """,
    "the event loop, when a call starts": """
        async def work():
            await client.withdraw("nobody", 1)
            await asyncio.sleep(0)
            asyncio.get_running_loop().call_soon = block
            await client.withdraw("nobody", 1)
    """,
    "the event loop, when a call ends": """
        async def work():
            loop = asyncio.get_running_loop()
            loop.set_debug(True)  # the loop then schedules the task
            await client.withdraw("nobody", 1)
            loop.call_soon(setattr, loop, "call_soon", block)
            await client.withdraw("nobody", 1)
    """,
    "an attribute of the event loop": """
        async def work():
            await client.withdraw("nobody", 1)
            type(asyncio.get_running_loop()).__getattr__ = block
            await client.withdraw("nobody", 1)
    """,
    "a log filter": """
        logging.getLogger("redislock").addFilter(block)
        async def work():
            while True: await unreachable.health()
    """,
    "a log filter, after SystemExit": """
        async def work():
            try: await redislock.asyncio.Client(url.replace("//", "//wrong:login@")).balance("nobody")
            except redislock.AuthenticationError:  # the client logs this after the task has ended
                logging.getLogger("redislock").addFilter(block)
                sys.exit()
    """,
    "the report of a log filter's error": """
        logging.getLogger("redislock").addFilter(lambda record: 1 / 0)
        sys.unraisablehook = block
        async def work():
            while True: await unreachable.health()
    """,
    "the constructor of an error": """
        redislock.ConnectionError.__init__ = redislock.TimeoutError.__init__ = block
        async def work():
            await unreachable.withdraw("nobody", 1)
    """,
    "the constructor of DeadlockError": """
        redislock.DeadlockError.__init__ = block
        both_hold = asyncio.Barrier(2)
        async def one(first, second):
            async with client.lock(name + first):
                await both_hold.wait()
                await client.lock(name + second).acquire()
        async def work():
            await asyncio.gather(one("a", "b"), one("b", "a"))
    """,
    "an import hook": """
        import builtins
        def hook(module, *arguments, original=builtins.__import__):
            return block() if module == "redislock._base.errors" else original(module, *arguments)
        async def work():
            builtins.__import__ = hook
            await unreachable.withdraw("nobody", 1)
    """,
    "an attribute of a lazy object": """
        class Lazy:
            __getattr__ = block
        async def work():
            await client.reserve(Lazy(), 1, "order")
    """,
    "the conversion of an amount": """
        class Cents:
            __index__ = block
        async def work():
            await client.reserve("nobody", Cents(), "order")
    """,
    "the conversion of a duration": """
        class Duration(datetime.timedelta):  # as in pendulum
            total_seconds = block
        async def work():
            await client.reserve("nobody", 1, "order", hold=Duration(seconds=5))
    """,
    **{
        f"{method} of a UUID": f"""
            class Amount(int): pass  # for a plain int, the core does not need the repr of the account
            async def work():
                amounts = {{uuid.uuid4(): {amount}}}
                await client.init(*amounts, 5)
                await asyncio.sleep(0)  # from here on, the event loop runs the task, not the bindings
                uuid.UUID.{method} = block
                await client.reserve(amounts, "order")
        """
        for method, amount in (("__str__", "1"), ("__repr__", "Amount(1)"), ("__hash__", "1"))
    },
}


def exit_during(case, server, user):
    """Run a case in a daemon thread, and return what the last finalizer says about this thread."""
    output = programs.run_python(LOOP_IN_DAEMON_THREAD.format(case=dedent(case)), server.url, user)
    assert output.startswith("finalizer ran")
    return output


@pytest.mark.ci
@pytest.mark.parametrize("place", BUSY_IN)
def test_daemon_thread_with_an_event_loop_waits_for_the_exit(place, server, user):
    output = exit_during(BUSY_IN[place], server, user)
    # Destructors that run without the GIL do not always crash. So check that the stack was not unwound.
    if platform.libc_ver()[0] == "glibc":
        assert output.endswith("thread waits")


@pytest.mark.ci
def test_process_exits_while_200_tasks_of_a_daemon_thread_get_errors(server, user):
    case = """
        logging.disable()
        async def one():
            while True:
                try: await unreachable.withdraw("nobody", 1)
                except redislock.Error: ready.set()
        async def work():
            await asyncio.gather(*(one() for _ in range(200)))
    """
    for _ in range(5):  # the thread is at a random place when the program ends
        exit_during(case, server, user)


CLOSE_WHILE_THREADS_WAIT = """
    client = redislock.Client(silent, timeout=30)
    errors = []
    def work(strategy):
        try: client.withdraw("nobody", 1, strategy=strategy)
        except redislock.Error as error: errors.append(type(error).__name__)
    threads = [threading.Thread(target=work, args=(strategy,)) for strategy in STRATEGIES * 4]
    for each in threads: each.start()
    input()
    begin = time.monotonic()
    client.close()
    for each in threads: each.join()
    assert time.monotonic() - begin < 5
    assert sorted(set(errors)) == ["ClosedError", "OutcomeUnknownError"], errors
    try: client.balance("nobody")
    except redislock.ClosedError: pass
    else: sys.exit("usable after close")
"""


@pytest.mark.ci
def test_process_exits_after_close_while_threads_wait(server):
    def count(command):
        return sum(each[0] == command for each in silent.commands)

    with FakeServer(after_handshake(b"")) as silent, at_most(15):
        program = programs.start_python(PREAMBLE + dedent(CLOSE_WHILE_THREADS_WAIT), server.url, silent.url)
        # Only a change that was sent has an unknown outcome.
        wait_until(lambda: count(b"EVALSHA") == count(b"SET") == count(b"WATCH") == 4)
        print(file=program.stdin, flush=True)
        programs.finish(program)


@pytest.mark.parametrize("method", ["close", "exit"])
def test_close_ends_calls_with_the_right_error(method, proxy, server, connect, raw, user):
    client = connect(proxy.url, timeout=20, lock_lease=600)
    client.init(user, 100)
    client.withdraw_lua(user, 1)
    proxy.hold("reply")
    before = proxy.received["request"]
    calls = {
        "lua": in_background(lambda: client.withdraw_lua(user, 1)),
        "balance": in_background(lambda: client.balance(user)),
        "lock": in_background(lambda: client.withdraw_lock(user, 1)),
    }
    proxy.wait_for_bytes("request", before + 300)  # all three calls
    wait_until(
        lambda: raw.exists(client.keys(user)["lock"]) and raw.get(client.keys(user)["balance"]) == "98"
    )
    with at_most(5):
        client.__exit__(None, None, None) if method == "exit" else client.close()
        with pytest.raises(OutcomeUnknownError, match="closed"):
            calls["lua"].result(5)
        for name in ("balance", "lock"):
            with pytest.raises(ClosedError):
                calls[name].result(5)
    # A lock that withdraw_lock has acquired is released by close().
    wait_until(lambda: not raw.exists(client.keys(user)["lock"]))
    with pytest.raises(ClosedError):
        client.balance(user)
    client.close()
    assert server.running


OPEN_GENERATOR = """
    import sys
    from typing import List  # Python would clear the module `typing` if a global referred to it
    url, name, block, last_step = sys.argv[1:]
    if last_step == "patched":
        import gevent.monkey; gevent.monkey.patch_all()
    import redislock
    if last_step == "gevent":
        import gevent; gevent.sleep(0)
    client = redislock.Client(url)
    client.init(name, 5)
    def rows():
        with eval(block), client.reserve(name, 1, "order", hold=600):
            yield
    unfinished = rows()
    next(unfinished)
    if last_step == "close": client.close()
    if last_step == "lose": client.unlock(name)
    if last_step == "annotate": List[type("Report", (), {"rows": rows})]  # `typing` caches this
"""


@pytest.mark.ci
@pytest.mark.parametrize("last_step", ["nothing", "close", "lose", "gevent", "patched", "annotate"])
@pytest.mark.parametrize("block", ["lock(name)", "try_lock(name)", "once(name, ttl=60)"])
def test_exit_ends_the_blocks_of_a_generator_quietly(block, last_step, server, connect, user):
    finished = programs.run(programs.python(OPEN_GENERATOR, server.url, user, f"client.{block}", last_step))
    is_lost = last_step == "lose" and "lock" in block  # then one warning names the lock
    assert [user in line for line in finished.stderr.splitlines()] == [True] * is_lost
    client = connect(server.url)
    assert client.unlock(user) == []
    assert client.balance(user) == 5


@pytest.mark.ci
def test_exit_releases_locks_quietly_although_the_program_refers_to_all_objects(server, connect, user):
    """Our exit function is then deleted late, as after an import in a daemon thread without the GIL."""
    source = """
        import gc, sys, redislock
        held = redislock.Client(sys.argv[1]).lock(sys.argv[2], lease=600).acquire()
        objects = gc.get_objects()
    """
    assert programs.run(programs.python(source, server.url, user)).stderr == ""
    assert not connect(server.url).lock(user).locked()


# As a profiler does. Python then never deletes our exit function.
DAEMON_THREAD_WITH_ALL_OBJECTS = """
    import gc, os, sys, threading, time, warnings, redislock
    client, name = redislock.Client(sys.argv[1], timeout=20), sys.argv[2]
    def keep_all_objects():
        def keep(objects): time.sleep(600)
        threading.Thread(target=keep, args=(gc.get_objects(),), daemon=True).start()
    held = client.lock(name, lease=600).acquire()
    keep_all_objects()
"""


@pytest.mark.ci
def test_exit_releases_locks_although_a_daemon_thread_refers_to_all_objects(server, connect, user):
    assert programs.run(programs.python(DAEMON_THREAD_WITH_ALL_OBJECTS, server.url, user)).stderr == ""
    assert not connect(server.url).lock(user).locked()


@pytest.mark.ci
@pytest.mark.parametrize("child_has_lock", [False, True])
def test_such_an_exit_of_a_forked_child_releases_only_its_own_locks(server, user, child_has_lock):
    fork = f"""
    warnings.simplefilter("ignore", DeprecationWarning)  # about the other threads
    if not (child := os.fork()):
        own = {child_has_lock} and client.lock(name + "-child", lease=600).acquire()
        keep_all_objects()
        sys.exit()
    print(os.waitpid(child, 0)[1], client.lock(name).locked(), client.lock(name + "-child").locked())
    """
    assert programs.run_python(DAEMON_THREAD_WITH_ALL_OBJECTS + fork, server.url, user) == "0 True False\n"
