"""`once` with connections that are cut: the work is done once, and its result is stored."""

import itertools
import threading

import pytest
import redis
from shared.clients.balance_changes import SHORT_TIMEOUT
from shared.timing.waiting import in_background, wait_until

import redislock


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
    for position in proxy.cut_positions(direction, length):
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


@pytest.mark.parametrize("setting", ["maxmemory", "min-replicas-to-write"])
def test_refused_result_is_unknown_because_it_is_sent_again(setting, own_server, make_proxy, connect, user):
    proxy = make_proxy(own_server)
    with redis.Redis(port=own_server.port) as admin:
        once = connect(proxy.url).once(user, ttl=60)
        once.peek()
        proxy.hold_new_connections()  # that of the background thread

        def work():
            admin.config_set(setting, 1)
            return "mine"

        with pytest.raises(redislock.OutcomeUnknownError, match=r"OOM|NOREPLICAS") as raised:
            once.run(work)
        assert raised.value.result == "mine"
        admin.config_set(setting, 0)
        proxy.release()
        wait_until(lambda: once.peek() == ("mine", False))
