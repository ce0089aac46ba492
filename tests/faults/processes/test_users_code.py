"""User code that runs inside library calls.

Finalizers, log filters and callbacks can close the client, raise, or end the wait of another greenlet at any
time. No reply may get lost, and the process must not crash.
"""

import os
import signal
import sys
import sysconfig
from textwrap import dedent

import pytest
from shared.clients.balance_changes import others_in_ci
from shared.processes import programs

pytestmark = pytest.mark.gate

PREAMBLE = """
    import gc, logging, sys, time
    import redislock
    from redislock import _core
    url = sys.argv[1]
    client = redislock.Client(url)
"""


@pytest.fixture
def run_with_client(server):
    """Run PREAMBLE, `setup` and `source` as a program, and return its output."""

    def run(source, *arguments, setup="", url=server.url):
        return programs.run_python("".join(map(dedent, (PREAMBLE, setup, source))), url, *arguments)

    return run


@pytest.mark.skipif(
    bool(sysconfig.get_config_var("Py_GIL_DISABLED")),
    reason="free-threaded Python does not collect garbage while the results are returned",
)
def test_finalizer_closes_the_driver_while_results_are_returned(run_with_client):
    output = run_with_client("""
        driver = _core.LoopDriver(client._options)
        class Closer:
            def __init__(self): self.itself = self
            def __del__(self): driver.close(); events.append("closed")
        events, results = [], []
        gc.disable()
        for each in range(500): driver.submit(client._accounts.balance("nobody", None), each)
        driver.flush()
        time.sleep(0.2)  # so that most replies arrive together
        gc.collect()
        Closer()
        gc.set_threshold(100)
        gc.enable()
        while driver.fileno() >= 0: results += driver.pump()
        gc.collect()
        print(events, all(len(each) == 3 for each in results))
        """)
    assert output == "['closed'] True\n"


def test_logging_during_exit_does_not_crash(start_server):
    server = start_server(port=0)
    # The event loop ends with a lock still to be released, and the server stops before that.
    source = """
        import asyncio, redislock.asyncio
        client = redislock.asyncio.Client(url, timeout=30)
        async def main():
            await client.init("alice", 5)
            print("stop server"); input()
            call = asyncio.ensure_future(client.withdraw_lock("alice", 1))
            await asyncio.sleep(0.05)
            call.cancel()
            await asyncio.sleep(0)
            loop.stop()
        loop = asyncio.new_event_loop()
        loop.create_task(main())
        loop.run_forever()
        loop.close()
        print("kill server"); input()
    """
    program = programs.start_python(dedent(PREAMBLE) + dedent(source), server.url)
    actions = {"stop server\n": lambda: os.kill(server.pid, signal.SIGSTOP), "kill server\n": server.kill}
    for expected, action in actions.items():
        assert program.stdout.readline() == expected
        action()
        print(file=program.stdin, flush=True)
    programs.finish(program)


RAISING_FILTER = """
    class Bad(logging.Filter):
        def filter(self, record): raise ValueError("no")
    log = logging.getLogger("redislock")
    log.addFilter(Bad())
    log.setLevel(1)
    sys.unraisablehook = lambda seen: reported.append(type(seen.exc_value).__name__)
    reported = []
    redislock.Client(url).init("alice", 5)  # loads only the script of init
"""

APIS = {
    "threads": """
        print(client.deposit("alice", 1).status, client.withdraw_lua("alice", 1).status)
    """,
    "asyncio": """
        import asyncio, redislock.asyncio
        async def main():
            async with redislock.asyncio.Client(url) as own:
                calls = own.deposit("alice", 1), own.withdraw_lua("alice", 1)
                print(*[each.status for each in await asyncio.wait_for(asyncio.gather(*calls), 5)])
        asyncio.run(main())
    """,
    "gevent": """
        import gevent
        jobs = [gevent.spawn(client.deposit, "alice", 1), gevent.spawn(client.withdraw_lua, "alice", 1)]
        print(*[each.get(timeout=5).status for each in jobs])
    """,
}


@pytest.mark.parametrize("api", APIS)
def test_log_filter_that_raises_does_not_affect_results(api, start_server, run_with_client):
    url = start_server(port=0).url  # loading the other scripts writes to the log
    output = run_with_client(dedent(APIS[api]) + "print(set(reported))", setup=RAISING_FILTER, url=url)
    assert output == "ok ok\n{'ValueError'}\n"


