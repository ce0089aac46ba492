"""`race` with transactions that stay open, and with statements that look harmless."""

import asyncio
import contextlib
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

import pytest
import redis

from redislock.testing._race import statements

psycopg = pytest.importorskip("psycopg")

pytestmark = pytest.mark.ci

LONG = 60  # the timeout of runs that must end
SCHEMA = """
CREATE TABLE accounts AS SELECT 100 AS balance;
CREATE FUNCTION current_balance() RETURNS int LANGUAGE sql AS 'SELECT balance FROM accounts';
CREATE FUNCTION charge() RETURNS int LANGUAGE sql AS 'UPDATE accounts SET balance = balance - 1 RETURNING 1';
"""


@pytest.fixture
def run(race):
    def run(statement="SELECT charge()"):
        with psycopg.connect(race.postgres_url, autocommit=True) as db:
            cursor = db.execute(statement)
            return cursor.fetchone()[0] if cursor.description else None

    run(SCHEMA)
    return run


class Forgotten(psycopg.Connection):
    """Closes without a warning when it is deleted, as a connection of psycopg 2 does."""

    def __del__(self):
        self.close()


@pytest.mark.parametrize("read", ["SELECT current_balance()", "SELECT pg_catalog.sum(balance) FROM accounts"])
def test_read_that_resembles_a_query_of_a_driver_gets_a_turn(race, run, read):
    with pytest.raises(AssertionError, match="this run: A 1, B 1"):
        race(lambda: run(read) - run(read), run, timeout=LONG)


@pytest.mark.parametrize("charge", ["SELECT charge()", "SELECT charge()::pg_catalog.int8"])
def test_retry_of_a_function_that_writes_is_found(race, run, charge):
    def pay():
        while True:
            with contextlib.suppress(psycopg.OperationalError):
                return run(charge)

    with pytest.raises(AssertionError, match="reply lost"):
        race(pay, pay, timeout=LONG)


def test_exception_of_a_caller_does_not_keep_its_transaction_open(race, run):
    def withdraw():
        db = Forgotten.connect(race.postgres_url)
        if db.execute("SELECT balance FROM accounts FOR UPDATE").fetchone()[0] < 60:
            raise ValueError("too little")
        db.execute("UPDATE accounts SET balance = balance - 60")
        db.commit()

    def handle():
        try:
            withdraw()
        except ValueError as error:
            raise PermissionError from error

    race(withdraw, handle, timeout=LONG)
    assert run("SELECT balance FROM accounts") == 100


def test_garbage_of_the_last_run_does_not_prevent_the_restoring(race, run):
    def check(*_):
        db = Forgotten.connect(race.postgres_url)
        db.cycle = db  # as in a session of SQLAlchemy
        db.execute("SELECT FROM accounts FOR UPDATE")

    race(run, run, check=check, order="A", timeout=LONG)
    assert run("SELECT balance FROM accounts") == 100


def test_transaction_that_is_just_ending_is_no_mistake(race, run):
    """The server rolls back some time after `close` has returned."""
    db = psycopg.connect(race.postgres_url)
    db.execute("INSERT INTO accounts VALUES (1)")
    threading.Timer(0.7, db.close).start()
    race(run, run, order="A", timeout=LONG)


def test_setup_that_waits_for_the_transaction_of_check_does_not_hang(race, run, monkeypatch):
    monkeypatch.setattr(statements, "_SETUP_TIMEOUT", 3.0)
    with (
        psycopg.connect(race.postgres_url) as db,
        pytest.raises(psycopg.OperationalError, match="open transaction"),
    ):
        race(
            run,
            run,
            setup=lambda: run("TRUNCATE accounts; INSERT INTO accounts VALUES (5)"),
            check=lambda *_: db.execute("SELECT balance FROM accounts").fetchone(),
            timeout=LONG,
        )
    assert run("SELECT balance FROM accounts") == 100


def test_retries_of_a_crashed_coroutine_change_nothing_and_are_not_awaited(race, run):
    async def pay():
        while True:
            with contextlib.suppress(psycopg.Error):
                async with await psycopg.AsyncConnection.connect(race.postgres_url, autocommit=True) as db:
                    await db.execute("SELECT charge()")
                    await db.execute("SELECT charge()")
                    return
            await asyncio.sleep(30)

    start = time.monotonic()
    race(pay, pay, order="AAA!", check=lambda *_: run("SELECT balance FROM accounts") == 97, timeout=LONG)
    assert time.monotonic() - start < 30


