"""docs/how-to/locks.md, "until the commit": the order for SQLAlchemy loses no change, and needs its steps."""

import contextlib
from pathlib import Path

import pytest
from shared.examples.doc_snippets import snippets

sa = pytest.importorskip("sqlalchemy")
orm = pytest.importorskip("sqlalchemy.orm")

pytestmark = [pytest.mark.ci, pytest.mark.parametrize("database", ["postgresql"], indirect=True)]

PAGE = (Path(__file__).parents[3] / "docs" / "how-to" / "locks.md").read_text(encoding="utf-8")
(SNIPPET,) = [each for each in snippets(PAGE) if "def change_user" in each]


class User(orm.declarative_base()):
    __tablename__ = "users"
    id = sa.Column(sa.Integer, primary_key=True)
    payments = sa.Column(sa.Integer, default=0)


def load_users(session):
    return session.scalars(sa.select(User).order_by(User.id)).all()


def add_payments(session):
    for user in load_users(session):
        user.payments += 1


@pytest.fixture
def engine(database):
    """A database with two users."""
    engine = sa.create_engine(database.replace("postgresql:", "postgresql+psycopg:"))
    User.metadata.create_all(engine)
    with orm.Session(engine) as session, session.begin():
        session.add_all([User(id=1), User(id=2)])
    yield engine
    engine.dispose()


@pytest.fixture
def pay_twice(engine, redislock_client):
    """Add a payment to both users with a snippet, and another one just before it acquires its lock.

    Returns the numbers of payments in the database.
    """

    class LateClient:
        def lock(self, name, **options):
            with redislock_client.lock(name), orm.Session(engine) as other, other.begin():
                add_payments(other)
            return redislock_client.lock(name, **options)

    def run(snippet, isolation_level="READ COMMITTED", expire_on_commit=False):
        names = {"client": LateClient(), "add_payments": add_payments}
        exec(snippet.replace("...", "add_payments(session)"), names)
        isolated = engine.execution_options(isolation_level=isolation_level)
        with orm.Session(isolated, expire_on_commit=expire_on_commit) as session:
            loaded = load_users(session)  # as by a login
            names["change_user"](session, loaded[0])
        with orm.Session(engine) as session:
            return [user.payments for user in load_users(session)]

    return run


@pytest.mark.parametrize("expire_on_commit", [False, True])
@pytest.mark.parametrize("isolation_level", ["READ COMMITTED", "REPEATABLE READ"])
def test_no_change_is_lost(pay_twice, isolation_level, expire_on_commit):
    assert pay_twice(SNIPPET, isolation_level, expire_on_commit) == [2, 2]


def test_change_of_the_second_row_is_lost_without_expire_all(pay_twice):
    assert pay_twice(SNIPPET.replace("session.expire_all()", "")) == [2, 1]


def test_repeatable_read_fails_without_the_first_commit(pay_twice):
    with pytest.raises(sa.exc.OperationalError, match="could not serialize"):
        pay_twice(SNIPPET.replace("session.commit()", "", 1), "REPEATABLE READ")


@pytest.mark.parametrize(
    ("early_end", "outcome"),
    [("1 / 0", pytest.raises(ZeroDivisionError)), ("return", contextlib.nullcontext())],
    ids=["exception", "return"],
)
def test_later_commit_does_not_write_an_unfinished_change(early_end, outcome, engine, redislock_client):
    names = {"client": redislock_client}
    exec(SNIPPET.replace("...", f"user.payments += 100; {early_end}"), names)
    with orm.Session(engine) as session:
        with outcome:
            names["change_user"](session, load_users(session)[0])
        session.commit()  # as a framework does at the end of the request, without the lock
        assert [user.payments for user in load_users(session)] == [0, 0]
