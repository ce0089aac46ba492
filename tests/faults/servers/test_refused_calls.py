"""Which calls a client refuses on a server that evicts keys, and on one that a test run must not change."""

import contextlib
import time

import pytest
import redis
from shared.clients.every_call import CALLS
from shared.locks.lock_types import renewal_of
from shared.servers.all_keys import read_all
from shared.timing.waiting import wait_until

import redislock
from redislock import _core
from redislock._tools.servers.allowed import loopback
from redislock._tools.servers.redis import send_command
from redislock.testing import TemporaryCluster, TemporarySentinel

pytestmark = pytest.mark.gate

EVICTING = {"maxmemory": "64mb", "maxmemory-policy": "volatile-lru"}

READS = ("accounts", "balance", "expires_at", "health", "history", "outcome", "reservations", "level", "peek")
READS += ("locks", "get", "close")
FINISHES = ("cancel", "confirm", "extend", "release")
REMOVALS = ("delete", "refund", "unlock", "forget", "reset")


def kind_of(call):
    owner, method = call.split()[0].split(".")
    only_finishes = method in FINISHES or (owner, method) == ("HeldLock", "__enter__")
    if only_finishes or method in READS or (method == "locked" and owner != "Client"):
        return "other"
    return "removal" if method in REMOVALS else "begin"


def start_evicting(server):
    """Change the setting as by a restart, after which clients have to connect again."""
    for name, value in EVICTING.items():
        assert send_command(server.socket, f"CONFIG SET {name} {value}") == "OK"
    send_command(server.socket, "CLIENT KILL TYPE normal")
    time.sleep(0.02)  # only an idle connection is probed


def stop_evicting(server):
    assert send_command(server.socket, "CONFIG SET maxmemory-policy noeviction") == "OK"


@pytest.fixture
def protect():
    """Protect all but the allowed servers, and treat a temporary server like a real one."""
    with contextlib.ExitStack() as undo:

        def protect(server):
            _core.revoke_database(loopback(server.port))
            undo.callback(_core.allow_database, loopback(server.port))
            _core.protect_other_servers("the real server")

        undo.callback(_core.protect_other_servers, None)
        yield protect


def contents_of(raw):
    return {key: value for key, value, _ in read_all(raw)}


def refused_calls(subjects, raw, message):
    """Make each call, and return the names of those that were refused. They must change nothing."""
    refused = {}
    for call, (client, subject) in subjects.items():
        before = contents_of(raw)
        try:
            CALLS[call].run(client, subject)
        except redislock.ConfigurationError as error:
            refused[call] = str(error)
            assert contents_of(raw) == before, call
    assert all(message in each for each in refused.values())
    return set(refused)


@pytest.fixture
def subjects(own_server, connect):
    """For each call, a client and the data that the call needs."""
    clients = {call: connect(own_server.url) for call in CALLS}
    return {
        call: (client, CALLS[call].prepare(client, f"name-{number:03}"))
        for number, (call, client) in enumerate(clients.items())
    }


@pytest.mark.ci
def test_evicting_server_gets_no_call_that_begins_something(subjects, own_server, own_raw):
    start_evicting(own_server)
    refused = refused_calls(subjects, own_raw, "volatile-lru")
    assert refused == {call for call in CALLS if kind_of(call) == "begin"}


@pytest.mark.ci
def test_protected_server_gets_no_removals_either(subjects, own_server, own_raw, protect):
    protect(own_server)
    refused = refused_calls(subjects, own_raw, "the real server")
    assert refused == {call for call in CALLS if kind_of(call) != "other"}


# --- eviction


@pytest.fixture
def evicting(start_server):
    return start_server(port=0, config=EVICTING)


