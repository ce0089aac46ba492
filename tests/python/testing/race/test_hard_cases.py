"""`race` with programs that could mislead it: random keys, clocks, retries, and other databases."""

import asyncio
import contextlib
import functools
import os
import secrets
import socket
import threading
import time
import uuid
from pathlib import Path

import pytest
import redis
from shared.examples.import_time_clients import block_of
from shared.timing.waiting import wait_until

import redislock.asyncio
from redislock.testing import Race
from redislock.testing._race.database import Database

pytestmark = pytest.mark.ci

LONG = 60  # the timeout of runs that must end
SERIAL_RUNS = 10  # with two callers, these come before the search


@pytest.fixture
def r(race):
    with redis.Redis.from_url(race.url) as client:
        yield client


class Clock:
    """Its second ends after the serial runs, if `tick` is the `setup`."""

    def __init__(self):
        self.runs = 0

    def tick(self):
        self.runs += 1

    def now(self):
        return 1_800_000_000 + (self.runs > SERIAL_RUNS)


def add(r, amount=1):
    """Lose an update, unless the callers exclude each other."""
    r.set("sold", int(r.get("sold") or 0) + amount)


def test_repeated_command_with_a_random_key_does_not_hide_a_lost_update(race, r):
    def buy():
        order = f"order:{uuid.uuid4()}"
        r.hset(order, "item", "ticket")
        r.hset(order, "state", "paid")
        add(r)

    with pytest.raises(AssertionError, match=r"this run: .*sold = 1"):
        race(buy, buy, faults=(), timeout=LONG)


def test_new_timestamp_in_a_result_does_not_hide_a_lost_update(race, r):
    clock = Clock()

    def buy():
        add(r)
        return "ok", clock.now()

    with pytest.raises(AssertionError, match=r"this run: .*sold = 1"):
        race(buy, buy, setup=clock.tick, faults=(), timeout=LONG)


def test_key_with_a_new_timestamp_is_no_lock(race, r):
    clock = Clock()

    def visit():
        r.set(f"{clock.now()}:visit:{uuid.uuid4()}", 1, ex=600)
        r.incr("visits")

    race(visit, visit, setup=clock.tick, faults=["pause"], depth=1, timeout=LONG)


def test_token_after_a_number_may_begin_with_digits(race, r):
    clock = Clock()

    def log_in():
        start = "12" if clock.runs == SERIAL_RUNS + 1 else "ab"
        r.set(f"user:1:{start}{uuid.uuid4().hex}", "session")

    race(log_in, log_in, setup=clock.tick, faults=(), timeout=LONG)


def test_random_bytes_in_a_result_need_a_check(race, r):
    def buy():
        add(r)
        return os.urandom(32)

    with pytest.raises(AssertionError, match=r"binary data.*check="):
        race(buy, buy, faults=(), timeout=LONG)


@pytest.mark.parametrize(("refusal", "token"), [("busy", secrets.token_hex), (0, time.time_ns)])
def test_refusal_is_no_random_token(race, r, refusal, token):
    def buy():
        if not r.set("lock", 1, nx=True, ex=600):
            return refusal
        add(r)
        r.delete("lock")
        return token()

    with pytest.warns(RuntimeWarning, match=f"B returns {refusal!r}"):
        race(buy, buy, faults=(), depth=1, timeout=LONG)


def test_lock_expires_although_its_name_resembles_a_random_key(race, r):
    def buy():
        if not r.set("order:lock", 1, nx=True, ex=600):
            return "busy"
        add(r)
        r.set(f"order:{uuid.uuid4()}", "paid")
        r.delete("order:lock")
        return "ok"

    with pytest.raises(AssertionError, match="until its lock had expired"):
        race(buy, buy, faults=["pause"], depth=1, timeout=LONG)


def test_refused_buyer_keeps_the_lock_that_it_acquires_again_after_a_lost_reply(race):
    options = {"timeout": LONG, "lock_wait": LONG, "lock_lease": LONG}
    with redislock.Client(race.url, **options) as first, redislock.Client(race.url, **options) as second:
        race(
            lambda: first.stock("ticket").order(1, "order-1", strategy="lock"),
            lambda: second.stock("ticket").order(1, "order-2", strategy="lock"),
            setup=lambda: first.stock("ticket").set(1),
            timeout=LONG,
        )


