"""During a run of `race`, each caller has its own connections, even if the callers share a client."""

import asyncio
import contextlib
import contextvars
import functools
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest
from shared.examples.web_application import serve_in_thread
from shared.processes import programs
from shared.timing.waiting import in_background, wait_until

import redislock
import redislock.asyncio
from redislock.testing._race.database import Database

LONG = 60  # the timeout of runs that must end
NOT_SERIAL = "no serial order gives these results and data"
ONE_RUN = {"order": "A", "timeout": LONG}  # besides the serial runs


@pytest.fixture
def client(race):
    with redislock.Client(timeout=LONG) as client:
        yield client


@pytest.fixture
def async_client(race):
    client = redislock.asyncio.Client(timeout=LONG)
    yield client
    race.run(client.aclose)


def pay(client, amount):
    """Lose an update if another caller makes two requests between the first two of this one."""
    if client.balance("ann") is None:
        client.init("ann", 100)
    return client.withdraw_lua("ann", amount)


async def pay_async(client, amount):
    if await client.balance("ann") is None:
        await client.init("ann", 100)
    return await client.withdraw_lua("ann", amount)


def assert_lost_update(race, pay):
    with pytest.raises(AssertionError, match=NOT_SERIAL):
        race(lambda: pay(3), lambda: pay(4), faults=(), timeout=LONG)


# --- Mistakes are found ---


def test_functions_of_the_module(race):
    assert_lost_update(race, lambda amount: pay(redislock, amount))


@pytest.mark.parametrize("waiter", ["thread", "gevent"])
def test_blocking_client(race, waiter):
    if waiter == "gevent":
        programs.skip_without("gevent")
    with redislock.Client(timeout=LONG, waiter=waiter) as client:
        assert_lost_update(race, lambda amount: pay(client, amount))


@pytest.mark.parametrize("is_used_by_setup", [False, True])
def test_asyncio_client(race, async_client, is_used_by_setup):
    setup = (lambda: async_client.balance("bob")) if is_used_by_setup else None
    callers = [lambda amount=amount: pay_async(async_client, amount) for amount in (3, 4)]
    with pytest.raises(AssertionError, match=NOT_SERIAL):
        race(*callers, setup=setup, faults=(), timeout=LONG)


def test_asyncio_client_in_the_loop_of_the_test(race):
    async def search():
        async with redislock.asyncio.Client(timeout=LONG) as client:
            callers = [lambda amount=amount: pay_async(client, amount) for amount in (3, 4)]
            await race.search_async(*callers, faults=(), timeout=LONG)

    with pytest.raises(AssertionError, match=NOT_SERIAL):
        asyncio.run(search())


def test_asyncio_client_that_a_task_without_a_caller_also_uses(race, async_client):
    async def pay_after_a_foreign_call(amount):
        await asyncio.create_task(async_client.balance("bob"), context=contextvars.Context())
        return await pay_async(async_client, amount)

    assert_lost_update(race, pay_after_a_foreign_call)


def run_with_gevent(code):
    """Run code in a process that gevent has patched. It has a `race` and a `client`."""
    programs.skip_without("gevent")
    return programs.run_python(f"""
        from gevent import monkey
        monkey.patch_all()
        import gevent, gevent.queue, redislock, redislock.testing

        with redislock.testing.Race() as race, redislock.Client(race.url, timeout=60) as client:
            {code.strip()}
    """)


@pytest.mark.ci
def test_greenlets():
    output = run_with_gevent("""
            def pay(amount):
                if client.balance("ann") is None:
                    client.init("ann", 100)
                return client.withdraw_lua("ann", amount)

            def pay_in_own_greenlet(amount):
                return gevent.spawn(pay, amount).get()

            def pay_in_foreign_greenlet(amount):
                done = gevent.queue.Queue()  # the hub spawns the greenlet, as it does for a server
                gevent.get_hub().loop.run_callback(lambda: gevent.spawn(pay, amount).link(done.put))
                return done.get().get()

            def pay_in_worker(amount):
                if not workers:  # the first caller of the first run starts them all
                    workers.extend(gevent.spawn(work) for _ in range(2))
                jobs.put((amount, done := gevent.queue.Queue()))
                return done.get()

            def work():
                for amount, done in jobs:
                    done.put(pay(amount))

            workers, jobs = [], gevent.queue.Queue()
            for call in (pay, pay_in_own_greenlet, pay_in_foreign_greenlet, pay_in_worker):
                try:
                    race(lambda: call(3), lambda: call(4), faults=(), timeout=60)
                except AssertionError as error:
                    print(error)
                while client.stats().connections:
                    gevent.sleep(0.01)
    """)
    assert output.count(NOT_SERIAL) == 4