GREENLETS = """
    import gevent, socket
    from gevent import hub
    def call_and_sleep():
        try: wait_client.balance("nobody")
        except BaseException as error: events.append(type(error).__name__)
        gevent.sleep(0.1)
        events.append("slept")
    events = []
"""


def test_reply_does_not_wake_a_greenlet_that_was_interrupted(run_with_client):
    output = run_with_client(
        """
        wait_client = client
        wait_client.balance("nobody")
        def answered():
            wait_client.balance("nobody")
            other.throw(KeyError("from another greenlet whose reply arrived in the same batch"))
        first, other = (hub.RawGreenlet(each, gevent.get_hub()) for each in (answered, call_and_sleep))
        for each in (first, other): gevent.get_hub().loop.run_callback(each.switch)
        with gevent.Timeout(30):
            while len(events) < 2: gevent.sleep(0.01)
        print(*events)
        """,
        setup=GREENLETS,
    )
    assert output == "KeyError slept\n"


def test_kill_before_close_raises_the_given_exception(run_with_client):
    output = run_with_client(
        """
        silent = socket.create_server(("127.0.0.1", 0))
        wait_client = redislock.Client(f"redis://127.0.0.1:{silent.getsockname()[1]}", timeout=20)
        job = gevent.spawn(call_and_sleep)
        gevent.sleep(0.05)
        job.kill(KeyError("enough"), block=False)
        wait_client.close()
        job.join(5)
        print(*events)
        """,
        setup=GREENLETS,
    )
    assert output == "KeyError slept\n"


def test_imports_in_one_thread_do_not_disturb_calls_in_others(run_with_client):
    output = run_with_client("""
        import threading
        assert "asyncio" not in sys.modules
        client.balance("nobody")
        stop, failed = False, []
        def work():
            while not stop:
                try: client.balance("nobody")
                except Exception as error: failed.append(error); return
        sys.setswitchinterval(1e-5)
        threads = [threading.Thread(target=work) for _ in range(4)]
        for each in threads: each.start()
        import asyncio, gevent
        stop = True
        for each in threads: each.join()
        print(failed)
        """)
    assert output == "[]\n"


needs_proc = pytest.mark.skipif(sys.platform != "linux", reason="looks into /proc")
COUNT_DESCRIPTORS = """
    import os
    def descriptors(): return len(os.listdir("/proc/self/fd"))
"""


COLLECTED_CLIENTS = {
    "asyncio": """
        import asyncio, redislock.asyncio
        async def once():
            own = redislock.asyncio.Client(url)
            if in_cycle: own.itself = own
            await own.balance("nobody")
        async def main():
            for _ in range(3): await once(); gc.collect()
            begin = descriptors()
            for _ in range(10): await once(); gc.collect()
            await once()  # the next client may get the address of a collected one
            gc.collect()
            print(descriptors() - begin)
            for _ in range(3):
                own = redislock.asyncio.Client(url)
                print((await asyncio.gather(*[own.balance("nobody") for _ in range(10)])).count(None))
        gc.freeze()  # makes the collections quicker
        for in_cycle in (False, True): asyncio.run(main())
    """,
    "gevent": """
        import gevent
        def once():
            own = redislock.Client(url)
            if in_cycle: own.itself = own
            own.balance("nobody")
        gevent.sleep(0)
        gc.freeze()
        for in_cycle in (False, True):
            for _ in range(3): once(); gc.collect()
            begin = descriptors()
            for _ in range(10): once(); gc.collect()
            print(descriptors() - begin)
            for _ in range(3):
                own = redislock.Client(url)
                jobs = [gevent.spawn(own.balance, "nobody") for _ in range(10)]
                print([each.get() for each in jobs].count(None))
    """,
}


@needs_proc
@pytest.mark.parametrize("api", COLLECTED_CLIENTS)
def test_collected_client_closes_its_descriptors(api, run_with_client):
    output = run_with_client(COLLECTED_CLIENTS[api], setup=COUNT_DESCRIPTORS)
    assert output == "0\n10\n10\n10\n" * 2


