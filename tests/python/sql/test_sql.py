"""The SQL strategies behave like those of Redis: statuses, history, correct balances."""

import contextlib
import functools
import threading
import time
from collections import Counter
from datetime import timedelta

import psycopg
import pytest
import sqlalchemy as sa
from shared.clients.adapters import call
from shared.clients.sql_adapters import (
    POSTGRES_STRATEGIES,
    SQL_ADAPTERS,
    SQLITE_STRATEGIES,
    on_postgres,
    on_sqlite,
)
from shared.models.account_model import MAX_AMOUNT, MAX_BALANCE
from shared.timing.waiting import in_background, wait_until

import redislock
from redislock import sql
from redislock.testing import TemporaryPostgres


def test_results_have_the_same_fields_as_on_redis(client, user):
    ann, bob, nobody = user, time.time_ns(), user + "-nobody"  # results name an int as an int
    calls = [
        call("init", ann, 10),
        call("init", bob, MAX_BALANCE - 5),
        call("withdraw", ann, 3, idempotency_key=0),
        call("withdraw", ann, 3, idempotency_key="0"),
        call("withdraw", ann, 8, idempotency_key=1),
        call("withdraw", nobody, 1),
        call("withdraw_naive", bob, 1),
        call("deposit", bob, 1, idempotency_key=2),
        call("deposit", bob, 6),
        call("transfer", ann, bob, 2, idempotency_key=3),
        call("transfer", ann, bob, 4, idempotency_key=4),
        call("transfer", bob, nobody, 1),
        *(call("outcome", each, key) for each in (ann, bob) for key in range(5)),
        *[call("delete", bob)] * 2,
    ]
    with redislock.Client("memory://") as on_redis:
        for method, args, kwargs in calls:
            expected = getattr(on_redis, method)(*args, **kwargs)
            assert getattr(client, method)(*args, **kwargs) == expected, (method, args)


def test_statuses_and_balances_match_redis(client, strategies, user):
    for strategy in [*strategies, "naive"]:
        result = client.init(user, 10)
        assert (result.status, result.balance) == ("ok", 10)
        result = client.withdraw_by(strategy, user, 3)
        assert isinstance(result, redislock.Result)
        assert (result.status, result.balance, result.attempts, result.replayed) == ("ok", 7, 1, False)
        assert result.elapsed > 0
        result = client.withdraw(user, 8, strategy=strategy)
        assert (result.status, result.balance) == ("insufficient", 7)
        assert client.withdraw(user + "-nobody", 1, strategy=strategy).status == "missing"
        result = client.withdraw(user, 7, strategy=strategy)
        assert (result.status, result.balance) == ("ok", 0)


def test_deposits(client, user):
    assert client.deposit(user, 1).status == "missing"
    assert client.deposit_naive(user, 1).status == "missing"
    client.init(user, MAX_BALANCE - 5)
    assert client.deposit(user, 5).balance == MAX_BALANCE
    for deposit in [client.deposit, client.deposit_naive]:
        assert (deposit(user, 1).status, client.balance(user)) == ("overflow", MAX_BALANCE)
    client.init(user, 1)
    assert (client.deposit(user, 2).balance, client.deposit_naive(user, 3).balance) == (3, 6)


def test_init_balance_history_and_delete(client, user):
    assert client.balance(user) is None
    for balance, created in [(5, True), (9, False)]:
        result = client.create(user, balance)
        assert (result.status, result.balance, result.created) == ("ok", 5, created)
    client.withdraw(user, 1, strategy="atomic", idempotency_key="k")
    client.withdraw(user, 2, strategy="version")
    client.deposit(user, 7)
    now = time.time()
    entries = client.history(user)
    assert [(e.amount, e.balance, e.action, e.idempotency_key) for e in entries] == [
        (7, 9, "deposit", None),
        (-2, 2, "version", None),
        (-1, 4, "atomic", "k"),
    ]
    assert all(abs(each.time.timestamp() - now) < 60 for each in entries)
    assert client.history(user, 1) == entries[:1]
    assert not client.init(user, 3).created
    assert (client.balance(user), client.history(user)) == (3, [])
    assert (client.delete(user).status, client.delete(user).status) == ("ok", "missing")
    assert (client.balance(user), client.history(user)) == (None, [])
    assert client.init(user, 3).created


