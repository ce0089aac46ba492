"""The pytest option `redislock_isolate`. The "real server" is always one that the test has started."""

import sys

import pytest
from shared.examples.import_time_clients import CHANGE, TESTS_OF_THE_SHOP, block_of, warned_tests
from shared.processes import programs

pytestmark = pytest.mark.gate

ISOLATE = ("-o", "redislock_isolate=true")
ISOLATED = f"""{TESTS_OF_THE_SHOP}
import os, subprocess, sys
import redis

cache = redis.Redis.from_url(os.environ["REDIS_URL"])

@pytest.mark.parametrize("turn", range(2))
def test_without_fixtures_begins_without_data(turn):
    assert payments.client.create("ann", 1).created
    assert cache.setnx("page", 1)

def test_fixture_has_the_same_server(redislock_client):
    redislock_client.init("ann", 5)
    assert payments.charge("ann", 2, "order").balance == 3

def test_child_process():
    subprocess.run([sys.executable, "-c", "import redislock; redislock.init('ann', 4)"], check=True)
    assert payments.client.balance("ann") == 4
"""


@pytest.mark.parametrize(
    "arguments", [pytest.param([], id="alone"), pytest.param(["-p", "xdist", "-n2"], marks=pytest.mark.ci)]
)
def test_isolation_protects_the_whole_suite(run_beside, shop, tmp_path, own_server, arguments):
    if arguments:
        programs.skip_without("xdist")
    (tmp_path / "pytest.ini").write_text(block_of("how-to/testing.md", "[pytest]"), encoding="utf-8")
    suite = f"""{ISOLATED}
import redislock

def test_further_variables():
    assert os.environ["CELERY_BROKER_URL"] == os.environ["CACHE_URL"] == os.environ["REDISLOCK_URL"]

def test_url_from_a_settings_file():
    with pytest.raises(redislock.ConfigurationError, match="redislock_isolate_env"):
        redislock.Client({own_server.url!r}).init("ann", 7)
"""
    result = run_beside(suite, *arguments)
    result.assert_outcomes(passed=11)
    assert warned_tests(result) == {"test_url_from_a_settings_file"}


@pytest.mark.ci
@pytest.mark.parametrize("plugins", [("redislock", "django"), ("django", "redislock")])
def test_isolation_precedes_pytest_django(tmp_path, own_server, own_raw, plugins):
    programs.skip_without("pytest_django")
    settings = "import redislock\nCLIENT = redislock.Client()\nCLIENT.init('ann', 1)\n"
    (tmp_path / "settings.py").write_text(settings, encoding="utf-8")
    test = (
        "def test_it(settings, redislock_client):\n    assert settings.CLIENT.url == redislock_client.url\n"
    )
    (tmp_path / "test_shop.py").write_text(test, encoding="utf-8")
    command = [sys.executable, "-m", "pytest", *(f"-p{name}" for name in plugins), "--ds=settings", *ISOLATE]
    programs.run(command, cwd=tmp_path, REDISLOCK_URL=own_server.url, PYTEST_DISABLE_PLUGIN_AUTOLOAD="1")
    assert own_raw.keys() == []


@pytest.mark.ci
@pytest.mark.parametrize("arguments", [[], ["-p", "xdist", "-n2"]])
def test_isolation_uses_the_running_server(run_beside, shop, own_server, own_raw, arguments):
    if arguments:
        programs.skip_without("xdist")
    suite = f"""{ISOLATED}
def test_database(redislock_server):
    worker = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0")[2:])
    assert payments.client.url == redislock_server.url == f"{own_server.url}/{{5 + worker}}"
"""
    arguments = [*ISOLATE, "--redislock-url", f"{own_server.url}/5", *arguments]
    run_beside(suite, *arguments, PYTEST_XDIST_WORKER=None).assert_outcomes(passed=10, warnings=0)
    assert own_raw.info("keyspace").keys() == {"db0"}
    assert "cmdstat_flushall" not in own_raw.info("commandstats")


@pytest.mark.ci
def test_isolation_replaces_a_damaged_server(run_beside):
    suite = """
        import os, signal
        import pytest
        import redislock

        client = redislock.Client()

        @pytest.mark.parametrize("damage", [signal.SIGKILL, signal.SIGSTOP, 0])
        def test_it(redislock_server, damage):
            assert client.create("ann", 1).created
            os.kill(redislock_server.pid, damage)
    """
    run_beside(suite, *ISOLATE).assert_outcomes(passed=3, warnings=0)


