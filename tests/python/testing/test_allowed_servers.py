"""Tests change only their own servers. The "real server" is always one that the outer test has started."""

import sys
from textwrap import dedent

import pytest
import redis
from shared.examples.import_time_clients import BALANCE, warned_tests
from shared.processes import programs

import redislock
from redislock.testing import allow_server

pytestmark = pytest.mark.gate

ISOLATE = ("-o", "redislock_isolate=true")
with_and_without_isolation = pytest.mark.parametrize("mode", [(), ISOLATE], ids=["fixtures", "isolate"])

HEAD = """
import os, socket
import pytest
import redislock
from redislock import Client
from redislock.testing import Race, TemporaryCluster, TemporarySentinel, TemporaryServer, allow_server

REAL = os.environ["SHOP_REDIS"]

def refused():
    return pytest.raises(redislock.ConfigurationError, match="redislock_isolate.*allow_server")
"""


@pytest.fixture
def run(run_beside, own_server, own_raw):
    """Run a suite in which none of redislock's variables names the real server."""

    def run(suite, *arguments, **variables):
        variables |= {"REDISLOCK_URL": "memory://", "SHOP_REDIS": own_server.url}
        result = run_beside(HEAD + dedent(suite), *arguments, **variables)
        assert own_raw.info("keyspace").keys() == {"db0"}
        return result

    return run


# --- other servers


@with_and_without_isolation
def test_server_is_protected_wherever_its_url_comes_from(run, mode):
    suite = """
        imported = Client(REAL)

        @pytest.fixture(scope="session")
        def from_dotenv():
            with pytest.MonkeyPatch.context() as patch:
                patch.setenv("REDISLOCK_URL", REAL)
                return Client()

        def test_settings(redislock_server):
            with refused():
                imported.withdraw("ann", 1)

        def test_other_database(redislock_server):
            with refused():
                Client(f"{REAL}/3").init("ann", 7)

        def test_dotenv(from_dotenv, redislock_server):
            with refused():
                from_dotenv.withdraw("ann", 1)

        def test_read(redislock_server):
            assert imported.balance("ann") == 5000

        def test_read_of_a_closed_client(redislock_server):
            with imported:
                assert imported.balance("ann") == 5000
    """
    run(suite, *mode).assert_outcomes(passed=5, warnings=5)


@with_and_without_isolation
def test_outage_gets_its_own_error_and_no_warning(run, mode):
    suite = """
        closed = socket.socket()  # owns the port, but does not listen
        closed.bind(("127.0.0.1", 0))
        URL = f"redis://127.0.0.1:{closed.getsockname()[1]}?timeout=0.2"
        client = Client(URL)
        CALLS = {
            "withdraw": lambda: client.withdraw("ann", 1),
            "watch": lambda: client.withdraw_watch("ann", 1),
            "delete": lambda: client.delete("ann"),
            "lock": lambda: client.lock("report").acquire(wait=0),
            "unlock": lambda: client.unlock("report"),
            "balance": lambda: client.balance("ann"),
        }

        @pytest.mark.parametrize("name", CALLS)
        def test_call(redislock_server, name):
            with pytest.raises(redislock.ConnectionError):
                CALLS[name]()

        def test_health(redislock_server):
            assert not client.health()
    """
    run(suite, *mode).assert_outcomes(passed=7, warnings=0)


def test_forked_child_keeps_the_protection(run):
    suite = """
        @pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
        def test_it(redislock_client):
            if (child := os.fork()) == 0:
                try:
                    redislock.init("ann", 1)
                    with refused():
                        Client(REAL).init("ann", 7)
                    os._exit(0)
                finally:
                    os._exit(1)
            assert os.waitpid(child, 0)[1] == 0
            assert redislock_client.balance("ann") == 1
    """
    run(suite).assert_outcomes(passed=1)


def test_forked_child_can_change_a_server_that_starts_later(run):
    suite = """
        import multiprocessing
        from redislock.testing import TemporaryServer

        def create(url):
            return bool(Client(url).create("ann", 7))

        @pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
        def test_it(redislock_client):
            with multiprocessing.get_context("fork").Pool(1) as pool, TemporaryServer() as later:
                assert pool.apply(create, [later.url])
                assert Client(later.url).balance("ann") == 7
    """
    run(suite).assert_outcomes(passed=1)


# --- the tests' own servers


@with_and_without_isolation
def test_servers_of_the_run_can_be_changed(run, mode):
    suite = """
        clients = []  # they outlive their servers

        def change(url):
            clients.append(Client(url))
            clients[-1].init("ann", 7)

        def test_memory_and_other_databases(redislock_server):
            change("memory://")
            change(f"{redislock_server.url}/9")
            change(redislock_server.url.replace("127.0.0.1", "localhost"))
            change(f"unix://{redislock_server.socket}?db=2")

        @pytest.mark.parametrize("port", [None, 0])
        def test_server_that_starts_in_the_test(redislock_server, port):
            with TemporaryServer(port=port) as server:
                change(server.url)
                server.kill()
                change(server.start().url)

        def test_race(redislock_server):
            with Race() as race:
                change(race.url)
    """
    run(suite, *mode).assert_outcomes(passed=4, warnings=0)


