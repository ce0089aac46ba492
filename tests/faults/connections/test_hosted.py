"""Servers that forbid commands, as hosted ones do, and proxies in front of a server."""

import json
import logging
import os
import re
import shutil
import socket
from datetime import UTC, datetime, timedelta

import pytest
import redis
from shared.locks.lock_scripts import side_key
from shared.processes import programs
from shared.processes.command_line import OK, REFUSED, invoke
from shared.servers.server_version import rule_against
from shared.timing.waiting import in_background, wait_until

import redislock
from redislock._tools.servers.redis import check_port

pytestmark = pytest.mark.gate

WAIT = 30  # seconds; no call needs that long


def forbid(command):
    """Return the settings of a server whose ACL forbids a command."""
    return {"user": f"default on nopass ~* &* +@all {rule_against(command)}"}


def remove(*commands):
    """Return the settings of a server that does not know these commands."""
    return {"rename-command": [f'{each} ""' for each in commands]}


def warnings_of(caplog):
    return [each.getMessage() for each in caplog.records if each.levelno == logging.WARNING]


@pytest.fixture
def start_listener(tmp_path):
    """Start a program from the PATH, and wait until it listens on a port. Return its URL."""

    def is_listening(port):
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    def start(port, program, *arguments):
        if shutil.which(program) is None and os.environ.get("REDISLOCK_TEST_ALL") != "1":
            pytest.skip(f"{program} is not on the PATH")
        programs.start([program, *arguments], cwd=tmp_path, stdout=None, stderr=None)
        wait_until(lambda: is_listening(port), WAIT)
        return f"redis://127.0.0.1:{port}"

    return start


# ---- Scripts may use only the keys that they have declared


@pytest.fixture
def strict(start_listener, tmp_path):
    """The URL of a Kvrocks that refuses scripts with undeclared keys."""
    port = check_port(0)
    options = ("--bind", "127.0.0.1", "--port", port, "--dir", tmp_path, "--lua-strict-key-accessing", "yes")
    return start_listener(port, "kvrocks", *options)


def await_waiters(url, name, count):
    with redis.Redis.from_url(url, protocol=2) as raw:
        wait_until(lambda: raw.zcard(side_key(name.encode(), b"queue")) == count, WAIT)


def use(lock):
    with lock as held:
        return held.fence


# For each kind: the lock of the holder, and that of the callers that wait.
LOCKS = {
    "mutex": lambda client: (client.lock("x"), client.lock("x", wait=WAIT)),
    "semaphore": lambda client: (client.semaphore("x", 1), client.semaphore("x", 1, wait=WAIT)),
    "readers": lambda client: (client.rw_lock("x").write(), client.rw_lock("x").read(wait=WAIT)),
    "writers": lambda client: (client.rw_lock("x").read(), client.rw_lock("x").write(wait=WAIT)),
}


@pytest.mark.timing  # after a pause, waiters lose their place in the queue
@pytest.mark.parametrize("kind", LOCKS)
def test_callers_wait_in_the_queue_with_one_warning(strict, connect, caplog, kind):
    holder, waiter = LOCKS[kind](connect(strict))
    with holder as held:
        waiting = []
        for count in (1, 2, 3):
            waiting.append(in_background(lambda: use(waiter)))
            await_waiters(strict, "x", count)
    fences = [held.fence, *(each.result(WAIT) for each in waiting)]
    assert fences == sorted(set(fences))
    [warning] = warnings_of(caplog)
    assert "deadlocks" in warning


@pytest.mark.ci
def test_waiter_gets_the_lock_of_a_dead_holder_and_another_one_leaves(strict, connect):
    client = connect(strict)
    with redis.Redis.from_url(strict, protocol=2) as raw:
        raw.set("x", "token of a dead holder")
        assert not client.lock("x").acquire(wait=0.1)
        waiting = in_background(lambda: use(client.lock("x", wait=WAIT)))
        await_waiters(strict, "x", 1)
        raw.delete("x")  # only a refresh notices this
    assert waiting.result(10)  # earlier than the waiter repeats its request


@pytest.mark.ci
def test_once_runs_once_while_others_wait(strict, connect):
    once = connect(strict).once("work", ttl=60)
    with once as turn:
        waiting = [in_background(lambda: once.run(lambda: "again")) for _ in range(3)]
        await_waiters(strict, "{work}:redislock:turn", 3)
        turn.result = "first"
    assert [each.result(WAIT) for each in waiting] == [("first", False)] * 3


