"""A signal handler raises an exception during a blocking call, as for a time limit of Celery."""

import contextlib
import functools
import gc
import random
import signal
import sys

import pytest
import sqlalchemy as sa
from shared.suite.matrix import LONG, choose_seed
from shared.timing.interruptions import InterruptionError, interrupt_each_call
from sqlalchemy.orm import Session

import redislock
from redislock import sql

LIMITS = {"lock_wait": 5, "timeout": 5}
TOTAL = 1_000_000
SIGNALS = 2000 if LONG else 100


@pytest.fixture(params=["postgresql", "sqlite"])
def url(request, tmp_path):
    is_sqlite = request.param == "sqlite"
    return f"sqlite:///{tmp_path}/shop.db" if is_sqlite else request.getfixturevalue("postgres").url


@pytest.fixture(params=["url", "engine"])
def client(request, url):
    with contextlib.ExitStack() as stack:
        database = url
        if request.param == "engine":
            database = sa.create_engine(url.replace("postgresql:", "postgresql+psycopg:"), max_overflow=-1)
            stack.callback(database.dispose)
        # An exception inside SQLAlchemy's pool can lose a connection.
        options = {"max_connections": 1000} if database is url else {}
        client = stack.enter_context(sql.connect(database, **LIMITS, **options))
        sa.event.listen(client.engine, "connect", lambda opened, _: stack.callback(opened.close))
        yield client


@pytest.fixture
def accounts(url, user):
    """Two accounts, and a check that they are not locked and that no transfer was applied in part."""
    with sql.connect(url, **LIMITS) as observer:
        observer.migrate()
        accounts = Accounts(observer, f"{user}-a", f"{user}-b")
        observer.init(accounts.source, TOTAL)
        observer.init(accounts.target, 0)
        yield accounts


class Accounts:
    def __init__(self, observer, source, target):
        self.observer, self.source, self.target = observer, source, target

    def use(self, client, connection=None):
        """Make a change, a refused change and a query."""
        assert client.transfer(self.source, self.target, 1, connection=connection)
        assert not client.transfer(self.target, self.source, TOTAL, connection=connection)
        client.balance(self.source, connection=connection)

    def check(self, client):
        assert self.observer.transfer(self.source, self.target, 1)
        assert client.transfer(self.source, self.target, 1)
        assert client.balance(self.source) + self.observer.balance(self.target) == TOTAL


def commit_if_possible(connection):
    """Do the worst that a caller can do after an interruption."""
    try:
        connection.commit()
    except sa.exc.PendingRollbackError:
        connection.rollback()


def interrupt_each_function(accounts, client, connection=None):
    kept = []  # a traceback keeps generators and cursors alive

    def use(_number):
        try:
            accounts.use(client, connection)
        except InterruptionError as error:
            kept.append(error)
            raise

    accounts.use(client)
    return interrupt_each_call(use, after_c_calls=LONG, sampled=True)


@pytest.mark.ci
def test_interruption_at_each_function_leaves_the_client_usable(client, accounts):
    for _ in interrupt_each_function(accounts, client):
        with client.engine.connect() as connection:
            assert getattr(connection.connection.driver_connection, "autocommit", None) is not True
        accounts.check(client)


@pytest.mark.ci
@pytest.mark.parametrize("kind", ["connection", "session"])
def test_interruption_at_each_function_leaves_no_half_of_a_transfer(client, accounts, kind):
    with client.engine.connect() if kind == "connection" else Session(client.engine) as connection:
        for _ in interrupt_each_function(accounts, client, connection):
            commit_if_possible(connection)
            accounts.use(client, connection)
            connection.commit()
            accounts.check(client)


def test_caller_gets_an_exception_that_sqlalchemy_has_wrapped(client, accounts, profiling):
    """SQLAlchemy wraps an exception in StatementError if it arrives while a statement is prepared."""

    def interrupt(frame, event, _):
        if event == "call" and frame.f_code.co_name == "_init_compiled":
            raise InterruptionError

    sys.setprofile(interrupt)
    with pytest.raises(InterruptionError):
        accounts.use(client)
    accounts.check(client)


class Alarms:
    """Raises InterruptionError from a real signal, at a random moment of a function that is repeated."""

    def __init__(self):
        self.raised = []  # a traceback keeps generators and cursors alive
        self._random = random.Random(choose_seed())

    def handle(self, *_):
        self.raised.append(InterruptionError())
        raise self.raised[-1]

    def interrupt(self, function):
        """Return the exception that the caller gets, or None."""
        before = len(self.raised)
        try:
            signal.setitimer(signal.ITIMER_REAL, self._random.uniform(0.0001, 0.01))
            while len(self.raised) == before:
                function()
        except Exception as error:  # noqa: BLE001 - the test checks which one it is
            return error
        finally:
            signal.setitimer(signal.ITIMER_REAL, 0)
        return None


@pytest.fixture
def alarms():
    alarms = Alarms()
    before = signal.signal(signal.SIGALRM, alarms.handle)
    yield alarms
    signal.signal(signal.SIGALRM, before)
    alarms.raised.clear()
    gc.collect()  # while the warnings about connections that were only half opened are ignored


@pytest.mark.ci
@pytest.mark.timeout(600, method="thread")  # the default method needs SIGALRM
@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning", "ignore::ResourceWarning")
@pytest.mark.parametrize("has_connection", [False, True])
def test_signals_at_random_moments(client, accounts, alarms, has_connection):
    accounts.use(client)
    lost = 0
    for _ in range(SIGNALS):
        with client.engine.connect() if has_connection else contextlib.nullcontext() as connection:
            error = alarms.interrupt(functools.partial(accounts.use, client, connection))
            if has_connection:
                commit_if_possible(connection)
        if error is not alarms.raised[-1]:  # SQLAlchemy logs some exceptions, or fails one of its assertions
            catching_module = alarms.raised[-1].__traceback__.tb_frame.f_globals["__name__"]
            assert not catching_module.startswith("redislock"), error
            assert not isinstance(error, redislock.Error | sa.exc.StatementError)
            lost += 1
        accounts.check(client)
    assert lost < SIGNALS / 5
