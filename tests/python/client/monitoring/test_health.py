"""Health reports, with warnings about server settings that can lose money."""

import asyncio
import json
import socket
import threading

import pytest
from shared.servers.server_version import truncates_safely

import redislock
import redislock.asyncio
from redislock._tools.servers.redis import check_port

PERSISTENT = {"appendonly": "yes", "appendfsync": "always", "aof-load-truncated": "no"}


def check_health(url, **options):
    with redislock.Client(url, **options) as client:
        return client.health(timeout=2)


def test_report_of_each_backend(client, api_and_backend):
    report = client.health()
    assert report
    assert report.reachable
    assert 0 < report.latency < 5
    assert report.version
    assert report.error == ""
    assert report.server in (["redis", "valkey"] if api_and_backend[1] == "server" else ["memory"])
    assert report.role == "master"
    [warning] = report.warnings
    assert "no persistence" in warning
    fields = report.as_dict()
    assert json.loads(json.dumps(fields)) == fields
    assert set(fields) == {
        "reachable",
        "latency",
        "server",
        "version",
        "role",
        "warnings",
        "error",
        "details",
    }
    assert repr(report).startswith("Health(reachable=True, ")


@pytest.mark.parametrize(
    ("config", "expected"),
    [
        (PERSISTENT, []),
        ({"appendonly": "yes"}, ["aof-load-truncated is yes", "appendfsync is everysec"]),
        ({**PERSISTENT, "maxmemory": "100mb", "maxmemory-policy": "noeviction"}, []),
        ({**PERSISTENT, "maxmemory-policy": "allkeys-lru"}, []),
        ({**PERSISTENT, "maxmemory": "100mb", "maxmemory-policy": "allkeys-lru"}, ["evicted"]),
        ({**PERSISTENT, "maxmemory": "100mb", "maxmemory-policy": "volatile-ttl"}, ["evicted"]),
        ({**PERSISTENT, "appendfsync": "no"}, ["appendfsync is no"]),
        ({**PERSISTENT, "no-appendfsync-on-rewrite": "yes"}, ["no-appendfsync-on-rewrite is yes"]),
        ({"save": "900 1"}, ["append-only"]),
        ({}, ["persistence"]),
    ],
)
def test_warnings_about_server_settings(start_server, config, expected):
    report = check_health(start_server(config=config).url)
    if truncates_safely():
        expected = [word for word in expected if "aof-load-truncated" not in word]
    assert len(report.warnings) == len(expected)
    for warning, word in zip(report.warnings, expected, strict=True):
        assert word in warning
    assert report.details["maxmemory_policy"] == config.get("maxmemory-policy", "noeviction")


def test_replica_gets_a_warning(server, start_server):
    replica = start_server(config={"replicaof": f"127.0.0.1 {server.port}", "appendonly": "yes"})
    report = check_health(replica.url)
    assert report.reachable
    assert report.role == "slave"
    assert any("replica" in each or "slave" in each for each in report.warnings)


def test_unreachable_server_gives_a_report():
    port = check_port(0)  # no other program gets it
    report = check_health(f"redis://bob:hunter2@127.0.0.1:{port}")
    assert not report
    assert f"127.0.0.1:{port}" in report.error
    assert "hunter2" not in repr(report)
    assert report.latency == 0
    assert report.warnings == []
    assert "no-such-host.invalid" in check_health("redis://no-such-host.invalid").error

    async def use():
        async with redislock.asyncio.Client(f"redis://127.0.0.1:{port}") as client:
            return await client.health()

    assert not asyncio.run(use())


def test_wrong_password_is_reported(start_server):
    server = start_server(port=0, config={"requirepass": "secret"})
    report = check_health(server.url, password="hunter2")
    assert not report
    assert "password" in report.error
    assert "hunter2" not in report.error
    assert check_health(server.url, password="secret")
    assert not check_health(server.url)


def test_missing_permissions_are_reported(start_server):
    server = start_server(
        port=0,
        config={"user": ["default on nopass ~* &* +@all -info", "restricted on nopass ~* &* +@all -ping"]},
    )
    report = check_health(server.url)
    assert report.reachable
    assert "INFO" in report.details["not_checked"]
    assert report.warnings == []
    report = check_health(server.url, username="restricted", password="x")
    assert not report
    assert "ping" in report.error


def test_server_with_another_protocol_is_reported():
    with socket.socket() as listening:
        listening.bind(("127.0.0.1", 0))
        listening.listen()

        def serve():
            connection, _ = listening.accept()
            with connection:
                connection.recv(4096)
                connection.sendall(b"HTTP/1.1 400 Bad Request\r\n\r\n")
                connection.recv(4096)

        web_server = threading.Thread(target=serve)
        web_server.start()
        report = check_health(f"redis://127.0.0.1:{listening.getsockname()[1]}")
        web_server.join()
    assert not report
    assert "protocol" in report.error
