"""Which installed program a temporary Redis or PostgreSQL server runs."""

import os
import shutil
from pathlib import Path

import psutil
import pytest

from redislock._servers import postgres as postgres_server
from redislock._servers import redis as redis_server
from redislock._servers.postgres import TemporaryPostgres
from redislock._servers.redis import ServerError, ServerNotFoundError, TemporaryServer

pytestmark = pytest.mark.usefixtures("server")  # skips the tests without an installed server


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
    monkeypatch.chdir(Path(__file__).parents[3] if in_clone else tmp_path)
    with pytest.raises(ServerNotFoundError) as caught:
        TemporaryServer()
    how = "tools/install-servers redis" if in_clone else "apt-get install redis-server, brew install redis,"
    assert how in str(caught.value)


def test_postgres_of_debian_is_found_next_to_folders_without_a_version(tmp_path, monkeypatch, programs):
    for version in ("9.6", "15", "common"):
        folder = tmp_path / version / "bin"
        folder.mkdir(parents=True)
        for name in ("postgres", "initdb"):
            programs(folder / name)
    monkeypatch.setattr(postgres_server, "_VERSIONS", [f"{str(tmp_path)[1:]}/*/bin"])
    assert postgres_server.find_postgres().folder == tmp_path / "15" / "bin"


@pytest.mark.skipif(os.geteuid() != 0, reason="only root starts PostgreSQL as another user")
def test_postgres_that_only_root_can_read(tmp_path):
    installed = postgres_server.find_postgres().folder
    for name in ("postgres", "initdb"):
        shutil.copy(installed / name, tmp_path)
    tmp_path.chmod(0o700)
    with pytest.raises(ServerError, match=rf"the user \w+ cannot read {tmp_path}/postgres"):
        TemporaryPostgres(program=postgres_server.PostgresProgram(tmp_path)).start()


def test_postgres_gets_a_locale_and_stores_utf8(monkeypatch):
    psycopg = pytest.importorskip("psycopg")
    for name in ("LANG", "LC_ALL"):
        monkeypatch.delenv(name, raising=False)
    with TemporaryPostgres() as server, psycopg.connect(server.url) as connection:
        assert psutil.Process(server.pid).environ()["LC_ALL"] == "C"
        assert connection.execute("SHOW server_encoding").fetchone() == ("UTF8",)
