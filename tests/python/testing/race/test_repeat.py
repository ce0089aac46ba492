"""`race(..., repeat=True)` calls a caller again after its fault, as a provider repeats a webhook."""

import asyncio
import collections
import contextlib
import contextvars
import functools
import inspect
import queue
import re
import secrets
import threading
import time
from textwrap import dedent

import pytest
import redis
import redis.asyncio
from redis.backoff import NoBackoff
from shared.clients.blocking import Blocking, finish
from shared.processes.programs import run_python
from shared.suite import matrix

import redislock

LONG = 60  # the timeout of runs that must end
NOT_SERIAL = "no serial order gives these results and data"
ADVICE = "pass repeat=True"
ADD_ONCE = "return redis.call('SET', KEYS[1], 1, 'NX', 'EX', 600) and redis.call('INCRBY', KEYS[2], ARGV[1])"
SCHEMA = """
CREATE TABLE marks (id serial, name text PRIMARY KEY);
CREATE TABLE totals (name text PRIMARY KEY, total int);
INSERT INTO totals VALUES ('credits', 0), ('points', 0), ('deliveries', 0);
"""


class InRedis:
    """Totals, and the marks of handled events. Each method is one request. The marks expire."""

    def __init__(self, r):
        self._r = r

    async def add(self, total, amount):
        await self._r.incrby(total, amount)

    async def read(self, total):
        return int(await self._r.get(total) or 0)

    async def mark(self, name):
        return bool(await self._r.set(name, 1, nx=True, ex=600))

    async def is_marked(self, name):
        return bool(await self._r.exists(name))

    async def add_once(self, total, amount):
        return bool(await self._r.eval(ADD_ONCE, 2, f"{total}-{amount}", total, amount))


class InPostgres:
    """The same in tables. Each statement has its own connection."""

    def __init__(self, url, *, is_blocking):
        self._psycopg, self._url, self._is_blocking = pytest.importorskip("psycopg"), url, is_blocking
        with self._psycopg.connect(url) as db:
            db.execute(SCHEMA)

    async def _execute(self, statement, *values):
        if self._is_blocking:
            with self._psycopg.connect(self._url, autocommit=True) as db:
                return db.execute(statement, values).fetchall()
        async with await self._psycopg.AsyncConnection.connect(self._url, autocommit=True) as db:
            return await (await db.execute(statement, values)).fetchall()

    async def add(self, total, amount):
        await self._execute("UPDATE totals SET total = total + %s WHERE name = %s RETURNING 1", amount, total)

    async def read(self, total):
        [(amount,)] = await self._execute("SELECT total FROM totals WHERE name = %s", total)
        return amount

    async def mark(self, name):
        statement = "INSERT INTO marks (name) VALUES (%s) ON CONFLICT DO NOTHING RETURNING 1"
        return bool(await self._execute(statement, name))

    async def is_marked(self, name):
        return bool(await self._execute("SELECT 1 FROM marks WHERE name = %s", name))

    async def add_once(self, total, amount):
        statement = """
            WITH new AS (INSERT INTO marks (name) VALUES (%s) ON CONFLICT DO NOTHING RETURNING 1)
            UPDATE totals SET total = total + %s FROM new WHERE name = %s RETURNING 1
        """
        return bool(await self._execute(statement, f"{total}-{amount}", amount, total))


