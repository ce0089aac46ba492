"""The pytest plugin, tested in separate pytest runs."""

import os
import sys
from textwrap import dedent

import programs
import pytest
import redis
from nested_pytest import run_pytest

import pytest_redislock
from redislock import Client

ARGUMENTS = ["-W", "error"]
# An editable install imports the package before pytest does, through the plugin's entry point.
ARGUMENTS += [
    "-W",
    "ignore:Module already imported so cannot be rewritten; _editable:pytest.PytestAssertRewriteWarning",
]
ASYNCIO_PLUGIN = ["-p", "pytest_asyncio.plugin", "-o", "asyncio_default_fixture_loop_scope=function"]


@pytest.fixture
def run_suite(tmp_path, server):
    """Run a test suite and return pytest's result."""

    def run_suite(suite, *arguments, **variables):
        (tmp_path / "test_suite.py").write_text(dedent(suite), encoding="utf-8")
        return run_pytest(*ARGUMENTS, *arguments, cwd=tmp_path, **variables)

    return run_suite


# --- a suite that does not use the plugin


UNRELATED_SUITE = """
    import sys

    def test_nothing_is_loaded():
        assert "pytest_redislock" in sys.modules
        assert not [name for name in sys.modules if name.split(".")[0] == "redislock"]

    def test_nothing_is_started(pytestconfig):
        import subprocess
        names = [type(each).__name__ for each in pytestconfig.pluginmanager.get_plugins()]
        assert "ServerResetter" not in names
        assert not subprocess._active
"""


@pytest.mark.ci
@pytest.mark.parametrize(
    ("plugin", "arguments"),
    [
        (None, []),
        ("pytest_randomly", ["-p", "randomly"]),
        ("xdist", ["-p", "xdist", "-n", "2"]),
        ("pytest_asyncio", [*ASYNCIO_PLUGIN, "--asyncio-mode", "auto"]),
        ("pytest_timeout", ["-p", "timeout", "--timeout", "60"]),
    ],
)
def test_unrelated_suite_is_not_affected(run_suite, plugin, arguments):
    if plugin:
        programs.skip_without(plugin)
    run_suite(UNRELATED_SUITE, *arguments).assert_outcomes(passed=2)


def test_plugin_module_imports_only_pytest():
    code = (
        "import sys, functools, typing, pytest; before = set(sys.modules); "
        "import pytest_redislock; print(*sorted(set(sys.modules) - before))"
    )
    assert programs.run_python(code).split() == ["pytest_redislock"]


@pytest.mark.ci
def test_plugin_can_be_disabled(tmp_path):
    (tmp_path / "test_it.py").write_text("def test_it(redislock_server): pass")
    done = programs.run(
        [sys.executable, "-m", "pytest", "-p", "no:redislock"], 1, cwd=tmp_path, PYTEST_ADDOPTS=None
    )
    assert "fixture 'redislock_server' not found" in done.stdout


@pytest.mark.ci
def test_fixtures_are_documented(run_suite):
    output = run_suite("", "--fixtures").stdout.str()
    for name in pytest_redislock.__all__:
        assert f"\n{name}" in output


# --- the server


def test_without_an_installed_server_the_fixtures_fail_with_a_hint(run_suite, tmp_path):
    result = run_suite("def test_balance(redislock_client): pass", PATH=tmp_path)
    result.assert_outcomes(errors=1)
    result.stdout.fnmatch_lines("*redis is not installed; install*")


def test_one_server_per_session_is_empty_for_each_test(run_suite, tmp_path):
    suite = """
        import pathlib
        import pytest

        seen = set()

        @pytest.fixture(scope="module")
        def url(redislock_server):
            return redislock_server.url

        @pytest.mark.parametrize("turn", range(3))
        def test_it(turn, url, redislock_server, redislock_client):
            assert redislock_client.balance("alice") is None
            assert redislock_client.url.startswith(url)
            redislock_client.init("alice", 10)
            seen.add(redislock_server.pid)
            assert len(seen) == 1
            pathlib.Path("pid").write_text(str(redislock_server.pid))

        @pytest.fixture
        def account(redislock_client):
            redislock_client.init("alice", 10)
            yield "alice"
            assert redislock_client.balance("alice") == 7

        def test_accounts_exist_until_the_fixtures_have_ended(account, redislock_client):
            assert redislock_client.withdraw_lua(account, 3)
    """
    run_suite(suite).assert_outcomes(passed=4)
    with pytest.raises(ProcessLookupError):  # the server ends with the session
        os.kill(int((tmp_path / "pid").read_text()), 0)


