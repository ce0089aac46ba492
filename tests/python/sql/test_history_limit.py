"""A client that was given no `history_limit` does not cut the longer history of another client."""

import psycopg
import pytest
from shared.relay.relay_steps import execute
from shared.servers.sql_query import query

from redislock import sql


@pytest.fixture
def make_history(client, url):
    """Give an account so many entries. The next change has the version 2048, and so a limit would cut."""

    def make(account, length):
        client.init(account, 1000)
        entries = ", ".join(f"('{account}', {2047 - age}, 1, 1000, 0, 'deposit')" for age in range(length))
        execute(
            url,
            f"UPDATE redislock_accounts SET version = 2047 WHERE user_id = '{account}'",
            "INSERT INTO redislock_history (user_id, version, amount, balance, time_ms, strategy) "
            f"VALUES {entries}",
        )

    return make


def versions(url, account):
    rows = query(url, f"SELECT version FROM redislock_history WHERE user_id = '{account}' ORDER BY 1")
    return [version for (version,) in rows]


@pytest.mark.parametrize("length", [111, 2000])
def test_longer_history_keeps_its_length(client, make_history, strategies, url, user, length):
    other = user + "-2"
    make_history(user, length)
    make_history(other, 150)
    assert client.transfer(user, other, 1)
    assert client.deposit(user, 1)
    for strategy in strategies:
        assert client.withdraw(user, 1, strategy=strategy)
    end = 2050 + len(strategies)
    assert versions(url, user) == list(range(end - length, end))
    assert len(versions(url, other)) == 150


@pytest.mark.parametrize(
    ("options", "length", "kept"),
    [({}, 1, 2), ({}, 105, 100), ({}, 110, 100), ({"history_limit": 100}, 2000, 100)],
)
def test_short_history_and_explicit_limit_are_cut(
    make_client, make_history, url, user, options, length, kept
):
    make_history(user, length)
    assert make_client(**options).withdraw(user, 1)
    assert versions(url, user) == list(range(2049 - kept, 2049))


def test_own_history_never_looks_like_a_longer_one(client, make_history, url, user):
    make_history(user, 100)
    lengths = []
    for _ in range(13):
        client.deposit(user, 1)
        lengths.append(len(versions(url, user)))
    assert lengths == [*range(100, 111), 100, 101]
    client.init(user, 5)
    assert client.deposit(user, 1)
    assert len(versions(url, user)) == 1


@pytest.mark.parametrize("gap", [5, 150, 1000])
def test_longer_history_with_a_gap_keeps_its_length(client, make_history, url, user, gap):
    """A client with the limit 0 changes the version, and adds no entry."""
    make_history(user, 500)
    execute(url, f"UPDATE redislock_accounts SET version = version + {gap} WHERE user_id = '{user}'")
    for _ in range(3):
        assert client.deposit(user, 1)
    assert versions(url, user) == [*range(1551, 2048), *range(2048 + gap, 2051 + gap)]


@pytest.mark.parametrize("recent", [105, 150])
def test_entries_after_a_gap_are_not_taken_for_the_whole_history(client, make_history, url, user, recent):
    make_history(user, 1000)
    gap = f"user_id = '{user}' AND version BETWEEN 1100 AND {2047 - recent}"
    execute(url, f"DELETE FROM redislock_history WHERE {gap}")
    before = versions(url, user)
    for _ in range(3):
        assert client.deposit(user, 1)
    assert versions(url, user) == [*before[3:], 2048, 2049, 2050]


def test_earlier_search_does_not_count_after_a_rollback(client, make_history, url, user):
    make_history(user, 200)
    with sql.connect(url, timeout=30) as other, other.engine.connect() as connection:
        for _ in range(5):
            assert other.deposit(user, 1, connection=connection)
        connection.rollback()
    assert client.deposit(user, 1)
    assert versions(url, user) == list(range(1849, 2049))


def test_earlier_search_does_not_count_for_a_new_account_of_the_same_name(client, make_history, url, user):
    make_history(user, 100)
    assert client.deposit(user, 1)
    client.delete(user)
    make_history(user, 500)
    with sql.connect(url, timeout=30, history_limit=1000) as other:
        assert other.deposit(user, 5)
    assert client.deposit(user, 1)
    assert versions(url, user) == list(range(1549, 2050))


@pytest.mark.parametrize("database", ["postgresql"], indirect=True)
@pytest.mark.parametrize("length", [1, 100, 163, 5000])  # the limit 100 leaves up to 163 entries
def test_open_snapshot_costs_no_more_than_with_an_explicit_limit(database, length):
    """Count the rows that 128 payments read. The snapshot keeps all deleted entries in the table."""
    rows_read = """
        SELECT pg_stat_get_xact_tuples_returned('redislock_history'::regclass)
          + pg_stat_get_xact_tuples_returned('redislock_history_pkey'::regclass)
    """

    def count(user, **options):
        with sql.connect(database, timeout=30, **options) as client, client.engine.begin() as connection:
            before = connection.exec_driver_sql(rows_read).scalar()
            for _ in range(128):
                assert client.deposit(user, 1, connection=connection)
            return connection.exec_driver_sql(rows_read).scalar() - before

    with sql.connect(database) as client:
        client.migrate()
    execute(
        database,
        "INSERT INTO redislock_accounts VALUES ('ann', 0, 30000), ('bob', 0, 30000)",
        "INSERT INTO redislock_history SELECT user_id, n, 1, 0, 0, 'deposit' "
        "FROM redislock_accounts, generate_series(1, version) AS n",
    )
    with psycopg.connect(database) as report:
        report.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
        report.execute("SELECT 1")
        execute(database, f"DELETE FROM redislock_history WHERE version <= 30000 - {length}")
        assert 0 < count("ann") <= count("bob", history_limit=max(100, length))
