"""The extras on free-threaded Python, the Python versions in CI, and clones by Git for Windows."""

import re
import runpy
import shutil
import sysconfig
import tomllib
from pathlib import Path

import pytest
from shared.processes import programs

TOP = Path(__file__).parents[3]


@pytest.mark.parametrize("free_threaded", [False, True])
def test_binary_psycopg_is_required_only_with_a_gil(free_threaded, monkeypatch):
    settings = tomllib.loads((TOP / "pyproject.toml").read_text(encoding="utf-8"))
    provider = settings["tool"]["dynamic-metadata"][0]["provider"]
    hooks = runpy.run_path(str(TOP / provider["path"] / f"{provider['module']}.py"))
    monkeypatch.setitem(sysconfig.get_config_vars(), "Py_GIL_DISABLED", int(free_threaded))
    added = hooks["dynamic_metadata"]({}, settings["project"])["optional-dependencies"]
    requirements = str([settings["project"]["optional-dependencies"], added])
    assert ("psycopg[binary]" in requirements) is not free_threaded


def test_github_tests_each_python_version_that_the_package_names():
    named = re.findall(r"Python :: (3\.\d+)", (TOP / "pyproject.toml").read_text(encoding="utf-8"))
    workflow = TOP / ".github" / "workflows" / "ci.yml"
    if not workflow.exists():
        pytest.skip("an sdist has no workflows")
    (matrix,) = re.findall(r"python: \[.*\]", workflow.read_text(encoding="utf-8"))
    assert re.findall(r'"(3\.\d+)"', matrix) == named


@pytest.mark.skipif(not (shutil.which("git") and (TOP / ".git").exists()), reason="needs git and a clone")
def test_git_for_windows_changes_no_file(tmp_path):
    def check_out(autocrlf):
        folder = tmp_path / autocrlf
        git = ["git", "-c", f"safe.directory={TOP}", "-c", f"core.autocrlf={autocrlf}"]
        programs.run([*git, "checkout-index", "--all", f"--prefix={folder}/"], cwd=TOP)
        return {each.relative_to(folder): each.read_bytes() for each in folder.rglob("*") if each.is_file()}

    on_linux, on_windows = check_out("false"), check_out("true")
    assert Path("tools/install-servers") in on_linux
    assert [each for each in on_linux if on_windows[each] != on_linux[each]] == []
