"""Shared functions of the commands: options with checks, clients, files and output."""

import dataclasses
import functools
import inspect
import json
import os
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Annotated, Any, Final, NoReturn

import typer
from rich.cells import cell_len
from rich.console import Console
from rich.measure import Measurement
from rich.table import Table

import redislock
from redislock._base.extras import require_sql
from redislock._base.limits import MAX_RETRIES
from redislock._base.options import find_stray_character
from redislock._base.text import printable
from redislock._tools.cli._group import OK, REFUSED, print_error, print_text

_MAX_INTEGER: Final = 2**63 - 1  # for counts and seeds
DEFAULT_TIMEOUT: Final = 5.0


# ---- reading values


def invalid(name: str, reason: object) -> NoReturn:
    """End the command, because the value of an option or argument is invalid."""
    raise typer.BadParameter(str(reason), param_hint=f"'{name}'")


def integer(smallest: int, largest: int = _MAX_INTEGER) -> Callable[[object], int]:
    """Return a parser for integers in this range."""

    def parse(value: object) -> int:
        text = str(value)
        if re.fullmatch(r"[+-]?[0-9]{1,19}", text) and smallest <= int(text) <= largest:
            return int(text)
        raise typer.BadParameter(f"must be an integer from {smallest:,} to {largest:,}, not {text!r}")

    return parse


def seconds(*, positive: bool = False) -> Callable[[object], float]:
    """Return a parser for durations in seconds."""

    def parse(value: object) -> float:
        text = str(value)
        # 1e-9 is the smallest positive number that can match.
        if re.fullmatch(r"[0-9]{1,6}|[0-9]{0,6}\.[0-9]{1,9}", text) and float(text) >= positive * 1e-9:
            return float(text)
        least = "greater than 0" if positive else "of at least 0"
        raise typer.BadParameter(
            f"must be a number of seconds {least} and less than 1,000,000, e.g. 2.5, not {text!r}"
        )

    return parse


def choice(*names: str) -> Callable[[object], str]:
    """Return a parser for one of these names."""

    def parse(value: object) -> str:
        if value in names:
            return str(value)
        raise typer.BadParameter(f"must be {', '.join(names[:-1])} or {names[-1]}, not {value!r}")

    return parse


def _parse_location(value: object) -> str:
    """Return a URL, a prefix or a key pattern. With a stray character, it would name other data."""
    if stray := find_stray_character(str(value)):
        raise typer.BadParameter(stray)
    return str(value)


def option(
    metavar: str, text: str, parser: Callable[[object], Any] | None = None, *, names: Sequence[str] = ()
) -> Any:
    """Return an option with a value. `names` replaces the name that typer derives from the parameter.

    A URL, a PREFIX and a PATTERN need no `parser`: they are checked for stray characters.
    """
    if parser is None and metavar in ("URL", "PREFIX", "PATTERN"):
        parser = _parse_location
    return typer.Option(*names, metavar=metavar, help=text, parser=parser)


def number(text: str, smallest: int, largest: int = _MAX_INTEGER, *, names: Sequence[str] = ()) -> Any:
    """Return an option whose value is an integer in this range."""
    return option("N", text, integer(smallest, largest), names=names)


def duration(text: str, *, positive: bool = True) -> Any:
    """Return an option whose value is a number of seconds."""
    return option("SECONDS", text, seconds(positive=positive))


def flag(text: str, *names: str) -> Any:
    """Return an option without a value. Without `names`, typer would add a second option, --no-NAME."""
    return typer.Option(*names, help=text, metavar="")  # otherwise, the help would show "<bool>"


def argument(metavar: str, text: str, parser: Callable[[object], Any] | None = None) -> Any:
    """Return a positional argument."""
    return typer.Argument(metavar=metavar, help=text, parser=parser, show_default=False)


Url = Annotated[
    str | None,
    option(
        "URL",
        "Redis server: redis://user:password@host:port/db, rediss:// for TLS, unix:///path, "
        "redis+cluster://host,host or redis+sentinel://host,host/service. "
        "Default: REDISLOCK_URL or REDIS_CONN, else localhost:6379.",
    ),
]
Prefix = Annotated[
    str | None,
    option("PREFIX", "Prefix of all keys. Default: from the URL, else REDISLOCK_PREFIX, else redislock."),
]
BalanceKey = Annotated[
    str | None,
    option(
        "PATTERN", "Pattern of existing keys with balances, e.g. 'balance:{user}'. Default: from the URL."
    ),
]
StockKey = Annotated[
    str | None,
    option(
        "PATTERN", "Pattern of existing keys with stock levels, e.g. 'product:{sku}'. Default: from the URL."
    ),
]
Timeout = Annotated[float, duration("Total timeout of each request in seconds, including retries.")]
Json = Annotated[bool, flag("Print JSON.", "--json")]
MaxRetries = Annotated[
    int | None,
    number("For watch: retries after a conflict. Default: REDISLOCK_MAX_RETRIES, else 20.", 0, MAX_RETRIES),
]
LockWait = Annotated[float, duration("For lock: seconds to wait for the lock.", positive=False)]


# ---- clients


def open_client(url: str | None, prefix: str | None, timeout: float, **options: Any) -> redislock.Client:
    """Return a client. End the command if an option is invalid."""
    try:
        return redislock.Client(url, prefix=prefix, timeout=timeout, **options)
    except redislock.ConfigurationError:
        if url is not None:
            _check_client("--url", url, prefix="")
        if prefix is not None:
            _check_client("--prefix", "memory://", prefix=prefix)
        for name in ("stock_key", "balance_key"):
            if options.get(name) is not None:
                _check_client(f"--{name.replace('_', '-')}", "memory://", prefix="", **{name: options[name]})
        raise  # an environment variable is invalid


