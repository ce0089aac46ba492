"""The table "Bugs of servers" in guarantees-servers.md: each loss, the warning of `health`, and the remedy.

tests/cpp/server_checks/test_health.cpp tests the first and the last affected release.
"""

import re
import resource
import shlex
import sys

import pytest
import redis
from shared.clients.balance_changes import SHORT_TIMEOUT
from shared.cluster.server_changes import pause, resume
from shared.cluster.slot_migration import Migration
from shared.examples.acl_rules import DOCS, documented_rule, rights_for_change_stream
from shared.processes.command_line import OK, REFUSED, invoke
from shared.servers.server_version import default_version, find_redis, find_valkey, require_redis
from shared.timing.waiting import in_background, wait_until

import redislock
from redislock._tools.servers.cluster import TemporaryCluster
from redislock._tools.servers.group import read_info
from redislock._tools.servers.redis import ServerProgram, find_server, send_command

PAGE = (DOCS / "reference" / "guarantees-servers.md").read_text(encoding="utf-8")
[CURE] = re.findall(r"(?m)^user (default .+)$", PAGE)
PERSISTENT = {"appendonly": "yes", "appendfsync": "always", "aof-load-truncated": "no"}
ADMIN = "admin on >secret ~* &* +@all"
LOGIN = {"username": "admin", "password": "secret"}
BUDGET_RULE = " ".join(documented_rule("shop"))
SLOT = 2326  # of ann


def warnings_about(word, client):
    return [each for each in client.health(timeout=30).warnings if word in each]


def restart(server):
    server.stop(keep=True)
    server.start()


# --- The default user and the append-only file


@pytest.fixture(params=["redis", pytest.param("valkey", marks=pytest.mark.ci)])
def start_affected(request, start_server):
    """Start a server that replays its append-only file as the default user."""
    program = find_redis(7, 0) if request.param == "redis" else find_valkey("9.1.0")

    def start(*users, **config):
        return start_server(port=0, program=program, config={**PERSISTENT, "user": [ADMIN, *users], **config})

    return start


def url_of(server, user="admin"):
    return f"redis://{user}:secret@127.0.0.1:{server.port}?timeout=30"


def pay(client):
    client.create("ann", 100)
    assert client.withdraw("ann", 30, idempotency_key="rent")


def keeps_a_payment(server, client):
    pay(client)
    restart(server)
    return client.balance("ann") == 70 and len(client.history("ann")) > 0


def write_cure(server):
    file = server.socket.parent / "conf"
    file.write_text(re.sub(r"(?m)^user default .*$", f"user {CURE}", file.read_text()))


def apply_cure(server):
    write_cure(server)
    restart(server)


@pytest.mark.parametrize(
    ("rule", "options", "is_safe"),
    [
        ("off", {}, False),
        ("on nopass ~* +@read +ping", {}, False),
        ("on nopass ~cache:* +@all", {}, False),
        ("on nopass ~* +@all -@list", {}, False),
        ("off ~redislock:* +@all", {"prefix": "shop"}, False),
        ("off ~redislock:* +@all", {"balance_key": "balance:{user}"}, False),
        ("off ~shop:* +@all", {"prefix": "shop"}, True),
        ("on >secret ~* +@all -@dangerous", {}, True),
        pytest.param(BUDGET_RULE, {}, True, id="rule for budgets"),
    ],
)
def test_health_warns_if_a_restart_would_discard_changes(start_affected, connect, rule, options, is_safe):
    server = start_affected(f"default {rule}")
    client = connect(url_of(server), **options)
    report = client.health()
    assert [CURE in each for each in report.warnings] == ([] if is_safe else [True])
    assert "not_checked" not in report.details
    assert keeps_a_payment(server, client) == is_safe


