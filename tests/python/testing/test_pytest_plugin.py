"""The pytest plugin in suites that do not use it, and `check_strategy`. Tested in separate pytest runs."""

import sys

import pytest
from shared.processes import programs

import pytest_redislock

pytestmark = pytest.mark.gate

ASYNCIO_PLUGIN = ["-p", "pytest_asyncio.plugin", "-o", "asyncio_default_fixture_loop_scope=function"]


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
def test_program_that_has_imported_redislock_can_start_pytest(tmp_path):
    (tmp_path / "test_it.py").write_text("def test_it(): pass")
    # With -p, pytest wants to rewrite the package even in an editable install, as it does with a wheel.
    code = "import pytest, redislock; raise SystemExit(pytest.main(['-W', 'error', '-p', 'redislock']))"
    output = programs.run_python(code, cwd=tmp_path, PYTEST_ADDOPTS=None, PYTEST_DISABLE_PLUGIN_AUTOLOAD="1")
    assert "1 passed" in output


@pytest.mark.ci
def test_fixtures_are_documented(run_suite):
    output = run_suite("", "--fixtures").stdout.str()
    for name in pytest_redislock.__all__:
        assert f"\n{name}" in output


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
    result = run_suite(NAIVE, "-p", "shared.timing.counted_clock")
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
    result = run_suite(ASYNCIO, "-p", "shared.timing.counted_clock", "-W", "ignore::ResourceWarning")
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
    run_suite(suite, *ASYNCIO_PLUGIN, "-p", "shared.timing.counted_clock").assert_outcomes(passed=1)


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
