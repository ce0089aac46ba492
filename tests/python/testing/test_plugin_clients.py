"""With the pytest plugin, clients without a URL use the fixture's server. Tested in separate pytest runs."""

import pytest
import redis

from redislock import Client

pytestmark = pytest.mark.gate


@pytest.fixture
def run_beside_real_server(run_suite, start_server):
    """Run a suite in order, with a variable that names a server. Check that the suite does not change it."""
    real = start_server(port=0)

    def run_beside(suite, *arguments, variable="REDISLOCK_URL"):
        with Client(real.url, prefix="shop") as client, redis.Redis.from_url(real.url) as raw:
            client.init("customer", 500)
            changes = raw.info("persistence")["rdb_changes_since_last_save"]
            result = run_suite(suite, *arguments, REDISLOCK_PREFIX="shop", **{variable: real.url})
            assert raw.info("persistence")["rdb_changes_since_last_save"] == changes
        return result

    return run_beside


WITHOUT_URL = """
    import asyncio, os, subprocess, sys
    import pytest
    import redislock, redislock.asyncio

    def variables():
        return {name: value for name, value in os.environ.items() if name.startswith("REDIS")}

    BEFORE, DEFAULT, IMPORTED = variables(), redislock.default_client(), redislock.Client()

    @pytest.mark.filterwarnings("always:this test or a fixture has used")
    def test_functions(redislock_server):
        assert redislock.init("customer", 1).created
        assert IMPORTED.balance("customer") == 500

    def test_all_share_the_accounts_of_the_fixture(redislock_client):
        async def withdraw():
            async with redislock.asyncio.Client() as client:
                return await client.withdraw("customer", 1)

        redislock_client.init("customer", 10)
        assert redislock.withdraw_lua("customer", 3)
        with redislock.Client() as client:
            assert client.withdraw("customer", 1)
        assert asyncio.run(withdraw())
        code = "import redislock; redislock.withdraw('customer', 1)"
        subprocess.run([sys.executable, "-c", code], check=True)
        assert redislock_client.balance("customer") == 4

    def test_variables(redislock_server, monkeypatch):
        for name in ("REDISLOCK_URL", "REDIS_CONN", "REDIS_URL"):
            assert os.environ[name] == redislock_server.url
            monkeypatch.delenv(name)

    def test_check(check_strategy):
        assert check_strategy(redislock.withdraw_lua, duration=0.05).ok

    def test_fixture_is_requested_late(request):
        request.getfixturevalue("redislock_server")
        assert redislock.init("customer", 1).created

    @pytest.mark.xfail(raises=ZeroDivisionError, strict=True)
    def test_failure(redislock_server):
        redislock.default_client().close()
        1 / 0

    def test_next_test_has_a_new_default_client(redislock_server):
        assert redislock.init("customer", 1).created

    def test_afterwards():
        assert variables() == BEFORE
        assert redislock.default_client() is DEFAULT
        assert redislock.balance("customer") == 500
"""


@pytest.mark.parametrize(
    "variable",
    ["REDISLOCK_URL", pytest.param("REDIS_CONN", marks=pytest.mark.ci)],
)
def test_clients_without_a_url_use_the_server_of_the_fixture(run_beside_real_server, variable):
    run_beside_real_server(WITHOUT_URL, variable=variable).assert_outcomes(passed=7, xfailed=1, warnings=1)


@pytest.mark.ci
def test_fixture_replaces_and_restores_redis_url(run_beside_real_server):
    suite = """
        import os
        import redis, redislock

        BEFORE = os.environ["REDIS_URL"]

        def test_both_clients(redislock_server):
            assert redislock.init("customer", 1).created
            with redis.Redis.from_url(os.environ["REDIS_URL"]) as raw:
                assert raw.getdel("shop:{customer}:balance") == b"1"

        def test_afterwards():
            assert os.environ["REDIS_URL"] == BEFORE
    """
    run_beside_real_server(suite, variable="REDIS_URL").assert_outcomes(passed=2)


@pytest.mark.ci
def test_clients_without_a_url_use_the_running_server(run_beside_real_server, start_server):
    url = f"{start_server(port=0).url}/2"
    run_beside_real_server(WITHOUT_URL, "--redislock-url", url).assert_outcomes(
        passed=7, xfailed=1, warnings=1
    )


def test_fixtures_of_the_user_begin_and_end_on_the_server_of_the_fixture(run_beside_real_server):
    suite = """
        import pytest
        import redislock

        @pytest.fixture(scope="module")
        def shop(redislock_server):
            redislock.init("customer", 1)
            yield redislock.default_client()
            redislock.default_client().delete("customer")  # after the last test, which uses no fixture

        @pytest.fixture
        def account():
            redislock.init("customer", 2)
            yield "customer"
            redislock.default_client().delete("customer")

        @pytest.mark.parametrize("turn", range(2))
        def test_it(turn, account, shop):
            assert shop.balance(account) == 2

        def test_afterwards():
            assert redislock.balance("customer") == 500
    """
    run_beside_real_server(suite).assert_outcomes(passed=3)


@pytest.mark.ci
def test_default_clients_of_earlier_tests_leave_no_connections(run_beside_real_server):
    suite = """
        import gc, time
        import pytest
        import redis
        import redislock

        @pytest.mark.parametrize("turn", range(3))
        def test_it(turn, redislock_server):
            gc.collect()
            with redis.Redis.from_url(redislock_server.url) as raw:
                give_up = time.monotonic() + 10
                while len(raw.client_list()) > 1:
                    assert time.monotonic() < give_up
            with redislock.default_client().lock("report"):
                redislock.init("customer", 1)
    """
    run_beside_real_server(suite).assert_outcomes(passed=3)


@pytest.mark.ci
def test_redislock_server_takes_precedence_over_other_fixtures(run_beside_real_server):
    suite = """
        import redislock

        def check(fixture):
            redislock.init("customer", 1)
            with redislock.Client(fixture.url) as client:
                assert client.balance("customer") == 1

        def test_cluster(redislock_cluster):
            check(redislock_cluster)

        def test_sentinel(redislock_sentinel):
            check(redislock_sentinel)

        def test_server_last(redislock_cluster, redislock_server):
            check(redislock_server)

        def test_server_first(redislock_server, redislock_sentinel):
            check(redislock_server)

        def test_afterwards():
            assert redislock.balance("customer") == 500
    """
    run_beside_real_server(suite).assert_outcomes(passed=5)