class Handlers:
    """Each method handles the payment of an amount, which is also its id. Locks and caches are in Redis."""

    def __init__(self, store, r, *, is_blocking):
        self.store, self.r, self.is_blocking = store, r, is_blocking

    # --- Correct ---

    async def atomic(self, amount):
        return "credited" if await self.store.add_once("credits", amount) else "duplicate"

    async def two_repeatable_steps(self, amount):
        await self.store.add_once("credits", amount)
        await self.store.add_once("points", amount)
        return "credited"

    async def under_a_lock(self, amount, seconds=600):
        if not await self.r.set(f"lock-{amount}", secrets.token_hex(), nx=True, ex=seconds):
            raise BlockingIOError
        answer = await self.atomic(amount)
        await self.r.delete(f"lock-{amount}")
        return answer

    async def always_sets_the_receipt(self, amount):
        answer = await self.atomic(amount)
        await self.r.set(f"receipt-{amount}", "sent", ex=600)
        return answer

    # --- Mistakes ---

    async def credits_each_delivery(self, amount):
        await self.store.add("credits", amount)
        return "credited"

    async def marks_first(self, amount):
        return await self.credits_each_delivery(amount) if await self.store.mark(f"{amount}") else "duplicate"

    async def marks_last(self, amount):
        if await self.store.is_marked(f"{amount}"):
            return "duplicate"
        await self.store.add("credits", amount)
        await self.store.mark(f"{amount}")
        return "credited"

    async def skips_the_second_step(self, amount):
        if await self.store.add_once("credits", amount):
            await self.store.add_once("points", amount)
        return "credited"

    async def skips_the_receipt(self, amount):
        if await self.store.add_once("credits", amount):
            await self.r.set(f"receipt-{amount}", "sent", ex=600)
        return "credited"

    async def under_a_lock_without_expiry(self, amount):
        return await self.under_a_lock(amount, seconds=None)

    async def raises_for_a_duplicate(self, amount):
        if not await self.store.add_once("credits", amount):
            raise FileExistsError
        return "credited"

    async def hangs_for_a_duplicate(self, amount):
        while not await self.store.add_once("credits", amount):
            time.sleep(0.05) if self.is_blocking else await asyncio.sleep(0.05)  # noqa: ASYNC251
        return "credited"


# examples/test_cart.py has blocking callers with PostgreSQL, too.
SLOW_CASES = ["redis-asyncio", "postgres-asyncio", *["postgres-blocking"] * matrix.LONG]


@pytest.fixture(params=["redis-blocking", *(pytest.param(name, marks=pytest.mark.ci) for name in SLOW_CASES)])
def handlers(request, race):
    is_blocking = request.param.endswith("blocking")
    module = redis if is_blocking else redis.asyncio
    client = module.Redis(host="127.0.0.1", port=race.port, retry=module.retry.Retry(NoBackoff(), 0))
    r = Blocking(client) if is_blocking else client
    in_redis = request.param.startswith("redis")
    store = InRedis(r) if in_redis else InPostgres(race.postgres_url, is_blocking=is_blocking)
    yield Handlers(store, r, is_blocking=is_blocking)
    race.run(client.close if is_blocking else client.aclose)


@pytest.fixture
def search(race, handlers):
    """Provide a function that searches the payments 30 and 50. One fault is enough for most rules."""

    def to_caller(function):
        return (lambda *arguments: finish(function(*arguments))) if handlers.is_blocking else function

    def search(handler, *, check=None, **options):
        callers = [to_caller(functools.partial(handler, amount)) for amount in (30, 50)]
        options = {"repeat": True, "depth": 1, "timeout": LONG} | options
        return race(*callers, check=check and to_caller(check), **options)

    return search


@pytest.fixture
def report_of(search):
    def report_of(handler, **options):
        with pytest.raises(AssertionError) as failure:
            search(handler, **options)
        return str(failure.value)

    return report_of


def events_of(report):
    """Return the lines of a report that are no requests, without their numbers."""
    return re.findall(r"(?m)^ *\d+ +([AB-]  (?:crashes|is |returns|raised|\S+ expires).*)", report)


def count_calls(handler):
    """Return a handler, and a check that records how often each payment was handled since the last check."""
    calls, seen = collections.Counter(), []

    async def counted(amount):
        calls[amount] += 1
        return await handler(amount)

    async def check(*_):
        seen.append(dict(calls))
        calls.clear()

    return counted, check, seen


# --- A crash after the last request -------------------------------------------------------------


