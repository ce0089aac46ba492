"""docs/explanation: the pages name only what the code has."""

import re
from pathlib import Path

import pytest

TOP = Path(__file__).parents[3]
FOLDER = TOP / "docs" / "explanation"


def read(path):
    return path.read_text(encoding="utf-8")


def test_the_retry_policies_are_those_of_the_code():
    (enum,) = re.findall(
        r"enum class resend .*?\};", read(TOP / "src/engine/loop/pending_request.hpp"), re.DOTALL
    )
    table = read(FOLDER / "architecture.md").split("| policy |")[1].split("\n\n")[0]
    documented = re.findall(r"^\| `(\w+)`", table, re.MULTILINE)
    assert sorted(documented) == sorted(re.findall(r"^ +(\w+),", enum, re.MULTILINE))


@pytest.mark.parametrize("page", ["architecture.md", "protocols.md"])
def test_named_files_exist(page):
    files = [each.as_posix() for folder in ("src", "python", "tests") for each in (TOP / folder).rglob("*.*")]
    named = re.findall(r"`([a-z_/]+\.(?:py|cpp|hpp|lua))`", read(FOLDER / page))
    assert named
    assert [name for name in named if not any(each.endswith(f"/{name}") for each in files)] == []