@pytest.mark.ci
def test_groups_are_judged_by_their_url(run):
    suite = """
        def test_cluster(redislock_server):
            with TemporaryCluster(1, replicas=1) as cluster:
                Client(cluster.nodes[0].url).init("ann", 7)
                url = f"{cluster.url},127.0.0.1:{cluster.nodes[1].port}"
                cluster.nodes[1].stop()
                Client(url).init("ann", 7)

        def test_sentinel(redislock_sentinel):
            Client(f"{redislock_sentinel.url}/4").init("ann", 7)

        def test_one_address_of_another_server(redislock_sentinel):
            url = redislock_sentinel.url.replace("/redislock", f",{REAL.removeprefix('redis://')}/redislock")
            with refused():
                Client(url).init("ann", 7)
    """
    result = run(suite)
    result.assert_outcomes(passed=3)
    assert warned_tests(result) == {"test_one_address_of_another_server"}


def test_port_of_a_stopped_server_is_no_longer_allowed(run):
    suite = """
        import subprocess, sys

        def test_it(redislock_server):
            with TemporaryServer(port=0) as server:
                pass
            code = f"import redislock.testing as t; s = t.TemporaryServer(port={server.port}).start(); "
            command = [sys.executable, "-uc", f"{code}print(); input()"]
            with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as other:
                other.stdout.readline()
                with refused():
                    Client(server.url).init("ann", 7)
                other.communicate(os.linesep.encode())
    """
    run(suite).assert_outcomes(passed=1, warnings=1)


@pytest.mark.ci
@with_and_without_isolation
def test_workers_can_change_the_servers_of_the_main_process(run, tmp_path, start_server, mode):
    programs.skip_without("xdist")
    conftest = """
        import os
        from redislock import Client
        from redislock.testing import TemporaryServer, allow_server

        if "SHARED" not in os.environ:  # a worker inherits it
            server = TemporaryServer(port=0).start()
            os.environ["SHARED"] = server.url
            allow_server(os.environ["CONTAINER"])
        Client(os.environ["SHARED"]).init("ann", 1)
    """
    (tmp_path / "conftest.py").write_text(dedent(conftest), encoding="utf-8")
    suite = """
        def test_it(redislock_server):
            Client(os.environ["SHARED"], db=3).init("ann", 7)
            Client(os.environ["CONTAINER"]).init("ann", 7)
    """
    result = run(suite, *mode, "-p", "xdist", "-n1", CONTAINER=start_server(port=0).url)
    result.assert_outcomes(passed=1, warnings=0)


@pytest.mark.ci
@with_and_without_isolation
def test_worker_that_replaces_a_crashed_one_can_change_its_database(run, start_server, mode):
    programs.skip_without("xdist")
    suite = """
        def test_crash():
            os._exit(1)

        def test_next(redislock_client):
            redislock_client.init("ann", 7)
    """
    result = run(suite, *mode, "-p", "xdist", "-n1", "--redislock-url", start_server(port=0).url)
    result.assert_outcomes(failed=1, passed=1, warnings=0)


# --- allow_server


@with_and_without_isolation
def test_allow_server_allows_one_database(run, start_server, mode):
    container = start_server(port=0)
    suite = """
        URL = os.environ["CONTAINER"]
        client = Client(URL, db=2)

        def test_before(redislock_server):
            with refused():
                client.init("ann", 7)

        def test_allowed(redislock_server):
            allow_server(f"{URL.replace('127.0.0.1', 'localhost')}/2?timeout=9")
            allow_server("memory://")
            client.init("ann", 7)

        def test_later(redislock_server):
            assert client.withdraw("ann", 1).balance == 6

        def test_other_database(redislock_server):
            with refused():
                Client(URL).init("ann", 7)
    """
    result = run(suite, *mode, CONTAINER=container.url)
    result.assert_outcomes(passed=4)
    assert warned_tests(result) == {"test_before", "test_other_database"}
    with redis.Redis.from_url(container.url) as raw:
        assert raw.info("keyspace").keys() == {"db2"}


@pytest.mark.ci
def test_allowed_url_covers_the_nodes_that_its_client_discovers(run, cluster):
    suite = """
        def test_it(redislock_server):
            allow_server(os.environ["NODE"])
            client = Client(os.environ["NODE"], prefix="allowed")
            for name in "abcdef":
                assert client.create(name).created
                client.delete(name)
    """
    run(suite, NODE=cluster.nodes[0].url).assert_outcomes(passed=1, warnings=0)


@pytest.mark.parametrize(
    ("url", "error"),
    [
        (None, TypeError),
        (b"redis://:s3same@host", TypeError),
        ("", redislock.ConfigurationError),
        ("http://:s3same@host", redislock.ConfigurationError),
    ],
)
def test_allow_server_refuses_an_invalid_url(url, error):
    with pytest.raises(error) as caught:
        allow_server(url)
    assert "s3same" not in str(caught.value)


# --- without the plugin


def test_module_may_import_the_fixtures_without_the_plugin(tmp_path, own_server, own_raw):
    suite = """
        from pytest_redislock import race, race_postgres, redislock_client, redislock_server

        @pytest.fixture(scope="module")
        def shop(redislock_server):
            yield
            redislock.default_client().delete("ann")

        def test_race(race):
            assert redislock.create("ann", 1).created

        def test_server(redislock_client, shop):
            assert redislock.create("ann", 1).created
            with refused():
                Client(REAL).init("ann", 7)

        def test_last_one_has_no_fixture_of_ours():
            pass
    """
    (tmp_path / "test_shop.py").write_text(HEAD + dedent(suite), encoding="utf-8")
    own_raw.set(BALANCE, 5000)
    variables = dict.fromkeys(["REDISLOCK_URL", "SHOP_REDIS"], own_server.url)
    done = programs.run(
        [sys.executable, "-m", "pytest"], cwd=tmp_path, PYTEST_DISABLE_PLUGIN_AUTOLOAD="1", **variables
    )
    assert "3 passed, 1 warning" in done.stdout
    assert own_raw.get(BALANCE) == b"5000"