@pytest.mark.parametrize(
    ("rule", "db", "other_db", "is_safe_since_7_2"),
    [("", 0, 0, True), ("", 3, 0, False), ("", 0, 3, False), ("+select", 0, 3, True)],
)
def test_default_user_needs_select_if_another_database_than_0_has_keys(
    start_affected, connect, rule, db, other_db, is_safe_since_7_2
):
    server = start_affected(f"default on nopass ~* +@read +@write +ping {rule}")
    client = connect(url_of(server), db=db)
    client.init("bob", 1)
    with redis.Redis(unix_socket_path=str(server.socket), db=other_db, **LOGIN) as other_program:
        other_program.set("cached", 1)
    report = client.health()
    is_safe = is_safe_since_7_2 or report.version.startswith("7.0.")
    assert [CURE in each for each in report.warnings] == ([] if is_safe else [True])
    assert keeps_a_payment(server, client) == is_safe


@pytest.mark.parametrize("may_add", [False, True])
def test_default_user_needs_the_change_stream_if_the_client_has_one(start_affected, connect, may_add):
    server = start_affected(" ".join(["default", BUDGET_RULE, *(rights_for_change_stream() * may_add)]))
    assert bool(connect(url_of(server), change_stream=True).health().warnings) != may_add


def test_cure_keeps_the_changes_and_lets_nobody_log_in(start_affected, connect):
    server = start_affected("default off", requirepass="secret")
    client = connect(url_of(server))
    pay(client)
    assert CURE in invoke("health", "--strict", "--url", url_of(server), code=REFUSED).stdout
    apply_cure(server)
    assert client.balance("ann") == 70
    invoke("health", "--strict", "--url", url_of(server), code=OK)
    for url in (server.url, url_of(server, "default"), url_of(server, "")):
        with pytest.raises(redislock.AuthenticationError):
            connect(url).balance("ann")


@pytest.mark.parametrize("sets_user", [False, True])
def test_cure_survives_config_rewrite_only_with_acl_setuser(start_affected, connect, sets_user):
    assert "`CONFIG REWRITE`" in PAGE
    server = start_affected("default off")
    write_cure(server)
    with redis.Redis(unix_socket_path=str(server.socket), **LOGIN) as raw:
        if sets_user:
            raw.execute_command("ACL SETUSER", *CURE.split())
        raw.config_rewrite()
    assert keeps_a_payment(server, connect(url_of(server))) == sets_user


def test_cure_must_close_the_connections_of_the_default_user(start_affected):
    assert "`CLIENT KILL USER default`" in PAGE
    server = start_affected("default on nopass ~* +@read +@connection")
    address = {"unix_socket_path": str(server.socket)}
    with redis.Redis(**address, **LOGIN) as admin, redis.Redis(**address) as reader:
        reader.ping()
        admin.execute_command("ACL SETUSER", *CURE.split())
        assert reader.set("key", 1)
        admin.client_kill_filter(user="default")
        with pytest.raises(redis.AuthenticationError):
            reader.set("key", 2)


@pytest.mark.parametrize(("is_repeated", "balance"), [(False, 70), (True, 40)])
def test_late_cure_restores_changes_and_doubles_repeated_ones(start_affected, connect, is_repeated, balance):
    server = start_affected("default off")
    client = connect(url_of(server))
    with redis.Redis(unix_socket_path=str(server.socket), **LOGIN) as raw:
        raw.set(client.keys("ann")["balance"], 100)  # outside a transaction, so it survives
    pay(client)
    restart(server)
    assert client.balance("ann") == 100
    if is_repeated:
        pay(client)
    apply_cure(server)
    assert client.balance("ann") == balance


def test_check_is_omitted_without_permission(start_affected, connect):
    server = start_affected("default off", "monitor on >secret ~* &* +@all -acl", f"shop {BUDGET_RULE}")
    for user in ("monitor", "shop"):
        report = connect(url_of(server, user)).health()
        assert (report.reachable, report.warnings) == (True, [])
        assert "permissions of the default user" in report.details["not_checked"].split(", ")
    assert "default user" in invoke("health", "--strict", "--url", url_of(server, "monitor"), code=OK).stdout


def test_check_needs_only_one_more_permission(start_affected, connect):
    server = start_affected("default off", f"shop {BUDGET_RULE} +acl|dryrun")
    assert warnings_about(CURE, connect(url_of(server, "shop")))