@pytest.mark.parametrize("pause", [None, 0.01, 30])
@pytest.mark.parametrize("worker", ["to_thread", "pool"])
def test_retries_in_a_worker_thread_end_with_their_caller(race, run, worker, pause):
    running = []

    def charge_twice():
        running.append(None)
        try:
            while True:
                with contextlib.suppress(psycopg.Error):
                    run("SELECT charge()")
                    run("SELECT charge()")
                    return
                if pause:
                    time.sleep(pause)
        finally:
            del running[0]

    def check(*_):
        assert not running
        assert run("SELECT balance FROM accounts") == 97

    def pay():
        return pool.submit(charge_twice).result() if worker == "pool" else asyncio.to_thread(charge_twice)

    start = time.monotonic()
    with ThreadPoolExecutor(2) as pool:
        race(pay, pay, order="AAA!", check=check, timeout=LONG)
    assert time.monotonic() - start < 30


def test_scripts_statements_and_commands_without_keys_count_as_shared(race, run):
    def count_runs(send):
        def work(name):
            for number in range(3):
                send(f"{name}{number}")

        return race(lambda: work("a"), lambda: work("b"), timeout=LONG)

    with redis.Redis.from_url(race.url) as r:
        shared = count_runs(lambda key: r.mget(key, "shared"))
        assert count_runs(r.get) < shared
        assert count_runs(lambda key: r.eval("return 1", 1, key)) == shared
        assert count_runs(r.keys) == shared
        assert count_runs(lambda key: run(f"SELECT '{key}'")) == shared


@pytest.mark.parametrize("cause", ["thread", "bare except"])
def test_search_ends_if_a_crashed_caller_cannot_be_stopped(race, run, cause):
    """Its retries would change the data of `check` and of later runs."""
    has_ended, threads, checked = [], [], []

    def charge_twice():
        threads.append(threading.current_thread())
        while not has_ended:
            try:
                return run() + run()
            except:  # noqa: E722
                pass
        return None

    def pay():
        worker = threading.Thread(target=charge_twice, daemon=True)
        worker.start()
        worker.join()

    caller = pay if cause == "thread" else charge_twice
    try:
        with pytest.raises(AssertionError, match="A is still running after its crash"):
            race(caller, run, order="AAA!", check=lambda *_: checked.append(1), timeout=5)
    finally:
        has_ended.append(True)
        for each in threads:
            each.join(LONG)
    assert not checked


@pytest.mark.parametrize("size", [30, 400])
def test_long_update_shows_the_changed_value_and_the_condition(race, run, size):
    row = {f"column{number}": "100" for number in range(size)} | {"column0": "O'Brien" + " text" * 1000}
    changed = f"column{size // 2}"
    run(f"CREATE TABLE wide AS SELECT 1 AS id, {', '.join(f'100::text AS {name}' for name in row)}")

    def withdraw(amount):
        values = row | {changed: str(int(run(f"SELECT {changed} FROM wide")) - amount)}
        with psycopg.connect(race.postgres_url) as db:
            db.execute(
                f"UPDATE wide SET {', '.join(f'{name} = %({name})s' for name in row)} WHERE id = 1", values
            )

    with pytest.raises(AssertionError, match=rf"A  UPDATE wide .* {changed} = 70, .* WHERE id = 1\n"):
        race(lambda: withdraw(30), lambda: withdraw(50), timeout=LONG)


@pytest.mark.parametrize(
    "row", ["5 WHERE NOT EXISTS (SELECT FROM accounts WHERE balance = 5)", "max(balance) + 1 FROM accounts"]
)
def test_insert_that_reads_fails_only_in_a_transaction(race, run, row):
    insert = f"INSERT INTO accounts SELECT {row}"

    def in_transaction():
        with psycopg.connect(race.postgres_url) as db:
            db.execute(insert)

    race(lambda: run(insert), lambda: run(insert), timeout=LONG)
    with pytest.raises(AssertionError, match="no serial order"):
        race(in_transaction, in_transaction, timeout=LONG)


def test_lost_update_of_a_time_needs_a_check(race, run):
    def extend(days):
        until = run("SELECT until FROM plans") or datetime.now(UTC)
        run(f"UPDATE plans SET until = '{until + timedelta(days)}'")

    def check(*_):
        return run("SELECT until > now() + interval '39 days' FROM plans")

    run("CREATE TABLE plans AS SELECT NULL::timestamptz AS until")
    race(lambda: extend(10), lambda: extend(30), faults=(), timeout=LONG)
    with pytest.raises(AssertionError, match=r"(?s)check returned False.*A  SELECT.*B  SELECT.*A  UPDATE"):
        race(lambda: extend(10), lambda: extend(30), check=check, faults=(), timeout=LONG)


def test_depth_of_one_needs_fewer_runs_and_finds_a_lost_update(race, run):
    def view():
        with psycopg.connect(race.postgres_url, autocommit=True) as db:
            for _ in range(5):
                db.execute("SELECT balance FROM accounts")

    def withdraw():
        view()
        run(f"UPDATE accounts SET balance = {run('SELECT balance FROM accounts') - 1}")

    assert race(view, view, depth=1, faults=(), timeout=LONG) < race(view, view, timeout=LONG) / 2
    with pytest.raises(AssertionError, match="no serial order"):
        race(withdraw, withdraw, depth=1, faults=(), timeout=LONG)
