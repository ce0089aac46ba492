"""A build that cannot succeed says what to do. Nothing is compiled or downloaded here.

The step `contributing` of .ci/run builds in a folder with special characters.
"""

import os
import shutil
import sys
from pathlib import Path

import pytest
from shared.processes import programs

TOP = Path(__file__).parents[3]

pytestmark = pytest.mark.skipif(not shutil.which("cmake"), reason="cmake is not installed")


def error_of_cmake(*arguments, **options):
    return " ".join(programs.run(["cmake", *arguments], code=1, **options).stderr.split())


def test_windows_is_refused_before_a_compiler_is_needed(tmp_path):
    assert "WSL" in error_of_cmake("-S", TOP, "-B", tmp_path, "-DCMAKE_SYSTEM_NAME=Windows", CC="missing")


@pytest.mark.parametrize("name", ['a"b', "a;b"])
def test_folder_that_cmake_does_not_support_is_refused(tmp_path, name):
    assert "another folder" in error_of_cmake("-S", TOP, "-B", tmp_path / name)


def embed(folder, script):
    """Embed one script, and return the path of the header."""
    header = folder / "scripts.hpp"
    (folder / "scripts").mkdir(parents=True, exist_ok=True)
    (folder / "scripts" / "one.lua").write_text(script)
    options = ["-DLAYER=locks", f"-DFOLDER={folder}", f"-DHEADER={header}"]
    assert programs.run(["cmake", *options, "-P", TOP / "cmake" / "embed_lua.cmake"]).stderr == ""
    assert script in header.read_text()
    return header


def test_scripts_are_found_in_a_folder_with_special_characters(tmp_path):
    embed(tmp_path / "Ann's projects [old]", "return '@LAYER@ ${LAYER}; \\0'\n")


def test_only_a_changed_script_is_compiled_again(tmp_path):
    os.utime(embed(tmp_path, "return 1\n"), (1, 1))
    assert embed(tmp_path, "return 1\n").stat().st_mtime == 1
    assert embed(tmp_path, "return 2\n").stat().st_mtime > 1


@pytest.mark.ci
def test_failed_download_says_how_to_use_a_mirror(tmp_path):
    shutil.copytree(TOP / "cmake", tmp_path / "cmake")  # without the sources that an sdist contains
    for name in ("CMakeLists.txt", "pyproject.toml"):
        shutil.copy(TOP / name, tmp_path)
    options = ["-S", tmp_path, "-B", tmp_path / "build", f"-DPython_EXECUTABLE={sys.executable}"]
    assert "PIP_INDEX_URL" in error_of_cmake(*options, PIP_NO_INDEX=1, PIP_FIND_LINKS=tmp_path)