def test_crash_after_the_last_request_shows_a_double_payment(handlers, report_of):
    report = report_of(handlers.credits_each_delivery, faults=["crash"])
    assert report.startswith(NOT_SERIAL)
    assert events_of(report) == [
        "A  crashes",
        "B  returns 'credited'",
        "A  is called again",
        "A  returns 'credited'",
    ]
    assert re.search(r"this run: .*\b110\b", report)
    assert "safe to repeat" in report
    assert ADVICE not in report
    assert report.endswith('order="AAA!BB"')
    assert report_of(handlers.credits_each_delivery, order="AAA!BB").startswith(NOT_SERIAL)


def test_caller_that_only_reads_does_not_crash(handlers, search):
    async def handler(amount):
        return await (handlers.atomic(amount) if amount == 30 else handlers.store.read("points"))

    counted, check, seen = count_calls(handler)
    search(counted, check=check, faults=["crash"])
    assert seen[1:] == [{30: 1, 50: 1}] * (len(seen) - 2) + [{30: 2, 50: 1}]


def test_crash_at_the_end_is_one_of_the_faults(handlers, search):
    search(handlers.credits_each_delivery, faults=["pause"])


# --- Who is called again, and what expires ------------------------------------------------------


def test_lock_of_a_crashed_caller_expires(handlers, search):
    search(handlers.under_a_lock)


def test_report_shows_the_expiry_before_the_second_call(handlers, report_of):
    handlers.atomic = handlers.credits_each_delivery
    events = events_of(report_of(handlers.under_a_lock, order="AAAA!"))
    assert events[-3:-1] == ["-  lock-30 expires", "A  is called again"]


def test_lock_without_expiry_stays(handlers, report_of):
    assert "A  raised BlockingIOError()" in events_of(report_of(handlers.under_a_lock_without_expiry))


SHARED_LOCKS = {
    "semaphore": lambda client, name: client.semaphore(name, 1, wait=0),
    "rw_lock": lambda client, name: client.rw_lock(name).write(wait=0),
}


@pytest.mark.ci
@pytest.mark.parametrize("prefix", [None, "shop"])
@pytest.mark.parametrize("kind", SHARED_LOCKS)
def test_semaphore_and_read_write_lock_expire_after_a_crash(race, kind, prefix):
    with redislock.Client(race.url, prefix=prefix) as client:

        def pay(event):
            with SHARED_LOCKS[kind](client, "payments:queue"):  # it only looks like the queue of a lock
                return client.deposit("ann", 30, idempotency_key=event).status

        options = {"setup": lambda: client.init("ann", 0), "order": "AAA!", "timeout": LONG}
        race(lambda: pay("a"), lambda: pay("b"), repeat=True, **options)


@pytest.mark.ci
def test_caller_that_waits_gets_the_permit_of_a_crashed_one(race):
    with redislock.Client(race.url) as client:

        def work():
            with client.semaphore("provider", 1, lease=600, wait=600):
                return "ok"

        race(work, work, order="AAA!", check=lambda _, b: b == "ok", timeout=20)


@pytest.mark.ci
def test_running_caller_keeps_its_permit_after_the_crash_of_another_holder(race):
    with redislock.Client(race.url) as client, redis.Redis.from_url(race.url) as r:

        def work():
            with client.semaphore("provider", 5), r.lock("x", timeout=600):
                return "ok"

        race(work, work, order="AAAA!", check=lambda _, b: b == "ok", timeout=LONG)


@pytest.mark.ci
def test_caller_keeps_its_permit_while_it_waits_after_a_lost_reply(race):
    with redislock.Client(race.url) as client, redis.Redis.from_url(race.url) as r:

        def work():
            with client.semaphore("provider", 5):
                try:
                    r.set("sent", 1)
                except redis.ConnectionError:
                    time.sleep(1.5)
                    r.set("sent", 1)
            return "ok"

        race(work, work, order="AAA?", check=lambda *results: results == ("ok", "ok"), timeout=LONG)