def test_integer_users_equal_their_digits(client, user):
    number = abs(hash(user)) % 10**12
    client.init(number, 5)
    assert client.balance(str(number)) == 5


def test_reset_sets_all_accounts_or_none(client, user):
    client.init(user, 5)
    client.withdraw(user, 1, strategy="atomic")
    client.reset({user: 1000, user + "-2": 7})
    assert (client.balance(user), client.balance(user + "-2"), client.history(user)) == (1000, 7, [])
    with pytest.raises((ValueError, OverflowError), match="balance"):
        client.reset({user: 1, user + "-2": MAX_BALANCE + 1})
    assert client.balance(user) == 1000
    client.reset({})


def test_reset_clears_histories_in_batches(client, user):
    names = [f"{user}-{number:04}" for number in range(2001)]
    with_history = [names[0], names[999], names[1000], names[-1], user]
    for name in with_history:
        client.init(name, 5)
        client.deposit(name, 1)
    deletions = []

    def count(_connection, _cursor, statement, parameters, _context, is_many):
        if statement.startswith("DELETE"):
            deletions.append(len(parameters) if is_many else 1)

    sa.event.listen(sa.Engine, "before_cursor_execute", count)
    try:
        client.reset(dict.fromkeys(names, 7))
    finally:
        sa.event.remove(sa.Engine, "before_cursor_execute", count)
    assert sum(deletions) == 3
    assert [len(client.history(name)) for name in with_history] == [0, 0, 0, 0, 1]


def test_the_history_is_trimmed_to_its_limit(make_client, user):
    client = make_client(history_limit=5)
    client.init(user, 1000)
    for _ in range(140):
        client.withdraw(user, 1, strategy="atomic")
    assert [each.balance for each in client.history(user)] == [860, 861, 862, 863, 864]
    assert len(make_client().history(user)) < 70  # older entries are deleted every 64 changes
    without_history = make_client(history_limit=0)
    without_history.init(user, 10)
    for strategy in SQLITE_STRATEGIES:
        without_history.withdraw(user, 1, strategy=strategy)
        without_history.withdraw(user, 1, strategy=strategy, idempotency_key=strategy)
    assert (without_history.balance(user), make_client().history(user)) == (6, [])


def test_the_history_has_100_entries_by_default(client, user):
    client.init(user, 0)
    for _ in range(101):
        client.deposit(user, 1)
    assert [each.balance for each in client.history(user)] == list(range(101, 1, -1))


def test_no_update_is_lost_under_contention(client, strategies, user):
    for strategy in strategies:
        client.init(user, 60)
        sequences = [[call("withdraw", user, 1, strategy=strategy, max_retries=1000)] * 8 for _ in range(8)]
        sequences += [[call("deposit", user, 1)] * 8] * 2
        results = client.run_concurrently(sequences)
        assert all(isinstance(each, redislock.Result) for each in results), results
        statuses = Counter(str(each.status) for each in results)
        assert statuses["ok"] + statuses["insufficient"] == len(results), (strategy, statuses)
        history = client.history(user)
        changed = sum(each.amount for each in history)
        assert client.balance(user) == 60 + changed == history[0].balance
        assert len(history) == statuses["ok"]


def test_waiting_callers_take_turns(make_client, user):
    """Otherwise, a caller that has just finished would often be served again before the others."""
    client = make_client(max_connections=1, lock_wait=0, timeout=30)
    client.init(user, 0)
    if isinstance(client.client, sql.Client):  # the first call waits until the other threads are in the queue
        queue = client.client._runner._queue

        def wait_for_the_others(*_):
            wait_until(lambda: len(queue._calls) == 4)

        sa.event.listen(client.client.engine, "checkout", wait_for_the_others, once=True)
    results = client.run_concurrently([[call("deposit", user, 1)] * 10] * 4)
    assert [each.status for each in results] == ["ok"] * 40
    callers = [{each.balance for each in results[first : first + 10]} for first in range(0, 40, 10)]
    # A caller is alone while the machine pauses the others between two calls.
    assert sum(max(balances) - min(balances) == 9 for balances in callers) <= 2


@on_postgres
def test_naive_loses_updates(client, user):
    for _ in range(20):
        client.init(user, 1000)
        results = client.run_concurrently([[call("withdraw_naive", user, 1)] * 25] * 8)
        if client.balance(user) > 1000 - sum(map(bool, results)):
            return
    pytest.fail("no lost update in 20 rounds")


