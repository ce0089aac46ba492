"""mypy --strict accepts the examples in tests/typing and finds a wrong call."""

import shutil
import sys
from pathlib import Path

import pytest
from shared.processes.programs import run

import redislock
from redislock import _core

pytest.importorskip("mypy")

ROOT = Path(__file__).parents[3]
STUB = Path(_core.__file__).with_name("_core.pyi")

pytestmark = [
    pytest.mark.ci,
    pytest.mark.skipif(not STUB.exists(), reason="a sanitized build has no stubs"),
]


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    """The package in a single folder; an editable installation has several."""
    target = tmp_path_factory.mktemp("mypy")
    for each in redislock.__path__:
        shutil.copytree(
            each,
            target / "redislock",
            dirs_exist_ok=True,
            ignore=shutil.ignore_patterns("*.so", "__pycache__"),
        )
    shutil.copy(STUB, target / "redislock")
    (target / "redislock" / "py.typed").touch()
    return target


def test_examples_are_well_typed_and_a_wrong_call_is_found(folder):
    file = folder / "wrong.py"
    file.write_text("import redislock\nredislock.withdraw_lua('alice', 1.5)\n", encoding="utf-8")
    command = [sys.executable, "-m", "mypy", "--config-file", ROOT / "pyproject.toml"]
    output = run([*command, ROOT / "tests" / "typing", file], 1, cwd=folder, MYPYPATH=folder).stdout
    errors = [line for line in output.splitlines() if ": error: " in line]
    assert len(errors) == 1, output
    assert errors[0].startswith("wrong.py:2:")
    assert "arg-type" in output