@pytest.mark.ci
def test_pause_does_not_end_a_semaphore(race):
    with redislock.Client(race.url) as client:

        def work():
            with client.semaphore("provider", 5):
                return "ok"

        options = {"check": lambda *results: results == ("ok", "ok"), "timeout": LONG}
        race(work, work, order="AABBA~BA", repeat=True, **options)
        race(work, work, faults=["pause"], **options)


def test_sorted_set_of_the_application_does_not_expire(race):
    with redis.Redis.from_url(race.url) as r:

        def work(job):
            if not r.pipeline().zadd("running", {job: 1}).expire("running", 600).execute()[0]:
                raise BlockingIOError
            r.zrem("running", job)

        with pytest.raises(AssertionError, match="A  raised BlockingIOError"):
            race(lambda: work("a"), lambda: work("b"), repeat=True, order="AAA!", timeout=LONG)


@pytest.mark.ci
def test_writes_after_the_end_of_a_run_are_discarded(race):
    with redis.Redis.from_url(race.url) as r:
        late_write = threading.Timer(2, r.set, ["failed", 1])

        def job(event):
            try:
                r.sadd("paid", event)
                r.sadd("shipped", event)
            except redis.RedisError:
                late_write.start()
                late_write.join()  # a crash cannot end this

        race(lambda: job("a"), lambda: job("b"), repeat=True, order="AAA!", timeout=LONG)
        assert late_write.finished.is_set()
        assert not r.exists("failed")


@pytest.mark.ci
@pytest.mark.parametrize("order", ["AAA!", "AAAA!"])
def test_handler_that_would_wait_for_a_lock_of_redislock_passes(race, order):
    with redislock.Client(race.url) as client:

        def pay(event):
            with client.lock(event):
                return client.deposit(event, 30, idempotency_key=event).status

        def setup():
            client.init("a", 0)
            client.init("b", 0)

        race(lambda: pay("a"), lambda: pay("b"), setup=setup, repeat=True, order=order, timeout=LONG)


def test_caller_that_raises_after_a_lost_reply_is_called_again(handlers, search, report_of):
    search(handlers.atomic, faults=["lost_reply"])
    first_end, *_, again, second_end = events_of(
        report_of(handlers.credits_each_delivery, faults=["lost_reply"])
    )
    assert re.match(r"A  raised \S*(Connection|Operational)Error", first_end)
    assert (again, second_end) == ("A  is called again", "A  returns 'credited'")


def test_caller_that_returns_after_its_fault_is_not_called_again(handlers, search):
    async def handler(amount):
        try:
            return await handlers.credits_each_delivery(amount)
        except Exception:  # noqa: BLE001 - like a web framework
            return 500

    search(handler, faults=["lost_reply"])


def test_other_caller_that_raises_is_not_called_again(handlers, search):
    counted, check, seen = count_calls(lambda _amount: handlers.raises_for_a_duplicate(30))
    search(counted, check=check, order="AAA!BB")
    assert seen == [{30: 6 + 2, 50: 6 + 1}]  # each is in six serial runs


# --- A repetition before the locks expire -------------------------------------------------------


def answer_if_busy(handlers, answer):
    """Return a handler that returns this answer while its flag is set."""

    async def handler(amount):
        try:
            return await handlers.under_a_lock(amount)
        except BlockingIOError:
            return answer

    return handler


@pytest.mark.ci
@pytest.mark.parametrize("has_check", [False, True])
def test_repetition_that_returns_while_the_flag_remains_warns(handlers, search, has_check):
    async def check(*_):
        return await handlers.store.read("credits") == 80

    wrong = "check fails" if has_check else "the data are wrong"
    warning = f"before lock-30 has expired, A returns 'duplicate', but {wrong} .order=.AAA!.*raise"
    with pytest.warns(RuntimeWarning, match=warning):
        search(answer_if_busy(handlers, "duplicate"), faults=["crash"], check=check if has_check else None)