def test_key_that_a_caller_sets_after_a_fault_expires_if_it_keeps_polling(race, r):
    cool_downs = []

    def register(name):
        try:
            r.sadd("users", name)
        except redis.ConnectionError:
            r.set("cool-down", 1, ex=600)
            while r.exists("cool-down"):
                pass
            cool_downs.append(name)

    race(lambda: register("ann"), lambda: register("bob"), faults=["lost_reply"], timeout=LONG)
    assert set(cool_downs) == {"ann", "bob"}


def test_expiring_key_that_one_serial_run_has_by_chance_is_ignored(race, r):
    clock = Clock()

    def setup():
        clock.tick()
        if clock.runs in {1, SERIAL_RUNS + 1}:  # as if from a background thread
            r.set("heartbeat", 1, ex=600)

    race(lambda: r.incr("n"), lambda: r.incr("n"), setup=setup, faults=(), timeout=LONG)


def test_client_may_disconnect_just_when_its_turn_has_come(race, monkeypatch):
    connections, count_changes = [], Database.count_changes

    def visit():
        with socket.create_connection(("127.0.0.1", race.port)) as connection:
            connections.append(connection)
            connection.sendall(b"*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n")
            connection.recv(100)

    def disconnect_once(database):
        monkeypatch.setattr(Database, "count_changes", count_changes)
        connections[0].shutdown(socket.SHUT_RDWR)
        time.sleep(0.1)  # the proxy notices it
        return count_changes(database)

    monkeypatch.setattr(Database, "count_changes", disconnect_once)
    race(visit, visit, faults=(), timeout=LONG)


def test_other_database_is_refused(race):
    with redis.Redis.from_url(f"{race.url}/1") as r, pytest.raises(AssertionError, match="database 0"):
        race(lambda: add(r), lambda: add(r), timeout=LONG)


def insist(command, *arguments, pause=0.0):
    while True:
        with contextlib.suppress(redis.RedisError):
            return command(*arguments)
        time.sleep(pause)


def test_check_sees_nothing_that_a_caller_has_done_after_its_crash(race, r):
    def move():
        r.decr("a")
        insist(r.incr, "b")

    with pytest.raises(AssertionError, match="check returned False"):
        race(move, move, check=lambda *_: sum(map(int, r.mget("a", "b"))) == 0, order="AAA!", timeout=LONG)


def test_confirm_of_a_crashed_caller_is_not_finished_in_the_background(race, caplog):
    async def pay():
        async with redislock.asyncio.Client(race.url) as client:
            while True:
                with contextlib.suppress(redislock.Error):
                    return (await client.confirm("ann", "unknown")).status

    race(pay, pay, check=lambda *_: True, order="AA!", timeout=LONG)
    assert "interrupted confirm" not in caplog.text


def test_caller_that_sleeps_after_its_crash_does_not_outlive_its_run(race, r):
    running = []

    def buy():
        running.append(1)
        try:
            r.set("started", 1, ex=600)
            insist(r.incr, "sold", pause=1.5)
        finally:
            running.pop()

    race(buy, buy, order="AAA!", timeout=LONG)
    assert not running


def test_caller_that_insists_on_blpop_is_reported(race, r):
    callers = []

    def work():
        callers.append(threading.current_thread())
        insist(r.blpop, ["jobs"], 0)

    with pytest.raises(AssertionError, match="A did not end"):
        race(work, work, timeout=0.2)
    # After the test, a caller would retry for ever, and hold up later tests in this process.
    wait_until(lambda: r.rpush("jobs", "end") and not any(each.is_alive() for each in callers))


def test_check_may_use_pytest_fail(race, r):
    with pytest.raises(AssertionError, match=r"(?s)check raised.*oversold.*Repeat it with"):
        race(lambda: add(r), lambda: add(r), check=lambda *_: pytest.fail("oversold"), timeout=LONG)


def test_large_pipeline_is_one_step(race, r):
    def buy():
        with r.pipeline() as pipe:
            for number in range(20):
                pipe.set(f"page:{number}", "x" * 2000)
            pipe.incr("sold").execute()

    def small():
        r.pipeline().incr("sold").execute()

    assert race(buy, buy, timeout=LONG) == race(small, small, timeout=LONG)


