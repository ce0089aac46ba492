"""Fixtures for the SQL clients of every API, on PostgreSQL and SQLite."""

import contextlib
import sqlite3

import psycopg
import pytest
from shared.clients.sql_adapters import (
    APIS_AND_DATABASES,
    POSTGRES_STRATEGIES,
    SQL_ADAPTERS,
    SQLITE_STRATEGIES,
)


@pytest.fixture(params=APIS_AND_DATABASES)
def api_and_database(request):
    return request.param


@pytest.fixture
def url(api_and_database, request, tmp_path):
    if api_and_database[1] == "postgresql":
        return request.getfixturevalue("postgres").url
    return f"sqlite:///{tmp_path}/accounts.db"


@pytest.fixture
def make_client(api_and_database, url):
    """Create clients, in blocking adapters; they are closed after the test."""
    clients = []

    def make_client(**options):
        clients.append(SQL_ADAPTERS[api_and_database[0]](url, **options))
        if api_and_database[1] == "sqlite":
            clients[-1].migrate()
        return clients[-1]

    yield make_client
    for each in clients:
        each.close()


@pytest.fixture
def client(make_client):
    """A client with long limits, for many callers on a busy machine."""
    return make_client(lock_wait=20, timeout=30)


@pytest.fixture
def age_records(url, user):
    """Make the idempotency records of this test older by some seconds."""

    def age(seconds):
        path = url.removeprefix("sqlite:///")
        with contextlib.closing(psycopg.connect(url) if path == url else sqlite3.connect(path)) as database:
            change = f"expires_ms = expires_ms - {seconds * 1000}"
            database.execute(f"UPDATE redislock_requests SET {change} WHERE user_id LIKE '{user}%'")
            database.commit()

    return age


@pytest.fixture
def strategies(api_and_database):
    return POSTGRES_STRATEGIES if api_and_database[1] == "postgresql" else SQLITE_STRATEGIES
