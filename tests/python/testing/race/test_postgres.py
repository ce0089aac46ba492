"""`race` finds the common mistakes with PostgreSQL, and reports no correct program."""

import contextlib
import pickle
import re
import time

import pytest
import redis

psycopg = pytest.importorskip("psycopg")
sa = pytest.importorskip("sqlalchemy")
orm = pytest.importorskip("sqlalchemy.orm")
sql = pytest.importorskip("redislock.sql")

LONG = 60  # the timeout of runs that must end
NOT_SERIAL = "no serial order gives these results and data"
SCHEMA = """
CREATE TABLE accounts (id int PRIMARY KEY, balance int, version int DEFAULT 0);
CREATE TABLE coupons (code text);
CREATE TABLE orders (id serial PRIMARY KEY, buyer text);
CREATE TABLE items (id bigserial PRIMARY KEY, order_id int REFERENCES orders, name text);
INSERT INTO accounts VALUES (1, 100), (2, 100);
"""


class Shop:
    """Programs with psycopg 3. Each transaction has a new connection."""

    def __init__(self, race, r):
        self.url, self.r = race.postgres_url, r
        self.run(SCHEMA)

    @contextlib.contextmanager
    def transaction(self, level="READ COMMITTED"):
        with contextlib.closing(psycopg.connect(self.url)) as db, db:  # a failed COMMIT would leave it open
            db.execute(f"SET TRANSACTION ISOLATION LEVEL {level}")
            yield db

    def run(self, statement, *values):
        with psycopg.connect(self.url, autocommit=True) as db:
            cursor = db.execute(statement, values or None)
            return cursor.fetchall() if cursor.description else cursor.rowcount

    def read_then_write(self, db, amount, lock=""):
        [(balance,)] = db.execute(f"SELECT balance FROM accounts WHERE id = %s {lock}", [1])
        db.execute("UPDATE accounts SET balance = %s WHERE id = 1", [balance - amount])

    # --- Mistakes ---

    def lost_update(self, amount):
        with self.transaction() as db:
            self.read_then_write(db, amount)

    def check_then_insert(self, _):
        with self.transaction() as db:
            if not db.execute("SELECT FROM coupons WHERE code = 'welcome'").rowcount:
                db.execute("INSERT INTO coupons VALUES ('welcome')")

    def write_skew(self, amount, level="REPEATABLE READ"):
        with self.transaction(level) as db:
            if db.execute("SELECT sum(balance) FROM accounts").fetchone()[0] >= 150 + amount:
                db.execute("UPDATE accounts SET balance = balance - %s WHERE id = %s", [amount, amount // 25])

    def retry_after_every_error(self, amount):
        while True:
            with contextlib.suppress(psycopg.OperationalError):
                return self.for_update(amount)

    def lock_released_before_commit(self, amount):
        with self.transaction() as db, self.r.lock("account", timeout=30, sleep=0.001):
            self.read_then_write(db, amount)

    def stock_without_its_order(self, amount):
        self.r.decr("stock")
        self.run("INSERT INTO orders (buyer) VALUES (%s)", amount)

    def stale_cache(self, amount):
        if amount == 30:
            self.run("UPDATE accounts SET balance = 70 WHERE id = 1")
            self.r.delete("cached")
        elif not self.r.exists("cached"):
            self.r.set("cached", self.run("SELECT balance FROM accounts WHERE id = 1")[0][0], ex=600)

    def item_of_the_wrong_order(self, amount):
        self.run("INSERT INTO orders (buyer) VALUES (%s)", amount)
        self.run("INSERT INTO items (order_id, name) SELECT max(id), %s FROM orders", amount)

    def retry_of_a_select_that_writes(self, amount):
        update = "UPDATE accounts SET balance = balance - %s RETURNING 1"
        charge = f"WITH c AS ({update}) SELECT pg_catalog.count(*) FROM c"
        while True:
            with contextlib.suppress(psycopg.OperationalError):
                return self.run(charge, amount)

    def retry_of_executemany(self, amount):
        charge = "UPDATE accounts SET balance = balance - %s WHERE id = 1 RETURNING balance"
        while True:
            with (
                contextlib.suppress(psycopg.OperationalError),
                psycopg.connect(self.url, autocommit=True) as db,
            ):
                return db.cursor().executemany(charge, [(amount,), (1,)], returning=True)

    # --- Correct programs ---

    def for_update(self, amount):
        with self.transaction() as db:
            self.read_then_write(db, amount, "FOR UPDATE")

    def advisory_lock(self, amount):
        with self.transaction() as db:
            db.execute("SELECT pg_advisory_xact_lock(7)")
            self.read_then_write(db, amount)

    def version_column(self, amount):
        update = "UPDATE accounts SET balance = %s, version = version + 1 WHERE id = 1 AND version = %s"
        while True:
            [(balance, version)] = self.run("SELECT balance, version FROM accounts WHERE id = 1")
            if self.run(update, balance - amount, version):
                return

    def serializable(self, amount):
        while True:
            with contextlib.suppress(psycopg.errors.SerializationFailure):
                return self.write_skew(amount, "SERIALIZABLE")

    def deadlock(self, amount):
        source, target = (1, 2) if amount == 30 else (2, 1)
        while True:
            with contextlib.suppress(psycopg.errors.DeadlockDetected), self.transaction() as db:
                db.execute("UPDATE accounts SET balance = balance - %s WHERE id = %s", [amount, source])
                db.execute("UPDATE accounts SET balance = balance + %s WHERE id = %s", [amount, target])
                return

    def order_with_serial_ids(self, amount):
        with self.transaction() as db:
            [(order,)] = db.execute("INSERT INTO orders (buyer) VALUES (%s) RETURNING id", [amount])
            rows = [(order, f"{name} {amount}") for name in ("hat", "cap")]
            db.cursor().executemany("INSERT INTO items (order_id, name) VALUES (%s, %s)", rows)
        return order, f"INV-{order:012}"


@pytest.fixture
def shop(race):
    with redis.Redis.from_url(race.url) as r:
        yield Shop(race, r)


def search(race, program, **options):
    return race(lambda: program(30), lambda: program(50), **{"timeout": LONG} | options)


def report_of(race, program, **options):
    with pytest.raises(AssertionError) as failure:
        search(race, program, **options)
    return str(failure.value)


MISTAKES = {
    "lost_update": "this run: A None, B None; accounts = (id: 1, balance: 70",
    "check_then_insert": "coupons = (code: welcome), coupons = (code: welcome)",
    "write_skew": "SELECT sum(balance) FROM accounts -> 200",
    "retry_after_every_error": "COMMIT (reply lost)",
    "lock_released_before_commit": "B  SELECT balance FROM accounts WHERE id = 1 -> 100",
    "stock_without_its_order": "A crashed at step 2",
    "stale_cache": "cached = 100 (expires)",
    "item_of_the_wrong_order": "SELECT max(id)",
    "retry_of_a_select_that_writes": "FROM c -> 2 (reply lost)",
    "retry_of_executemany": "(reply lost)",
}
CORRECT = [
    "for_update",
    "advisory_lock",
    "version_column",
    "serializable",
    "deadlock",
    "order_with_serial_ids",
]


def first_in_default_run(names):
    return [pytest.param(each, marks=[pytest.mark.ci] * bool(number)) for number, each in enumerate(names)]


@pytest.mark.parametrize("name", first_in_default_run(MISTAKES))
def test_mistake_is_found_and_can_be_repeated(race, shop, name):
    report = report_of(race, getattr(shop, name))
    assert report.startswith(NOT_SERIAL)
    assert MISTAKES[name] in report
    assert ("To switch this fault off" in report) == name.startswith(("retry", "stock"))
    order = re.search(r'order="(.*)"', report)[1]
    assert report_of(race, getattr(shop, name), order=order).startswith(NOT_SERIAL)


@pytest.mark.timing
@pytest.mark.parametrize("name", MISTAKES)
def test_mistake_is_found_with_the_defaults_within_ten_seconds(race, shop, name):
    program, start = getattr(shop, name), time.monotonic()
    with pytest.raises(AssertionError, match=NOT_SERIAL):
        race(lambda: program(30), lambda: program(50))
    assert time.monotonic() - start < 10


@pytest.mark.parametrize("name", first_in_default_run(CORRECT))
def test_correct_program_passes_with_all_faults(race, shop, name):
    assert search(race, getattr(shop, name)) > 12  # more than the serial runs


@pytest.mark.ci
@pytest.mark.parametrize("strategy", [each for each in sql.STRATEGIES if each != "naive"])
def test_safe_strategy_of_redislock_passes_with_all_faults(race, strategy):
    with sql.connect(race.postgres_url) as client:
        client.migrate()
        client.init("ann", 60)
        search(
            race,
            lambda amount: client.withdraw("ann", amount, strategy=strategy, idempotency_key=str(amount)),
        )


@pytest.mark.ci
@pytest.mark.parametrize("is_timed", [False, pytest.param(True, marks=pytest.mark.timing)])
def test_lost_update_through_the_orm_of_sqlalchemy(race, is_timed):
    class Base(orm.DeclarativeBase):
        pass

    class Account(Base):
        __tablename__ = "accounts"
        id = sa.Column(sa.Integer, primary_key=True)
        balance = sa.Column(sa.Integer)

    def fill():
        with orm.Session(engine) as session, session.begin():
            session.add(Account(balance=100))

    def withdraw(amount, **options):
        with orm.Session(engine) as session, session.begin():
            session.get(Account, 1, **options).balance -= amount

    engine = sa.create_engine(race.postgres_url)
    Base.metadata.create_all(engine)
    start, options = time.monotonic(), {} if is_timed else {"timeout": LONG}
    with pytest.raises(AssertionError, match="B  UPDATE accounts SET balance=50"):
        race(lambda: withdraw(30), lambda: withdraw(50), setup=fill, **options)
    assert not is_timed or time.monotonic() - start < 10
    search(race, lambda amount: withdraw(amount, with_for_update=True), setup=fill)
    engine.dispose()


@pytest.mark.ci
def test_ids_may_differ_in_redis_but_must_name_the_same_row(race, shop):
    def buy(amount, *, takes_the_newest=False):
        [(order,)] = shop.run("INSERT INTO orders (buyer) VALUES (%s) RETURNING id", amount)
        [(newest,)] = shop.run("SELECT max(id) FROM orders")
        shop.r.set(f"order:{order}", newest if takes_the_newest else order)

    search(race, buy, faults=())
    assert report_of(race, lambda amount: buy(amount, takes_the_newest=True), faults=()).startswith(
        NOT_SERIAL
    )


@pytest.mark.ci
def test_rows_and_sequences_are_restored_before_each_run_and_at_the_end(race, shop):
    shop.run("INSERT INTO orders (buyer) VALUES ('from a migration'); ALTER SEQUENCE items_id_seq RESTART 50")
    seen = []

    def setup():
        seen.append(shop.run("SELECT * FROM orders") + shop.run("SELECT nextval('orders_id_seq')"))
        shop.run("DELETE FROM orders")

    report_of(race, shop.item_of_the_wrong_order, setup=setup)
    setup()
    assert seen == [[(1, "from a migration"), (2,)]] * len(seen)
    assert shop.run("SELECT count(*), nextval('items_id_seq') FROM items") == [(0, 50)]


@pytest.mark.ci
@pytest.mark.parametrize("pause", [0, 30])
def test_retries_of_a_crashed_caller_change_nothing_and_are_not_awaited(race, shop, pause):
    def transfer(amount):
        shop.run("UPDATE accounts SET balance = balance - %s WHERE id = 1", amount)
        while True:
            with contextlib.suppress(psycopg.Error):
                return shop.run("UPDATE accounts SET balance = balance + %s WHERE id = 2", amount)
            time.sleep(pause)

    def check(*_):
        time.sleep(0.1)
        assert shop.run("SELECT balance FROM accounts ORDER BY id") == [(20,), (150,)]

    start = time.monotonic()
    search(race, transfer, order="AAA!", check=check)
    assert time.monotonic() - start < 30
    assert shop.run("SELECT sum(balance) FROM accounts") == [(200,)]


@pytest.mark.ci
@pytest.mark.parametrize("statement", ["LISTEN news", "/* shop */ COPY coupons FROM STDIN"])
def test_unsupported_statement_is_refused_only_in_callers(race, shop, statement):
    def send(_):
        with shop.transaction() as db:
            if "COPY" in statement:
                with db.cursor().copy(statement) as copy:
                    copy.write_row(["welcome"])
            else:
                db.execute(statement)

    assert re.match("race cannot order (LISTEN|COPY):", report_of(race, send))
    search(race, shop.for_update, setup=lambda: send(0), order="AB")


@pytest.mark.ci
def test_setup_that_does_not_commit_is_explained(race, shop):
    with shop.transaction() as db:
        report = report_of(
            race, shop.for_update, setup=lambda: db.execute("INSERT INTO coupons VALUES ('new')")
        )
    assert "django_db(transaction=True)" in report


@pytest.mark.ci
def test_proxy_needs_its_password_and_does_not_show_it(race_postgres):
    with pytest.raises(psycopg.OperationalError, match="wrong password"):
        psycopg.connect(race_postgres.url, password="guess")
    assert race_postgres.password not in repr(race_postgres)


@pytest.mark.ci
def test_crash_leaves_a_connection_open_that_a_pool_has_given_to_another_caller(race, shop):
    engine = sa.create_engine(shop.url, pool_use_lifo=True)

    def buy(amount):
        with engine.begin() as db:
            db.exec_driver_sql("SELECT pg_catalog.count(*) FROM pg_catalog.pg_class")  # passes without a turn
            db.exec_driver_sql("UPDATE accounts SET balance = balance - %s", (amount,))
        return shop.r.incr("sold")

    search(race, buy, order="AAABA!", check=lambda a, b: (a, b) == (None, 1))
    engine.dispose()


@pytest.mark.ci
@pytest.mark.parametrize("table", ['"Cart"', "shop.cart"])
def test_pickle_that_a_caller_reads_and_overwrites_needs_a_check(race, shop, table):
    shop.run(f"CREATE SCHEMA shop; CREATE TABLE {table} AS SELECT 'empty'::bytea AS items")

    def add(_):
        shop.run(f"SELECT items FROM {table}")
        shop.run(f"UPDATE {table} SET items = %s", pickle.dumps(time.time_ns()))

    assert report_of(race, add).startswith(f"binary data in {table}, which a caller reads and overwrites")


@pytest.mark.ci
def test_caller_that_hangs_with_a_locked_table_is_reported(race, shop):
    def wait(_):
        with shop.transaction() as db:
            db.execute("LOCK TABLE accounts")
            shop.r.blpop(["jobs"], 0)

    assert "A did not end" in report_of(race, wait, timeout=1)


@pytest.mark.ci
def test_setup_may_create_the_tables_again(race, shop):
    create = "CREATE TYPE state AS ENUM ('new'); CREATE TABLE carts (id serial, state state)"
    shop.run(create)
    search(
        race, shop.for_update, setup=lambda: shop.run(f"DROP TABLE carts; DROP TYPE state; {create}"), depth=1
    )
