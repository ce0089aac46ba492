"""Each C++ layer uses only lower layers, and few files read the environment.

import-linter checks the Python layers.
"""

import ast
import graphlib
import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
SRC = ROOT / "src"
PACKAGE = ROOT / "python" / "redislock"

LAYERS = [
    ["types"],
    ["wire"],
    ["engine"],
    ["accounts", "coordination", "locks", "memory", "relay"],
    ["server_checks"],
    ["client", "load"],
    ["bindings"],
]
RANK = {name: rank for rank, names in enumerate(LAYERS) for name in names}
ENGINE_FOLDERS = ["loop", "operations", "connections", "cluster", "drivers"]  # from the lowest up

# Libraries, and the only layer that may include their headers.
LIBRARY_LAYERS = {
    "hiredis": "wire",
    "openssl": "wire",
    "pybind11": "bindings",
    "Python.h": "bindings",
    "lua.h": "memory",
    "lualib.h": "memory",
    "lauxlib.h": "memory",
}

INCLUDE = re.compile(r'^\s*#\s*include\s*(?:"([^"]+)"|<([^>]+)>)', re.MULTILINE)


def forbidden_includes(layer, text):
    """Yield the includes that are not allowed in a file of this layer."""
    for quoted, angled in INCLUDE.findall(text):
        included_layer = quoted.split("/")[0]
        if quoted and included_layer not in RANK:
            yield f"{quoted} is in no layer"
        elif quoted and included_layer != layer and RANK[included_layer] >= RANK[layer]:
            yield f"{layer} includes {quoted}"
        for library, allowed_layer in LIBRARY_LAYERS.items():
            if (quoted or angled).startswith(
                (library, f"{allowed_layer}/{library.removesuffix('.h')}.")
            ) and layer != allowed_layer:
                yield f"{layer} includes {quoted or angled}"


def sources():
    return [each for each in sorted(SRC.rglob("*")) if each.suffix in (".cpp", ".hpp")]


def test_every_file_belongs_to_a_layer():
    assert len(sources()) > 50
    assert {each.relative_to(SRC).parts[0] for each in sources()} <= set(RANK)


@pytest.mark.parametrize("layer", [name for names in LAYERS for name in names])
def test_layer_includes_only_lower_layers(layer):
    violations = {
        str(each.relative_to(SRC)): result
        for each in sources()
        if each.relative_to(SRC).parts[0] == layer
        and (result := list(forbidden_includes(layer, each.read_text(encoding="utf-8"))))
    }
    assert violations == {}


def test_every_file_of_the_engine_is_in_one_of_its_folders():
    places = [each.relative_to(SRC).parts for each in sources()]
    assert {each[1] for each in places if each[0] == "engine"} == set(ENGINE_FOLDERS)


@pytest.mark.parametrize("folder", ENGINE_FOLDERS)
def test_folder_of_the_engine_includes_only_lower_folders(folder):
    allowed = ENGINE_FOLDERS[: ENGINE_FOLDERS.index(folder) + 1]
    includes = [
        (each.name, quoted or angled)
        for each in (SRC / "engine" / folder).rglob("*.[ch]pp")
        for quoted, angled in INCLUDE.findall(each.read_text(encoding="utf-8"))
        if (quoted or angled).startswith("engine/")
    ]
    assert includes
    assert [(file, header) for file, header in includes if header.split("/")[1] not in allowed] == []


def test_includes_of_the_connections_have_no_cycle():
    uses = {}  # a header and its source file count as one
    for source in (SRC / "engine" / "connections").iterdir():
        headers = [Path(quoted) for quoted, _ in INCLUDE.findall(source.read_text(encoding="utf-8"))]
        others = {header.stem for header in headers if header.parent.name == "connections"} - {source.stem}
        uses.setdefault(source.stem, set()).update(others)
    order = list(graphlib.TopologicalSorter(uses).static_order())  # raises CycleError
    assert order.index("endpoint") < order.index("connection") < order.index("admission")


def test_headers_do_not_include_hiredis():
    for each in sources():
        if each.suffix == ".hpp" and each.name != "hiredis.hpp":
            assert "hiredis/" not in each.read_text(encoding="utf-8"), each


# The core never reads the environment, never parses arguments and never prints.
ENVIRONMENT_OR_OUTPUT = re.compile(
    r"\b(?:getenv|secure_getenv|getopt|printf|fprintf|puts|perror)\s*\(|std::(?:cout|cerr)"
)


def test_core_neither_reads_the_environment_nor_prints():
    matches = {
        f"{each.relative_to(SRC)}: {match.group()}"
        for each in sources()
        for match in ENVIRONMENT_OR_OUTPUT.finditer(each.read_text(encoding="utf-8"))
    }
    assert matches == {"wire/tls.cpp: getenv("}  # the names of OpenSSL's variables, which OpenSSL reads, too


# --- Python -------------------------------------------------------------------------------------

# _base/options.py reads the clients' settings. _tools/servers/process.py passes the environment to the
# servers it starts. libpq reads PGHOST itself, and error messages name the host that it used. The pytest
# plugin replaces variables, and restores them.
READERS = {"_base/options.py", "_tools/servers/process.py", "testing/_isolation.py", "testing/_redirect.py"}


def reads_environment(text):
    for node in ast.walk(ast.parse(text)):
        if isinstance(node, ast.Attribute) and node.attr in ("environ", "getenv", "environb"):
            yield node.lineno
        if isinstance(node, ast.ImportFrom) and node.module == "os":
            names = {each.name for each in node.names}
            if names & {"environ", "getenv", "environb"}:
                yield node.lineno


def test_environment_is_read_in_few_files():
    readers = {
        str(each.relative_to(PACKAGE))
        for each in PACKAGE.rglob("*.py")
        if list(reads_environment(each.read_text(encoding="utf-8")))
    }
    assert {each for each in readers if not each.startswith(("_tools/cli/", "_tools/compare/"))} <= READERS
    assert "_base/options.py" in readers


def test_no_static_variable_is_initialized_at_its_first_use():
    """C++ locks such a variable meanwhile. If another thread forks then, the child waits for ever."""
    variable = re.compile(r"^ +(?:\S+ )?static (?!constexpr)[^(=\n]*[=;].*", re.MULTILINE)
    found = [line for each in sources() for line in variable.findall(each.read_text(encoding="utf-8"))]
    assert [line for line in found if "[] = {" not in line] == []  # arrays of constants need no lock
