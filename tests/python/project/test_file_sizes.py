"""No hand-written source file is longer than CONTRIBUTING.md allows."""

from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
MAX_LINES = 400
SUFFIXES = (".py", ".cpp", ".hpp", ".lua")


@pytest.mark.parametrize(
    "folder", ["bench", "cmake", "docs", "examples", "locust", "python", "src", "tests", "tools"]
)
def test_files_are_short(folder):
    lengths = {
        str(path.relative_to(ROOT)): len(path.read_bytes().splitlines())
        for path in (ROOT / folder).rglob("*")
        if path.suffix in SUFFIXES and not path.name.lstrip("_").startswith("generated_")
    }
    assert lengths
    too_long = {name: lines for name, lines in lengths.items() if lines > MAX_LINES}
    assert not too_long, "split these files by subject"
