"""The command `health` on servers with replicas: its warnings, and its exit codes."""

import json
from pathlib import Path

import pytest
import redis
from shared.cluster.server_changes import pause, resume
from shared.processes import programs
from shared.processes.command_line import FAULT, OK, REFUSED, invoke
from shared.servers.server_version import truncates_safely
from shared.timing.waiting import wait_until

import redislock
from redislock._tools.servers.cluster import TemporaryCluster
from redislock._tools.servers.sentinel import TemporarySentinel

RECOMMENDED = {
    "appendonly": "yes",
    "appendfsync": "always",
    "aof-load-truncated": "no",
    "maxmemory": "100mb",
    "maxmemory-policy": "noeviction",
    "repl-diskless-sync-delay": 0,
}


def warnings_of(url):
    """Return the warnings, and check the exit code of --strict."""
    result = invoke("health", "--strict", "--json", "--url", url)
    warnings = json.loads(result.stdout)["warnings"]
    assert result.exit_code == (REFUSED if warnings else OK), result.output
    return warnings


def lacks_replicas(url):
    return [warning for warning in warnings_of(url) if "in sync" in warning]


@pytest.fixture
def master(start_server):
    return start_server(port=0, config=RECOMMENDED)


@pytest.fixture
def admin(master):
    with redis.Redis.from_url(master.url, decode_responses=True) as connection:
        yield connection


@pytest.fixture
def add_replica(start_server, master, admin):
    def add():
        count = admin.info()["connected_slaves"] + 1
        replica = start_server(port=0, config={**RECOMMENDED, "replicaof": f"127.0.0.1 {master.port}"})
        wait_until(lambda: admin.set("written", 1) and admin.wait(count, 50) == count)
        return replica

    return add


def test_recommended_servers_get_a_warning_only_while_the_replica_is_down(master, add_replica):
    replica, url = add_replica(), f"{master.url}?acks=1"
    assert warnings_of(url) == warnings_of(f"{master.url}?acks=0") == []
    assert "not checked, because" not in invoke("health", "--url", url).stdout
    assert lacks_replicas(f"{master.url}?acks=2")
    replica.kill()
    [warning] = wait_until(lambda: warnings_of(url))
    assert "in sync is 0" in warning
    assert warning in invoke("health", "--url", url, code=OK).stdout
    assert warning in invoke("health", "--strict", "--url", url, code=REFUSED).stdout
    assert warnings_of(master.url) == []


def test_new_replica_counts_before_it_has_acknowledged_a_ping(start_server, master, admin):
    start_server(config={"replicaof": f"127.0.0.1 {master.port}"})
    wait_until(lambda: admin.info().get("slave0", {}).get("state") == "online")
    admin.publish("ping", "")  # as short as the master's PING, which comes only every 10 s
    assert warnings_of(f"{master.url}?acks=1") == []


def test_replica_that_waits_for_its_first_copy_does_not_count(start_server, master, admin):
    admin.config_set("repl-diskless-sync", "yes")
    admin.config_set("repl-diskless-sync-delay", 1000)
    start_server(config={"replicaof": f"127.0.0.1 {master.port}"})
    wait_until(lambda: admin.info()["connected_slaves"])
    assert lacks_replicas(f"{master.url}?acks=1")


@pytest.mark.ci
def test_silent_replica_does_not_count(master, admin, add_replica):
    replica, url = add_replica(), f"{master.url}?acks=1"
    pause(replica)
    wait_until(lambda: lacks_replicas(url))
    assert admin.info()["slave0"]["state"] == "online"
    resume(replica)
    wait_until(lambda: not warnings_of(url))


def test_acks_need_appendfsync_always(master, admin, add_replica):
    add_replica()
    admin.config_set("appendfsync", "everysec")
    assert warnings_of(f"{master.url}?acks=0") == []
    [warning] = warnings_of(f"{master.url}?acks=1")
    assert "appendfsync is everysec" in warning


def test_master_with_a_replica_needs_a_choice_of_acks(master, add_replica):
    assert warnings_of(master.url) == []
    replica = add_replica()
    [warning] = warnings_of(master.url)
    assert "set acks=1, or acks=0" in warning
    assert not any("acks" in warning for warning in warnings_of(replica.url))
    for acks, warnings in ((None, [warning]), (0, []), (1, [])):
        with redislock.Client(master.url, acks=acks) as client:
            assert client.health().warnings == warnings


