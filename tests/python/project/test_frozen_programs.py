"""Programs that are frozen with PyInstaller.

They contain only the modules that import statements name, and `sys.executable` is the program itself.
"""

import re
import sys
import threading
from modulefinder import ModuleFinder
from pathlib import Path

import pytest

import redislock
from redislock._tools.servers.process import launcher
from redislock.load._processes import WorkerProcess

TOP = Path(__file__).parents[3]


@pytest.mark.ci
def test_import_statements_name_all_modules_that_are_imported_by_a_string():
    finder = ModuleFinder([str(TOP / "python")])
    for name in ("redislock", "redislock.asyncio"):
        finder.import_hook(name)
    files = [each.__file__ for each in finder.modules.values() if str(each.__file__).endswith(".py")]
    files += (TOP / "src" / "bindings").glob("*.[ch]pp")
    text = "".join(Path(each).read_text(encoding="utf-8") for each in files)
    names = set(re.findall(r'(?:import_module|import_name|__import__|module_::import)\("([\w.]+)"', text))
    assert "redislock._base.errors" in names
    assert names - {"builtins", *finder.modules, *finder.badmodules} == set()  # bad: outside of the package


def test_frozen_program_is_not_started_as_an_interpreter(monkeypatch):
    monkeypatch.setattr(sys, "frozen", True, raising=False)
    assert launcher(1, 1) == []
    with pytest.raises(redislock.ConfigurationError, match="one process"):
        WorkerProcess("module", {}, threading.Event())
