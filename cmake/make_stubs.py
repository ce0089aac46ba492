"""Writes redislock/_core.pyi with pybind11-stubgen, and corrects it for mypy and stubtest.

    python make_stubs.py STAGE STUBS

The build runs it. STAGE contains the package with the compiled module; the stub is written below STUBS.
"""

import enum
import importlib
import re
import sys
import types
from pathlib import Path

import pybind11_stubgen

NAME = "redislock._core"
SOURCES = Path(__file__).parents[1] / "python"
METACLASS = "class _pybind11_type(type): ...\n\n"
ANY = "self, *args: typing.Any, **kwargs: typing.Any"
INIT = "    def __init__({}) -> None:\n        ...\n"
IS_BASE = 1 << 10  # Py_TPFLAGS_BASETYPE: may be subclassed


def main(stage: str, stubs: str) -> None:
    """Import the module from `stage` and write its stub below `stubs`."""
    # In an editable install, scikit-build's finder would import the installed module, not the new one.
    sys.meta_path[:] = [finder for finder in sys.meta_path if "ScikitBuild" not in type(finder).__name__]
    # The bindings import some Python modules of the package. Its __init__ is not needed.
    package = sys.modules["redislock"] = types.ModuleType("redislock")
    package.__path__ = [str(Path(folder, "redislock")) for folder in (stage, SOURCES)]
    pybind11_stubgen.main([NAME, "--exit-code", "-o", stubs])
    stub = Path(stubs, *NAME.split(".")).with_suffix(".pyi")
    stub.write_text(correct(stub.read_text(encoding="utf-8")), encoding="utf-8")


def correct(text: str) -> str:
    """Correct what stubgen invents, omits, or writes in a form that type checkers do not accept."""
    # Remove __all__, which the module does not have. Declare unhashable classes as typeshed does.
    text = re.sub(r"(?m)^__all__\b.*\n", "", text)
    text = re.sub(
        r"(?m)^( +__hash__: typing\.ClassVar\[None\]) = None$",
        r"\1  # type: ignore[assignment]",
        text,
    )
    # Methods without pybind11 have no annotations.
    text = re.sub(r" +@staticmethod\n( +def \w+)\(\*args, \*\*kwargs\):", rf"\1({ANY}) -> typing.Any:", text)
    text = re.sub(r"(?m)^( +def \w+\(self\)):$", r"\1 -> typing.Any:", text)
    for name, value in vars(importlib.import_module(NAME)).items():
        if not isinstance(value, type):
            continue
        if issubclass(value, enum.Enum):
            text = re.sub(rf"(?m)^(class {name}\(.*\):\n)(?:    .*\n)+", rf"\1{members(value)}", text)
        else:
            text = complete(text, name, value)
    text = re.sub(r"(?m)^ *def .*$", lambda found: with_arguments(found.group()), text)
    text, classes = re.subn(r"(?m)^class (\w+):$", with_metaclass, text)
    return re.sub(r"(?m)^(?=@typing\.final$|class )", METACLASS, text, count=1) if classes else text


def complete(text: str, name: str, cls: type) -> str:
    """Mark final classes, and add `__init__` to classes without a constructor."""
    found = re.search(rf"(?m)^class {name}\b.*:\n(?:    .*\n|\n)*", text)
    if found is None:
        return text
    body = found.group()
    if "def __init__" not in body:
        init = INIT.format("self" if is_plain(cls) else ANY)
        body, added = re.subn(r"(?m)^(    def |    @property)", init + r"\1", body, count=1)
        body += "" if added else init
    if not cls.__flags__ & IS_BASE:
        body = "@typing.final\n" + body
    return text[: found.start()] + body + text[found.end() :]


def with_metaclass(head: re.Match[str]) -> str:
    """Add pybind11's metaclass to a class without a base, if it has that metaclass."""
    cls = getattr(importlib.import_module(NAME), head.group(1))
    return head.group() if is_plain(cls) else f"class {head.group(1)}(metaclass=_pybind11_type):"


def is_plain(cls: type) -> bool:
    """Return whether this class was not created by pybind11."""
    return type(cls) is type


def with_arguments(line: str) -> str:
    """Add type arguments to bare containers, as mypy --strict requires."""
    line = re.sub(r"\bdict\b(?!\[)", "dict[str, typing.Any]", line)
    line = re.sub(r"\btuple\b(?!\[)", "tuple[typing.Any, ...]", line)
    return re.sub(r"(?<!def )\b(list|Iterable)\b(?!\[)", r"\1[typing.Any]", line)


def members(cls: type[enum.Enum]) -> str:
    """Write enum members as assignments, because type checkers ignore annotated ones."""
    lines = [f"{name} = {member.value!r}" for name, member in cls.__members__.items()]
    if hasattr(cls, "__pybind11_native_enum__"):
        lines.append("__pybind11_native_enum__: typing.ClassVar[object]")
    return "".join(f"    {line}\n" for line in lines)


if __name__ == "__main__":
    main(*sys.argv[1:])
