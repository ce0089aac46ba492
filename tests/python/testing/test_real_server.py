"""Clients that are created at import time keep the real server: the refusal and the warning.

The "real server" is always one that the test has started, and that the environment of another pytest names.
"""

from textwrap import dedent

import pytest
import redis
from shared.examples.import_time_clients import (
    CHANGE,
    SECTION,
    SHOW_WARNINGS,
    TESTS_OF_THE_SHOP,
    warned_tests,
)
from shared.processes import programs

pytestmark = pytest.mark.gate

# --- the refusal


def test_changes_are_refused_with_advice(run_suite, shop, start_server):
    real = start_server(port=0, config={"requirepass": "s3same"})
    url = real.url.replace("://", "://:s3same@")
    with redis.Redis.from_url(url) as raw:
        result = run_suite(TESTS_OF_THE_SHOP, *SHOW_WARNINGS, REDISLOCK_URL=url)
        assert raw.info("persistence")["rdb_changes_since_last_save"] == 0
    result.assert_outcomes(passed=1, failed=4)
    result.stdout.fnmatch_lines(
        [f"E *ConfigurationError: *127.0.0.1:{real.port}*redislock_isolate*allow_server*{SECTION}*"]
    )
    assert "s3same" not in result.stdout.str()


EACH_CLIENT = """
import asyncio, os, threading
import pytest
import redis, redis.asyncio
import redislock, redislock.asyncio

REAL = os.environ["REDISLOCK_URL"]
imported, default, imported_async = redislock.Client(), redislock.default_client(), redislock.asyncio.Client()

def after_load_dotenv():
    os.environ["REDISLOCK_URL"] = REAL
    return redislock.Client()

CLIENTS = {
    "import time": lambda: imported,
    "default client": lambda: default,
    "from_redis": lambda: redislock.Client.from_redis(redis.Redis.from_url(REAL)),
    "load_dotenv": after_load_dotenv,
    "other options": lambda: redislock.Client(f"{REAL}/0?timeout=30", client_name="shop"),
    "other name": lambda: redislock.Client(REAL.replace("127.0.0.1", "localhost")),
    "asyncio": lambda: imported_async,
    "asyncio from_redis": lambda: redislock.asyncio.Client.from_redis(redis.asyncio.Redis.from_url(REAL)),
}

@pytest.mark.parametrize("kind", CLIENTS)
def test_client(redislock_server, kind):
    async def change(client):
        await client.init("ann", 7)

    client = CLIENTS[kind]()
    with pytest.raises(redislock.ConfigurationError, match="redislock_isolate"):
        asyncio.run(change(client)) if "asyncio" in kind else client.init("ann", 7)
"""


def test_each_kind_of_client_is_refused_and_a_caught_refusal_gets_the_warning(run_beside):
    result = run_beside(EACH_CLIENT)
    result.assert_outcomes(passed=8, warnings=8)


# tests/faults/servers/test_refused_calls.py has the complete list of calls.
EACH_CALL = """
import asyncio
import pytest
import redislock, redislock.asyncio

blocking, for_asyncio = redislock.Client(), redislock.asyncio.Client()
CALLS = {
    "withdraw": lambda client: client.withdraw("ann", 1),
    "reserve": lambda client: client.reserve("ann", 1, "id", hold=600),
    "stock": lambda client: client.stock("ticket").set(1),
    "lock": lambda client: client.lock("report").acquire(),
    "once": lambda client: client.once("invoice", ttl=600).run(pytest.fail),
    "refund": lambda client: client.refund("ann", "paid", idempotency_key="undo"),
    "delete": lambda client: client.delete("ann"),
    "unlock": lambda client: client.unlock("report"),
}

@pytest.mark.parametrize("name", CALLS)
def test_call(redislock_server, name):
    async def call():
        await CALLS[name](for_asyncio)

    with pytest.raises(redislock.ConfigurationError, match="redislock_isolate"):
        CALLS[name](blocking)
    with pytest.raises(redislock.ConfigurationError, match="redislock_isolate"):
        asyncio.run(call())
"""


def test_each_kind_of_call_is_refused_even_with_allow_eviction(run_beside, own_server):
    result = run_beside(EACH_CALL, REDISLOCK_URL=f"{own_server.url}?allow_eviction=yes")
    result.assert_outcomes(passed=8, warnings=8)


