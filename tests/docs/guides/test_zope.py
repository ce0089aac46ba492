"""docs/how-to/sql.md: zope.sqlalchemy commits what a call has written in its session."""

import pytest
import sqlalchemy as sa
from sqlalchemy import orm

from redislock import sql

transaction = pytest.importorskip("transaction")
zope_sqlalchemy = pytest.importorskip("zope.sqlalchemy")

pytestmark = pytest.mark.parametrize("database", ["postgresql", "sqlite"], indirect=True)


@pytest.fixture
def client(database):
    with sql.connect(database, timeout=30) as client:
        client.migrate()
        client.reset({"ann": 100, "bob": 0})
        yield client


@pytest.fixture
def manager():
    """As in Pyramid, where each request has its own."""
    return transaction.TransactionManager(explicit=True)


def make_session(client, manager):
    factory = orm.sessionmaker(client.engine)
    zope_sqlalchemy.register(factory, transaction_manager=manager)
    return orm.scoped_session(factory)


def test_each_change_is_committed(client, manager):
    session = make_session(client, manager)
    for call, arguments, balances in [
        (client.withdraw, ["ann", 30], (70, 0)),
        (client.deposit, ["ann", 5], (75, 0)),
        (client.transfer, ["ann", "bob", 15], (60, 15)),
        (client.delete, ["bob"], (60, None)),
        (client.create, ["bob", 1], (60, 1)),
        (client.init, ["bob", 2], (60, 2)),
        (client.reset, [{"ann": 3}], (3, 2)),
    ]:
        with manager:
            call(*arguments, connection=session)
        assert (client.balance("ann"), client.balance("bob")) == balances


def test_stored_refusal_is_committed(client, manager):
    with manager:
        assert not client.withdraw(
            "ann", 101, idempotency_key="k", connection=make_session(client, manager)()
        )
    assert client.outcome("ann", "k").status == "insufficient"


def test_abort_undoes_the_call(client, manager):
    manager.begin()
    assert client.withdraw("ann", 30, connection=make_session(client, manager))
    manager.abort()
    assert client.balance("ann") == 100


def test_reading_does_not_mark_the_session(client, manager):
    session, commits = make_session(client, manager), []
    sa.event.listen(client.engine, "commit", commits.append)
    with manager:
        assert client.balance("ann", connection=session) == 100
        assert client.history("ann", connection=session) == []
        assert client.outcome("ann", "k", connection=session) is None
    assert commits == []


def test_other_session_is_left_to_its_owner(client):
    with orm.Session(client.engine) as session:
        assert client.withdraw("ann", 30, connection=session)
        transaction.abort()
        session.commit()
    assert client.balance("ann") == 70


def test_call_sends_the_same_statements_as_without_zope(client, manager):
    statements = []
    sa.event.listen(client.engine, "before_cursor_execute", lambda *event: statements.append(event[2]))
    with orm.Session(client.engine) as session, session.begin():
        assert client.withdraw("ann", 30, connection=session)
    without_zope, statements[:] = list(statements), []
    with manager:
        assert client.withdraw("ann", 30, connection=make_session(client, manager))
    assert statements == without_zope
    assert client.balance("ann") == 40
