"""The reference contains every public name, and every option with its default."""

import ast
import re
import runpy
import sys
from pathlib import Path

from shared.processes.programs import run, skip_without

import redislock
from redislock._base.options import ClientOptions

TOP = Path(__file__).parents[3]
FOLDER = TOP / "docs" / "reference"


def public_names():
    """Return the names in `__all__` by public module. It is not imported: Locust would patch this process."""
    folder = Path(redislock.__file__).parents[1]
    found = {}
    for path in sorted((*folder.glob("redislock/**/*.py"), *folder.glob("pytest_redislock/**/*.py"))):
        module = ".".join(path.relative_to(folder).with_suffix("").parts).removesuffix(".__init__")
        if "._" not in module:
            listed = re.search(r"(?ms)^__all__ = (\[.*?\])$", path.read_text(encoding="utf-8"))
            found[module] = set(ast.literal_eval(listed[1])) - {"__version__"} if listed else set()
    assert not found.pop("redislock.demos")  # it only contains other modules
    return found


PUBLIC = public_names()


def test_reference_contains_exactly_the_public_modules_and_their_names():
    """A module is public exactly if no part of its name begins with `_`."""
    pages = "".join(page.read_text(encoding="utf-8") for page in FOLDER.glob("*.md"))
    entries = re.findall(r"^\.\. (?:auto|py:)\w+:: ([\w.]+)\.(\w+)$", pages, re.MULTILINE)
    assert {module for module, _ in entries} == set(PUBLIC), "a private module's name must begin with _"
    assert sorted(entries) == sorted((module, name) for module, names in PUBLIC.items() for name in names)


def imported_names(path):
    """Yield the full names of the modules and objects that a file imports."""
    for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            yield from (f"{node.module}.{alias.name}" for alias in node.names)


def test_examples_and_locustfiles_import_only_public_names():
    public = {*PUBLIC, *(f"{module}.{name}" for module, names in PUBLIC.items() for name in names)}
    paths = [*TOP.glob("examples/**/*.py"), *TOP.glob("locust/*.py")]
    imported = {name for path in paths for name in imported_names(path)}
    assert {"redislock.Client", "redislock.locust.RedisLockUser"} <= imported
    assert {name for name in imported - public if name.partition(".")[0] in PUBLIC} == set()


def test_table_of_settings_is_up_to_date():
    page = (FOLDER / "settings.md").read_text(encoding="utf-8")
    script = runpy.run_path(str(FOLDER / "make_settings.py"))
    assert script["render"](page) == page, "run: python docs/reference/make_settings.py"
    assert set(script["documented"]()) == set(ClientOptions.__annotations__)
    assert all(row[2] for row in script["rows"]()), "an option has no default"


def test_page_of_calls_is_up_to_date():
    skip_without("locust")
    page = (FOLDER / "calls.md").read_text(encoding="utf-8")
    current = run(
        [sys.executable, FOLDER / "make_calls.py", "--print"], PYTHONUTF8=1, encoding="utf-8"
    ).stdout
    assert page == current, "run: python docs/reference/make_calls.py"
    assert not re.findall(r"(?m)^.*: ?$", page), "a docstring is missing"
    assert [each for each in PUBLIC if f"`{each}." not in page] == [
        "pytest_redislock"
    ]  # fixtures have no prefix