def test_check_writes_nothing(start_affected, connect):
    server = start_affected("default on nopass ~* +@all -zrem")
    assert warnings_about(CURE, connect(server.url, change_stream=True))
    persistence = read_info(server, "INFO persistence")
    assert persistence["rdb_changes_since_last_save"] == "0"
    assert persistence["aof_current_size"] == persistence["aof_base_size"]
    assert send_command(server.socket, "ACL LOG") == []


def test_default_user_does_not_matter_without_an_append_only_file(start_affected, connect):
    assert not warnings_about(CURE, connect(url_of(start_affected("default off", appendonly="no"))))


@pytest.mark.ci
def test_each_node_of_a_cluster_is_checked(connect):
    with TemporaryCluster(1, replicas=1, program=find_redis(7, 0), config=PERSISTENT) as cluster:
        client, replica = connect(cluster.url), cluster.nodes[1]
        assert not warnings_about(CURE, client)
        assert send_command(replica.socket, "ACL SETUSER default -@write") == "OK"
        [warning] = warnings_about(CURE, client)
        assert warning.startswith(replica.url)


@pytest.mark.ci
@pytest.mark.parametrize("age", ["older", "newer"])
def test_other_versions_of_redis_keep_the_changes_and_get_no_warning(start_server, connect, age):
    if age == "newer" and not (8, 6) <= default_version() < (9, 0):
        pytest.skip("needs Redis 8.6 or a later Redis 8 as redis-server: it has the fix")
    program = find_redis(6, 2) if age == "older" else find_server()
    server = start_server(port=0, program=program, config={**PERSISTENT, "user": [ADMIN, "default off"]})
    client = connect(url_of(server))
    report = client.health()
    assert (report.warnings, report.details.get("not_checked")) == ([], None)
    assert keeps_a_payment(server, client)


# --- Atomic migration


@pytest.mark.ci
@pytest.mark.parametrize(("min_replicas", "balance"), [(1, None), (0, 100)])
def test_migration_to_a_master_without_replicas_needs_min_replicas_0(connect, min_replicas, balance):
    if not (8, 4) <= default_version() < (8, 12):
        pytest.skip("needs Redis from 8.4, before 8.12, as redis-server: it has the bug")
    with TemporaryCluster(2, replicas=2, config={"cluster-require-full-coverage": "no"}) as cluster:
        client = connect(cluster.url, timeout=30)
        client.init("ann", 100)
        advice = wait_until(lambda: warnings_about("min-replicas-to-write", client))
        assert all("use 1, but 0 while" in each for each in advice)
        migration = Migration(cluster, SLOT)
        for replica in cluster.nodes[3::2]:
            replica.kill()
        wait_until(lambda: read_info(migration.target, "INFO replication")["connected_slaves"] == "0")
        send_command(migration.target.socket, f"CONFIG SET min-replicas-to-write {min_replicas}")
        migration.run_atomically()
        send_command(migration.target.socket, "CONFIG SET min-replicas-to-write 0")
        assert client.balance("ann") == balance


@pytest.mark.ci
@pytest.mark.parametrize(("databases", "balance"), [(1, 70), (2, 100)])
def test_health_warns_if_a_migration_can_lose_payments_to_another_database(connect, databases, balance):
    with TemporaryCluster(
        2, program=find_valkey("9.1.0"), config={"cluster-databases": databases}
    ) as cluster:
        client, migration = connect(cluster.url, timeout=30), Migration(cluster, SLOT)
        assert len(warnings_about("cluster-databases", client)) == (0 if databases == 1 else 2)
        with redis.Redis(unix_socket_path=str(migration.source.socket), db=databases - 1) as other_program:
            other_program.set("{ann}:cached", 1)
            other_program.config_set("rdb-key-save-delay", 800_000)  # microseconds for each key
        client.init("ann", 100)
        moving = in_background(migration.run_atomically)
        wait_until(
            lambda: (
                "'snapshotting'" in str(send_command(migration.source.socket, "CLUSTER GETSLOTMIGRATIONS"))
            )
        )
        assert client.withdraw("ann", 30, idempotency_key="rent")
        moving.result()
        assert client.balance("ann") == balance


# --- A full disk


