"""C code forks, so Python runs no hooks. No first step of the child may use what is the parent's."""

import textwrap

import pytest
from shared.processes import programs

pytestmark = pytest.mark.gate

START = """
    import asyncio, atexit, gc, os, pathlib, re, sys, threading, time, weakref
    import redislock, redislock.asyncio
    from redislock._base import fork
    from shared.processes.forks import fork_in_c, run_after_fork
    url, name = sys.argv[1:3]
"""


def run(source, url, name, *arguments):
    """Run a program. Errors in finalizers and hooks are only printed, so it must print none."""
    command = programs.python(textwrap.dedent(START) + textwrap.dedent(source), url, name, *arguments)
    finished = programs.run(command, PYTHONWARNINGS="ignore::DeprecationWarning")
    assert finished.stderr == ""


# The child ends normally, so that it also runs exit functions and destructors.
FIRST_STEP = """
    api, step = sys.argv[3:]
    if api == "gevent":
        import gevent; gevent.sleep(0)
    loop = asyncio.new_event_loop()
    async def wait_for(call): return await call()
    def do(call): return loop.run_until_complete(wait_for(call)) if api == "asyncio" else call()
    def connect():
        module = redislock.asyncio if api == "asyncio" else redislock
        return module.Client(url, timeout=10, credentials=lambda: ("default", "any"))
    def close(): do(client.aclose if api == "asyncio" else client.close)

    client = connect()
    do(lambda: client.init(name, 100))
    # A renewed lock keeps its client alive, until the child has noticed the fork.
    held = do(client.lock(name, auto_renew=step != "collect").acquire)
    reservation = do(lambda: client.reserve(name, 10, "order"))
    do(reservation.__aenter__ if api == "asyncio" else reservation.__enter__)
    do(held.__aenter__ if api == "asyncio" else held.__enter__)

    def watched():  # a child can remove descriptors from the epoll sets of its parent
        if sys.platform != "linux":
            return set()
        files = [file for file in pathlib.Path("/proc/self/fdinfo").glob("*") if file.exists()]
        return {(file, fd) for file in files for fd in re.findall(r"tfd: *(\\d+)", file.read_text())}

    at_fork = watched()
    if fork_in_c() == 0:
        # A loop that is closed removes its descriptors from the parent's selector.
        import ctypes; ctypes.pythonapi.Py_IncRef(ctypes.py_object(loop))
        loop = asyncio.new_event_loop()
        if step == "close":
            close()
        elif step.endswith("collect"):
            if step != "collect": client.stats()
            waiter = weakref.ref(client._waiter)
            del client, held, reservation
            gc.collect()
            assert waiter() is None
        elif step == "stats":
            assert client.stats().calls == {} and client.stats().connections == 0
        elif step == "new client":
            new = connect()
            assert do(lambda: new.balance(name)) == do(lambda: client.balance(name)) == 90
            assert new.stats().calls == client.stats().calls == {"balance": {"ok": 1}}
        elif step == "release":
            try: do(held.release)
            except redislock.LockError: pass
            else: raise AssertionError("the child has released the lock")
        if api == "gevent": gevent.sleep(0.01)
        loop.close()
        sys.exit()
    assert os.wait()[1] == 0
    assert at_fork <= watched()
    assert do(lambda: client.balance(name)) == 90
    assert do(reservation.confirm).status == "ok"
    do(held.release)
    assert client.stats().reconnects == 0
    close()
    loop.close()
"""


@pytest.mark.parametrize(
    "step", ["exit", "close", "collect", "stats", "stats and collect", "new client", "release"]
)
@pytest.mark.parametrize("api", ["threads", "asyncio", "gevent"])
def test_parent_keeps_its_connection_lock_and_reservation(server, user, api, step):
    run(FIRST_STEP, server.url, user, api, step)


def test_hub_of_the_child_does_not_read_the_replies_of_the_parent(server, user):
    source = """
        import gevent
        gevent.sleep(0)
        client = redislock.Client(url, timeout=10)
        client.init(name, 100)
        call = gevent.spawn(client.withdraw, name, 1)
        while not any(waiter._core.in_flight for waiter in client._waiter._hubs.values()): gevent.sleep(0)
        for waiter in client._waiter._hubs.values(): assert waiter._core.flush() == []

        def wait():
            gevent.sleep(0.2)
            assert not call.ready() and not fork.needs_reset

        run_after_fork(wait)
        assert call.get().balance == 99
    """
    run(source, server.url, user)