@on_sqlite
@pytest.mark.parametrize("strategy", ["for_update", "serializable"])
def test_sqlite_has_no_row_locks(client, user, strategy):
    with pytest.raises(redislock.ConfigurationError, match=f"strategy '{strategy}'"):
        client.withdraw(user, 1, strategy=strategy)


@on_postgres
def test_locked_row_gives_lock_busy(make_client, postgres, user):
    client = make_client(lock_wait=0.05)
    client.init(user, 10)
    with psycopg.connect(postgres.url) as other:
        other.execute("SELECT 1 FROM redislock_accounts WHERE user_id = %s FOR UPDATE", [user])
        for strategy in [*POSTGRES_STRATEGIES, "naive"]:
            assert client.withdraw(user, 1, strategy=strategy).status == "lock_busy"
        assert client.deposit(user, 1).status == "lock_busy"
        with pytest.raises(redislock.TimeoutError, match="lock_busy"):
            client.reset({user: 0})
        assert client.balance(user) == 10  # readers do not wait
        other.rollback()
    assert client.withdraw(user, 1, strategy="for_update").balance == 9


@on_postgres
@pytest.mark.timing
def test_wait_for_a_locked_row_ends_before_the_timeout(client, postgres, user):
    client.init(user, 10)
    with psycopg.connect(postgres.url) as other:
        other.execute("SELECT 1 FROM redislock_accounts WHERE user_id = %s FOR UPDATE", [user])
        with pytest.raises(redislock.TimeoutError, match=r"deadline.*nothing was applied"):
            client.withdraw(user, 1, strategy="atomic", wait=5, timeout=0.8)
    assert client.balance(user) == 10


def test_arguments_are_checked_before_anything_is_opened(api_and_database):
    client = SQL_ADAPTERS[api_and_database[0]](
        "postgresql://nobody@127.0.0.1:1/none"
        if api_and_database[1] == "postgresql"
        else "sqlite:////nowhere/x.db"
    )
    try:
        for value in [0, -1, 1.5, "1", True, None]:
            with pytest.raises((ValueError, TypeError), match="amount"):
                client.withdraw_atomic("u", value)
        with pytest.raises(OverflowError):
            client.deposit("u", MAX_AMOUNT + 1)
        for value in [b"u", None, 1.5]:
            with pytest.raises(TypeError, match="user"):
                client.balance(value)
        for value in ["u\0", "\ud800"]:
            with pytest.raises(ValueError, match="user"):
                client.balance(value)
        for value in ["", "x" * 1025, "a\0b"]:
            with pytest.raises(ValueError, match="idempotency_key"):
                client.withdraw_atomic("u", 1, idempotency_key=value)
        with pytest.raises(ValueError, match="for_update, version, atomic, serializable, naive"):
            client.withdraw("u", 1, strategy="lua")
        for name in ("timeout", "wait", "lease", "idempotency_ttl", "max_retries"):
            with pytest.raises(ValueError, match=name):
                client.withdraw("u", 1, idempotency_key="k", **{name: -1})
        transfer = functools.partial(client.transfer, "v")
        for change in (client.withdraw, client.withdraw_atomic, client.deposit, transfer):
            with pytest.raises(ValueError, match="idempotency_key"):
                change("u", 1, idempotency_key=None, idempotency_ttl=60)
        with pytest.raises(ValueError, match="idempotency_key"):
            client.withdraw("u", 1, strategy="naive", idempotency_key="k")
        with pytest.raises(redislock.ConnectionError):
            client.withdraw_atomic("u", 1)
    finally:
        client.close()


def test_durations_are_seconds_or_timedeltas(make_client, user):
    options = dict.fromkeys(
        ["connect_timeout", "idempotency_ttl", "lock_wait", "lock_lease"], timedelta(seconds=9)
    )
    client = make_client(timeout=timedelta(seconds=9), **options)
    client.init(user, 3, timeout=timedelta(seconds=9))
    for nine in (9, 9.0, timedelta(seconds=9)):
        client.withdraw(user, 1, strategy="version", wait=nine, lease=nine, timeout=nine)
    assert client.balance(user) == 0
    for value in ("9", True, timedelta(seconds=-9)):
        with pytest.raises((TypeError, ValueError), match="timeout"):
            client.balance(user, timeout=value)
        with pytest.raises((TypeError, ValueError), match="timeout"):
            make_client(timeout=value)


