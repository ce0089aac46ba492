"""docs/how-to/races.md, "PostgreSQL", and `race` with the drivers that the extra `test` does not contain."""

import contextlib
import re
import time

import pytest

asyncpg = pytest.importorskip("asyncpg")
psycopg2 = pytest.importorskip("psycopg2")
pytest.importorskip("pytest_django")

LONG = 60  # the timeout of runs that must end
TABLE = "CREATE TABLE accounts (id int PRIMARY KEY, balance int); INSERT INTO accounts VALUES (1, 100)"
LOST_UPDATE = r"(?s)no serial order.*B  UPDATE accounts SET balance = 50 WHERE id = 1\n"

SETTINGS = """
INSTALLED_APPS.append("shop")
DATABASES["default"] = {"ENGINE": "django.db.backends.postgresql", "NAME": "shop"}
"""
MIGRATION = """
from django.db import migrations

class Migration(migrations.Migration):
    dependencies = [("shop", "0001_initial")]
    operations = [migrations.RunSQL("INSERT INTO shop_account (balance) VALUES (100)")]
"""
MORE_TESTS = """
import time

import pytest
from asgiref.sync import sync_to_async
from django.db import connections, transaction
from django.db.models import F, Func, IntegerField

from shop.models import Account, Wide

pytestmark = pytest.mark.django_db(transaction=True, serialized_rollback=True)

def save(amount):
    account = Account.objects.get()  # the migration has created it
    account.balance -= amount
    account.save()

@pytest.mark.parametrize("withdraw", [save, transaction.atomic(save)])
def test_lost_update(race, withdraw):
    start = time.monotonic()
    with pytest.raises(AssertionError, match=r"this run: .*shop_account = .id: 1, balance: 70"):
        race(lambda: withdraw(30), lambda: withdraw(50))
    assert time.monotonic() - start < 10
    assert Account.objects.get().balance == 100

def test_report_shows_what_save_changes(race):
    def withdraw():
        row = Wide.objects.get()
        row.column20 -= 30
        row.save()

    Wide.objects.create(id=1)
    with pytest.raises(AssertionError, match='A  UPDATE .* "column20" = 70, .* WHERE "shop_wide"."id" = 1'):
        race(withdraw, withdraw)

def test_async_callers_share_one_connection(race):
    async def connection_id():
        pid = Func(function="pg_backend_pid", output_field=IntegerField())
        return await Account.objects.values_list(pid, flat=True).aget()

    async def close():
        await sync_to_async(connections.close_all)()

    race(connection_id, connection_id, order="AB", check=lambda a, b: a == b > 0)
    race.run(close)

def test_single_update(race):
    def withdraw(amount):
        return Account.objects.update(balance=F("balance") - amount)

    race(lambda: withdraw(30), lambda: withdraw(50))
"""
WIDE_MODEL = """
class Wide(models.Model):
    pass

for number in range(40):
    Wide.add_to_class(f"column{number}", models.IntegerField(default=100))
"""


@pytest.fixture
def run(project, start_in_project):
    """Run a shell script in the folder with the files of the page. Return its output."""

    def run(script):
        (project / "output.txt").write_text("")
        start_in_project("sh", "-ec", script, PYTEST_ADDOPTS="-W error:race:RuntimeWarning", CI="").wait(100)
        return (project / "output.txt").read_text()

    return run


REPORT = """\
no serial order gives these results and data

  1  A  SELECT balance FROM accounts WHERE id = 1 -> 100
  2      B  SELECT balance FROM accounts WHERE id = 1 -> 100
  3      B  UPDATE accounts SET balance = 50 WHERE id = 1
  4      B  COMMIT
  5      B  returns None
  6  A  UPDATE accounts SET balance = 70 WHERE id = 1
  7  A  COMMIT
  8  A  returns None

  this run: A None, B None; accounts = (id: 1, balance: 70)
  A then B: A None, B None; accounts = (id: 1, balance: 20)
  B then A: A None, B None; accounts = (id: 1, balance: 20)

Repeat it with order="AABBBBAA"
"""