@pytest.mark.ci
@pytest.mark.parametrize(
    "action",
    [
        "redislock_server.kill()",
        "redislock_server.stop()",
        "os.kill(redislock_server.pid, signal.SIGSTOP)",
        "redis.Redis.from_url(redislock_server.url).client_pause(60_000)",
    ],
)
def test_damaged_server_is_replaced_for_the_next_test(run_suite, action):
    suite = f"""
        import os, signal
        import pytest
        import redis

        @pytest.mark.parametrize("turn", range(2))
        def test_it(turn, redislock_server, redislock_client):
            assert redislock_client.balance("alice") is None
            redislock_client.init("alice", 10)
            {action}
    """
    run_suite(suite, "-W", "ignore::ResourceWarning").assert_outcomes(passed=2)


@pytest.mark.ci
def test_each_xdist_worker_has_its_own_server(run_suite, tmp_path):
    programs.skip_without("xdist")
    suite = """
        import os, pathlib, time
        import pytest

        @pytest.mark.parametrize("turn", range(8))
        def test_it(turn, redislock_server, redislock_client, check_strategy):
            assert redislock_client.balance("alice") is None
            redislock_client.init("alice", 10)
            check_strategy(redislock_client.withdraw_lua, users=4, duration=0.05)
            name = f"{os.environ['PYTEST_XDIST_WORKER']}-{redislock_server.pid}"
            pathlib.Path("seen", name).touch()
    """
    (tmp_path / "seen").mkdir()
    run_suite(suite, "-p", "xdist", "-n", "2").assert_outcomes(passed=8)
    workers = [each.name.split("-") for each in (tmp_path / "seen").iterdir()]
    assert len(workers) == len({worker for worker, _ in workers}) == len({pid for _, pid in workers}) == 2


CLUSTER = """
    import pytest
    import redis

    ports = set()

    @pytest.mark.parametrize("action", ["keep", "kill", "keep"])
    def test_it(action, redislock_cluster):
        ports.add(redislock_cluster.nodes[0].port)
        assert len(ports) == 1
        with redis.RedisCluster("127.0.0.1", redislock_cluster.nodes[0].port) as client:
            names = [f"name-{number}" for number in range(20)]
            assert client.exists(*names) == 0
            for each in names:
                client.set(each, "value")
        if action == "kill":
            redislock_cluster.nodes[1].kill()
"""


@pytest.mark.ci
def test_cluster_is_healthy_and_empty_for_each_test(run_suite):
    run_suite(CLUSTER).assert_outcomes(passed=3)


SENTINEL = """
    import pytest
    import redis

    @pytest.mark.parametrize("action", ["keep", "fail over", "kill", "keep"])
    def test_it(action, redislock_sentinel):
        addresses = [("127.0.0.1", each.port) for each in redislock_sentinel.sentinels]
        sentinel = redis.Sentinel(addresses)
        master = sentinel.master_for("redislock")
        assert master.dbsize() == 0
        assert len(sentinel.discover_slaves("redislock")) == 2
        master.set("name", "value")
        if action == "kill":
            redislock_sentinel.master.kill()
        if action == "fail over":
            sentinel.sentinels[0].sentinel_failover("redislock")
"""


@pytest.mark.ci
def test_sentinel_deployment_is_healthy_and_empty_for_each_test(run_suite):
    run_suite(SENTINEL, "-W", "ignore::ResourceWarning").assert_outcomes(passed=4)


# --- clients without a URL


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
    ["REDISLOCK_URL", *(pytest.param(each, marks=pytest.mark.ci) for each in ("REDIS_CONN", "REDIS_URL"))],
)
def test_clients_without_a_url_use_the_server_of_the_fixture(run_beside_real_server, variable):
    run_beside_real_server(WITHOUT_URL, variable=variable).assert_outcomes(passed=7, xfailed=1)


@pytest.mark.ci
def test_clients_without_a_url_use_the_running_server(run_beside_real_server, start_server):
    url = f"{start_server(port=0).url}/2"
    run_beside_real_server(WITHOUT_URL, "--redislock-url", url).assert_outcomes(passed=7, xfailed=1)