@pytest.fixture(params=["redis", "valkey"])
def program_with_size_limit(request, tmp_path):
    """A server whose writes fail at the limit of a file's size, instead of ending it with a signal."""
    if sys.platform != "linux":
        pytest.skip("needs prlimit")
    program = find_redis(7, 0) if request.param == "redis" else find_valkey("9.1.0")
    script = tmp_path / "redis-server"
    script.write_text(f"#!/bin/sh\ntrap '' XFSZ\nexec {shlex.quote(program.path)} \"$@\"\n")
    script.chmod(0o755)
    return ServerProgram(str(script))


def fill_disk(server, client):
    """The present append-only file cannot grow any more, but a rewrite has room."""
    client.init("ann", 100)
    client.withdraw("ann", 101)  # loads the script
    with redis.Redis(unix_socket_path=str(server.socket)) as raw:
        raw.set("filler", bytes(100_000))
    [file] = server.socket.parent.rglob("*.incr.aof")
    wait_until(lambda: file.stat().st_size > 100_000)
    process = int(read_info(server, "INFO server")["process_id"])
    resource.prlimit(process, resource.RLIMIT_FSIZE, (file.stat().st_size,) * 2)


@pytest.mark.ci
def test_rewrite_on_a_full_disk_doubles_a_change_with_everysec(
    start_server, program_with_size_limit, connect
):
    server = start_server(program=program_with_size_limit, config={**PERSISTENT, "appendfsync": "everysec"})
    client = connect(server.url, timeout=30)
    assert warnings_about("everysec", client)
    fill_disk(server, client)
    assert client.withdraw("ann", 70, idempotency_key="rent")
    send_command(server.socket, "BGREWRITEAOF", timeout=30)
    ended = {"aof_rewrite_in_progress": "0", "aof_last_write_status": "ok", "aof_rewrites": "1"}
    wait_until(lambda: ended.items() <= read_info(server, "INFO persistence").items())
    restart(server)
    assert client.balance("ann") == -40


@pytest.mark.ci
def test_full_disk_ends_the_server_with_always(start_server, program_with_size_limit, connect):
    server = start_server(program=program_with_size_limit, config=PERSISTENT)
    client = connect(server.url, timeout=30)
    fill_disk(server, client)
    with pytest.raises(redislock.OutcomeUnknownError):
        client.withdraw("ann", 70)
    wait_until(lambda: not server.running)
    server.start()
    assert client.balance("ann") == 100


# --- Scripts of other programs


@pytest.mark.ci
@pytest.mark.parametrize("product", ["redis", "valkey"])
def test_timed_out_confirm_must_be_repeated_after_its_script_was_evicted(start_server, connect, product):
    if product == "redis":
        require_redis(7, 4, reason="eviction of scripts")
    server = start_server(program=find_server() if product == "redis" else find_valkey("9.1.0"))
    client = connect(server.url, timeout=30)
    client.init("ann", 100)
    client.confirm("ann", "unknown", 3)  # loads the script
    assert client.reserve("ann", 10, "job", hold=600)
    with redis.Redis(unix_socket_path=str(server.socket)) as other_program:
        for number in range(500):
            other_program.eval(f"return {number}", 0)
    pause(server)
    with pytest.raises(redislock.OutcomeUnknownError):
        client.confirm("ann", "job", 3, timeout=SHORT_TIMEOUT)
    resume(server)
    assert client.balance("ann") == 90
    assert client.confirm("ann", "job", 3)
    assert client.balance("ann") == 97


@pytest.mark.ci
def test_withdrawals_fail_after_a_cross_slot_script_of_another_program(connect):
    with TemporaryCluster(1, program=find_valkey("9.1.0"), config=PERSISTENT) as cluster:
        client, [node] = connect(cluster.url, timeout=30), cluster.nodes
        pay(client)
        with redis.Redis(unix_socket_path=str(node.socket)) as other, pytest.raises(redis.ResponseError):
            other.eval("return redis.call('MGET', 'a', 'b')", 0)
        with pytest.raises(redislock.ServerError, match="non local key"):
            client.withdraw("ann", 30, idempotency_key="food")
        restart(node)
        assert client.withdraw("ann", 30, idempotency_key="food").balance == 40