@pytest.mark.parametrize("strategy", ["lua", "lock", "watch"])
def test_first_call_is_refused_unless_eviction_is_allowed(evicting, connect, strategy):
    assert connect(evicting.url, allow_eviction=True).create("ann", 10)
    with pytest.raises(
        redislock.ConfigurationError, match=r"maxmemory-policy is volatile-lru.*allow_eviction"
    ):
        connect(evicting.url).withdraw("ann", 1, strategy=strategy)
    assert connect(f"{evicting.url}?allow_eviction=yes").withdraw("ann", 1, strategy=strategy).balance == 9


def test_nothing_is_refused_if_info_is_forbidden(evicting, connect):
    send_command(evicting.socket, "ACL SETUSER default -info")
    assert connect(evicting.url).create("ann", 10)


def is_refused(call):
    try:
        call()
    except redislock.ConfigurationError:
        return True
    return False


@pytest.mark.parametrize("strategy", ["lua", pytest.param("watch", marks=pytest.mark.ci)])
def test_corrected_server_needs_no_restart(evicting, connect, strategy):
    client = connect(evicting.url)
    with redis.Redis.from_url(evicting.url) as raw:
        began = time.monotonic()
        assert all(is_refused(lambda: client.withdraw("ann", 1, strategy=strategy)) for _ in range(200))
        readings = raw.info("commandstats")["cmdstat_info"]["calls"]
        assert readings <= 1 + (time.monotonic() - began)
    stop_evicting(evicting)
    time.sleep(1)
    assert client.withdraw("ann", 1, strategy=strategy).status == "missing"


@pytest.mark.parametrize("strategy", ["lua", "lock", "watch"])
def test_request_with_a_lost_reply_is_finished(own_server, own_raw, make_proxy, connect, strategy):
    proxy = make_proxy(own_server)
    client = connect(proxy.url)
    client.create("ann", 10)
    assert client.withdraw("ann", 1, strategy=strategy, idempotency_key="first")
    reply_bytes = proxy.count_bytes(
        lambda: client.withdraw("ann", 1, strategy=strategy, idempotency_key="second")
    )
    for setting in EVICTING.items():
        own_raw.config_set(*setting)
    proxy.cut("reply", reply_bytes["reply"] - 3)
    assert client.withdraw("ann", 1, strategy=strategy, idempotency_key="third").balance == 7
    assert not proxy.cut_pending


def test_lock_is_renewed_and_once_stores_its_result(own_server, connect):
    client = connect(own_server.url)
    once = client.once("report", ttl=60)

    def work():
        start_evicting(own_server)
        assert is_refused(lambda: client.create("ann"))
        return 42

    with client.lock("report-lock", lease=1.8) as held:
        assert once.run(work).value == 42
        wait_until(renewal_of(held))
    assert once.run(work).value == 42


@pytest.mark.ci
@pytest.mark.parametrize("start", [TemporaryCluster, TemporarySentinel])
def test_masters_that_the_url_does_not_name_are_checked(start, connect):
    with start(config=EVICTING) as servers:
        client = connect(servers.url)
        assert all(is_refused(lambda name=name: client.create(name)) for name in "abc")


# --- servers that are not allowed


def test_refused_change_with_acks_writes_no_key(own_server, own_raw, connect, protect):
    client = connect(own_server.url, acks=1, acks_timeout=0.01)
    protect(own_server)
    assert is_refused(lambda: client.withdraw("ann", 1))
    assert is_refused(lambda: client.delete("ann"))
    assert not [name for name in own_raw.info("commandstats") if "eval" in name]


def test_refusal_follows_the_handshake_and_sends_no_change(own_server, own_raw, connect, protect):
    client = connect(own_server.url, allow_eviction=True)
    protect(own_server)
    for strategy in ("lua", "lock", "watch"):
        assert is_refused(lambda strategy=strategy: client.withdraw("ann", 1, strategy=strategy))
    assert is_refused(lambda: client.delete("ann"))
    assert not [name for name in own_raw.info("commandstats") if "eval" in name or "watch" in name]
    assert is_refused(lambda: client.unlock("report"))
    with pytest.raises(redislock.Error, match="db=99"):
        connect(own_server.url, db=99).create("ann")