@pytest.fixture
def limited_url(postgres, user):
    """The URL of a PostgreSQL user that can have only one connection."""
    role = f'"{user}"'
    with psycopg.connect(postgres.url, autocommit=True) as admin:
        admin.execute(f"CREATE ROLE {role} LOGIN CONNECTION LIMIT 1")
        admin.execute(f"GRANT ALL ON ALL TABLES IN SCHEMA public TO {role}")
        yield postgres.url.replace("//postgres@", f"//{user}@")
        admin.execute(f"DROP OWNED BY {role}")
        admin.execute(f"DROP ROLE {role}")


@on_postgres
@pytest.mark.parametrize("method", ["migrate", "balance"])
def test_first_calls_wait_for_a_free_connection(api_and_database, limited_url, method):
    client = SQL_ADAPTERS[api_and_database[0]](limited_url, timeout=20)
    planned_call = call("migrate") if method == "migrate" else call("balance", "nobody")
    other = psycopg.connect(limited_url)
    timer = threading.Timer(0.1, other.close)
    timer.start()
    try:
        assert client.run_concurrently([[planned_call]] * 3) == [None] * 3
    finally:
        timer.join()
        client.close()


@pytest.mark.ci
def test_first_call_waits_while_the_server_has_no_free_connection():
    def try_to_connect():
        """The server may still count connections that were closed."""
        with contextlib.suppress(psycopg.OperationalError):
            return psycopg.connect(server.url)

    with TemporaryPostgres(config={"max_connections": 5, "superuser_reserved_connections": 2}) as server:
        with sql.connect(server.url) as client:
            client.migrate()
            client.init("u", 5)
        with psycopg.connect(server.url) as admin:
            admin.execute("CREATE ROLE ann LOGIN")
            admin.execute("GRANT ALL ON ALL TABLES IN SCHEMA public TO ann")
        for role, used in [("ann", 3), ("postgres", 5)]:  # two connections are reserved for superusers
            others = [wait_until(try_to_connect) for _ in range(used)]
            with sql.connect(server.url.replace("//postgres@", f"//{role}@"), timeout=20) as client:
                result = in_background(functools.partial(client.balance, "u"))
                time.sleep(0.3)
                assert not result.done()
                for each in others:
                    each.close()
                assert result.result(20) == 5


def test_health(client, api_and_database):
    report = client.health()
    assert report
    assert report.server == api_and_database[1]
    assert report.version
    assert report.latency > 0
    assert any("fsync" in each for each in report.warnings) == (api_and_database[1] == "postgresql")


def test_closed_client_raises(api_and_database, url):
    client = SQL_ADAPTERS[api_and_database[0]](url)
    client.run(call("aclose" if api_and_database[0] in ("asyncio", "uvloop") else "close"))
    with pytest.raises(redislock.ClosedError):
        client.balance("u")
    client.close()


@pytest.mark.parametrize(
    "invalid_url",
    [
        "mysql://u:sesame@h/d",
        "postgresql://u:sesame@h:port/d",
        "postgresql://u:se/same@h/d",
        "postgresql://u:12/sesame@h/d",  # libpq would take 12 for the port
        "postgresql://u:12\0sesame@h/d",
        "postgresql://u:sesame\udcff@h/d",
        "postgresql://u:sesame@a..b/d",
        "sqlite://sesame/x.db",
        "sqlite:///",
        "sqlite:///:memory:",
        "sesame",
    ],
)
def test_errors_do_not_repeat_an_invalid_url(invalid_url):
    with pytest.raises(redislock.ConfigurationError) as caught:
        sql.connect(invalid_url)
    assert "sesame" not in str(caught.value)
    assert "same" not in str(caught.value)


def test_passwords_are_never_shown():
    client = sql.connect("postgres://ann:sesame@127.0.0.1:1/shop")
    assert repr(client) == "<redislock.sql.Client postgresql://ann@127.0.0.1:1/shop>"
    with pytest.raises(redislock.ConnectionError, match=r"127\.0\.0\.1:1/shop: Connection refused") as caught:
        client.balance("u")
    assert "sesame" not in str(caught.value)
    health = client.health()
    assert not health
    assert "refused" in health.error
    client.close()
