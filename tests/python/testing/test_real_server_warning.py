"""Clients that are created at import time keep the real server: the warning, and the guide's recipe."""

import re
import sys
from pathlib import Path

import pytest
import redis
from shared.processes import programs

DOCS = Path(__file__).parents[3] / "docs"
SECTION = "Clients created at import time"
SHOW_WARNINGS = ("-W", "always::RuntimeWarning")


def block_of(page, first_line):
    """Return the code block of a page that begins with this text."""
    return re.search(rf"(?ms)^```\w+\n({re.escape(first_line)}.*?)^```$", (DOCS / page).read_text("utf-8"))[1]


SHOP = """
from redislock import Client

tickets = Client().stock("ticket")

@Client().once("invoice:{order_id}", ttl=600)
def make_invoice(order_id):
    return order_id
"""
TESTS_OF_THE_SHOP = """
import pytest
import payments, shop

@pytest.mark.parametrize("turn", range(2))
def test_payment(redislock_client, turn):
    payments.open_account("ann")
    payments.client.init("ann", 7)

def test_stock(redislock_client):
    shop.tickets.set(1)

def test_once(redislock_client):
    assert shop.make_invoice(1) == 1

def test_only_the_fixture(redislock_client):
    assert redislock_client.create("ann", 1).created
"""


@pytest.fixture
def shop(tmp_path):
    (tmp_path / "payments.py").write_text(block_of("production.md", "# payments.py"), encoding="utf-8")
    (tmp_path / "shop.py").write_text(SHOP, encoding="utf-8")


def test_each_test_that_uses_the_real_server_gets_one_warning(run_suite, shop, start_server):
    real = start_server(port=0, config={"requirepass": "s3same"})
    url = real.url.replace("://", "://:s3same@")
    result = run_suite(TESTS_OF_THE_SHOP, *SHOW_WARNINGS, REDISLOCK_URL=url)
    result.assert_outcomes(passed=5, warnings=4)
    summary = result.stdout.str().partition("warnings summary")[2].partition("-- Docs")[0]
    assert set(re.findall(r"::(test_\w+)", summary)) == {"test_payment", "test_stock", "test_once"}
    assert f"127.0.0.1:{real.port}" in summary
    assert SECTION in summary
    assert "s3same" not in result.stdout.str()


@pytest.fixture
def run_with_recipe(tmp_path, own_server):
    """Run tests with the guide's recipe, and return pytest's output. `own_server` is the real server."""
    if pytest.version_tuple < (8, 4):
        pytest.skip("the recipe needs pytest 8.4")

    def run(tests, code=0):
        files = {
            "pytest.ini": block_of("how-to/testing.md", "# add to your configuration"),
            "temporary_redis.py": block_of("how-to/testing.md", "# temporary_redis.py"),
            "test_shop.py": tests,
        }
        for name, text in files.items():
            (tmp_path / name).write_text(text, encoding="utf-8")
        # As the command `pytest`: with the installed plugins, and without the current folder in sys.path.
        command = [sys.executable, "-P", "-m", "pytest", "-p", "no:randomly", "-W", "error::RuntimeWarning"]
        variables = {"REDISLOCK_URL": own_server.url, "PYTEST_ADDOPTS": ""}
        return programs.run(command, code, cwd=tmp_path, **variables).stdout

    return run


def test_recipe_protects_the_real_server(run_with_recipe, shop, own_raw):
    tests = f"""{TESTS_OF_THE_SHOP}
@pytest.mark.parametrize("turn", range(2))
def test_without_fixtures_begins_without_data(turn):
    assert payments.client.create("ann", 1).created

def test_fixture_has_the_same_server(redislock_client):
    redislock_client.init("ann", 5)
    assert payments.charge("ann", 2, "order").balance == 3
"""
    own_raw.set("redislock:{ann}:balance", 5000)
    assert "8 passed" in run_with_recipe(tests)
    assert own_raw.keys() == [b"redislock:{ann}:balance"]
    assert own_raw.get("redislock:{ann}:balance") == b"5000"


def test_recipe_stops_tests_after_one_has_replaced_a_variable(run_with_recipe, own_server, own_raw):
    tests = f"""
import os
import pytest
import redislock

def test_replaces_the_url():
    os.environ["REDISLOCK_URL"] = {own_server.url!r}  # as load_dotenv(override=True) does

def test_later():
    redislock.Client().init("ann", 7)

@pytest.fixture(scope="session")
def account():
    redislock.Client().init("bob", 7)

def test_later_with_a_session_fixture(account):
    pass
"""
    output = run_with_recipe(tests, pytest.ExitCode.TESTS_FAILED)
    assert own_raw.keys() == []
    outcomes = pytest.RunResult.parse_summary_nouns(output.splitlines())
    assert (outcomes["passed"], outcomes["errors"]) == (1, 2)
    assert "['REDISLOCK_URL']" in output