@pytest.mark.ci
def test_multi_lock_waits_without_disturbing_the_holders(strict, connect, caplog):
    client = connect(strict)
    with client.lock("a"):
        waiting = in_background(lambda: use(client.multi_lock(["a", "b"], wait=WAIT)))
        assert not in_background(lambda: client.multi_lock(["a", "b"]).acquire(wait=0.3)).result(WAIT)
        assert use(client.lock("b", wait=0))
    assert waiting.result(WAIT)
    [warning] = warnings_of(caplog)
    assert "multi_lock" in warning


@pytest.mark.ci
def test_callers_can_wait_again_after_the_server_has_become_strict(strict, connect):
    def wait_for_lock():
        with client.lock("x"):
            return in_background(lambda: client.lock("x").acquire(wait=1.2)).exception(WAIT)

    client = connect(strict)
    with redis.Redis.from_url(strict, protocol=2) as raw:
        raw.config_set("lua-strict-key-accessing", "no")
        assert wait_for_lock() is None
        raw.config_set("lua-strict-key-accessing", "yes")
    wait_until(lambda: wait_for_lock() is None, 10)


@pytest.mark.ci
def test_accounts_work(strict, connect):
    client = connect(strict, change_stream=True)
    client.init("ann", 10)
    for strategy in ("lua", "lock", "watch") * 2:
        assert client.withdraw("ann", 3, strategy=strategy, idempotency_key=strategy)
    assert not client.reserve("ann", 2, "id")
    assert client.balance("ann") == 1


@pytest.mark.ci
def test_features_of_a_server_that_refuses_undeclared_keys(strict):
    assert set(failing_features(strict)) == {"deadlock detection"}


# ---- CLIENT


@pytest.mark.parametrize("config", [forbid("client|setname"), remove("CLIENT")])
def test_refused_client_name_is_one_warning(start_server, connect, caplog, config):
    client = connect(start_server(config=config).url, client_name="shop")
    client.init("ann", 10)
    assert client.withdraw_watch("ann", 3).balance == 7  # on a second connection
    [warning] = warnings_of(caplog)
    assert "client_name" in warning


# ---- WAIT

CHANGES = {
    **{
        each: lambda client, each=each: client.withdraw("ann", 3, strategy=each, acks=1)
        for each in ("lua", "lock", "watch")
    },
    "deposit": lambda client: client.deposit("ann", 3, acks=1),
    "reserve": lambda client: client.reserve("ann", 3, "id", acks=1),
    "change": lambda client: client.change("ann", lambda _: -3, acks=1),
    "change under lock": lambda client: client.change("ann", lambda _: -3, strategy="lock", acks=1),
    "mutex": lambda client: client.lock("x", acks=1).acquire(),
}


@pytest.mark.parametrize(
    ("config", "error"),
    [(remove("WAIT"), redislock.ConfigurationError), (forbid("wait"), redislock.PermissionDeniedError)],
)
def test_acks_without_wait_fail_before_the_change(start_server, connect, config, error):
    client = connect(start_server(config=config).url)
    client.init("ann", 10)
    for name, change in CHANGES.items():
        with pytest.raises(error, match=r"WAIT.*acks"):
            change(client)
        assert client.balance("ann") == 10, name
    assert not client.lock("x").locked()
    assert client.withdraw_lock("ann", 3).balance == 7  # without acks


# ---- redislock health


def health(url, *options):
    return invoke("health", "--url", url, *options, code=OK).stdout


def failing_features(url):
    features = json.loads(health(url, "--features", "--json"))["features"]
    return {name: each["problem"] for name, each in features.items() if not each["works"]}


def test_all_features_work_on_redis_and_no_data_is_changed(start_server, connect):
    server = start_server()
    connect(server.url).init("ann", 10)
    with redis.Redis.from_url(server.url) as raw:
        before = {key: raw.dump(key) for key in raw.scan_iter()}
        assert failing_features(server.url) == {}
        assert {key: raw.dump(key) for key in raw.scan_iter()} == before


@pytest.mark.ci
def test_all_features_work_on_a_cluster(cluster):
    assert failing_features(cluster.url) == {}