def test_early_repetition_may_return_if_the_data_are_right(handlers, search):
    search(answer_if_busy(handlers, "duplicate"), order="AAAA!")  # the first call has credited


def test_early_repetition_may_return_a_refusal_of_redislock(handlers, search):
    search(answer_if_busy(handlers, redislock.Status.conflict), order="AAA!")


@pytest.mark.ci
def test_early_repetition_that_hangs_is_made_once_for_each_caller(race):
    waits = []
    with redis.Redis.from_url(race.url) as r:

        def handle(event):
            if not r.set(f"lock-{event}", 1, nx=True, ex=600):
                waits.append(event)
                r.blpop(f"released-{event}")
            r.sadd("paid", event)
            r.delete(f"lock-{event}")

        race(lambda: handle("a"), lambda: handle("b"), repeat=True, faults=["crash"], depth=1, timeout=LONG)
    assert waits == ["a", "b"]


def sleep_in_a_thread_of_a_server(seconds):
    """Like a route of FastAPI, this thread has the caller's context, but belongs to no ThreadPoolExecutor."""
    thread = threading.Thread(
        target=contextvars.copy_context().run, args=[try_to_sleep, seconds], daemon=True
    )
    thread.start()
    thread.join()


def try_to_sleep(seconds):
    with contextlib.suppress(Exception):
        time.sleep(seconds)


async def block_the_loop(seconds):
    time.sleep(seconds)  # noqa: ASYNC251 - the mistake that the test needs


WAITS = {
    "sleep": lambda seconds: time.sleep(seconds),  # noqa: PLW0108 - looks the function up at each call
    "imported_sleep": time.sleep,
    "other_thread": sleep_in_a_thread_of_a_server,
    "asyncio_sleep": asyncio.sleep,
    "asyncio_event": lambda _: asyncio.Event().wait(),
    "to_thread": lambda seconds: asyncio.to_thread(time.sleep, seconds),
    "blocked_loop": block_the_loop,
}


@pytest.mark.ci
@pytest.mark.parametrize("wait", WAITS)
def test_early_repetition_that_waits_is_ended_and_releases_its_mutex(race, wait):
    mutexes, waits = {event: threading.Lock() for event in "ab"}, []
    with redis.Redis.from_url(race.url) as r:

        async def handle(event):
            with mutexes[event]:
                while not r.set(f"lock-{event}", 1, nx=True, ex=600):
                    waits.append(event)
                    if inspect.isawaitable(waiting := WAITS[wait](600)):
                        await waiting
                r.sadd("paid", event)
                r.delete(f"lock-{event}")

        is_blocking = wait in {"sleep", "imported_sleep", "other_thread"}
        handler = (lambda event: finish(handle(event))) if is_blocking else handle
        race(lambda: handler("a"), lambda: handler("b"), repeat=True, order="AAA!", timeout=LONG)
    assert "a" in waits
    assert not any(mutex.locked() for mutex in mutexes.values())


@pytest.mark.ci
def test_early_repetition_that_cannot_be_ended_is_the_last_run(race):
    mutex, release, waits = threading.BoundedSemaphore(2), queue.SimpleQueue(), []
    with redis.Redis.from_url(race.url) as r:

        def handle(event):
            with mutex:
                if not r.set(f"lock-{event}", 1, nx=True, ex=600):
                    waits.append(threading.current_thread())
                    release.get()
                r.sadd("paid", event)
                r.delete(f"lock-{event}")

        try:
            race(lambda: handle("a"), lambda: handle("b"), repeat=True, faults=["crash"], depth=1, timeout=4)
        finally:
            for _ in waits:
                release.put(None)
            for thread in waits:
                thread.join(LONG)
    assert len(waits) == 1