def test_fixtures_of_the_user_begin_and_end_on_the_server_of_the_fixture(run_beside_real_server):
    suite = """
        import pytest
        import redislock

        @pytest.fixture(scope="module")
        def shop(redislock_server):
            redislock.init("customer", 1)
            yield redislock.default_client()
            redislock.delete("customer")  # after the last test, which uses no fixture

        @pytest.fixture
        def account():
            redislock.init("customer", 2)
            yield "customer"
            redislock.delete("customer")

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


# --- a running server


RUNNING = """
    import os, pathlib
    import pytest
    import redis

    @pytest.mark.parametrize("turn", range(8))
    def test_database_is_empty(turn, redislock_server, redislock_client):
        assert redislock_client.balance("alice") is None
        redislock_client.init("alice", 10)
        with redis.Redis.from_url(redislock_server.url) as client:
            database = client.client_info()["db"]
            assert client.dbsize() > 0
        pathlib.Path("seen", f"{os.environ['PYTEST_XDIST_WORKER']}-{database}").touch()

    def test_url_is_shown_without_its_password(redislock_server):
        def fail(url):
            raise ValueError

        fail(redislock_server.url)

    def test_kill(redislock_server):
        redislock_server.kill()

    def test_send_a_signal(redislock_server):
        os.kill(redislock_server.pid, 9)

    def test_cluster(redislock_cluster):
        pass

    def test_sentinel(redislock_sentinel):
        pass
"""


@pytest.mark.ci
def test_running_server_has_a_database_per_worker_and_is_not_stopped(run_suite, tmp_path, start_server):
    programs.skip_without("xdist")
    (tmp_path / "seen").mkdir()
    server = start_server(port=0, config={"requirepass": "s3same"})
    url = server.url.replace("redis://", "redis://:s3same@")
    with redis.Redis.from_url(url) as client:
        client.set("name", "value")
        result = run_suite(RUNNING, "-p", "xdist", "-n", "2", "--redislock-url", f"{url}/3?db=1")
        result.assert_outcomes(passed=8, failed=1, skipped=4)
        result.stdout.fnmatch_lines(["url = 'redis://:[*][*][*]@*"])
        result.stdout.no_fnmatch_line("*s3same*")
        assert client.info("keyspace").keys() == {"db0"}
        assert "cmdstat_flushall" not in client.info("commandstats")
    assert {each.name for each in (tmp_path / "seen").iterdir()} == {"gw0-1", "gw1-2"}


def test_database_with_keys_is_refused(run_suite, own_server):
    with redis.Redis.from_url(own_server.url, db=2) as client:
        client.set("name", "value")
        suite = "def test_it(redislock_client): pass"
        result = run_suite(suite, "-o", f"redislock_url={own_server.url}/2")
        result.assert_outcomes(errors=1)
        advice = f"redis-cli -h 127.0.0.1 -p {own_server.port} -n 2 flushdb"
        result.stdout.fnmatch_lines([f"--redislock-url: *2 contains 1 keys, *: {advice}"])
        assert client.get("name") == b"value"
        programs.run(advice.split())
        run_suite(suite, "--redislock-url", f"{own_server.url}/2").assert_outcomes(passed=1)


@pytest.mark.parametrize(
    ("url", "expected"),
    [
        ("redis://:s3same@127.0.0.1:1", "cannot connect to 127.0.0.1:1*"),
        ("redis://:s3/same@127.0.0.1", "port must be an integer*"),
        ("memory://", "must begin with redis://*"),
        ("{server}/16", "the server refused db=16: *start fewer workers*"),
        pytest.param("{cluster}", "* belongs to a cluster*", marks=pytest.mark.ci),
    ],
)
def test_unsuitable_server_is_refused(run_suite, server, request, url, expected):
    url = (
        request.getfixturevalue("cluster").nodes[0].url
        if url == "{cluster}"
        else url.format(server=server.url)
    )
    result = run_suite("def test_it(redislock_client): pass", "--redislock-url", url)
    result.assert_outcomes(errors=1)
    result.stdout.fnmatch_lines([f"--redislock-url: {expected}"])
    result.stdout.no_fnmatch_line("*same@*")


# --- check_strategy


NAIVE = """
    import time
    import pytest
    import redis

    @pytest.fixture
    def pool(redislock_server):
        with redis.Redis.from_url(redislock_server.url) as client:
            yield client

    def test_naive(pool, redislock_client, check_strategy):
        def pay(user, amount):
            key = redislock_client.keys(user)["balance"]
            balance = int(pool.get(key)) - amount
            if balance < 0:
                return False
            pool.set(key, balance)
            return True

        check_strategy(pay, users=8, duration=0.3)

    def test_overdrawing(pool, redislock_client, check_strategy):
        def pay(user, amount):
            key = redislock_client.keys(user)["balance"]
            if int(pool.get(key)) < amount:
                return False
            time.sleep(0.001)
            pool.decrby(key, amount)
            return True

        check_strategy(pay, users=8, duration=0.3)

    def test_correct(pool, redislock_client, check_strategy):
        def pay(user, amount):
            key = redislock_client.keys(user)["balance"]

            def read_and_write(pipe):
                balance = int(pipe.get(key)) - amount
                pipe.multi()
                if balance >= 0:
                    pipe.set(key, balance)
                return balance >= 0

            return pool.transaction(read_and_write, key, value_from_callable=True)

        report = check_strategy(pay, users=8, duration=0.3)
        assert report.consistency.passed and report.lost == 0
        assert report.ok > 0 and report.withdrawn == report.deducted == 3 * report.ok
        assert report.throughput > 0 and 0 < report.latency.p50 <= report.latency.p99
        assert report.overlap > 1
        print(report)
