"""tools/install-servers: uses what exists, prints what it does, and always ends with 0."""

import fcntl
import hashlib
import shutil
import subprocess
from pathlib import Path

import pytest
from shared.processes.programs import finish, run, start

SCRIPT = Path(__file__).parents[4] / "tools" / "install-servers"
APT_INSTALL = "apt-get install -q -y --no-install-recommends"


def write_programs(folder, programs):
    for name, text in programs.items():
        (folder / name).write_text(f"#!/bin/sh\n{text}\n")
        (folder / name).chmod(0o755)


@pytest.mark.parametrize(
    ("programs", "expected"),
    [
        (["apt-get", "sudo"], f"+ sudo env DEBIAN_FRONTEND=noninteractive {APT_INSTALL} redis-server"),
        (["apt-get", "brew"], "+ brew install redis"),  # without sudo, apt-get cannot be used
        (["conda"], "+ conda install -y -c conda-forge redis-server"),
        (["micromamba"], "+ micromamba install -y -c conda-forge redis-server"),
        ([], "yourself: apt-get install redis-server, brew "),
        (["redis-server"], "redis is installed"),
    ],
)
def test_redis_is_installed_with_what_exists(tmp_path, programs, expected):
    write_programs(tmp_path, dict.fromkeys(programs, "") | {"id": "echo 1000"})
    done = run(
        ["/bin/sh", SCRIPT, "redis"], stderr=subprocess.STDOUT, PATH=tmp_path, CONDA_PREFIX="/opt/conda"
    )
    assert expected in done.stdout.splitlines()[-1]


@pytest.mark.parametrize("existed", [False, True])
@pytest.mark.parametrize(("name", "service"), [("redis", "redis-server"), ("postgresql", "postgresql")])
def test_only_a_new_service_is_stopped(tmp_path, name, service, existed):
    """PATH contains only these programs, so no service of this machine can change."""
    programs = {
        "id": "echo 0",
        "env": 'shift; "$@"',
        "apt-get": '[ "$1" = update ] || : >"$5.service"',
        "systemctl": 'if [ "$1" = cat ]; then [ -e "$2" ]; else echo "$*" >&2; fi',
    }
    write_programs(tmp_path, programs)
    if existed:
        (tmp_path / f"{service}.service").touch()
    script = SCRIPT.read_text().replace("/usr/lib/postgresql", "missing")
    done = run(["/bin/sh", "-c", script, "sh", name], cwd=tmp_path, PATH=tmp_path)
    assert f"{APT_INSTALL} {service}" in done.stdout
    assert done.stderr == ("" if existed else f"disable --now {service}.service\n")
    assert ("stopped and disabled" in done.stdout) != existed


@pytest.fixture
def apt(tmp_path):
    """Variables that confine the real apt-get to `tmp_path`. Its only package is an empty redis-server.

    Its dpkg installs nothing, but writes its arguments to `dpkg.log`.
    """
    if not shutil.which("apt-get"):
        pytest.skip("needs apt-get")
    for folder in ("etc/apt", "var/cache/apt", "var/lib/apt", "var/lib/dpkg", "var/log/apt"):
        (tmp_path / folder).mkdir(parents=True)
    for name in ("apt-get", "env"):
        (tmp_path / name).symlink_to(shutil.which(name))
    write_programs(tmp_path, {"id": "echo 0", "dpkg": f'echo "$*" >>{tmp_path}/dpkg.log'})
    files = {
        "apt.conf": f'Dir "{tmp_path}"; Dir::Bin::dpkg "{tmp_path}/dpkg"; APT::Sandbox::User "root";',
        "etc/apt/sources.list": f"deb [trusted=yes] file:{tmp_path} ./\n",
        "var/lib/dpkg/status": "",
        "redis-server.deb": "empty",
        "Packages": "Package: redis-server\nVersion: 1\nArchitecture: all\nFilename: redis-server.deb\n"
        f"Size: 5\nSHA256: {hashlib.sha256(b'empty').hexdigest()}\n",
    }
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    return {"PATH": tmp_path, "APT_CONFIG": tmp_path / "apt.conf"}


@pytest.mark.ci
def test_redis_is_installed_although_another_source_is_broken(apt, tmp_path):
    with (tmp_path / "etc/apt/sources.list").open("a") as sources:
        sources.write(f"deb file:{tmp_path}/missing ./\n")
    done = run([SCRIPT, "redis"], **apt)
    assert "does not have a Release file" in done.stderr
    assert "redis-server.deb" in (tmp_path / "dpkg.log").read_text()


@pytest.mark.ci
def test_installation_waits_for_the_lock_of_dpkg(apt, tmp_path):
    with (tmp_path / "var/lib/dpkg/lock-frontend").open("w") as lock:
        fcntl.lockf(lock, fcntl.LOCK_EX)
        installer = start([SCRIPT, "redis"], stderr=subprocess.STDOUT, **apt)
        assert any("Waiting for cache lock" in line for line in installer.stdout)
    finish(installer)
    assert "redis-server.deb" in (tmp_path / "dpkg.log").read_text()


def test_unknown_server_is_named():
    assert "unknown server: mysql" in run([SCRIPT, "mysql"]).stderr