@pytest.mark.ci
@pytest.mark.parametrize("keys", [["lock-a"], []], ids=["declared", "hidden"])
def test_early_repetition_is_ended_after_a_script_has_met_the_lock(race, keys):
    ended = []
    with redis.Redis.from_url(race.url) as r:

        def handle():
            while not r.eval("return redis.call('SET', 'lock-a', 1, 'NX', 'EX', 600)", len(keys), *keys):
                try:
                    time.sleep(600)
                finally:
                    ended.append(True)
            r.sadd("paid", "a")
            r.delete("lock-a")

        race(handle, lambda: r.get("other"), repeat=True, order="AAA!", timeout=LONG)
    assert ended == [True]


@pytest.mark.ci
def test_early_repetition_leaves_no_hook_and_no_patch():
    program = """
        import sys, time, redis, redislock.testing

        def handle():
            if r.set("lock", 1, nx=True, ex=600):
                r.sadd("paid", "a")
                r.delete("lock")
            else:
                print("early")

        sleep = time.sleep
        sys.addaudithook(lambda event, _: event == "sys.addaudithook" and print("hook"))
        with redislock.testing.Race() as race, redis.Redis.from_url(race.url) as r:
            race(handle, lambda: r.get("n"), check=lambda *_: True, repeat=True, order="AAA!", timeout=60)
        print(time.sleep is sleep)
    """
    assert run_python(dedent(program)).split() == ["early", "True"]


@pytest.mark.ci
def test_thread_with_the_context_of_a_repetition_may_sleep_after_the_search(race):
    release, waiting = threading.Event(), []
    with redis.Redis.from_url(race.url) as r:

        def handle():
            if not r.set("lock", 1, nx=True, ex=600):
                waiting.append((threading.current_thread(), contextvars.copy_context()))
                release.wait()
                return
            r.sadd("paid", "a")
            r.delete("lock")

        try:
            race(handle, lambda: r.get("other"), repeat=True, order="AAA!", timeout=4)
            [(thread, context)] = waiting
            assert context.run(time.sleep, 0) is None
        finally:
            release.set()
        thread.join(LONG)


def test_class_that_an_early_repetition_imports_can_sleep_after_the_search(race):
    imported = []
    with redis.Redis.from_url(race.url) as r:

        def handle():
            if not r.set("lock", 1, nx=True, ex=600):
                imported.append(type("Backoff", (), {"sleep": time.sleep}))
                raise TimeoutError
            r.sadd("paid", "a")
            r.delete("lock")

        race(handle, lambda: r.get("other"), repeat=True, order="AAA!", timeout=LONG)
    [backoff] = imported
    assert backoff().sleep(0) is None


EARLIER_REQUESTS = {
    "none": (lambda _: None, "AAA!"),
    "command": (lambda r: r.get("settings"), "AAAA!"),
    "transaction": (lambda r: r.pipeline().get("settings").execute(), "AAAA!"),
    "script": (lambda r: r.eval("return redis.call('GET', KEYS[1])", 1, "settings"), "AAAA!"),
}


@pytest.mark.parametrize("earlier", EARLIER_REQUESTS)
def test_sleep_before_the_lock_does_not_hide_an_early_answer(race, earlier):
    send, order = EARLIER_REQUESTS[earlier]
    with redis.Redis.from_url(race.url) as r:

        def handle(event):
            send(r)
            time.sleep(0.001)
            if r.set(f"lock-{event}", 1, nx=True, ex=600):
                r.sadd("paid", event)
                r.delete(f"lock-{event}")
            return "ok"

        with pytest.warns(RuntimeWarning, match="returns too early"):
            race(lambda: handle("a"), lambda: handle("b"), repeat=True, order=order, timeout=LONG)


def test_early_repetition_may_wait(handlers, search):
    """A repetition that waits always gets its lock, so `race` does not see that this one can give up."""

    async def handler(amount):
        for _ in range(5):
            with contextlib.suppress(BlockingIOError):
                return await handlers.under_a_lock(amount)
        return "gave up"

    search(handler, order="AAA!")


