"""Which installed program a temporary Redis or PostgreSQL server runs, and in which environment."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path
from unittest import mock

import pytest

from redislock._tools.servers import postgres as postgres_server
from redislock._tools.servers import redis as redis_server
from redislock._tools.servers.cluster import TemporaryCluster
from redislock._tools.servers.postgres import TemporaryPostgres
from redislock._tools.servers.redis import ServerError, ServerNotFoundError, TemporaryServer

pytestmark = pytest.mark.usefixtures("server")  # skips the tests without an installed server
CAT = shutil.which("cat")
only_as_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root starts PostgreSQL as another user")


@pytest.fixture
def programs(tmp_path, monkeypatch):
    """Create programs in a folder that is the only one on PATH."""
    monkeypatch.setenv("PATH", str(tmp_path))

    def write_program(name, text="#!/bin/sh\n"):
        path = tmp_path / name
        path.write_text(text)
        path.chmod(0o755)
        return path

    return write_program


def test_redis_server_on_path_is_the_first_choice(programs):
    programs("valkey-server")
    redis = programs("redis-server")
    assert redis_server.find_server().path == str(redis)


def test_valkey_server_on_path_is_the_second_choice(programs):
    valkey = programs("valkey-server")
    assert redis_server.find_server().path == str(valkey)


def test_symlink_is_not_resolved_because_its_name_selects_the_program(programs, tmp_path):
    programs("redis-check-rdb")
    (tmp_path / "redis-server").symlink_to("redis-check-rdb")
    assert redis_server.find_server().path == str(tmp_path / "redis-server")


@pytest.mark.parametrize("in_clone", [True, False])
def test_no_server_names_the_install_commands(programs, tmp_path, monkeypatch, in_clone):
    monkeypatch.chdir(Path(__file__).parents[4] if in_clone else tmp_path)
    with pytest.raises(ServerNotFoundError) as caught:
        TemporaryServer()
    how = "tools/install-servers redis" if in_clone else "apt-get install redis-server, brew install redis,"
    assert how in str(caught.value)


@pytest.fixture
def bus_settings(programs, tmp_path):
    """Start a program that only saves its configuration, and return the lines for the cluster bus."""

    def start(version, create, config):
        script = f'[ "$1" = --version ] && echo "{version} sha=0:0" || {CAT} "$1" >"{tmp_path}/conf"'
        programs("redis-server", f"#!/bin/sh\n{script}\n")
        with pytest.raises(ServerError, match="did not start"):
            create(port=0, config=config).start()
        return [line for line in (tmp_path / "conf").read_text().splitlines() if "cluster-bus" in line]

    return start


@pytest.mark.parametrize(
    ("version", "needs_setting"),
    [
        ("Redis server v=7.0.15", False),
        ("Redis server v=8.8.0", False),
        ("Redis server v=8.10.3", False),
        ("Redis server v=8.12.0", True),
        ("Redis server v=9.0.0", True),
        ("Valkey server v=9.2.2", False),
        ("Server v=7.2.5", False),
    ],
)
def test_nodes_may_use_a_bus_without_tls_from_redis_8_12_on(bus_settings, version, needs_setting):
    expected = ["cluster-bus-port-protected-mode no"] if needs_setting else []
    assert bus_settings(version, TemporaryCluster, {}) == expected
    assert bus_settings(version, TemporaryServer, {"cluster-enabled": "yes"}) == expected
    assert bus_settings(version, TemporaryServer, {}) == []


def test_config_can_keep_the_bus_protected(bus_settings):
    config = {"cluster-bus-port-protected-mode": "yes"}
    lines = bus_settings("Redis server v=8.12.2", TemporaryCluster, config)
    assert lines == ["cluster-bus-port-protected-mode yes"]


def test_postgres_of_debian_is_found_next_to_folders_without_a_version(tmp_path, monkeypatch, programs):
    for version in ("9.6", "15", "common"):
        folder = tmp_path / version / "bin"
        folder.mkdir(parents=True)
        for name in ("postgres", "initdb"):
            programs(folder / name)
    monkeypatch.setattr(postgres_server, "_VERSIONS", [f"{str(tmp_path)[1:]}/*/bin"])
    assert postgres_server.find_postgres().folder == tmp_path / "15" / "bin"


@only_as_root
def test_postgres_that_only_root_can_read(tmp_path):
    installed = postgres_server.find_postgres().folder
    for name in ("postgres", "initdb"):
        shutil.copy(installed / name, tmp_path)
    tmp_path.chmod(0o700)
    with pytest.raises(ServerError, match=rf"the user \w+ cannot read {tmp_path}/postgres"):
        TemporaryPostgres(program=postgres_server.PostgresProgram(tmp_path)).start()


@only_as_root
@pytest.mark.parametrize(
    ("tmpdir", "is_used"),
    [
        ("public", True),
        ("private", False),
        ("private/inner", False),
        ("public/link-to-inner", False),
        ("private/link-to-public", True),
    ],
)
def test_postgres_avoids_a_temporary_folder_that_only_root_can_enter(monkeypatch, tmpdir, is_used):
    with tempfile.TemporaryDirectory(dir="/tmp") as name:  # only root can enter `tmp_path`
        top = Path(name).resolve()
        for folder, mode in {".": 0o755, "public": 0o755, "private": 0o700, "private/inner": 0o755}.items():
            (top / folder).mkdir(exist_ok=True)
            (top / folder).chmod(mode)
        (top / "public/link-to-inner").symlink_to(top / "private/inner")
        (top / "private/link-to-public").symlink_to(top / "public")
        monkeypatch.setattr("tempfile.tempdir", str(top / tmpdir))
        with TemporaryPostgres() as server:
            assert server.data.is_relative_to(top) == is_used
        assert not list(top.rglob("redislock-*"))


@pytest.mark.ci
@pytest.mark.parametrize("variable", ["LANG", "LC_COLLATE", "LC_ALL"])
def test_redis_starts_if_the_users_locale_is_missing(monkeypatch, variable):
    """This cannot fail on Redis 7.0 or Valkey 9.1. With the mark `ci`, .ci/run runs it on Redis 8."""
    monkeypatch.setenv(variable, "xx_XX.UTF-8")
    with TemporaryServer() as server:
        assert redis_server.send_command(server.socket, "PING") == "PONG"


def test_postgres_gets_a_locale_and_stores_utf8(monkeypatch):
    psycopg = pytest.importorskip("psycopg")
    for name in ("LANG", "LC_ALL"):
        monkeypatch.delenv(name, raising=False)
    popen = mock.Mock(wraps=subprocess.Popen)  # in Docker, root cannot read the environment of the process
    monkeypatch.setattr(subprocess, "Popen", popen)
    with TemporaryPostgres() as server, psycopg.connect(server.url) as connection:
        initdb, postgres = (call.kwargs["env"] for call in popen.call_args_list if "-D" in call.args[0])
        assert initdb["LC_ALL"] == postgres["LC_ALL"] == "C"
        assert connection.execute("SHOW server_encoding").fetchone() == ("UTF8",)