@pytest.mark.ci
def test_greenlets_of_a_caller_share_its_connection():
    """Otherwise their requests could change their order, and many greenlets would use up the descriptors."""
    output = run_with_gevent("""
            def read_in_grandchild():
                return gevent.spawn(client.balance, "ann").get()

            def read():
                client.balance("ann")
                gevent.joinall([gevent.spawn(read_in_grandchild) for _ in range(5)], raise_error=True)
                counts.add(client.stats().connections)

            counts = set()
            race(read, read, order="A", timeout=60)
            print(max(counts))
    """)
    assert output == "2\n"


@pytest.mark.ci
def test_crash_ends_only_the_greenlets_of_its_caller():
    output = run_with_gevent("""
            def retry():
                while True:
                    try:
                        return client.create("bob").status
                    except redislock.Error:
                        pass

            def create_accounts():
                client.create("ann")
                return gevent.spawn(retry).get()

            def idle():
                while True:
                    gevent.sleep(0.001)

            bystander = gevent.spawn(idle)
            race(create_accounts, create_accounts, order="AAA!", check=lambda *_: True, timeout=60)
            print(bystander.dead)
    """)
    assert output == "False\n"


def test_threads_that_have_the_context_of_another_caller(race, client):
    """On free-threaded Python, the threads of a pool inherit it from the caller that has started them."""
    contexts = []

    def pay_in_old_context(amount):
        contexts.append(contextvars.copy_context())
        return contexts[0].copy().run(pay, client, amount)

    assert_lost_update(race, pay_in_old_context)


def test_threads_of_a_pool(race, client):
    with ThreadPoolExecutor(2) as pool:
        assert_lost_update(race, lambda amount: pool.submit(pay, client, amount).result())


@pytest.mark.ci
def test_blocking_route_of_uvicorn(race, client):
    app = pytest.importorskip("fastapi").FastAPI()

    @app.get("/{amount}")
    def withdraw(amount: int):
        return pay(client, amount).balance

    def request(amount):
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/{amount}", timeout=LONG) as response:
            return int(response.read())

    with serve_in_thread(app) as port:
        assert_lost_update(race, request)


def test_lock_that_expires(race, client):
    def pay_with_lock(amount):
        with contextlib.suppress(redislock.LockBusyError), client.lock("lock", wait=0):
            client.init("ann", client.balance("ann") - amount)
            return "paid"
        return "busy"

    callers = [lambda amount=amount: pay_with_lock(amount) for amount in (3, 4)]
    with pytest.raises(AssertionError, match="until its lock had expired"):
        race(*callers, setup=lambda: client.init("ann", 100), faults=["pause"], timeout=LONG)


@pytest.mark.ci
@pytest.mark.parametrize("strategy", ["lua", "lock", "watch"])
def test_shared_client_gives_as_many_runs_as_separate_ones(race, client, strategy):
    def count_runs(first, second):
        return race(
            lambda: first.withdraw("ann", 3, strategy=strategy, idempotency_key="a"),
            lambda: second.withdraw("ann", 4, strategy=strategy, idempotency_key="b"),
            setup=lambda: client.init("ann", 100),
            timeout=LONG,
        )

    with redislock.Client(timeout=LONG) as other:
        assert count_runs(client, client) == count_runs(client, other)


# --- The additional connections are closed ---


def is_connected(client):
    return client.stats().connections > 0


@pytest.mark.parametrize("api", ["blocking", "asyncio"])
def test_no_connection_outlives_its_run(race, client, async_client, api):
    shared = client if api == "blocking" else async_client

    def await_no_connection():
        wait_until(lambda: not is_connected(shared))

    callers = [lambda: shared.balance("ann")] * 2
    with pytest.raises(AssertionError, match="check returned False"):
        race(*callers, setup=await_no_connection, check=lambda *_: False, **ONE_RUN)
    await_no_connection()