def test_report_shows_that_both_callers_read_the_same_balance(run):
    output = run("pytest --noconftest -p no:django test_accounts.py")
    assert "no serial order gives these results and data" in output
    for caller in "AB":
        assert f"{caller}  SELECT balance FROM accounts WHERE id = 1 -> 100" in output
    assert "this run: A None, B None; accounts = (id: 1, balance: 70)" in output
    assert REPORT in re.sub(r"(?m)^E( {7}(AssertionError: )?| *$)", "", output)


@pytest.mark.timing
def test_django_with_migrations(page, project, run):
    run("django-admin startproject mysite .")
    with (project / "mysite" / "settings.py").open("a", encoding="utf-8") as settings:
        settings.write(SETTINGS)
    (project / "shop" / "__init__.py").touch()
    with (project / "shop" / "models.py").open("a", encoding="utf-8") as models:
        models.write(WIDE_MODEL)
    assert " 1 passed" in run(page("races.md")["sh"][0])

    (project / "shop" / "migrations" / "0002_rows.py").write_text(MIGRATION)
    (project / "test_more.py").write_text(MORE_TESTS)
    assert " 5 passed" in run("pytest --ds=mysite.settings test_more.py")

    tests = project / "shop" / "test_races.py"
    tests.write_text(tests.read_text().replace(".select_for_update()", ""))
    assert "no serial order" in run("pytest --ds=mysite.settings shop")


@pytest.mark.timing
@pytest.mark.parametrize("lock", ["", "FOR UPDATE"])
def test_asyncpg(race, lock):
    async def connect():
        pool = await asyncpg.create_pool(race.postgres_url, min_size=2)
        await pool.execute(TABLE)
        return pool

    async def withdraw(amount):
        async with pool.acquire() as db, db.transaction():
            balance = await db.fetchval(f"SELECT balance FROM accounts WHERE id = $1 {lock}", 1)
            await db.execute("UPDATE accounts SET balance = $1 WHERE id = 1", balance - amount)

    pool, start = race.run(connect), time.monotonic()
    with contextlib.nullcontext() if lock else pytest.raises(AssertionError, match=LOST_UPDATE):
        race(lambda: withdraw(30), lambda: withdraw(50))
    assert lock or time.monotonic() - start < 10
    race.run(pool.close)


def test_asyncpg_looks_up_types_without_a_turn(race):
    """Only a new connection does this. So the steps of a pool would differ between runs."""

    async def send(statement):
        db = await asyncpg.connect(race.postgres_url)
        await db.fetch(statement)
        await db.close()

    def count_runs(statement):
        return race(lambda: send(statement), lambda: send(statement), timeout=LONG)

    race.run(lambda: send("CREATE TYPE state AS ENUM ('new')"))
    assert count_runs("SELECT '{new}'::state[]") == count_runs("SELECT 'new'")


@pytest.mark.parametrize("lock", ["", "FOR UPDATE"])
def test_psycopg2(race, lock):
    @contextlib.contextmanager
    def transaction():
        with contextlib.closing(psycopg2.connect(race.postgres_url)) as db, db, db.cursor() as cursor:
            yield cursor

    def withdraw(amount):
        with transaction() as cursor:
            cursor.execute(f"SELECT balance FROM accounts WHERE id = 1 {lock}")
            cursor.execute("UPDATE accounts SET balance = %s WHERE id = 1", [cursor.fetchone()[0] - amount])

    with transaction() as cursor:
        cursor.execute(TABLE)
    with contextlib.nullcontext() if lock else pytest.raises(AssertionError, match=LOST_UPDATE):
        race(lambda: withdraw(30), lambda: withdraw(50), timeout=LONG)


async def test_url_of_a_temporary_server_works_with_other_clients_despite_pgport(postgres, monkeypatch):
    asyncpg, sqlalchemy = pytest.importorskip("asyncpg"), pytest.importorskip("sqlalchemy.ext.asyncio")
    monkeypatch.setenv("PGPORT", "1")
    await (await asyncpg.connect(postgres.url)).close()
    for driver in ("asyncpg", "psycopg"):
        engine = sqlalchemy.create_async_engine(postgres.url.replace("://", f"+{driver}://"))
        async with engine.connect() as db:
            assert (await db.exec_driver_sql("SELECT 1")).scalar() == 1
        await engine.dispose()