# --- The data -----------------------------------------------------------------------------------


@pytest.mark.parametrize("name", ["atomic", "two_repeatable_steps", "always_sets_the_receipt"])
def test_correct_handler_passes(handlers, search, name):
    search(getattr(handlers, name))


@pytest.mark.parametrize("name", ["marks_first", "marks_last", "skips_the_second_step", "skips_the_receipt"])
def test_data_must_contain_the_caller_once(handlers, report_of, name):
    report = report_of(getattr(handlers, name), faults=["crash"])
    assert report.startswith(NOT_SERIAL)
    assert "A  is called again" in events_of(report)


def test_repetition_that_undoes_the_change_fails(race):
    """The data are those of a serial order, but of one without this caller."""
    with redis.Redis.from_url(race.url) as r:

        def toggle(key):
            r.eval("return redis.call('SET', KEYS[1], 1, 'NX') or redis.call('DEL', KEYS[1])", 1, key)

        with pytest.raises(AssertionError, match=NOT_SERIAL):
            race(lambda: toggle("a"), lambda: toggle("b"), repeat=True, order="AAA!BB", timeout=LONG)


@pytest.mark.ci
def test_two_deliveries_of_one_event_with_all_orders(handlers, search):
    search(lambda _amount: handlers.atomic(30), depth=2)


def test_token_of_a_reservation_is_ignored(race):
    with redislock.Client() as client:
        seats = client.stock("seat")
        callers = [lambda order=order: client.reserve({seats: 1}, order).result.state for order in "ab"]
        race(*callers, setup=lambda: seats.set(5), repeat=True, depth=1, timeout=LONG)


def test_token_of_a_reservation_is_ignored_in_any_order_of_the_fields(race):
    with redis.Redis.from_url(race.url) as r:

        def store(order):
            key, fields = f"redislock:{{ann}}:once:{order}", "operation=reserve state=reserved"
            if not r.set(key, f"status=ok token={secrets.token_hex(8)} {fields}", nx=True):
                r.set(key, f"status=ok {fields}")

        race(lambda: store("a"), lambda: store("b"), repeat=True, order="AAA!BB", timeout=LONG)


@pytest.mark.parametrize("name", ["order", "{shop}:order"])
def test_recent_writes_of_an_entity_are_ignored(race, name):
    with redislock.Client(race.url) as client:

        def mark_paid():
            client.entity(name).put({"status": "paid"})

        race(mark_paid, mark_paid, repeat=True, order="AAA!BB", timeout=LONG)


@pytest.mark.ci
def test_recent_writes_of_an_entity_are_no_lock(race):
    with redislock.Client(race.url) as client:

        def mark_paid():
            for name in ("order", "invoice"):
                client.entity(name).put({"status": "paid"})

        with pytest.raises(AssertionError) as failure:
            race(mark_paid, mark_paid, repeat=True, order="AAA!", check=lambda *_: False, timeout=LONG)
    assert events_of(str(failure.value))[:3] == ["A  crashes", "B  returns None", "A  is called again"]


def test_token_in_other_data_is_compared(race):
    with redis.Redis.from_url(race.url) as r:

        def store(key):
            if not r.set(key, f"status=ok state=reserved token={secrets.token_hex(8)}", nx=True):
                r.set(key, "status=ok state=reserved")

        with pytest.raises(AssertionError, match=NOT_SERIAL):
            race(lambda: store("a"), lambda: store("b"), repeat=True, order="AAA!BB", timeout=LONG)


# --- The second result --------------------------------------------------------------------------


def test_repetition_must_not_raise_a_new_exception(handlers, report_of):
    report = report_of(handlers.raises_for_a_duplicate)
    assert report.startswith(NOT_SERIAL)
    assert events_of(report)[-2:] == ["A  is called again", "A  raised FileExistsError()"]