def test_caller_that_blocks_the_loop_does_not_block_the_cleanup(race, monkeypatch):
    monkeypatch.setattr("redislock.testing._race.race._SERVER_TIMEOUT", 0.1)
    end = threading.Event()

    async def blocks():
        end.wait(LONG)

    with pytest.raises(AssertionError, match="A did not end"):
        race(blocks, blocks, timeout=0.1)
    with pytest.raises(TimeoutError):
        race.run(lambda: asyncio.sleep(0))
    end.set()
    monkeypatch.undo()
    race.run(lambda: asyncio.sleep(0))


def test_no_thread_or_socket_remains():
    threads, files = set(threading.enumerate()), list(Path("/dev/fd").iterdir())
    with Race() as race, redis.Redis.from_url(race.url) as r:
        r.pubsub().subscribe("news")
        race(lambda: r.incr("n"), lambda: r.incr("n"), timeout=LONG)
    for each in set(threading.enumerate()) - threads:
        each.join(LONG)
    assert set(threading.enumerate()) <= threads
    assert len(list(Path("/dev/fd").iterdir())) <= len(files)


@pytest.mark.usefixtures("shared_connection")
def test_callers_of_one_connection_keep_their_replies_after_noscript(race, r):
    with redislock.Client(race.url) as client:

        def setup():
            client.init("ann", 1)
            client.init("bob", 2)

        def read_after_noscript():
            with contextlib.suppress(redis.exceptions.NoScriptError):
                r.evalsha("0" * 40, 0)
            return client.balance("bob")

        def check(of_ann, of_bob):
            assert (of_ann, of_bob) == (1, 2)

        callers = lambda: client.balance("ann"), read_after_noscript
        race(*callers, setup=setup, check=check, order="ABB", timeout=LONG)


@pytest.mark.parametrize("faults", [(), ("crash",)], ids=["confirmed", "open"])
def test_failure_with_reservations_advises_a_check(race, faults):
    """The purchase of the tutorial is correct, but differs from all serial orders."""
    with redislock.Client(race.url) as client, redislock.Client(race.url) as other_client:

        def setup():
            client.stock("concert").set(2)
            client.init("ann", 100)

        def buy(client, order_id):
            tickets = client.stock("concert")
            result = client.reserve({tickets: 1, "ann": 40}, order_id, hold=60).result
            if result.state == "reserved":
                result = client.confirm(tickets, order_id)
            return result.status

        callers = lambda: buy(client, "first"), lambda: buy(other_client, "second")
        order = "AAA!" if faults else None
        with pytest.raises(AssertionError, match=r"^no serial order .*With reservations.* pass check=\n"):
            race(*callers, setup=setup, faults=faults, order=order, timeout=LONG)


@pytest.mark.parametrize("options", [{}, {"history_limit": 0}, {"balance_key": "credits:{user}"}], ids=str)
def test_failure_in_which_only_histories_and_stored_results_differ_advises_a_check(race, options):
    """The webhook of payments.md is correct, but each of these events makes two changes."""
    with redislock.Client(race.url, **options) as client:
        names = {"client": client}
        exec(block_of("how-to/payments.md", "KEEP = ").partition("\nuser = ")[0], names)
        callers = (
            lambda: names["on_event"]("refund failed", "ann", "payment-1", 30, refund_id="r1"),
            lambda: names["on_event"]("dispute won", "ann", "payment-2", 50, dispute_id="d1"),
        )
        search = functools.partial(race, *callers, setup=lambda: client.init("ann", 100), timeout=LONG)
        with pytest.raises(AssertionError, match=r"^no serial order .*Only .*histories .* pass check=\n"):
            search(order="AABBBA")
        search(order="AABBBA", check=lambda *_: client.balance("ann") == 100)


def test_failure_in_a_history_of_the_application_brings_no_advice(race, r):
    def log(name):
        r.rpush("{ann}:history", f"{name} begins")
        r.rpush("{ann}:history", f"{name} ends")

    with pytest.raises(AssertionError, match=r"^no serial order gives these results and data\n"):
        race(lambda: log("a"), lambda: log("b"), order="AABBBA", timeout=LONG)


def test_failure_with_other_stored_results_does_not_mention_reservations(race, r):
    with redislock.Client(race.url) as client:

        def setup():
            client.init("ann", 100)
            client.withdraw("ann", 1, idempotency_key="paid")
            client.reserve("ann", 1, "cancelled").cancel()

        with pytest.raises(AssertionError, match=r"^no serial order gives these results and data\n"):
            race(lambda: add(r), lambda: add(r), setup=setup, faults=(), timeout=LONG)
