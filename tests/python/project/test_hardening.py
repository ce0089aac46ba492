"""The extension module is built with the flags of cmake/hardening.cmake."""

import platform
import re
import shutil
from pathlib import Path

import pytest
from shared.processes import programs

from redislock import _core

HEADER = Path(__file__).parents[3] / "cmake" / "fortify.h"

pytestmark = pytest.mark.skipif(
    platform.libc_ver()[0] != "glibc" or not all(map(shutil.which, ["readelf", "cc"])),
    reason="needs glibc, readelf and a compiler",
)


@pytest.fixture
def module():
    text = programs.run(["readelf", "--wide", "--segments", "--dynamic", "--dyn-syms", _core.__file__]).stdout
    if re.search("__[at]san_init", text):
        pytest.skip("builds with sanitizers are not hardened")
    return text


def test_module_has_a_stack_protector(module):
    assert "__stack_chk_fail" in module


def test_module_has_full_relro(module):
    assert "GNU_RELRO" in module
    assert "BIND_NOW" in module


def test_module_checks_the_sizes_of_buffers(module):
    if "__assert_fail" in module:
        pytest.skip("this is no release build, and _FORTIFY_SOURCE needs optimization")
    assert re.search(r"__\w+printf_chk", module)


@pytest.mark.parametrize(
    ("flags", "level"),
    [
        ("-O2", "2"),
        ("-O0", None),
        ("-O2 -D_FORTIFY_SOURCE=3", "3"),
        ("-O2 -Wp,-D_FORTIFY_SOURCE=3", "3"),
        ("-O2 -D_FORTIFY_SOURCE=0", "0"),
    ],
)
def test_fortify_level_respects_other_flags(flags, level):
    macros = programs.run(["cc", "-Werror", "-E", "-dM", "-U_FORTIFY_SOURCE", *flags.split(), HEADER]).stdout
    assert dict(re.findall(r"#define (\w+) (.*)", macros)).get("_FORTIFY_SOURCE") == level