@needs_proc
def test_client_collected_by_another_thread_does_not_disturb_its_loop(run_with_client):
    output = run_with_client(
        """
        import asyncio, threading, redislock.asyncio
        shared = []
        async def main():
            begin = descriptors()
            for _ in range(10):
                shared.append(redislock.asyncio.Client(url))
                await shared[0].balance("nobody")
                thread = threading.Thread(target=shared.clear)
                thread.start(); thread.join()
                await asyncio.sleep(0)
                await asyncio.sleep(0)
            print(descriptors() - begin)
        asyncio.run(main())
        """,
        setup=COUNT_DESCRIPTORS,
    )
    assert output == "0\n"


@needs_proc
@pytest.mark.parametrize("module", others_in_ci(["asyncio", "uvloop"], "asyncio"))
def test_closed_event_loop_frees_its_running_calls(module, run_with_client):
    pytest.importorskip(module)
    output = run_with_client(
        """
        import asyncio, importlib, logging, redislock.asyncio, weakref
        from shared.timing import waiting
        logging.disable()  # asyncio reports the tasks that it destroys
        new_event_loop = importlib.import_module(sys.argv[2]).new_event_loop
        tasks = weakref.WeakSet()
        async def start(number):
            own = redislock.asyncio.Client(url)
            name = f"{sys.argv[2]}-{call}-{number}"  # the locks stay held until their leases end
            if call == "balance":
                task = asyncio.ensure_future(own.balance("nobody"))
            elif call == "once":
                started = asyncio.Event()
                async def work():
                    tasks.add(asyncio.current_task())
                    started.set()
                    await asyncio.sleep(60)
                task = asyncio.ensure_future(own.once(name, ttl=60).run(work))
                await started.wait()
            else:
                await own.lock(name).acquire()
                task = asyncio.ensure_future(own.lock(name).acquire())
            tasks.add(task)
            await asyncio.sleep(0)
        def once(number):
            loop = new_event_loop()
            loop.run_until_complete(start(number))
            loop.close()
            del loop
            gc.collect()
        gc.freeze()  # makes the collections quicker
        for call in ("balance", "acquire", "once"):
            once(0)
            begin = descriptors()
            for number in range(1, 11): once(number)
            # The background thread keeps some connections, and closes others after their last requests.
            print(len(tasks), waiting.wait_until(lambda: descriptors() - begin < 5))
        """,
        module,
        setup=COUNT_DESCRIPTORS,
    )
    assert output == "0 True\n" * 3


@needs_proc
@pytest.mark.parametrize("hub_end", ["destroyed", "abandoned"])
def test_gevent_hubs_of_ended_threads_close_their_connections(hub_end, run_with_client):
    output = run_with_client(
        """
        import gevent, os, threading
        from shared.timing import waiting
        own = redislock.Client(url)
        def work():
            gevent.sleep(0)
            own.balance("nobody")
            if sys.argv[2] == "destroyed": gevent.get_hub().destroy()
        for _ in range(10):
            thread = threading.Thread(target=work)
            thread.start(); thread.join()
            # `join` returns before the thread has told greenlet that it ends.
            waiting.wait_until(lambda: not os.path.exists(f"/proc/self/task/{thread.native_id}"))
        print(len(own._waiter._hubs))
        pid = os.fork()
        if pid == 0:
            own.balance("nobody")
            os._exit(0)
        assert os.waitpid(pid, 0)[1] == 0
        own.close()
        """,
        hub_end,
    )
    assert int(output) <= 2  # greenlet notices the end of a thread with some delay


def test_fork_while_another_thread_creates_the_default_client(run_with_client):
    output = run_with_client("""
        import os, threading
        from redislock._client import default
        os.environ["REDIS_CONN"] = url
        default._lock.acquire()  # as if another thread of the parent were creating the client
        def child():
            if (pid := os.fork()) == 0:
                os._exit(redislock.balance("nobody") is not None)
            print(os.waitpid(pid, 0)[1])
        thread = threading.Thread(target=child)
        thread.start(); thread.join(10)
        """)
    assert output == "0\n"


def test_operation_that_was_not_started_cannot_be_awaited(run_with_client):
    output = run_with_client("""
        operation = client._accounts.balance("nobody", None)
        for call in (lambda: next(operation), operation.get_loop, operation.cancel, operation.close):
            try: call()
            except RuntimeError as error: print(error)
        """)
    assert output.count("awaited once") == 4
