"""docs/how-to/sql.md: Alembic leaves the tables of redislock alone, or creates them; Django uses `F()`."""

import pytest
from shared.processes import programs
from shared.servers.sql_query import query

from redislock import sql

pytest.importorskip("alembic")
pytest.importorskip("django")

on_both = pytest.mark.parametrize("database", ["postgresql", "sqlite"], indirect=True)
APPLICATION = """
import sqlalchemy as sa
engine, metadata = sa.create_engine({url!r}), sa.MetaData()
sa.Table("orders", metadata, sa.Column("id", sa.Text, primary_key=True))
"""


def run_alembic(project, database, **options):
    """Let Alembic generate a revision with the `env.py` of the project, and apply it."""
    url = database.replace("postgresql:", "postgresql+psycopg:")
    (project / "shop" / "database.py").write_text(APPLICATION.format(url=url))
    program = """
        import pathlib
        from alembic.config import main
        env = pathlib.Path("migrations/env.py")
        text = env.read_text()
        env.unlink()
        main(["init", "migrations"])
        env.write_text(text)
        for command in ["revision --autogenerate", "upgrade head", "check"]:
            main(command.split())
    """
    return programs.run(programs.python(program), cwd=project, **options)


def upgrade(project, database):
    run_alembic(project, database)
    assert query(database, "SELECT * FROM orders") == []


@on_both
def test_the_filter_keeps_the_tables(project, database):
    with sql.connect(database) as client:
        client.migrate()
        client.init("ann", 100)
        upgrade(project, database)
        assert client.withdraw("ann", 1, idempotency_key="k").balance == 99
    [revision] = project.glob("migrations/versions/*.py")
    assert "redislock" not in revision.read_text()


@pytest.mark.parametrize("database", ["postgresql"], indirect=True)
def test_migration_without_the_filter_fails_and_is_rolled_back(project, database):
    env = project / "migrations" / "env.py"
    env.write_text(env.read_text().replace(", include_object=include_object", ""))
    with sql.connect(database) as client:
        client.migrate()
        client.init("ann", 100)
        assert "view redislock_drop_guard depends on" in run_alembic(project, database, code=1).stderr
        assert client.withdraw("ann", 1, idempotency_key="k").balance == 99
    assert query(database, "SELECT * FROM pg_tables WHERE tablename = 'orders'") == []


@on_both
def test_migrate_accepts_the_tables_that_alembic_creates(project, database):
    env = project / "migrations" / "env.py"
    both = "[metadata, sql.tables.metadata]"
    text = env.read_text().replace("metadata, include_object=include_object", both)
    env.write_text(f"from redislock import sql\n{text}")
    upgrade(project, database)
    assert query(database, "SELECT * FROM redislock_accounts") == []
    with sql.connect(database) as client:
        client.migrate()
        client.init("ann", 100)
        assert client.withdraw("ann", 1, idempotency_key="k").balance == 99


def test_django_commits_the_withdrawal_with_the_order(project):
    program = """
        import django
        from django.conf import settings
        from django.core.management import call_command
        from django.db import transaction

        database = {"ENGINE": "django.db.backends.sqlite3", "NAME": "shop.db"}
        settings.configure(INSTALLED_APPS=["shop"], DATABASES={"default": database})
        django.setup()
        call_command("migrate", run_syncdb=True, verbosity=0)
        from shop.models import Account, Order, buy

        account = Account.objects.create(balance=100).pk
        with transaction.atomic():
            assert buy(account, 10)
            transaction.set_rollback(True)
        print(*(bool(buy(account, cents)) for cents in (60, 41, 40)))
        print(Account.objects.get().balance, Order.objects.count())
    """
    assert programs.run_python(program, cwd=project).split() == ["True", "False", "True", "0", "2"]