@pytest.mark.ci
@pytest.mark.parametrize("fixture", ["race", "check_strategy", "redislock_cluster", "redislock_sentinel"])
def test_each_fixture_protects(run_beside, fixture):
    result = run_beside(CHANGE.format(arguments="", fixture=fixture))
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["E *ConfigurationError: *redislock_isolate*"])


@pytest.mark.ci
@pytest.mark.parametrize("variable", ["REDIS_CONN", "REDIS_URL"])
def test_each_variable_names_the_real_server(run_beside, own_server, variable):
    suite = CHANGE.format(arguments=f"os.environ[{variable!r}]", fixture="redislock_server")
    run_beside(suite, REDISLOCK_URL=None, **{variable: own_server.url}).assert_outcomes(failed=1)


def test_tests_without_our_fixtures_are_not_restricted(run_beside):
    suite = """
        import pytest
        import redislock

        client = redislock.Client()

        def test_real_server(redislock_server):
            with pytest.raises(redislock.ConfigurationError):
                client.init("ann", 7)

        def test_without_fixtures():
            client.init("bob", 7)
            client.delete("bob")
    """
    result = run_beside(suite)
    result.assert_outcomes(passed=2)
    assert warned_tests(result) == {"test_real_server"}


@pytest.mark.ci
@pytest.mark.parametrize("url", ["memory://shop", "no URL"])
def test_nothing_to_protect(run_suite, url):
    suite = CHANGE.format(arguments="'memory://shop'", fixture="redislock_server")
    run_suite(suite, REDISLOCK_URL=url).assert_outcomes(passed=1, warnings=0)


@pytest.mark.ci
@pytest.mark.parametrize(("port", "arguments"), [(0, []), (None, []), (0, ["-p", "xdist", "-n1"])])
def test_temporary_server_of_the_run_is_not_real(run_suite, tmp_path, port, arguments):
    if arguments:
        programs.skip_without("xdist")
    conftest = f"""
        import os
        from redislock.testing import TemporaryServer

        if "REDISLOCK_URL" not in os.environ:  # a worker inherits it
            server = TemporaryServer(port={port}).start()
            os.environ["REDISLOCK_URL"] = server.url
    """
    (tmp_path / "conftest.py").write_text(dedent(conftest), encoding="utf-8")
    suite = CHANGE.format(arguments="", fixture="redislock_server")
    run_suite(suite, *arguments).assert_outcomes(passed=1, warnings=0)


@pytest.mark.ci
def test_database_of_the_fixture_is_not_real(run_suite, shop, own_server):
    url = f"{own_server.url}/5"
    result = run_suite(TESTS_OF_THE_SHOP, "--redislock-url", url, REDISLOCK_URL=url)
    result.assert_outcomes(passed=5, warnings=0)
    with redis.Redis.from_url(url) as raw:
        assert raw.dbsize() == 0


@pytest.mark.ci
def test_other_database_of_the_running_server_is_real(run_beside, shop, own_server):
    run_beside(TESTS_OF_THE_SHOP, "--redislock-url", f"{own_server.url}/5").assert_outcomes(
        passed=1, failed=4
    )


# --- the teardown of fixtures


RESTORES = """
import os
import pytest
import redislock

client, default, REAL = redislock.Client(), redislock.default_client(), os.environ["REDISLOCK_URL"]

@pytest.fixture(scope={scope!r}, autouse=True, params=[1, 2])
def borrowed_account():
    client.init("ann", 1)
    client.init("bob", 1)
    yield
    assert redislock.default_client() is default
    assert "REDIS_URL" not in os.environ
    redislock.Client().init("ann", 5000)
    client.delete("bob")

def test_without_fixtures():
    assert os.environ["REDISLOCK_URL"] == REAL

def test_with_a_fixture({fixture}):
    assert redislock.create("ann", 7).created
"""


@pytest.mark.parametrize(
    ("scope", "fixture"),
    [
        ("module", "redislock_server"),
        pytest.param("session", "redislock_server", marks=pytest.mark.ci),
        pytest.param("function", "race", marks=pytest.mark.ci),
    ],
)
def test_fixture_that_began_on_the_real_server_ends_there(run_beside, scope, fixture):
    run_beside(RESTORES.format(scope=scope, fixture=fixture)).assert_outcomes(passed=4, warnings=0)


