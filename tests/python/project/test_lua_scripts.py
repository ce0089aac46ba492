"""The Lua scripts pass luacheck, give numbers to commands as text, and report partly applied changes."""

import os
import re
import shutil
import subprocess

import pytest
import redis
from shared.servers.checked_scripts import SCRIPTS, SOURCES

SHARED = sorted(set(SOURCES.rglob("*.lua")) - set(SCRIPTS))
INCLUDE = re.compile(r"-- include ([a-z_/]+)")
WITH_SHORT_PATH = (
    "accounts/scripts/change.lua",
    "accounts/scripts/quota.lua",
    "accounts/strategies/withdraw_lua.lua",
)


def lines_of(path):
    return path.read_text(encoding="utf-8").splitlines()


def name_of(path):
    return path.relative_to(SOURCES).as_posix()


def assemble(path, folder):
    """Yield the lines of a script as cmake/embed_lua.cmake embeds it, each with its file and number."""
    for number, line in enumerate(lines_of(path), start=1):
        if included := INCLUDE.fullmatch(line):
            yield from assemble(folder / f"{included[1]}.lua", folder)
        else:
            yield f"{name_of(path)}:{number}", line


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
        places[name], lines = zip(*assemble(path, SOURCES / path.relative_to(SOURCES).parts[0]), strict=True)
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


REFUSE_ALL_AFTER_THE_BALANCE = """
local server, is_changed = redis, false
local redis = {call = server.call, pcall = function(command, ...)
  if is_changed then return {err = 'ERR refused'} end
  is_changed = command == 'INCRBY' or command == 'DECRBY'
  return server.pcall(command, ...)
end}
"""


@pytest.mark.parametrize("script", [*WITH_SHORT_PATH, "accounts/scripts/commit_under_lock.lua"])
def test_short_path_reports_a_change_that_it_cannot_undo(script, raw, user):
    """No ACL allows a command only once. So the script gets a `redis.pcall` that begins to refuse."""
    balance, history, lock, _ = keys = [f"{user}:{each}" for each in range(4)]
    raw.set(balance, -5)
    arguments = ["lua", f"{user}~quota:day~0~{10**14}", -1, -9, 10, "id", 1000]
    if script not in WITH_SHORT_PATH:
        raw.set(lock, "token")
        arguments = ["token", -5, 3, "DECRBY", balance, 1, 3, "LPUSH", history, "entry"]
    source = "\n".join(line for _, line in assemble(SOURCES / script, SOURCES / "accounts"))
    with pytest.raises(redis.ResponseError, match=f"^PARTLYAPPLIED '{balance}'"):
        raw.eval(REFUSE_ALL_AFTER_THE_BALANCE + source, len(keys), *keys, *arguments)
    assert raw.get(balance) == "-6"
