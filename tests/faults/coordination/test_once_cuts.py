"""`once` with connections that are cut: the work is done once, and its result is stored."""

import itertools
import threading
import time

import pytest
from shared.clients.balance_changes import SHORT_TIMEOUT
from shared.servers.busy_server import busy_server
from shared.timing.waiting import in_background, wait_until

import redislock

pytestmark = pytest.mark.gate


@pytest.mark.ci
@pytest.mark.parametrize("close_mode", ["fin", "rst"])
@pytest.mark.parametrize("direction", ["request", "reply"])
def test_work_is_done_once_after_any_cut(direction, close_mode, proxy, connect, server, user):
    client, direct = connect(proxy.url, timeout=20), connect(server.url)
    client.once(f"{user}-0", ttl=60).run(lambda: 0)  # loads the scripts
    length = proxy.count_bytes(lambda: client.once(f"{user}-{direction}-other", ttl=60).run(lambda: 0))[
        direction
    ]
    assert length > (30 if direction == "reply" else 300)
    for position in proxy.cut_positions(direction, length, sampled=True):
        key = f"{user}-{direction}-{position:05}"
        calls = []
        client.balance("nobody")
        proxy.cut(direction, position, close_mode)
        result = client.once(key, ttl=60).run(
            lambda calls=calls, position=position: calls.append(1) or position
        )
        proxy.cancel_cut()
        message = f"{direction} cut by {close_mode} at byte {position}"
        assert (result, calls) == ((position, True), [1]), message
        assert direct.once(key, ttl=60).run(lambda: "again") == (position, False), message


def test_result_with_lost_reply_is_stored_once(proxy, connect, server, user):
    client, direct = connect(proxy.url, timeout=20), connect(server.url)
    client.once(f"{user}-0", ttl=60).run(lambda: 0)
    once = client.once(user, ttl=60)
    started = threading.Event()

    def work():
        proxy.hold("reply", new_connections=False)
        started.set()
        return "mine"

    running = in_background(lambda: once.run(work))
    assert started.wait(5)
    wait_until(lambda: direct.once(user, ttl=60).peek() == ("mine", False))
    proxy.cut_all()
    assert running.result(10) == ("mine", True)


def test_result_without_reply_is_unknown(proxy, connect, server, user):
    client, direct = connect(proxy.url, timeout=SHORT_TIMEOUT), connect(server.url)
    client.once(f"{user}-0", ttl=60).run(lambda: 0)

    def work():
        proxy.hold("reply")
        return "mine"

    with pytest.raises(redislock.OutcomeUnknownError) as raised:
        client.once(user, ttl=60, lease=SHORT_TIMEOUT).run(work)
    assert raised.value.result == "mine"
    proxy.release()
    assert direct.once(user, ttl=60).peek() == ("mine", False)


def test_result_is_stored_after_an_outage(proxy, connect, server, user):
    client, direct = connect(proxy.url, timeout=SHORT_TIMEOUT), connect(server.url)

    def work():
        proxy.refuse()
        proxy.cut_all()
        threading.Timer(SHORT_TIMEOUT + 0.3, proxy.refuse, [False]).start()
        return "mine"

    assert client.once(user, ttl=60).run(work) == ("mine", True)
    assert direct.once(user, ttl=60).run(lambda: "again") == ("mine", False)


@pytest.mark.parametrize("forbidden", ["set", "get"])
def test_forbidden_command_raises_permission_denied(forbidden, start_server, user):
    server = start_server(port=0, config={"user": f"restricted on >x ~* &* +@all -{forbidden}"})
    calls = itertools.count(1)
    with redislock.Client(f"redis://restricted:x@127.0.0.1:{server.port}") as restricted:
        with pytest.raises(redislock.PermissionDeniedError):
            restricted.once(user, ttl=60).run(lambda: next(calls))
        with redislock.Client(server.url) as admin:
            assert admin.once(user, ttl=60, wait=10).run(lambda: "admin") == ("admin", True)


REFUSALS = {"OOM": "maxmemory", "NOREPLICAS": "min-replicas-to-write"}  # the settings that cause them


def wait_for_refusals(raw, count):
    before = raw.info("stats")["total_error_replies"]
    wait_until(lambda: raw.info("stats")["total_error_replies"] >= before + count)


def refusing_work(raw, setting):
    """Return work that makes the server refuse its result."""

    def work():
        raw.config_set(setting, 1)
        return "mine"

    return work


@pytest.mark.parametrize("setting", REFUSALS.values(), ids=REFUSALS)
def test_refused_result_is_stored_when_the_server_accepts_writes_again(setting, own_server, own_raw, connect):
    once = connect(own_server.url).once("invoice", ttl=60)
    running = in_background(lambda: once.run(refusing_work(own_raw, setting)))
    wait_for_refusals(own_raw, 6)
    own_raw.config_set(setting, 0)
    assert running.result(10) == ("mine", True)
    assert once.run(lambda: "again") == ("mine", False)


def test_result_is_stored_after_a_long_script(own_server, own_raw, connect):
    once = connect(own_server.url).once("invoice", ttl=60)
    started, finish = threading.Event(), threading.Event()
    running = in_background(lambda: once.run(lambda: started.set() or finish.wait(10)))
    assert started.wait(10)
    with busy_server(own_server, own_raw):
        finish.set()
        time.sleep(0.3)  # a busy server refuses INFO, so its refusals cannot be counted
    assert running.result(10) == (True, True)


@pytest.mark.ci
@pytest.mark.parametrize(("refusal", "setting"), REFUSALS.items(), ids=REFUSALS)
def test_refused_result_is_unknown_because_it_is_sent_again(refusal, setting, own_server, own_raw, connect):
    once = connect(own_server.url, timeout=3).once("invoice", ttl=60, lease=2)
    with pytest.raises(redislock.OutcomeUnknownError, match=refusal) as raised:
        once.run(refusing_work(own_raw, setting))
    assert raised.value.result == "mine"
    wait_for_refusals(own_raw, 3)  # of the background thread
    own_raw.config_set(setting, 0)
    wait_until(lambda: once.peek() == ("mine", False))


@pytest.mark.ci
def test_renewals_do_not_extend_the_time_for_a_refused_result(own_server, own_raw, connect):
    lease = 6
    client = connect(own_server.url, timeout=SHORT_TIMEOUT)
    began = time.monotonic()
    with pytest.raises(redislock.OutcomeUnknownError, match="OOM"):
        client.once("invoice", ttl=60, lease=lease).run(refusing_work(own_raw, "maxmemory"))
    assert lease - 2 < time.monotonic() - began < lease + 3
    wait_until(lambda: not own_raw.exists("{invoice}:redislock:turn"), lease / 2)  # renewed, then released
