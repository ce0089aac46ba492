"""Fixtures for fault tests: proxies in front of the shared server, and clients that are closed afterwards."""

import shutil
import tempfile
import time
import types
import urllib.parse
from pathlib import Path

import pytest
import redis
from shared.clients.adapters import combine_apis_with
from shared.clients.runtimes import make_runtime
from shared.cluster.payer import NAME, Payer
from shared.cluster.pods import Pods
from shared.locks.native_locks import Locker
from shared.network.host_names import HostNames, compile_resolver
from shared.network.proxy import Proxy
from shared.processes.application import Application
from shared.servers.passwords import EVERYTHING, SECRET
from shared.servers.server_version import find_redis
from shared.timing.clocks import Clock
from shared.timing.waiting import wait_until

import redislock
from redislock._tools.servers.redis import ServerProgram, find_server, send_command


@pytest.fixture(autouse=True)
def flush_scripts(request):
    """Let each test begin without the scripts that earlier tests have sent to the shared server.

    An unknown script needs a second round trip, so a fault would hit other bytes in each order of the tests.
    """
    if "server" in request.fixturenames:
        assert send_command(request.getfixturevalue("server").socket, "SCRIPT FLUSH", timeout=30) == "OK"


@pytest.fixture
def make_proxy():
    """Put a proxy in front of a server. With `unix`, it uses unix sockets, where clients have no address."""
    proxies = []
    folders = []

    def make(server, *, unix=False):
        if unix:
            folders.append(tempfile.mkdtemp(prefix="proxy-"))
            target = next(
                line.split('"')[1]
                for line in Path(server._folder, "conf").read_text(encoding="utf-8").split("\n")
                if line.startswith("unixsocket ")
            )
            proxies.append(Proxy(target, f"{folders[-1]}/socket"))
        else:
            proxies.append(Proxy(urllib.parse.urlsplit(server.url).port))
        return proxies[-1]

    yield make
    for proxy in proxies:
        proxy.close()
    for folder in folders:
        shutil.rmtree(folder)


@pytest.fixture
def proxy(make_proxy, server):
    """A proxy in front of the shared server, over TCP."""
    return make_proxy(server)


@pytest.fixture(scope="session")
def shared_clock(tmp_path_factory):
    return Clock(tmp_path_factory.mktemp("clock"))  # runs the compiler


@pytest.fixture
def clock(shared_clock):
    """The clock of `server_with_clock`."""
    shared_clock.set(0)
    return shared_clock


@pytest.fixture
def server_with_clock(start_server, clock):
    """A server whose clock can be set. Mark its tests with `clocks.needs_shims`."""
    return start_server(port=0, program=ServerProgram(clock.wrap(find_server().path)))


@pytest.fixture
def set_clock(clock, server_with_clock):
    """Set the offset of the server's clock in seconds. Valkey reads its clock up to 1 ms later."""
    with redis.Redis.from_url(server_with_clock.url) as raw:

        def clock_offset():
            seconds, micros = raw.time()
            return seconds + micros / 1e6 - time.time()

        def set_offset(seconds):
            clock.set(seconds)
            wait_until(lambda: abs(clock_offset() - seconds) < 0.2)

        yield set_offset


@pytest.fixture(scope="session")
def resolver(tmp_path_factory):
    return compile_resolver(tmp_path_factory.mktemp("resolver"))


@pytest.fixture
def host_names(resolver, tmp_path):
    """Host names whose addresses the test sets. Mark its tests with `clocks.needs_shims`."""
    return HostNames(resolver, tmp_path)


@pytest.fixture
def application(host_names):
    """Another process, whose clients resolve `host_names`."""
    return Application(**host_names.variables)


@pytest.fixture
def this_process(connect):
    """Takes the place of `application` in tests that need the log or the locks of their clients."""
    return types.SimpleNamespace(connect=connect)


@pytest.fixture
def start_payer(pods, host_names, application):
    """Let a host name list these nodes, and return a `Payer` with this name that has opened its account."""

    def start(*nodes):
        host_names.set(NAME, *(each.host for each in nodes))
        return Payer(application, f"{NAME}:{pods.port}").open_account()

    return start


@pytest.fixture
def pods(request):
    """Starts nodes of clusters at different loopback addresses, which needs Linux."""
    with Pods(find_redis(6, 2) if request.node.get_closest_marker("redis_6") else None) as started:
        yield started


@pytest.fixture
def connect():
    """Make blocking clients that are closed after the test."""
    clients = []

    def make(url, **options):
        clients.append(redislock.Client(url, **options))
        return clients[-1]

    yield make
    for client in clients:
        client.close()


@pytest.fixture(params=combine_apis_with("server"))
def api_and_backend(request):
    return request.param


@pytest.fixture
def runtime(api_and_backend, url):
    """A client of each API, for the `url` that the test file provides."""
    runtime = make_runtime(api_and_backend[0], url, timeout=10.0)
    yield runtime
    runtime.close()


@pytest.fixture
def proxied(connect, proxy):
    """A blocking client with default options that reaches the shared server through `proxy`."""
    return connect(proxy.url)


@pytest.fixture(params=[5, pytest.param(0.1, marks=pytest.mark.timing)], ids=["untimed", "timed"])
def tolerance(request):
    """Seconds that a call may take beyond its timeout."""
    return request.param


@pytest.fixture
def locker():
    """Make lock clients (`Locker`) that are closed after the test."""
    lockers = []

    def make(url, **options):
        lockers.append(Locker(url, **options))
        return lockers[-1]

    yield make
    for locker_ in lockers:
        locker_.close()


@pytest.fixture
def name(user):
    """The name of a lock that no other test uses."""
    return f"lock-of-{user}"


@pytest.fixture
def acl_server(start_server):
    """A server with a password and users, and an admin connection to it."""
    server = start_server(
        port=0,
        config={
            "requirepass": SECRET,
            "user": [
                f"admin on >{SECRET} {EVERYTHING}",
                f"bob on >{SECRET} {EVERYTHING}",
                f"nomulti on >{SECRET} {EVERYTHING} -multi",
                f"noexec on >{SECRET} {EVERYTHING} -exec",
                f"nowatch on >{SECRET} {EVERYTHING} -watch",
                f"noscript on >{SECRET} {EVERYTHING} -evalsha -eval",
                f"nokill on >{SECRET} {EVERYTHING} -client +client|id +client|info +client|setname",
                f"noset on >{SECRET} {EVERYTHING} -set",
                f"reader on >{SECRET} {EVERYTHING} -@write",
                f"foreign on >{SECRET} ~other:* &* +@all",
                f"disabled off >{SECRET} {EVERYTHING}",
                f"open on nopass {EVERYTHING}",
            ],
        },
    )
    with redis.Redis.from_url(server.url, password=SECRET, decode_responses=True) as raw:
        yield server, raw