def test_child_does_not_own_the_locks_of_its_parent_but_keeps_its_own(server, user):
    source = """
        client = redislock.Client(url, timeout=60)
        of_parent, own = client.lock(f"{name}-parent"), client.semaphore(f"{name}-own", 2)

        def acquire_twice():
            with own, own:
                assert client.once(name, ttl=60).run(lambda: 7).value == 7

        def cannot_acquire(): assert not of_parent.acquire(wait=0)

        def cannot_release():
            try: of_parent.release()
            except redislock.LockError: pass
            else: raise AssertionError("the child has released the lock")

        with of_parent:
            run_after_fork(acquire_twice)
            run_after_fork(cannot_acquire)
            run_after_fork(cannot_release)
    """
    run(source, server.url, user)


@pytest.mark.parametrize("how", ["fork_in_c", "os.fork"])
def test_child_neither_renews_nor_warns_about_the_locks_of_its_parent(server, user, how):
    source = """
        import logging.handlers, queue
        client = redislock.Client(url, timeout=60)
        kept, dropped = (client.lock(f"{name}-{each}", lease=1).acquire() for each in ("kept", "dropped"))
        if eval(sys.argv[3])():
            os._exit(0)  # releases nothing

        records = queue.Queue()
        logging.getLogger("redislock").addHandler(logging.handlers.QueueHandler(records))
        own = client.try_lock(f"{name}-own")  # starts the threads that renew and warn
        del dropped
        gc.collect()
        for each in ("kept", "dropped"):
            with client.lock(f"{name}-{each}", wait=20): pass
        del own  # its warning must be the first one
        assert f"{name}-own" in records.get(timeout=20).getMessage()
    """
    run(source, server.url, user, how)


def test_resets_run_once_for_each_fork_and_before_any_thread_continues(server, user):
    source = """
        client, resets = redislock.Client(url, timeout=60), []
        client.init(name, 100)
        fork.reset_in_child(lambda: (time.sleep(0.05), resets.append(os.getpid())))

        def call_in_threads():
            seen = []
            def call(): seen.append((client.balance(name), resets.count(os.getpid())))
            threads = [threading.Thread(target=call) for _ in range(4)]
            for thread in threads: thread.start()
            for thread in threads: thread.join()
            assert seen == [(100, 1)] * 4
            assert client.stats().calls == {"balance": {"ok": 4}}
            assert client._waiter._main == threading.get_ident()

        def fork_again():
            for how in (fork_in_c, os.fork): run_after_fork(call_in_threads, how)
            call_in_threads()
            run_after_fork(call_in_threads)

        for how in (fork_in_c, os.fork): run_after_fork(fork_again, how)
        assert resets == []
    """
    run(source, server.url, user)


def test_interrupted_resets_continue_at_the_next_call(server, user):
    source = """
        client, steps = redislock.Client(url, timeout=60), []
        def interrupt_once():
            steps.append("interrupt")
            if len(steps) == 1: raise KeyboardInterrupt
        fork.reset_in_child(interrupt_once)
        fork.reset_in_child(lambda: steps.append("last"))

        def call_twice():
            try: client.balance(name)
            except KeyboardInterrupt: client.balance(name)
            assert steps == ["interrupt", "interrupt", "last"]

        run_after_fork(call_twice)
    """
    run(source, server.url, user)


def test_child_does_not_wait_for_threads_of_its_parent(server, user):
    source = """
        from redislock._base import credentials
        from redislock._base.import_lock import import_lock
        from redislock._base.state_lock import state_lock
        from redislock._client import default
        client, holding = redislock.Client(url, timeout=60), threading.Event()
        def hold():
            with state_lock, import_lock, default._lock, credentials._lock, client._waiter._lock:
                holding.set()
                time.sleep(1000)
        threading.Thread(target=hold, daemon=True).start()
        holding.wait()
        time.sleep(0.05)
        for first_step in (
            lambda: client.balance(name),
            lambda: client.try_lock(name).release(),
            lambda: client.quota(name, 5, tz="Europe/Berlin"),
            lambda: client.once(name, ttl=60).run(lambda: 1),
            lambda: redislock.Client(url, credentials=lambda: ("default", "any")),
            lambda: run_after_fork(client.close, os.fork),
            redislock.default_client,
            client.close,
            atexit._run_exitfuncs,
        ):
            run_after_fork(first_step)
        os._exit(0)
    """
    run(source, server.url, user)