READS = """
import contextlib
import redislock

client = redislock.Client({arguments})

def test_read({fixture}):
    with contextlib.suppress(redislock.Error):
        client.history("ann", timeout=0.001)
"""


@pytest.mark.parametrize("fixture", ["redislock_server", pytest.param("race", marks=pytest.mark.ci)])
def test_default_server_counts_as_real(run_suite, fixture):
    """The call is counted whether a server listens there or not."""
    result = run_suite(READS.format(arguments="", fixture=fixture), *SHOW_WARNINGS)
    result.assert_outcomes(passed=1, warnings=1)
    assert "localhost:6379" in result.stdout.str()


@pytest.mark.ci
@pytest.mark.parametrize(
    ("arguments", "variables"),
    [
        ("", {"REDISLOCK_URL": "memory://shop"}),
        ("'redis://127.0.0.1:1'", {"REDISLOCK_URL": "redis://127.0.0.1:2"}),
        ("'redis://localhost'", {"REDIS_URL": "redis://localhost"}),
        ("'redis://localhost'", {"REDISLOCK_URL": "no URL"}),
    ],
    ids=["memory", "client of another server", "only REDIS_URL", "invalid URL"],
)
def test_no_warning(run_suite, arguments, variables):
    suite = READS.format(arguments=arguments, fixture="redislock_server")
    run_suite(suite, **variables).assert_outcomes(passed=1, warnings=0)


@pytest.mark.ci
def test_database_of_the_fixture_is_not_real(run_suite, shop, own_server):
    url = f"{own_server.url}/5"
    result = run_suite(TESTS_OF_THE_SHOP, "--redislock-url", url, REDISLOCK_URL=url)
    result.assert_outcomes(passed=5, warnings=0)
    with redis.Redis.from_url(url) as raw:
        assert raw.dbsize() == 0


@pytest.mark.ci
def test_asyncio_client_in_the_teardown_counts(run_suite, own_server):
    suite = """
        import asyncio
        import pytest
        import redislock.asyncio

        client = redislock.asyncio.Client()

        async def clean_up():
            async with client:
                await client.delete("ann")

        @pytest.fixture
        def account(redislock_server):
            yield
            asyncio.run(clean_up())

        def test_it(account):
            pass
    """
    run_suite(suite, *SHOW_WARNINGS, REDISLOCK_URL=own_server.url).assert_outcomes(passed=1, warnings=1)


@pytest.mark.ci
def test_doctest_without_a_line_number_gets_the_warning(run_suite, own_server):
    suite = """
        import redislock

        client = redislock.Client()
        __test__ = {"read": ">>> client.balance('ann')"}
    """
    arguments = "--doctest-modules", "-o", "usefixtures=redislock_server", *SHOW_WARNINGS
    run_suite(suite, *arguments, REDISLOCK_URL=own_server.url).assert_outcomes(passed=1, warnings=1)


@pytest.mark.ci
def test_mock_of_the_class_is_not_called(run_suite, own_server):
    suite = """
        from unittest import mock
        import redislock

        client = redislock.Client()

        def test_it(request):
            with mock.patch("redislock.Client") as replaced:
                request.getfixturevalue("redislock_server")
            replaced.assert_not_called()
            client.balance("ann")
    """
    run_suite(suite, *SHOW_WARNINGS, REDISLOCK_URL=own_server.url).assert_outcomes(passed=1, warnings=1)


@pytest.mark.ci
def test_other_threads_may_create_clients(run_suite):
    suite = """
        import collections, sys, threading
        import pytest
        import redislock

        URL = redislock.Client().url
        clients = collections.deque((redislock.Client(URL) for _ in range(2000)), maxlen=4000)

        @pytest.fixture(scope="module", autouse=True)
        def creating_thread():
            def create():
                while not ended.is_set():
                    clients.append(redislock.Client(URL))

            sys.setswitchinterval(1e-5)
            ended, thread = threading.Event(), threading.Thread(target=create)
            thread.start()
            yield
            ended.set()
            thread.join()

        @pytest.mark.parametrize("turn", range(10))
        def test_it(redislock_server, turn):
            pass
    """
    run_suite(suite).assert_outcomes(passed=10)
