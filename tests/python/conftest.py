"""Fixtures for the tests below this folder: clients of every API, on every backend."""

import importlib.util
import itertools
import os

import pytest
import redis
from shared.clients.adapters import ADAPTERS, APIS_AND_BACKENDS
from shared.clients.runtimes import make_runtime
from shared.locks.lock_scripts import LockScripts
from shared.processes import fork_server
from shared.processes.programs import VARIABLES

from redislock._tools.servers import redis as redis_server

_numbers = itertools.count(1)


@pytest.fixture(params=APIS_AND_BACKENDS)
def api_and_backend(request):
    """The names of an API and a backend, such as ("asyncio", "server")."""
    api = request.param[0]
    if api in ("gevent", "uvloop") and importlib.util.find_spec(api) is None:
        pytest.skip(f"{api} is not installed")
    return request.param


@pytest.fixture
def url(api_and_backend, request):
    """The URL of the backend."""
    if api_and_backend[1] == "server":
        return request.getfixturevalue("server").url
    return f"memory://test-{os.getpid()}-{next(_numbers)}"


@pytest.fixture
def make_client(api_and_backend, url):
    """Create clients, in blocking adapters; they are closed after the test."""
    clients = []

    def make_client(**options):
        clients.append(ADAPTERS[api_and_backend[0]](url, **options))
        return clients[-1]

    yield make_client
    for each in clients:
        each.close()


@pytest.fixture
def client(make_client):
    """A client with default options, in a blocking adapter."""
    return make_client()


@pytest.fixture
def user_has_100(client, user):
    client.init(user, 100)


@pytest.fixture
def user_has_10(client, user):
    client.init(user, 10)


@pytest.fixture
def runtime(api_and_backend, url):
    """Threads, greenlets or asyncio tasks to run a test body in, with a client."""
    runtime = make_runtime(api_and_backend[0], url, timeout=10.0)
    yield runtime
    runtime.close()


@pytest.fixture
def clean_environment(monkeypatch, user):
    """Remove variables that change what commands do, and set a key prefix that no other test uses."""
    for name in (*VARIABLES, "NO_COLOR", "FORCE_COLOR"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("REDISLOCK_PREFIX", user)


@pytest.fixture
def name():
    """The name of a lock that no other test uses."""
    return f"lock-{os.getpid()}-{next(_numbers):05}"


@pytest.fixture
def bytes_client(server):
    """A redis-py client of the shared server that returns bytes."""
    with redis.Redis.from_url(server.url, protocol=2) as client:
        yield client


@pytest.fixture
def scripts(bytes_client):
    """The Lua scripts of locks, on the shared server."""
    bytes_client.delete(b"redislock:waits:host:1:nonce")  # waits of other tests with the same owners
    return LockScripts(bytes_client)


@pytest.fixture
def names(user):
    """The names of three locks that no other test uses."""
    return [f"{user}-{each}".encode() for each in "abc"]


@pytest.fixture
def without_hiredis(monkeypatch):
    """Let every version of redis-py use `encoding`, also if hiredis is installed."""
    monkeypatch.setattr("redis.connection.HIREDIS_AVAILABLE", False)


@pytest.fixture
def packer_of_hiredis():
    """A `command_packer` that ignores `encoding`, as redis-py 5 to 7 does if hiredis is installed."""
    from redis.connection import Encoder, PythonRespSerializer

    return PythonRespSerializer(6000, Encoder("utf-8", "strict", decode_responses=False).encode)


@pytest.fixture
def no_installed_server(monkeypatch):
    def find_no_server():
        raise redis_server.ServerNotFoundError("redis")

    monkeypatch.setattr(redis_server, "find_server", find_no_server)


@pytest.fixture
def locust_processes(monkeypatch):
    """Choose a free port for Locust's master, because several tests run at once. Kill Locust at the end."""
    port = str(redis_server.check_port(0))
    monkeypatch.setenv("LOCUST_MASTER_BIND_PORT", port)  # read by the master
    monkeypatch.setenv("LOCUST_MASTER_NODE_PORT", port)  # read by its workers
    yield
    fork_server.kill_all()