def test_isolation_stops_tests_after_one_has_replaced_a_variable(run_beside, own_server):
    suite = f"""
        import os
        import pytest
        import redis

        def test_replaces_the_url():
            os.environ["REDIS_URL"] = {own_server.url!r}  # as load_dotenv(override=True) does

        def test_later():
            redis.Redis.from_url(os.environ["REDIS_URL"]).flushall()

        @pytest.fixture(scope="session")
        def account():
            test_later()

        def test_later_with_a_session_fixture(account):
            pass
    """
    result = run_beside(suite, *ISOLATE)
    result.assert_outcomes(passed=1, errors=2)
    result.stdout.fnmatch_lines(["*replaced REDIS_URL*load_dotenv*"])


@pytest.mark.ci
def test_race_reaches_clients_from_import_time(run_beside):
    suite = """
        import multiprocessing, os, time
        import pytest
        import redis
        import redislock

        client, raw = redislock.Client(), redis.Redis.from_url(os.environ["REDIS_URL"])
        tickets = client.stock("ticket")

        def buy():
            return int(raw.get("stock")) > 0 and raw.decr("stock") is not None

        @pytest.mark.parametrize("turn", range(2))
        @pytest.mark.parametrize("uses_race", [False, True])
        def test_it(request, uses_race, turn):
            assert client.create("ann", 1).created
            assert raw.setnx("stock", 1)
            if uses_race:
                race = request.getfixturevalue("race")
                orders = (lambda id=id: tickets.order(1, id).status for id in "ab")
                assert race(*orders, setup=lambda: tickets.set(1), faults=[]) > 2
                with pytest.raises(AssertionError, match="no serial order"):
                    race(buy, buy, setup=lambda: raw.set("stock", 1))

        @pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
        def test_forked_child_does_not_keep_the_port(race):
            multiprocessing.get_context("fork").Process(target=time.sleep, args=[60], daemon=True).start()

        def test_afterwards():
            assert client.create("ann", 1).created
    """
    run_beside(suite, *ISOLATE).assert_outcomes(passed=6, warnings=0)


@pytest.mark.ci
@pytest.mark.parametrize(
    ("arguments", "variables", "expected"),
    [
        ([*ISOLATE, "-o", "redislock_isolate_env=A,B"], {}, "redislock_isolate_env: 'A,B' *spaces"),
        (
            [*ISOLATE, "--redislock-url", "{url}"],
            {},
            "redislock_isolate: --redislock-url: * contains 1 keys*",
        ),
        (ISOLATE, {"PATH": ""}, "redislock_isolate: redis is not installed*"),
    ],
)
def test_isolation_that_cannot_start_runs_no_test(run_beside, own_server, arguments, variables, expected):
    arguments = [argument.format(url=own_server.url) for argument in arguments]
    suite = CHANGE.format(arguments="", fixture="")
    result = run_beside(suite, *arguments, PYTEST_XDIST_WORKER=None, **variables)
    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.fnmatch_lines([f"*ERROR: {expected}"])


@pytest.mark.ci
def test_isolation_by_a_plugin_that_is_loaded_too_late_runs_no_test(tmp_path, own_server):
    (tmp_path / "conftest.py").write_text("pytest_plugins = ['pytest_redislock']", encoding="utf-8")
    variables = {"REDISLOCK_URL": own_server.url, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-m", "pytest", *ISOLATE]
    done = programs.run(command, pytest.ExitCode.USAGE_ERROR, cwd=tmp_path, **variables)
    assert "-p redislock" in done.stderr


OWN_PLUGIN = """
import os

import pytest
from redislock.testing import TemporaryServer

server = TemporaryServer(port=0).start()
URLS = dict.fromkeys(["REDISLOCK_URL", "REDIS_CONN", "REDIS_URL"], server.url)  # add yours
os.environ.update(URLS)


def pytest_runtest_setup():
    replaced = [name for name in URLS if os.getenv(name) != server.url]
    assert not replaced  # by load_dotenv(override=True), pytest-env or an earlier test?


@pytest.fixture(scope="session", autouse=True)
def redislock_server():
    return server


@pytest.fixture(autouse=True)
def empty_redis():
    yield
    import redis  # after gevent's patching

    with redis.Redis.from_url(server.start().url) as connection:
        connection.flushall()
"""


@pytest.mark.ci
def test_own_plugin_that_starts_a_server_keeps_working(run_beside, shop, tmp_path):
    (tmp_path / "temporary_redis.py").write_text(OWN_PLUGIN, encoding="utf-8")
    suite = f"{ISOLATED}\ndef test_race(race):\n    payments.client.init('ann', 7)\n"
    run_beside(suite, "-p", "temporary_redis").assert_outcomes(passed=10, warnings=0)