def test_no_connection_is_left_to_the_hub_of_an_idle_thread(race):
    """Only a gevent hub that runs can close a connection. Here, it never runs again after the search."""
    gevent = pytest.importorskip("gevent")
    with redislock.Client(timeout=LONG, waiter="gevent") as client:
        with ThreadPoolExecutor(1) as pool:
            race(*[lambda: pool.submit(client.balance, "ann").result()] * 2, **ONE_RUN)
            hub = pool.submit(gevent.get_hub).result()
        wait_until(lambda: hub.dead)
    assert not is_connected(client)


def test_no_connection_outlives_a_run_that_is_interrupted(race, client, monkeypatch):
    def interrupt(database):
        if is_connected(client):
            raise KeyboardInterrupt
        return read(database)

    read = Database.read
    monkeypatch.setattr(Database, "read", interrupt)
    with pytest.raises(KeyboardInterrupt) as _keeps_the_frames:
        race(*[lambda: client.balance("ann")] * 2, **ONE_RUN)
    assert not is_connected(client)


def test_client_that_a_caller_closes_has_no_connection(race):
    def read():
        with redislock.Client(timeout=LONG) as client:
            client.balance("ann")
        assert not is_connected(client)
        with pytest.raises(redislock.ClosedError):
            client.balance("ann")

    async def read_async():
        async with redislock.asyncio.Client(timeout=LONG) as client:
            await client.balance("ann")
        assert not is_connected(client)

    def use_closed_client():
        with pytest.raises(redislock.ClosedError):
            closed.balance("ann")
        read()

    closed = redislock.Client()
    closed.close()
    race(use_closed_client, read_async, **ONE_RUN)


# --- Other calls are not disturbed ---


@pytest.mark.parametrize("api", ["blocking", "asyncio"])
def test_client_of_another_server_keeps_its_one_connection(race, server, api):
    other = (redislock if api == "blocking" else redislock.asyncio).Client(server.url, timeout=LONG)

    def read():
        race.run(lambda: other.balance("ann"))
        assert other.stats().connections == 1
        return redislock.balance("ann")

    race.run(lambda: other.balance("ann"))
    race(read, read, **ONE_RUN)
    race.run(other.close if api == "blocking" else other.aclose)


@pytest.fixture
def wait_in_background(race, client, async_client):
    """Provide a function that makes a call outlast its run, and returns its result or raises its error.

    The call waits for the loss of a lock. It sends no requests, which would count as those of a caller.
    """

    def wait_in_background(api, seconds):
        shared = client if api == "blocking" else async_client
        held = race.run(shared.lock("lock", lease=10 * LONG).acquire)
        calls = []

        async def start_call():
            if not calls:
                wait = functools.partial(held.lost.wait, seconds)
                calls.append(in_background(wait) if api == "blocking" else asyncio.create_task(wait()))
                await asyncio.sleep(0.05)
            await async_client.balance("ann")

        with pytest.warns(RuntimeWarning, match="are deleted.*lock"):
            race(start_call, start_call, setup=lambda: None, **ONE_RUN)
        wait_until(calls[0].done)
        return calls[0].result()

    return wait_in_background


@pytest.mark.parametrize("api", ["blocking", "asyncio"])
def test_short_call_in_the_background_can_finish_after_its_run(wait_in_background, api):
    assert wait_in_background(api, 0.2) is False


@pytest.mark.ci
def test_long_call_in_the_background_does_not_keep_its_connection(wait_in_background):
    with pytest.raises(redislock.ClosedError):
        wait_in_background("asyncio", LONG)


def test_credentials_are_fetched_for_the_first_connection(race):
    with redislock.Client(timeout=LONG, credentials=lambda: ("default", "any")) as client:
        race(*[lambda: client.balance("ann")] * 2, **ONE_RUN)


@pytest.mark.ci
def test_child_process_of_a_caller_can_use_the_client(race, client):
    def read_in_child():
        client.balance("ann")
        programs.run_in_child(lambda: client.balance("bob"))

    race(read_in_child, read_in_child, **ONE_RUN)