def test_child_does_not_report_the_metrics_of_its_parent(server, user):
    pytest.importorskip("opentelemetry.sdk")
    source = """
        from redislock import otel
        def hold_time():
            figures = next(iter(otel._meters.values())).figures.read()
            return sum(value for (metric, _), value in figures.items() if metric.endswith("hold.time"))

        def check(): assert hold_time() == 0

        with otel.instrument(redislock.Client(url, timeout=60)) as client, client.lock(name): pass
        del client
        gc.collect()
        assert hold_time() > 0
        run_after_fork(check)
    """
    run(source, server.url, user)


# --- SQL

SQL = """
    import sqlalchemy as sa
    from redislock import sql
    from redislock.sql import asyncio as async_sql
    with sql.connect(url, timeout=60) as client:
        client.migrate()
        client.init(name, 100)
    def session_of(engine):
        with engine.connect() as connection: return connection.scalar(sa.text("SELECT pg_backend_pid()"))
"""


@pytest.mark.ci
def test_child_replaces_the_connections_of_a_sql_client(postgres, user):
    source = """
    client = sql.connect(url, timeout=60, max_connections=1)
    engine = client.engine
    of_parent = session_of(engine)

    def call():
        assert client.balance(name) == 100
        assert session_of(engine) != of_parent

    def use_engine_first():
        assert session_of(engine) != of_parent
        with engine.connect() as connection:
            assert client.balance(name, connection=connection) == 100

    def create_client_first():
        new = sql.connect(url, timeout=60)
        pool = new.engine.pool
        assert new.balance(name) == client.balance(name) == 100
        assert new.engine.pool is pool

    def collect():
        global client, engine
        del client, engine
        gc.collect()

    for first_step in (call, use_engine_first, create_client_first, lambda: client.close(), collect):
        run_after_fork(first_step)
        assert session_of(engine) == of_parent
    client.close()

    async def session_after_call():
        assert await client.balance(name) == 100
        async with client.engine.connect() as connection:
            return await connection.scalar(sa.text("SELECT pg_backend_pid()"))

    def call_in_new_loop(): assert asyncio.run(session_after_call()) != of_parent

    client = async_sql.connect(url, timeout=60, max_connections=1)
    with asyncio.Runner() as runner:
        of_parent = runner.run(session_after_call())
        run_after_fork(call_in_new_loop)
        run_after_fork(lambda: asyncio.run(client.aclose()))
        assert runner.run(session_after_call()) == of_parent
        runner.run(client.aclose())
    """
    run(SQL + source, postgres.url, user)


@pytest.mark.ci
def test_only_the_parents_connections_of_an_engine_are_refused(postgres, user):
    source = """
    engine = sa.create_engine(sa.make_url(url).set(drivername="postgresql+psycopg"))
    client = sql.connect(engine, timeout=60)

    def use_engine_first():
        session_of(engine)
        assert client.balance(name) == 100

    def dispose_first():
        engine.dispose(close=False)
        use_engine_first()

    def is_refused(connection=None):
        try: client.balance(name, connection=connection)
        except redislock.ConfigurationError as error: assert "forked" in str(error)
        else: raise AssertionError("the child has used a connection of its parent")

    run_after_fork(use_engine_first)  # the engine has no connections yet
    with engine.connect() as of_parent:
        run_after_fork(is_refused)
        run_after_fork(dispose_first)
        run_after_fork(lambda: (engine.dispose(close=False), is_refused(of_parent)))
    engine.dispose()
    """
    run(SQL + source, postgres.url, user)


# With this interval, a new thread gets the GIL only if the main thread waits.
FIRST_RENEWED_LOCK = """
    import _thread
    sys.setswitchinterval(100)
    client = redislock.Client(url)
    before = _thread._count()  # of the threads that have had the GIL
    held = client.try_lock(name)
    assert _thread._count() == before + 1
"""


def test_first_lock_leaves_no_thread_that_waits_for_the_gil(server, user):
    """uWSGI forks directly after the import. Its workers would wait for such a thread."""
    run(FIRST_RENEWED_LOCK, server.url, user)