def test_fixtures_that_began_redirected_are_refused_in_their_teardown(run_beside):
    suite = """
        import pytest
        import redislock

        client = redislock.Client()

        def change_real_server():
            with pytest.raises(redislock.ConfigurationError):
                client.init("ann", 7)
            yield
            with pytest.raises(redislock.ConfigurationError):
                client.delete("ann")

        @pytest.fixture
        def account():
            yield from change_real_server()

        @pytest.fixture(scope="module")
        def shop(redislock_server):
            yield from change_real_server()

        @pytest.fixture(scope="module")
        def unrelated():
            pass

        def test_first(account, shop):
            pass

        def test_last_one_has_no_fixture_of_ours(unrelated):
            pass
    """
    run_beside(suite).assert_outcomes(passed=2)


@pytest.mark.ci
def test_monkeypatch_that_began_before_race_leaves_no_url_behind(run_beside):
    suite = """
        import os
        import pytest

        BEFORE = dict(os.environ)

        @pytest.mark.parametrize("name", ["REDISLOCK_URL", "REDIS_URL"])
        def test_it(monkeypatch, race, name):
            monkeypatch.setenv(name, "memory://")

        def test_afterwards():
            for name in ("REDISLOCK_URL", "REDIS_URL"):
                assert os.environ.get(name) == BEFORE.get(name)
    """
    run_beside(suite).assert_outcomes(passed=3)


# --- the warning


def test_each_test_that_reads_the_real_server_gets_one_warning(run_beside, shop, own_server):
    suite = """
        import pytest
        import payments, shop

        @pytest.mark.parametrize("turn", range(2))
        def test_balance(redislock_client, turn):
            assert payments.client.balance("ann") == payments.client.balance("ann") == 5000

        def test_stock(redislock_client):
            shop.tickets.level()

        def test_without_fixtures():
            shop.tickets.level()

        def test_only_the_fixture(redislock_client):
            assert redislock_client.create("ann", 1).created
    """
    result = run_beside(suite)
    result.assert_outcomes(passed=5, warnings=3)
    assert warned_tests(result) == {"test_balance", "test_stock"}
    result.stdout.fnmatch_lines(
        [f"*RuntimeWarning: *127.0.0.1:{own_server.port}*redislock_isolate*{SECTION}*"]
    )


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
def test_other_threads_may_create_clients(run_suite, own_server):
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
    run_suite(suite, REDISLOCK_URL=own_server.url).assert_outcomes(passed=10)


# --- child processes

POOLS = """
import multiprocessing
from concurrent.futures import ProcessPoolExecutor
import redislock

def withdraw():
    return redislock.withdraw("alice", 3).balance

def test_that_starts_the_fork_server():
    multiprocessing.set_start_method("forkserver")  # the default on Linux
    with ProcessPoolExecutor(1) as pool:
        assert pool.submit(abs, -1).result() == 1

def test_withdrawal_in_a_pool(redislock_client):
    redislock_client.init("alice", 10)
    with ProcessPoolExecutor(1) as pool:
        assert pool.submit(withdraw).result() == 7

def test_start_method_is_restored():
    assert multiprocessing.get_start_method() == "forkserver"

def test_that_chooses_a_start_method(redislock_client):
    assert multiprocessing.get_start_method() == "spawn"
    multiprocessing.set_start_method("fork", force=True)

def test_chosen_start_method_stays(redislock_client):
    assert multiprocessing.get_start_method() == "fork"
"""


@pytest.mark.ci
def test_process_pools_use_the_server_of_the_fixture(run_beside):
    run_beside(POOLS).assert_outcomes(passed=5)


POOLS_AFTER_A_CONTEXT = """
import multiprocessing
from concurrent.futures import ProcessPoolExecutor
import redislock

def withdraw():
    return redislock.withdraw("alice", 3).balance

def test_start_method_stays_unset_without_a_fork_server(redislock_client):
    assert multiprocessing.get_start_method(allow_none=True) is None

def test_that_starts_the_fork_server():
    with ProcessPoolExecutor(1, multiprocessing.get_context("forkserver")) as pool:
        assert pool.submit(abs, -1).result() == 1
    assert multiprocessing.get_start_method(allow_none=True) is None

def test_withdrawal_in_a_pool(redislock_client):
    redislock_client.init("alice", 10)
    with ProcessPoolExecutor(1) as pool:
        assert pool.submit(withdraw).result() == 7

def test_start_method_is_unset_again():
    assert multiprocessing.get_start_method(allow_none=True) is None
"""


@pytest.mark.ci
def test_process_pools_use_the_server_of_the_fixture_after_a_context_has_started_the_fork_server(run_beside):
    run_beside(POOLS_AFTER_A_CONTEXT).assert_outcomes(passed=4)