@pytest.mark.parametrize(
    ("config", "feature", "cause"),
    [
        (remove("EVAL", "EVALSHA"), "withdraw", "scripts"),
        (forbid("eval"), "locks", "scripts"),
        (forbid("time"), "withdraw", "TIME"),
        (forbid("@write"), "withdraw", "withdrawal"),
        (forbid("@write"), "withdraw_watch", "withdrawal"),
        ({"maxmemory": 1}, "withdraw", "OOM"),
        (forbid("@sortedset"), "locks", "lock"),
        ({"user": "default on nopass ~redislock:{* &* +@all"}, "deadlock detection", "declared"),
        (remove("WATCH"), "withdraw_watch", "WATCH"),
        (forbid("multi"), "withdraw_watch", "MULTI"),
        (remove("WAIT"), "acks", "WAIT"),
        (forbid("@stream"), "change_stream", "streams"),
        (remove("SUBSCRIBE"), "waiting for locks without polling", "Pub/Sub"),
        (forbid("publish"), "waiting for locks without polling", "Pub/Sub"),
        (forbid("client|kill"), "protection from late requests", "CLIENT KILL"),
        (forbid("client|id") | remove("HELLO"), "protection from late requests", "CLIENT ID"),
    ],
)
def test_feature_that_does_not_work_is_named_with_the_cause(start_server, config, feature, cause):
    failing = failing_features(start_server(config=config).url)
    assert cause in failing[feature]
    assert ("acks" in failing) == (feature == "acks")  # other features are not blamed


def test_features_for_people(start_server):
    output = health(start_server(config=forbid("multi")).url, "--features")
    assert re.search(r"withdraw_watch does not work.*MULTI", output)
    assert "withdraw works" in output


def test_health_warns_without_the_option_if_withdraw_cannot_run(start_server):
    assert "warning: withdraw does not" in health(start_server(config=forbid("@scripting")).url)


def test_user_that_may_only_read_sees_the_relay(start_server):
    server = start_server(config={"user": "viewer on nopass ~* &* +@all -@write"})
    with redis.Redis.from_url(server.url) as raw:
        raw.hset("redislock:changes:status", "relay", json.dumps({"at": 0}))  # of a relay that has ended
    report = json.loads(health(f"{server.url}?username=viewer", "--json"))
    assert not report["relay"]["running"]
    assert not any("withdraw" in each for each in report["warnings"])


# ---- Proxies


@pytest.mark.ci
@pytest.mark.parametrize("scheme", ["redis", "rediss"])
def test_proxy_without_a_server_is_named_as_a_cause(start_listener, connect, tmp_path, scheme):
    port = check_port(0)
    settings = f"listen redis\n mode tcp\n retries 0\n bind 127.0.0.1:{port}\n server gone 127.0.0.1:1\n"
    (tmp_path / "haproxy.cfg").write_text(settings, encoding="utf-8")
    start_listener(port, "haproxy", "-q", "-f", "haproxy.cfg")
    client = connect(f"{scheme}://127.0.0.1:{port}")
    with pytest.raises(redislock.ConnectionError, match=r"TLS.*proxy"):
        client.balance("ann")


@pytest.mark.ci
def test_account_that_expires_during_a_withdrawal_causes_no_error(strict, connect):
    """On Kvrocks, keys also expire while a script runs."""
    client = connect(strict)
    for user in range(300):
        client.init(user, 10**6)
        client.expire(user, datetime.now(UTC) + timedelta(milliseconds=4))
        while client.withdraw(user, 1):
            pass


@pytest.mark.ci
def test_keys_of_another_type_are_recognized_on_kvrocks(strict, connect):
    """Kvrocks puts other words before WRONGTYPE."""
    client = connect(strict, balance_key="balance:{user}")
    client.init("bob", 5)
    with redis.Redis.from_url(strict, protocol=2) as raw:
        for key in ("balance:ann", "{balance:bob}:history", "{job}:redislock:once"):
            raw.delete(key)
            raw.hset(key, "email", "ann@example.com")
        raw.set("profile", "text")
        raw.set("balance:cat", 7)
    for strategy in ("lua", "lock", "watch", "naive"):
        with pytest.raises(redislock.CorruptBalanceError, match="hash"):
            client.withdraw("ann", 1, strategy=strategy)
    with pytest.raises(redislock.CorruptBalanceError, match="hash"):
        client.balance("ann")
    for strategy in ("lua", "lock", "watch"):
        with pytest.raises(redislock.WrongTypeError, match="history"):
            client.withdraw("bob", 1, strategy=strategy)
    with pytest.raises(redislock.WrongTypeError, match="once"):
        client.once("job", ttl=60)(lambda: 1)()
    with pytest.raises(redislock.WrongTypeError, match="profile"):
        client.entity("profile").get()
    result = invoke("record", "--url", strict, "--balance-key", "balance:{user}", code=REFUSED)
    assert "account ann: not recorded" in result.stdout
    assert "recorded: 2," in result.stdout