def test_everysec_needs_a_choice_of_acks_even_without_replicas(master, admin):
    admin.config_set("appendfsync", "everysec")
    [warning] = warnings_of(master.url)
    assert "use always, or set acks=0" in warning
    assert warnings_of(f"{master.url}?acks=0") == []


def test_compare_warns_about_acks_only_without_its_option(master, add_replica):
    add_replica()
    command = ["compare", "--url", master.url, "--strategies", "lua", "--users", "1", "--warmup", "0"]
    assert "no acks" in invoke(*command, "--count", "1", code=OK).output
    assert "no acks" not in invoke(*command, "--count", "1", "--acks", "1", code=OK).output


def test_min_replicas_to_write_is_advised_from_two_replicas(master, admin, add_replica):
    url = f"{master.url}?acks=0"
    add_replica()
    assert warnings_of(url) == []
    add_replica()
    [warning] = warnings_of(url)
    assert "min-replicas-to-write" in warning
    admin.config_set("min-replicas-to-write", 1)
    assert warnings_of(url) == []


def test_backup_does_not_count_as_a_second_replica(master, admin, add_replica, tmp_path):
    cli = programs.find_redis_cli()
    add_replica()
    admin.config_set("repl-diskless-sync-delay", 60)  # the backup waits for so long
    programs.start([cli, "-p", str(master.port), "--rdb", str(tmp_path / "backup.rdb")])
    wait_until(lambda: admin.info()["connected_slaves"] == 2)
    assert warnings_of(f"{master.url}?acks=0") == []


def test_memory_that_is_nearly_full(master, admin):
    admin.config_set("appendonly", "no")  # its buffer would count, too
    admin.setrange("large", 20_000_000, "x")
    for percent in (85, 95, 110):
        admin.config_set("maxmemory", admin.info()["used_memory"] * 100 // percent)
        assert any("90 %" in warning for warning in warnings_of(master.url)) == (percent > 90)


def test_settings_that_cannot_be_read_are_named_without_a_warning(master, admin):
    admin.config_set("appendfsync", "no")
    admin.execute_command("ACL SETUSER app on >secret ~* +@all -config")
    url = master.url.replace("://", "://app:secret@")
    output = invoke("health", "--strict", "--url", url, code=OK).stdout
    truncation = "" if truncates_safely() else "aof-load-truncated, "
    assert f"to this user: {truncation}appendfsync, no-appendfsync-on-rewrite\n" in output
    assert lacks_replicas(f"{url}?acks=1")


def test_errors_keep_their_exit_code(master, admin):
    invoke("health", "--strict", "--url", "redis://127.0.0.1:1", "--timeout", "0.2", code=FAULT)
    admin.config_set("save", "900 1")
    (Path(admin.config_get("dir")["dir"]) / "dump.rdb").mkdir()  # so that a snapshot fails
    admin.bgsave()
    wait_until(lambda: admin.info()["rdb_last_bgsave_status"] == "err")
    for options in ([], ["--strict"]):
        assert "MISCONF" in invoke("health", *options, "--url", master.url, code=FAULT).stderr


@pytest.mark.ci
def test_each_master_of_a_cluster_needs_its_replica():
    config = {**RECOMMENDED, "cluster-require-full-coverage": "no"}
    with TemporaryCluster(2, replicas=1, config=config) as cluster:
        url = f"{cluster.url}?acks=1"
        wait_until(lambda: not warnings_of(url))
        assert len(lacks_replicas(f"{cluster.url}?acks=2")) == 2
        _, master, _, replica = cluster.nodes
        replica.kill()
        [warning] = wait_until(lambda: lacks_replicas(url))
        assert f":{master.port}" in warning


@pytest.mark.ci
def test_master_with_sentinels_needs_its_replica():
    with TemporarySentinel(replicas=1, config=RECOMMENDED) as deployment:
        url, [replica] = f"{deployment.url}?acks=1", deployment.replicas
        wait_until(lambda: not warnings_of(url))
        with redis.Redis.from_url(replica.url) as connection:
            connection.config_set("appendfsync", "everysec")
        [warning] = warnings_of(url)
        assert f":{replica.port}" in warning
        assert "appendfsync" in warning
        replica.kill()
        [warning] = wait_until(lambda: lacks_replicas(url))
        assert f":{deployment.master.port}" in warning
