"""The reference contains every public name, and every option with its default."""

import ast
import re
import runpy
from pathlib import Path

import pytest

import redislock
from redislock._base.options import ClientOptions

FOLDER = Path(__file__).parents[3] / "docs" / "reference"


# Only commands and Locust files import the modules in these packages.
INNER = tuple(
    f"redislock.{each}"
    for each in ("cli", "demos.bank.", "demos.flash_sale", "demos.race", "load.", "locust.", "recovery")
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
    entries = re.findall(rf"^\.\. auto\w+:: {re.escape(module)}\.(\w+)$", pages, re.MULTILINE)
    assert sorted(entries) == sorted(PUBLIC[module])


def test_table_of_settings_is_up_to_date():
    page = (FOLDER / "settings.md").read_text(encoding="utf-8")
    script = runpy.run_path(str(FOLDER / "make_settings.py"))
    assert script["render"](page) == page, "run: python docs/reference/make_settings.py"
    assert set(script["documented"]()) == set(ClientOptions.__annotations__)
    assert all(row[2] for row in script["rows"]()), "an option has no default"
