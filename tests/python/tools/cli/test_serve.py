"""The command `serve`: one server, a cluster, or a master with Sentinels."""

import json
import os
import re
import signal

import pytest
import redis
from shared.processes.command_line import FAULT, OK, USAGE, error_message, invoke
from shared.processes.programs import finish, redislock_command, start

from redislock._tools.servers.cluster import TemporaryCluster

pytestmark = pytest.mark.usefixtures("server")  # skips the tests without an installed server


def serve(*arguments):
    return start(redislock_command("serve", *arguments))


def read_json(program):
    return json.loads("".join(iter(program.stdout.readline, "}\n")) + "}")


@pytest.mark.parametrize(
    "signal_number",
    [signal.SIGINT, *(pytest.param(each, marks=pytest.mark.ci) for each in (signal.SIGTERM, signal.SIGHUP))],
)
def test_serve_stops_on_a_signal(signal_number):
    program = serve("--port", "0")
    lines = [program.stdout.readline() for _ in range(3)]
    url = re.search(r"redis://127\.0\.0\.1:\d+$", lines[0])[0]
    assert "Ctrl-C" in lines[1]
    assert lines[2].endswith(f"export REDISLOCK_URL={url}\n")
    assert invoke("init", "ann", "5", "--url", url).exit_code == OK
    program.send_signal(signal_number)
    assert finish(program).stderr == ""
    assert invoke("balance", "ann", "--url", url).exit_code == FAULT


@pytest.mark.ci
def test_serve_as_json():
    program = serve("--port", "0", "--json")
    server_info = read_json(program)
    assert invoke("health", "--url", server_info["url"]).exit_code == OK
    os.kill(server_info["pid"], signal.SIGTERM)
    assert "server ended by itself" in finish(program, FAULT).stderr


def test_serve_refuses_a_busy_port(server):
    message = error_message(invoke("serve", "--port", str(server.port)), USAGE)
    assert f"port {server.port} on 127.0.0.1 is in use" in message
    assert "port 0" in message
    assert f"examples can use that server after `export REDISLOCK_URL={server.url}`" in message


def test_serve_does_not_recommend_a_server_that_needs_a_password(start_server):
    server = start_server(port=0, config={"requirepass": "secret"})
    message = error_message(invoke("serve", "--port", server.port), USAGE)
    assert "port 0" in message
    assert "examples" not in message


def test_serve_without_an_installed_server_names_the_install_command(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    assert "redis is not installed; install it with: " in error_message(invoke("serve", "--port", "0"), FAULT)


# --- several servers -------------------------------------------------------------------------


@pytest.mark.ci
def test_serve_a_cluster():
    program = serve("--cluster", "2", "--replicas", "1", "--port", "0")
    lines = [program.stdout.readline() for _ in range(7)]
    url = re.search(r" at (redis\+cluster://127\.0\.0\.1:\d+,127\.0\.0\.1:\d+)$", lines[0])[1]
    assert lines[2].endswith(f"export REDISLOCK_URL={url}\n")
    nodes = [re.fullmatch(r"(\w+) on port (\d+), process \d+\n", each).groups() for each in lines[3:]]
    assert [role for role, _ in nodes] == ["master", "master", "replica", "replica"]
    assert url.endswith(f":{nodes[1][1]}")
    with redis.RedisCluster("127.0.0.1", int(nodes[0][1])) as client:
        assert client.set("name", "value")
    program.send_signal(signal.SIGINT)
    assert finish(program).stderr == ""


@pytest.mark.ci
def test_killed_servers_are_reported_until_none_is_left():
    program = serve("--sentinel", "1", "--replicas", "1", "--port", "0", "--json")
    info = read_json(program)
    nodes = info["nodes"]
    ports = [each["url"].rpartition(":")[2] for each in nodes]
    assert [each["role"] for each in nodes] == ["master", "replica", "sentinel"]
    assert info["url"] == f"redis+sentinel://127.0.0.1:{ports[2]}/redislock"
    for each, port in zip(nodes, ports, strict=True):
        assert program.poll() is None
        os.kill(each["pid"], signal.SIGKILL)
        line = program.stderr.readline()
        assert line.startswith(f"redislock: the {each['role']} on port {port} ended by itself")
    finish(program, FAULT)


@pytest.mark.ci
def test_port_is_that_of_the_first_server():
    port = TemporaryCluster(2).nodes[0].port  # free, and so is the next one
    program = serve("--cluster", "2", "--port", str(port), "--json")
    assert read_json(program)["url"] == f"redis+cluster://127.0.0.1:{port},127.0.0.1:{port + 1}"