def test_repetition_may_raise_only_as_in_the_order_that_gives_the_data(handlers, search, report_of):
    async def handler(amount, *, forgets_the_winner=False):
        """Only the first payment wins the prize."""
        is_new = await handlers.store.mark(f"seen-{amount}")
        has_won = await handlers.store.read("credits") == amount and not (forgets_the_winner and not is_new)
        if not has_won and await handlers.store.read("credits"):
            raise LookupError
        await handlers.store.add_once("credits", amount)
        return "won"

    search(handler, order="AAAAABBBBB!")
    forgetful = functools.partial(handler, forgets_the_winner=True)
    assert events_of(report_of(forgetful, order="AAAAAA!"))[-1] == "A  raised LookupError()"


def test_keys_with_an_expiry_also_count_if_the_repetition_raises(race):
    with redis.Redis.from_url(race.url) as r:

        def apply():
            if r.get("closed"):
                if r.set("refused", 1, nx=True):
                    r.set("notice", "sent", ex=600)
                raise LookupError

        with pytest.raises(AssertionError, match=NOT_SERIAL):
            race(lambda: r.set("closed", 1), apply, repeat=True, order="AABBBB!", timeout=LONG)


async def accept_all(*_):
    pass


@pytest.mark.ci
@pytest.mark.parametrize("check", [None, accept_all])
def test_repetition_must_not_hang(handlers, report_of, check):
    report = report_of(handlers.hangs_for_a_duplicate, order="AAA!BB", check=check, timeout=3)
    assert report.startswith("A did not end within the timeout")
    assert events_of(report)[-1] == "A  is called again"


# --- check= -------------------------------------------------------------------------------------


def test_check_gets_the_second_result_and_replaces_the_comparison(handlers, search, report_of):
    seen = []

    async def handler(amount):
        await handlers.store.add("deliveries", 1)
        return await handlers.raises_for_a_duplicate(amount)

    async def check(first, second):
        seen.append((type(first), second, await handlers.store.read("deliveries")))
        return await handlers.store.read("credits") == 80

    search(handler, check=check, faults=["crash"])
    assert {(str, "credited", 3), (FileExistsError, "credited", 3)} <= set(seen)
    report = report_of(handlers.credits_each_delivery, check=check)
    assert report.startswith("check returned False")
    assert "A  is called again" in events_of(report)


@pytest.mark.ci
def test_worker_may_wait_for_its_next_job(race):
    with redis.Redis.from_url(race.url) as r:
        results = set()
        race(
            lambda: r.blmove("jobs", "taken", 0),
            lambda: r.set("sent", 1, nx=True) and r.rpush("jobs", "job"),
            check=lambda job, _: results.add(job),
            repeat=True,
            order="BBBAAA!",
            timeout=LONG,
        )
    assert results == {None}


# --- Without the option -------------------------------------------------------------------------


def test_nobody_is_called_again_by_default(race):
    with redis.Redis.from_url(race.url) as r:
        callers = [lambda: r.incrby("credits", 30) > 0, lambda: r.incrby("credits", 50) > 0]
        assert race(*callers, faults=["crash"], timeout=LONG) == race(*callers, faults=(), timeout=LONG)
        race(*callers, faults=["lost_reply"], timeout=LONG)
        with pytest.warns(RuntimeWarning, match="could not follow its order"):
            race(*callers, order="AAA!BB", timeout=LONG)


def test_only_a_crash_brings_the_advice_to_repeat(handlers, report_of):
    assert ADVICE in report_of(handlers.two_repeatable_steps, repeat=False)
    assert ADVICE not in report_of(handlers.two_repeatable_steps, repeat=False, faults=["lost_reply"])


def test_failure_before_the_repetition_brings_no_advice_to_repeat(handlers, report_of):
    async def handler(amount):
        assert await handlers.store.read("credits") == await handlers.store.read("points")
        await handlers.two_repeatable_steps(amount)

    report = report_of(handler, order="AAAAA!")
    assert report.startswith("B raised AssertionError")
    assert "called again" not in report
