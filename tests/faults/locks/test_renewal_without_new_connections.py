"""A lock is kept while its client's connection works, although the server refuses new connections."""

import time

import pytest
import redis
from shared.locks.lock_types import RENEWED, renewal_of
from shared.processes import programs
from shared.timing.waiting import wait_until

import redislock

pytestmark = pytest.mark.gate

REFUSALS = {
    "password": (lambda raw: raw.config_set("requirepass", "changed"), "password"),
    "maxclients": (lambda raw: raw.config_set("maxclients", 1), "max number of clients"),
}


@pytest.fixture
def url(start_server):
    """The URL of a server that only this test uses."""
    return start_server(port=0, config={"requirepass": "secret"}).url.replace("://", "://:secret@")


@pytest.fixture
def raw(url):
    with redis.Redis.from_url(url, single_connection_client=True) as client:
        yield client


def failed_renewals(caplog, name):
    return [each for each in caplog.messages if "renewal" in each and name in each]


@pytest.mark.all_apis
@pytest.mark.ci
@pytest.mark.parametrize("refusal", REFUSALS)
async def test_lock_is_renewed_through_the_connection_of_its_client(rt, raw, name, refusal, caplog):
    refuse, reason = REFUSALS[refusal]
    await rt.result(rt.client.balance("ann"))  # connects
    refuse(raw)
    async with rt.holding(rt.client.lock(name, lease=RENEWED)) as held:
        await rt.sleep(1.5 * RENEWED)
        held.raise_if_lost()
        assert raw.exists(name)
    assert not raw.exists(name)
    [warning] = failed_renewals(caplog, name)
    assert reason in warning
    assert "secret" not in warning


def test_locks_of_several_clients_are_renewed(url, raw, connect, name):
    clients = [connect(url) for _ in range(3)]
    for each in clients:
        each.balance("ann")  # connects
    REFUSALS["password"][0](raw)
    locks = [each.lock(f"{name}-{number}", lease=RENEWED).acquire() for number, each in enumerate(clients)]
    wait_until(renewal_of(*locks))
    for each in locks:
        each.release()


@pytest.mark.ci
def test_lock_is_renewed_although_new_connections_get_no_answer(own_server, make_proxy, connect, name):
    proxy = make_proxy(own_server)
    with connect(proxy.url).lock(name, lease=6) as held:
        proxy.hold_new_connections()
        time.sleep(7)
        held.raise_if_lost()


@pytest.mark.ci
def test_error_names_the_reason_if_no_connection_works(url, raw, connect, name, caplog):
    client = connect(url)
    client.balance("ann")  # connects
    REFUSALS["password"][0](raw)
    held = client.lock(name, lease=RENEWED).acquire()
    raw.client_kill_filter(_type="normal", skipme=True)
    wait_until(lambda: held.lost)
    with pytest.raises(redislock.LockLostError, match=r"renewal has failed.*password"):
        held.raise_if_lost()
    wait_until(lambda: failed_renewals(caplog, name))
    assert len(failed_renewals(caplog, name)) == 1


@pytest.mark.ci
def test_unanswered_renewal_does_not_cost_the_client_its_connection(own_server, make_proxy, connect, name):
    proxy = make_proxy(own_server)
    client = connect(proxy.url)
    client.create("ann", 10)
    proxy.refuse()
    with client.lock(name, lease=6):
        proxy.hold("reply")
        time.sleep(4.3)  # the first renewal begins after 2 s, and has a third of the lease
        proxy.release()
    assert client.withdraw("ann", 1).balance == 9


@pytest.mark.ci
def test_idle_client_keeps_its_lock_without_file_descriptors(url, name):
    programs.run_python(
        """
        import resource, sys, time
        import redis, redislock
        url, name, lease = sys.argv[1:]
        raw = redis.Redis.from_url(url, single_connection_client=True)
        client = redislock.Client(url)
        client.balance("ann")  # connects
        [own] = [each["id"] for each in raw.client_list() if each["id"] != str(raw.client_id())]
        held = client.lock(name, lease=float(lease)).acquire()
        _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (3, hard_limit))  # a closed descriptor does not help
        for each in raw.client_list():  # the connection for renewals, if it is open already
            if each["id"] not in (own, str(raw.client_id())): raw.client_kill_filter(_id=each["id"])
        time.sleep(1.5 * float(lease))
        resource.setrlimit(resource.RLIMIT_NOFILE, (100, hard_limit))
        held.raise_if_lost()
        held.release()
        """,
        url,
        name,
        RENEWED,
    )


def test_warning_of_a_failed_renewal_is_no_lost_lock(url, name):
    """Without the public API, no thread takes the notices."""
    output = programs.run_python(
        """
        import logging, sys
        import redis
        from shared.locks.native_locks import Locker
        from redislock import _core
        url, name = sys.argv[1:]
        logging.basicConfig(stream=sys.stdout)
        raw = redis.Redis.from_url(url, single_connection_client=True)
        locker = Locker(url)
        locker.release(locker.acquire(name))  # connects
        raw.config_set("requirepass", "changed")
        held = locker.acquire(name, lease=3, renew=True)
        _core.wait_for_notice(30)
        assert _core.take_lost() is None
        print("before the log")
        _core.log_lock_warnings()
        """,
        url,
        name,
    )
    assert "renewal" in output.partition("before the log")[2]
