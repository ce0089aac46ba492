"""Write calls.md, with one line for each public call and command, from the docstrings.

python docs/reference/make_calls.py          # needs the extra `all`, and pytest
python docs/reference/make_calls.py --print  # changes no file
"""

import inspect
import os
import pkgutil
import re
import sys
from pathlib import Path
from typing import Any, Final

import typer

from redislock._commands import app

HERE: Final = Path(__file__).parent
# The pages that tell Sphinx the public names. A test checks that they are complete.
PAGES: Final = ("client", "coordination", "asyncio", "sql", "testing", "bank", "load", "errors")
INTRODUCTION: Final = """\
<!-- Written by make_calls.py from the docstrings. Do not edit. -->
# All functions and commands

`...` stands for optional arguments. For details, use `help(redislock.withdraw)` in Python, or
`redislock withdraw --help` in a terminal. [Settings](settings.md) lists the options of the clients.
"""


def summary(text: str | None) -> str:
    """Return the first paragraph of a docstring as one line of Markdown."""
    return " ".join((text or "").partition("\n\n")[0].split()).replace("``", "`")


def describe(name: str, function: Any) -> str:
    """Return the line of a function, with its required arguments."""
    if function.__module__ == "redislock._core":  # pybind11 writes the signature into the first paragraph
        signature, _, text = function.__doc__.partition("\n\n")
        arguments = "" if re.search(r"\((self[^,]*)?\) ->", signature) else "..."
        return f"`{name}({arguments})`: {summary(text)}"
    parameters = [
        parameter for parameter in inspect.signature(function).parameters.values() if parameter.name != "self"
    ]
    names = [
        parameter.name + "=" * (parameter.kind is parameter.KEYWORD_ONLY)
        for parameter in parameters
        if parameter.default is parameter.empty
        and parameter.kind not in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD)
    ]
    names += ["..."] * (len(names) < len(parameters))
    return f"`{name}({', '.join(names)})`: {summary(inspect.getdoc(function))}"


def methods(cls: type) -> dict:
    """Return the public methods of a class, without those that it inherits from other packages."""
    return {
        name: member
        for name, member in inspect.getmembers(cls, inspect.isroutine)
        if (not name.startswith("_") or (name == "__call__" and member.__doc__))
        and callable(member)  # not a cached property
        and str(getattr(member, "__module__", "")).startswith("redislock")
    }


def class_lines(path: str, cls: type, owners: dict[str, str]):
    """Yield the lines of a class. `owners` has the class under which each line of a method stands so far."""
    module, _, name = path.rpartition(".")
    if name != cls.__name__:
        yield f"- `{path}`: Another name for `{module}.{cls.__name__}`."
        return
    own, line = methods(cls), f"- `{path}`: {summary(cls.__doc__)}"
    if module.endswith(".asyncio"):
        twin = path.replace(".asyncio.", ".")
        blocking = methods(pkgutil.resolve_name(twin))
        omitted = "".join(f", without `{method_name}`" for method_name in blocking if method_name not in own)
        line += f" It has the methods of `{twin}`{omitted}."
        own = {method_name: member for method_name, member in own.items() if method_name not in blocking}
    yield line
    repeated: dict[str, list[str]] = {}
    for method_name, member in own.items():
        text = describe(method_name, member)
        if owners.setdefault(text, path) == path:
            yield f"  - {text}"
        else:
            repeated.setdefault(owners[text], []).append(f"`{method_name}`")
    yield from (f"  - As in `{owner}`: {', '.join(names)}." for owner, names in repeated.items())


def page_lines(page: str, owners: dict[str, str]):
    text = (HERE / f"{page}.md").read_text(encoding="utf-8")
    yield f"\n#{text.splitlines()[0]}\n"
    for path in re.findall(r"^\.\. (?:auto|py:)(?:class|exception|function):: (\S+)$", text, re.MULTILINE):
        found = pkgutil.resolve_name(path)
        if path.startswith("pytest_redislock."):
            yield f"- The fixture `{path.partition('.')[2]}`: {summary(inspect.getdoc(found))}"
        elif inspect.isclass(found):
            yield from class_lines(path, found, owners)
        elif inspect.isroutine(found):  # not an alias of a type
            yield f"- {describe(path, found)}"


def command_lines(name: str, command: Any):
    if not hasattr(command, "commands"):
        arguments = [parameter for parameter in command.params if parameter.param_type_name == "argument"]
        words = [argument.metavar if argument.required else f"[{argument.metavar}]" for argument in arguments]
        yield f"- `{' '.join([name, *words])}`: {summary(command.help)}"
    for word, subcommand in getattr(command, "commands", {}).items():
        yield from command_lines(f"{name} {word}", subcommand)


def render() -> str:
    """Return the page."""
    os.environ["LOCUST_SKIP_MONKEY_PATCH"] = "1"  # it is too late for this
    lines = [INTRODUCTION, "## Commands\n", *command_lines("redislock", typer.main.get_command(app))]
    owners: dict[str, str] = {}
    lines += [line for page in PAGES for line in page_lines(page, owners)]
    return "\n".join(lines) + "\n"


if __name__ == "__main__":
    if "--print" in sys.argv:
        sys.stdout.write(render())
    else:
        (HERE / "calls.md").write_text(render(), encoding="utf-8")