"""


@pytest.mark.ci
def test_naive_callables_fail_and_a_correct_one_passes(run_suite):
    result = run_suite(NAIVE, "-p", "counted_clock")
    result.assert_outcomes(passed=1, failed=2)
    result.stdout.fnmatch_lines_random(
        [
            "E *LostMoneyError: test_naive.<locals>.pay: consistency check: lost *; 8 users *",
            "E *withdrawn: *, deducted: *",
            "E *account check-*: lost *: balance is *, expected *",
            "E *LostMoneyError: test_overdrawing.<locals>.pay: consistency check: lost *",
            "E *account check-*: the balance is negative: -*",
            "test_correct.<locals>.pay: consistency check: passed; 8 users * ok, * refused, 0 raised",
        ]
    )


ASYNCIO = """
    import contextlib
    import redis.asyncio
    from redislock.asyncio import Client

    def test_naive(redislock_server, redislock_client, check_strategy):
        pool = redis.asyncio.Redis.from_url(redislock_server.url)

        async def pay(user, amount):
            key = redislock_client.keys(user)["balance"]
            balance = int(await pool.get(key)) - amount
            if balance < 0:
                return False
            await pool.set(key, balance)
            return True

        check_strategy(pay, users=8, duration=0.3)

    def test_correct(redislock_server, check_strategy):
        client = Client(redislock_server.url)
        report = check_strategy(client.withdraw_watch, users=8, duration=0.3)
        assert report.ok > 8 and report.overlap == 8
        assert check_strategy(lambda user, amount: client.withdraw_lua(user, amount), duration=0.1).ok
"""


@pytest.mark.ci
def test_naive_async_callable_fails_and_a_correct_one_passes(run_suite):
    # redis-py does not close its connections here.
    result = run_suite(ASYNCIO, "-p", "counted_clock", "-W", "ignore::ResourceWarning")
    result.assert_outcomes(passed=1, failed=1)
    result.stdout.fnmatch_lines(["E *LostMoneyError: test_naive.<locals>.pay: consistency check: lost *"])


def test_check_inside_an_event_loop_needs_the_async_fixture(run_suite):
    programs.skip_without("pytest_asyncio")
    suite = """
        import pytest
        from redislock.asyncio import Client

        @pytest.mark.asyncio
        async def test_it(redislock_server, check_strategy, check_strategy_async):
            async with Client(redislock_server.url) as client:
                report = await check_strategy_async(client.withdraw_lua, users=8, duration=0.2)
                assert report.ok and report.overlap == 8
                with pytest.raises(AssertionError, match="lost"):
                    await check_strategy_async(client.withdraw_naive, users=8, duration=0.3)
                with pytest.raises(RuntimeError, match="await check_strategy_async"):
                    check_strategy(client.withdraw_lua)
    """
    run_suite(suite, *ASYNCIO_PLUGIN, "-p", "counted_clock").assert_outcomes(passed=1)


@pytest.mark.ci
def test_check_uses_greenlets_after_monkey_patching(run_suite):
    programs.skip_without("gevent")
    suite = """
        from gevent import monkey
        monkey.patch_all()

        def test_it(redislock_client, check_strategy):
            report = check_strategy(redislock_client.withdraw_watch, users=8, duration=0.05)
            assert report.ok and report.overlap == 8
    """
    run_suite(suite, "-W", "ignore").assert_outcomes(passed=1)


def test_load_run_uses_the_server_fixture(run_suite):
    suite = """
        from redislock import load

        def test_it(redislock_server):
            report = load.run(redislock_server.url, users=64, count=500, warmup=0)
            assert report.consistency
            assert report.latency.p99 > 0
            assert report.throughput > 0
    """
    run_suite(suite).assert_outcomes(passed=1)
