"""The client notices an eviction policy that it could not see at first, and `health` says what is hidden."""

import json
import re
import time

import pytest
from shared.network.proxy import Proxy
from shared.processes import programs
from shared.processes.command_line import OK, invoke
from shared.servers.busy_server import busy_server
from shared.timing.clocks import FROM_FILE, compile_shim, needs_shims
from shared.timing.waiting import in_background, wait_until

import redislock
from redislock._tools.servers.redis import send_command
from redislock.testing import TemporaryCluster

pytestmark = pytest.mark.gate

EVICTING = {"maxmemory": "64mb", "maxmemory-policy": "volatile-lru"}
PERSISTENT = {"appendonly": "yes", "appendfsync": "always", "aof-load-truncated": "no"}


def start_evicting(server):
    """Change the policy. The connections stay open."""
    for name, value in EVICTING.items():
        assert send_command(server.socket, f"CONFIG SET {name} {value}") == "OK"


def check_refused(client, strategy="lua"):
    with pytest.raises(redislock.ConfigurationError, match="volatile-lru"):
        client.withdraw("ann", 1, strategy=strategy)


PAY_FOR_MINUTES = """
    import struct, sys
    import redis, redislock
    url, strategy, offset = sys.argv[1:]
    client, raw = redislock.Client(url), redis.Redis.from_url(url)

    def set_clock(seconds):
        with open(offset, "r+b") as file: file.write(struct.pack("q", seconds * 10**9))

    def pay():
        try: return client.withdraw("ann", 1, strategy=strategy).status
        except redislock.ConfigurationError: return "refused"

    def count_readings():
        count = raw.info("commandstats").get("cmdstat_info", {"calls": 0})["calls"]
        raw.config_resetstat()
        return count

    client.create("ann", 100)
    pay()
    count_readings()
    set_clock(70)
    client.balance("ann")
    assert count_readings() == 0, "only changes read the policy"
    assert [pay() for _ in range(5)] == ["ok"] * 5
    assert count_readings() == 1
    raw.config_set("maxmemory", "64mb")
    raw.config_set("maxmemory-policy", "volatile-lru")
    assert pay() == "ok"
    set_clock(140)
    pay()  # does not wait for the reading
    assert pay() == "refused"
"""


@needs_shims[0]
@needs_shims[1]
@pytest.mark.parametrize("strategy", ["lua", "watch"])
def test_policy_is_read_again_once_a_minute(own_server, tmp_path, strategy):
    shim = compile_shim(tmp_path, FROM_FILE, "CLOCK_BOOTTIME")
    offset = tmp_path / "offset"
    offset.write_bytes(bytes(8))
    programs.run_python(
        PAY_FOR_MINUTES, own_server.url, strategy, offset, LD_PRELOAD=shim, CLOCK_OFFSET_FILE=offset
    )


def test_restart_with_another_policy_is_noticed_with_only_watch(own_server, connect):
    client = connect(own_server.url)
    assert client.withdraw_watch("ann", 1).status == "missing"
    start_evicting(own_server)
    assert send_command(own_server.socket, "CONFIG REWRITE") == "OK"
    own_server.kill()
    own_server.start()
    time.sleep(0.02)  # only an idle connection is probed
    check_refused(client, "watch")


@pytest.mark.parametrize("evicts", [True, False])
def test_busy_server_is_asked_again_before_a_change(own_server, own_raw, connect, evicts):
    connect(own_server.url).create("ann", 10)
    if evicts:
        start_evicting(own_server)
    client = connect(own_server.url)
    with busy_server(own_server, own_raw), pytest.raises(redislock.ServerError, match="BUSY"):
        client.withdraw("ann", 1)
    if evicts:
        check_refused(client)
    else:
        assert client.withdraw("ann", 1).balance == 9


def test_lock_waits_for_a_server_that_is_busy_during_the_handshake(own_server, make_proxy, own_raw, connect):
    proxy = make_proxy(own_server)
    lock = connect(proxy.url).lock("report", wait=30)
    with busy_server(own_server, own_raw):
        acquiring = in_background(lock.acquire)
        wait_until(lambda: proxy.last_requests.count(b"memory") > 2)
    acquiring.result(30).release()


# --- servers whose INFO lacks fields


class HidingProxy(Proxy):
    """Replaces INFO with a script that returns the server's INFO without one field."""

    def __init__(self, server, field):
        script = b"return (string.gsub(redis.call('INFO'), '\\n%s:[^\\n]*', ''))" % field.encode()
        self._call = b"*3\r\n$4\r\nEVAL\r\n$%d\r\n%s\r\n$1\r\n0\r\n" % (len(script), script)
        super().__init__(server.port)

    def rewrite(self, request):
        info = rb"\*1\r\n\$4\r\nINFO\r\n|\*2\r\n\$4\r\nINFO\r\n\$6\r\nmemory\r\n"
        return re.sub(info, lambda _: self._call, request)


def test_policy_without_maxmemory_is_refused(start_server, connect):
    server = start_server(port=0, config={"maxmemory-policy": "volatile-lru"})
    assert connect(server.url).create("ann", 10)  # maxmemory:0
    with HidingProxy(server, "maxmemory") as proxy:
        client = connect(proxy.url)
        check_refused(client)
        assert any("volatile-lru" in warning for warning in client.health().warnings)


def test_calls_work_if_the_policy_is_hidden_and_health_says_so(start_server, connect):
    with HidingProxy(start_server(port=0, config=EVICTING | PERSISTENT), "maxmemory_policy") as proxy:
        assert connect(proxy.url).create("ann", 10)
        output = invoke("health", "--strict", "--url", proxy.url, code=OK).stdout
    assert re.search(r"^not checked.*: eviction$", output, re.MULTILINE)


@pytest.mark.parametrize(
    ("field", "check"),
    [
        ("maxmemory", "used memory"),
        ("used_memory", "used memory"),
        ("aof_enabled", "persistence"),
        ("role", "role"),
        ("connected_slaves", "replicas"),
    ],
)
def test_health_names_each_check_whose_field_is_hidden(start_server, connect, field, check):
    server = start_server(port=0, config={"maxmemory": "64mb", **PERSISTENT})
    assert "not_checked" not in connect(server.url).health().details
    with HidingProxy(server, field) as proxy:
        assert check in connect(proxy.url).health().details["not_checked"].split(", ")


# --- health --features


def failing_features(url, *options):
    report = json.loads(invoke("health", "--features", "--json", "--url", url, *options, code=OK).stdout)
    return {name: feature["problem"] for name, feature in report["features"].items() if not feature["works"]}


def test_changes_and_locks_are_not_said_to_work_on_an_evicting_server(start_server):
    url = start_server(port=0, config=EVICTING).url
    failing = failing_features(url, "--stock-key", "stock:{sku}")
    assert {"withdraw", "withdraw_watch", "locks", "change_stream", "stock"} <= set(failing)
    assert all("volatile-lru" in problem and "allow_eviction" in problem for problem in failing.values())
    assert failing_features(f"{url}?allow_eviction=yes") == {}


@pytest.mark.ci
def test_one_evicting_master_of_a_cluster_is_enough():
    with TemporaryCluster(3) as cluster:
        start_evicting(cluster.nodes[-1])
        assert "volatile-lru" in failing_features(cluster.url)["withdraw"]