def with_client(
    command: Callable[..., Output],
    make_client: Callable[..., redislock.Client] = open_client,
    **client_options: Any,
) -> Callable[..., None]:
    """Add the options --url, --prefix, --timeout and --json to a command, and print its output.

    The first parameter of the command is the client. `client_options` are further options with their types.
    """

    def run(
        *,
        url: Url = None,
        prefix: Prefix = None,
        timeout: Timeout = DEFAULT_TIMEOUT,
        as_json: Json = False,
        **values: Any,
    ) -> None:
        given = {name: values.pop(name) for name in client_options}
        with make_client(url, prefix, timeout, **given) as client:
            output = command(client, **values)
        output.print(as_json=as_json)

    # Typer reads the signature and the annotations.
    own = list(inspect.signature(command).parameters.values())[1:]
    own += [
        inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY, default=None, annotation=annotation)
        for name, annotation in client_options.items()
    ]
    parameters = own + list(inspect.signature(run, eval_str=True).parameters.values())[:-1]
    functools.update_wrapper(run, command)
    run.__signature__ = inspect.Signature(parameters)  # type: ignore[attr-defined]
    run.__annotations__ = {parameter.name: parameter.annotation for parameter in parameters}
    return run


def _check_client(name: str, url: str, **options: Any) -> None:
    try:
        redislock.Client(url, max_retries=0, **options).close()
    except redislock.ConfigurationError as error:
        invalid(name, error)


def check_environment(prefix: str | None = None) -> None:
    """End the command if an environment variable is invalid."""
    open_client("memory://", prefix, DEFAULT_TIMEOUT).close()


def check_sql_url(name: str, url: str | None) -> None:
    """End the command if the extra `sql` is missing, or the URL of the option `name` is invalid."""
    require_sql()
    from redislock import sql

    try:
        if url is not None:
            sql.connect(url).close()
    except redislock.ConfigurationError as error:
        invalid(name, error)


# ---- files


def check_file(name: str | None, option_name: str) -> None:
    """End the command if a file cannot be written."""
    if name is None or name == "-":
        return
    path = Path(name)
    if not name or path.is_dir():
        invalid(option_name, f"{name or 'an empty name'} is a folder, not a file")
    if not path.parent.is_dir():
        invalid(option_name, f"the folder {path.parent} does not exist")
    if not os.access(path if path.exists() else path.parent, os.W_OK):
        invalid(option_name, f"no permission to write {name}")


def write_file(name: str, write: Callable[[], object]) -> bool:
    """Write a file. Print an OSError instead of raising it, and return False."""
    try:
        write()
    except OSError as error:
        print_error(f"{name}: {error.strerror}")
        return False
    return True


# ---- printing


def print_json(value: Mapping[str, Any] | Sequence[Any]) -> None:
    """Print a value as JSON."""
    typer.echo(json.dumps(value, indent=2))


@dataclasses.dataclass(frozen=True)
class Output:
    """What a command prints."""

    data: Mapping[str, Any] | Sequence[Any]
    """With --json."""
    text: str | Callable[[], object]
    """Otherwise: a line, or a function that prints more."""
    error: str = ""
    """Printed on standard error instead of the text."""
    code: int = OK
    """The exit code. After an error, it is at least 1."""

    def print(self, *, as_json: bool) -> None:
        """Print the output, and end the command unless the exit code is 0."""
        if as_json:
            print_json(self.data)
        if self.error:
            fail(self.error, self.code or REFUSED)
        if not as_json:
            if isinstance(self.text, str):
                print_text(self.text)
            else:
                self.text()
        if self.code:
            raise typer.Exit(self.code)


def fail(message: str, code: int = REFUSED) -> NoReturn:
    """Print an error and end the command. The default exit code is for valid requests that were refused."""
    print_error(message)
    raise typer.Exit(code)


class _SafeConsole(Console):
    """A console that escapes unprintable characters in the lines that it prints, but not in tables."""

    def print(self, *objects: Any, **options: Any) -> None:
        """Print the objects as Rich does."""
        super().print(
            *(printable(value) if isinstance(value, str) else value for value in objects), **options
        )


def make_console(*, stderr: bool = False) -> Console:
    """Return a console without markup or emoji codes. It does not cut or wrap lines in a file or pipe."""
    console = _SafeConsole(stderr=stderr, markup=False, emoji=False, highlight=False)
    if not console.is_terminal:
        console.width = 1000
    return console


def print_table(numbers: Sequence[str], texts: Sequence[str], rows: Iterable[Iterable[str]]) -> None:
    """Print a table. Its first columns contain `numbers`, which are aligned to the right.

    Nothing is cut off: a narrow terminal wraps the lines. Rich's tables are too slow for thousands of rows.
    """
    table = [[*numbers, *texts], *([*map(printable, row)] for row in rows)]
    columns = [
        _pad(column, str.rjust if index < len(numbers) else str.ljust)
        for index, column in enumerate(zip(*table, strict=True))
    ]
    heading, *lines = ("  ".join(cells).rstrip() for cells in zip(*columns, strict=True))
    make_console().print(heading, style="bold", soft_wrap=True)
    typer.echo("\n".join(lines))


def _pad(column: Sequence[str], justify: Callable[[str, int], str]) -> list[str]:
    """Give all texts the same width on a terminal, where a character can take zero, one or two places."""
    widths = [len(text) if text.isascii() else cell_len(text) for text in column]
    widest = max(widths)
    return [justify(text, len(text) + widest - width) for text, width in zip(column, widths, strict=True)]


def natural_width(console: Console, table: Table) -> int:
    """Return the width that a table needs to show everything."""
    unbounded = console.options.update_width(1_000_000)
    return Measurement.get(console, unbounded, table).maximum
