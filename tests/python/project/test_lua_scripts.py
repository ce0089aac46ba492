"""All Lua scripts stay readable: luacheck, short functions, includes at the top."""

import os
import re
import shutil
import subprocess

import pytest
import redis
from shared.servers.checked_scripts import SCRIPTS, SOURCES

SHARED = sorted(set(SOURCES.rglob("*.lua")) - set(SCRIPTS))
OF_LOCKS = [
    each for each in SCRIPTS + SHARED if each.relative_to(SOURCES).parts[0] in ("locks", "coordination")
]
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


def is_code(line):
    return bool(line.strip()) and not line.lstrip().startswith("--")


def assemble(path, folder):
    """Yield the lines of a script as cmake/embed_lua.cmake embeds it, each with its file and number."""
    for number, line in enumerate(lines_of(path), start=1):
        if included := INCLUDE.fullmatch(line):
            yield from assemble(folder / f"{included[1]}.lua", folder)
        else:
            yield f"{name_of(path)}:{number}", line


def functions_of(path):
    """Return the lines of each function. It ends with the next `end` that is indented like its first line."""
    lines, found = lines_of(path), {}
    for first, line in enumerate(lines):
        code = line.partition("--")[0].rstrip()
        if re.search(r"\bfunction\b", code) and not re.search(r"\bend\b", code):
            closing = re.compile(re.match(" *", line)[0] + r"end\b")
            last = next(each for each in range(first, len(lines)) if closing.match(lines[each]))
            named = re.search(r"function ([\w.]+)", code)
            found[named[1] if named else f"line {first + 1}"] = lines[first : last + 1]
    return found


def parts_of(path):
    """Return the lines of a file. If it has a short path, those of this path and those after it."""
    lines = lines_of(path)
    if name_of(path) not in WITH_SHORT_PATH:
        return [lines]
    first_code = next(index for index, line in enumerate(lines) if is_code(line))
    end = next(index for index, line in enumerate(lines) if index > first_code and INCLUDE.fullmatch(line))
    return [lines[:end], lines[end:]]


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


def test_functions_are_short():
    lengths = {
        (name_of(path), name): len(lines)
        for path in SCRIPTS + SHARED
        for name, lines in functions_of(path).items()
    }
    assert {each: length for each, length in lengths.items() if length > 30} == {}


def test_includes_stand_at_the_top():
    for path in set(SCRIPTS + SHARED) - set(OF_LOCKS):
        for lines in parts_of(path):
            first_code = next(index for index, line in enumerate(lines) if is_code(line))
            at_top = [line for line in lines[:first_code] if INCLUDE.fullmatch(line)]
            assert [line for line in lines if INCLUDE.search(line)] == at_top, name_of(path)


def test_locks_include_files_and_read_their_request_before_the_first_function():
    reads_each_lock = ("locks/scripts/renew.lua", "locks/shared/keys.lua", "locks/shared/leases.lua")
    for path in OF_LOCKS:
        lines = lines_of(path)
        first = next((index for index, line in enumerate(lines) if "local function" in line), len(lines))
        assert not any(map(INCLUDE.search, lines[first:])), name_of(path)
        reading = [line for line in lines[first:] if is_code(line) and re.search(r"\b(KEYS|ARGV)\b", line)]
        assert not reading or name_of(path) in reads_each_lock, name_of(path)


def test_included_files_only_define_functions_and_constants():
    definition = re.compile(r"local function \w+\(|local [A-Z_]+ = |end$| ")
    for path in SHARED:
        assert [each for each in lines_of(path) if is_code(each) and not definition.match(each)] == []


def test_only_the_first_phase_reads_keys_and_arguments():
    def reading(lines):
        return [line for line in lines if is_code(line) and re.search(r"\b(KEYS|ARGV)\b", line)]

    found = {name_of(path): reading(lines_of(path)) for path in SOURCES.glob("accounts/**/*.lua")}
    for (
        name
    ) in WITH_SHORT_PATH:  # they read the request in one place, which ends with the keys that must not exist
        code, lines = list(filter(is_code, lines_of(SOURCES / name))), found.pop(name)
        assert "'EXISTS'" in lines[-1], name
        assert code.index(lines[-1]) - code.index(lines[0]) <= 6, name
    assert {name for name, lines in found.items() if lines} == {
        "accounts/scripts/commit_under_lock.lua",
        "accounts/ledger/load.lua",
        "accounts/scripts/unlock.lua",
    }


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
