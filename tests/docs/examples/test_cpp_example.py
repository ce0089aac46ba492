"""C++ programs can use redislock together with Python's callers, and with their own hiredis and Lua.

The step `cpp_example` of .ci/run builds the programs, and names their folder in REDISLOCK_TEST_CPP_EXAMPLE.
"""

import json
import os
import re
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from shared.processes.programs import LIMIT, run, start

from redislock import Client

BUILDS = Path(os.environ.get("REDISLOCK_TEST_CPP_EXAMPLE", ""))
STRATEGIES = ("lua", "lock", "watch")
OPENING = 10**12

pytestmark = [
    pytest.mark.ci,
    pytest.mark.skipif(not BUILDS.name, reason="needs the programs: bash .ci/run prepare tools cpp_example"),
]


def symbols(file, option):
    lines = run(["nm", "--extern-only", "--demangle", option, file]).stdout
    return set(re.findall(r"^[0-9a-f ]+ \w ([^@\n]+)", lines, re.MULTILINE))


def defined_by(library):
    found = symbols(BUILDS / f"bundled/redislock/src/libredislock_{library}.a", "--defined-only")
    assert len(found) > 100
    return {each for each in found if not each.startswith("DW.ref.")}  # the compiler's, for exceptions


def test_program_can_use_its_own_hiredis_and_lua(start_server):
    output = run([BUILDS / "bundled/own_libraries", urlsplit(start_server().url).path]).stdout
    assert output.splitlines() == ["70", "70", "hiredis", "Lua 5.4"]


@pytest.mark.parametrize("library", ["hiredis_static", "lua_static"])
def test_all_symbols_of_bundled_library_are_renamed(library):
    renamed = re.compile(r"(typeinfo (name )?for )?redislock_")
    missed = [each for each in defined_by(library) if not renamed.match(each)]
    assert not missed, f"see cmake/hiredis_names.txt and cmake/lua.cmake: {missed}"


def test_types_of_hiredis_in_our_symbols_are_renamed():
    missed = set(re.findall(r"\b(?:hi)?redis[A-Z]\w+", " ".join(defined_by("layers"))))
    assert not missed, f"add these to cmake/hiredis_names.txt: {missed}"


def test_libraries_of_the_system_can_replace_the_bundled_ones():
    program = BUILDS / "system/withdraw"
    assert {"redisReaderGetReply", "lua_pcall"} <= symbols(program, "--undefined-only")
    assert run([program, f"memory://?timeout={LIMIT}"]).stdout == "paid 999, alice has 1\n"


@pytest.mark.parametrize("flag", ["-fstack-protector-strong", "fortify.h"])
def test_everything_is_hardened_except_the_users_code(flag):
    compiled = json.loads((BUILDS / "bundled/compile_commands.json").read_text())
    without = {Path(each["file"]).name for each in compiled if flag not in each["command"]}
    assert without == {"withdraw.cpp", "main.cpp"}


def test_only_the_users_loops_keep_the_lifetimes_of_cpp23():
    compiled = json.loads((BUILDS / "bundled/compile_commands.json").read_text())
    without = {Path(each["file"]) for each in compiled if "-fno-range-for-ext-temps" not in each["command"]}
    assert {file.name for file in without if file.suffix != ".c"} == {"withdraw.cpp", "main.cpp"}


@pytest.mark.parametrize("libraries", ["bundled", "system"])
def test_cpp_and_python_share_an_account(start_server, libraries):
    url = start_server(port=0).url
    stop = threading.Event()

    def pay(strategy):
        paid = 0
        while not stop.is_set():
            paid += 7 * bool(client.withdraw("alice", 7, strategy=strategy, memo="Python"))
        return paid

    with Client(url, timeout=LIMIT) as client, ThreadPoolExecutor(3) as threads:
        client.init("alice", OPENING)
        program = start([BUILDS / libraries / "withdraw", f"{url}?timeout={LIMIT}"])
        callers = [threads.submit(pay, each) for each in STRATEGIES]
        try:
            seen = set()  # until each strategy of both languages has withdrawn 50 times
            kinds = [(memo, each) for memo in ("C++", "Python") for each in STRATEGIES]
            while any(sum(entry[0] == kind for entry in seen) < 50 for kind in kinds):
                assert program.poll() is None, program.stderr.read()
                assert not any(each.done() and each.result() is not None for each in callers)
                seen |= {((each.memo, each.action), each.balance) for each in client.history("alice")}
            paid = 0
            while (balance := client.balance("alice")) >= 3:  # the program ends when the account is empty
                paid += balance // 2 * bool(client.withdraw("alice", balance // 2))
        finally:
            stop.set()
        paid += sum(each.result() for each in callers)
        output, errors = program.communicate(timeout=LIMIT)
        left = client.balance("alice")

    assert (program.returncode, errors) == (0, "")
    assert 0 <= left < 3
    assert output.startswith(f"paid {OPENING - paid - left}, ")
