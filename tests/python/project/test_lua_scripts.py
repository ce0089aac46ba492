"""The Lua scripts pass luacheck, and give numbers to commands as text."""

import os
import re
import shutil
import subprocess

import pytest
from shared.servers.checked_scripts import SCRIPTS, SOURCES

pytestmark = pytest.mark.gate

SHARED = sorted(set(SOURCES.rglob("*.lua")) - set(SCRIPTS))
INCLUDE = re.compile(r"-- include ([a-z_/]+)")


def lines_of(path):
    return path.read_text(encoding="utf-8").splitlines()


def name_of(path):
    return path.relative_to(SOURCES).as_posix()


def assemble(path, folder, included):
    """Yield the lines of a script as cmake/embed_lua.cmake embeds it, each with its file and number."""
    for number, line in enumerate(lines_of(path), start=1):
        include = INCLUDE.fullmatch(line)
        if not include:
            yield f"{name_of(path)}:{number}", line
        elif include[1] not in included:
            included.add(include[1])
            yield from assemble(folder / f"{include[1]}.lua", folder, included)


@pytest.fixture
def luacheck():
    program = shutil.which("luacheck")
    if program is None:
        end = pytest.fail if os.environ.get("REDISLOCK_TEST_ALL") == "1" else pytest.skip
        end("luacheck is not installed (Debian: lua-check)")
    return program


@pytest.mark.ci
def test_luacheck_finds_nothing(luacheck, tmp_path):
    places = {}
    for path in SCRIPTS:
        name = name_of(path).replace("/", "_")
        folder = SOURCES / path.relative_to(SOURCES).parts[0]
        places[name], lines = zip(*assemble(path, folder, set()), strict=True)
        (tmp_path / name).write_text("\n".join(lines) + "\n", encoding="utf-8")
    options = ["--no-config", "--std=lua51", "--max-line-length=132", "--formatter=plain", "--codes"]
    command = [luacheck, *places, *options, "--read-globals", "redis", "cjson", "KEYS", "ARGV"]
    ended = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert ended.returncode in (0, 1), ended.stdout + ended.stderr  # 1: there are warnings

    warned = {}
    for line in ended.stdout.splitlines():
        name, number, message = re.fullmatch(r"(.+?):(\d+):\d+: (.+)", line).groups()
        warned.setdefault((places[name][int(number) - 1], message), set()).add(name)

    def is_used_elsewhere(place, message):
        including = {name for name, each in places.items() if place in each}
        is_definition = re.match(r"\(W211\) unused (function|variable '[A-Z_]+')", message)
        return is_definition and warned[place, message] != including

    assert [": ".join(each) for each in warned if not is_used_elsewhere(*each)] == []


def arguments_of_commands(path):
    """Yield the arguments of each command, without texts, comments, and what is in inner brackets."""
    code = re.sub(r"'[^'\n]*'|\"[^\"\n]*\"|--.*", "", path.read_text(encoding="utf-8"))
    for call in re.finditer(r"(redis\.p?call|(?<![\w.])call)\(", code):
        depth, arguments = 1, ""
        for character in code[call.end() :]:
            depth += (character in "([") - (character in ")]")
            if depth == 0:
                break
            if depth == 1:
                arguments += character
        yield arguments


def test_no_command_gets_an_argument_that_is_visibly_a_number():
    """This covers every line. test_formatted_numbers.py runs the scripts, and also finds variables."""
    number = re.compile(r"\b\d|[-+*/#]|\bmath\.|\btonumber\b|\b(?!KEYS|ARGV)[A-Z_]{2,}\b")
    found = [
        (name_of(path), arguments)
        for path in SCRIPTS + SHARED
        for arguments in arguments_of_commands(path)
        if number.search(arguments)
    ]
    assert found == []
