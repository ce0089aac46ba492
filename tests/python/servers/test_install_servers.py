"""tools/install-servers: uses what exists, prints what it does, and always ends with 0."""

import subprocess
from pathlib import Path

import pytest
from shared.processes.programs import run

SCRIPT = Path(__file__).parents[3] / "tools" / "install-servers"
APT_INSTALL = "apt-get install -q -y --no-install-recommends"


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
    for name in programs:
        (tmp_path / name).write_text("#!/bin/sh\n")
    (tmp_path / "id").write_text("#!/bin/sh\necho 1000\n")
    for each in tmp_path.iterdir():
        each.chmod(0o755)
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
    for program, text in programs.items():
        (tmp_path / program).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / program).chmod(0o755)
    if existed:
        (tmp_path / f"{service}.service").touch()
    script = SCRIPT.read_text().replace("/usr/lib/postgresql", "missing")
    done = run(["/bin/sh", "-c", script, "sh", name], cwd=tmp_path, PATH=tmp_path)
    assert f"{APT_INSTALL} {service}" in done.stdout
    assert done.stderr == ("" if existed else f"disable --now {service}.service\n")
    assert ("stopped and disabled" in done.stdout) != existed


def test_unknown_server_is_named():
    assert "unknown server: mysql" in run([SCRIPT, "mysql"]).stderr
