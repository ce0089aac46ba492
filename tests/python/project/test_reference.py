"""The reference contains every public name, and every option with its default."""

import ast
import re
import runpy
import sys
from pathlib import Path

import pytest
from shared.processes.programs import run, skip_without

import redislock
from redislock._base.options import ClientOptions

FOLDER = Path(__file__).parents[3] / "docs" / "reference"


# Only commands and Locust files import the modules in these packages.
INNER = tuple(
    f"redislock.{each}"
    for each in ("cli", "demos.bank.", "demos.flash_sale", "demos.explain", "load.", "locust.", "recovery")
)


def public_names():
    """Return the names in `__all__` by module. It is not imported: Locust would patch this process."""
    folder = Path(redislock.__file__).parents[1]
    found = {}
    for path in (*folder.glob("redislock/**/*.py"), *folder.glob("pytest_redislock/*.py")):
        module = ".".join(path.relative_to(folder).with_suffix("").parts).removesuffix(".__init__")
        lists = re.search(
            r"^__all__ = (\[.*?\])$", path.read_text(encoding="utf-8"), re.MULTILINE | re.DOTALL
        )
        if lists and "._" not in module:
            found[module] = set(ast.literal_eval(lists[1])) - {"__version__"}
    return {each: names for each, names in found.items() if not each.startswith(INNER)}


PUBLIC = public_names()


@pytest.mark.parametrize("module", PUBLIC)
def test_every_public_name_has_an_entry(module):
    pages = "".join(page.read_text(encoding="utf-8") for page in FOLDER.glob("*.md"))
    entries = re.findall(rf"^\.\. (?:auto|py:)\w+:: {re.escape(module)}\.(\w+)$", pages, re.MULTILINE)
    assert sorted(entries) == sorted(PUBLIC[module])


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
