"""Reports errors as one message on standard error and an exit code, without a traceback."""

import contextlib
import errno
import logging
import os
import re
import signal
import sys
from collections.abc import Iterator
from typing import Any, Final

import typer
from typer.core import TyperCommand, TyperGroup

import redislock
from redislock._base.text import printable
from redislock._tools.servers.process import ServerError
from redislock._tools.servers.redis import PortInUseError

OK: Final = 0
REFUSED: Final = 1
"""A refused request, or a failed check."""
USAGE: Final = 2
FAULT: Final = 3
"""An error of the server or the connection."""
INTERRUPTED: Final = 130  # 128 + SIGINT, as in shells
PIPE_CLOSED: Final = 141  # 128 + SIGPIPE

_DEMONSTRATIONS: Final = ("compare", "explain", "bank", "flash-sale")  # they ignore URLs in the environment
_DISK_ERRORS: Final = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EIO})
# The base class of all usage errors. Typer does not export it.
UsageError: Final[Any] = typer.BadParameter.__mro__[1]
_INVALID_ARGUMENTS: Final = (
    redislock.ConfigurationError,
    redislock.IdempotencyMismatchError,
    PortInUseError,
)


def print_text(line: str, *, err: bool = False) -> None:
    """Print a line that may contain names or messages from a server.

    Line breaks are escaped, too: otherwise, a part of a name could look like a line of the command.
    """
    typer.echo(printable(line), err=err)


def print_error(message: str) -> None:
    """Print a message on standard error, after the name of the program."""
    print_text(f"redislock: {message}", err=True)


def show_help(context: typer.Context) -> None:
    """Show the help of a group that was called without a command."""
    if context.invoked_subcommand is None:
        typer.echo(context.get_help())


class _WarningPrinter(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        print_error(record.getMessage())


@contextlib.contextmanager
def print_warnings(logger: logging.Logger) -> Iterator[None]:
    """Print the warnings of a logger during the `with` block, e.g. about keys that were not deleted."""
    printer = _WarningPrinter(logging.WARNING)
    logger.addHandler(printer)
    try:
        yield
    finally:
        logger.removeHandler(printer)


@contextlib.contextmanager
def end_on_signals() -> Iterator[None]:
    """End the `with` block normally after Ctrl-C, SIGTERM or SIGHUP."""

    def stop(*_: object) -> None:
        raise KeyboardInterrupt

    previous = {number: signal.signal(number, stop) for number in (signal.SIGTERM, signal.SIGHUP)}
    try:
        with contextlib.suppress(KeyboardInterrupt):
            yield
    finally:
        for number, handler in previous.items():
            signal.signal(number, handler)


def is_closed_pipe(exit_: SystemExit) -> bool:
    """Return whether Rich or Typer ended the program because the reader of its output has closed the pipe.

    They exit with code 1, which means a refused request in this program.
    """
    return isinstance(exit_.__context__, BrokenPipeError)


class _HelpOption:
    """Lets the help show `--help` and not `--help <bool>`."""

    def get_help_option(self, ctx: Any) -> Any:
        """Return the option --help."""
        option: Any = super().get_help_option(ctx)  # type: ignore[misc]
        if option is not None:
            option.metavar = ""
        return option


class Command(_HelpOption, TyperCommand):
    """The class of all commands."""


class AmountCommand(Command):
    """A command that reports "-5" as an invalid amount, and not as an unknown option."""

    ignore_unknown_options = True

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """Refuse unknown options, which would otherwise be parsed as arguments."""
        options: list[Any] = [
            parameter for parameter in self.get_params(ctx) if parameter.param_type_name == "option"
        ]
        flags = {name: option.is_flag for option in options for name in option.opts}
        value_follows = False
        for argument in args:
            name, _, value = argument.partition("=")
            if value_follows:
                value_follows = False
            elif argument == "--":
                break
            elif name in flags:
                value_follows = not (flags[name] or value)
            elif re.match(r"-[^0-9.]", name):
                raise UsageError(f"No such option: {name}", ctx=ctx)
        return super().parse_args(ctx, args)


class Group(_HelpOption, TyperGroup):
    """The class of all groups of commands."""


class ErrorReportingGroup(Group):
    """The command `redislock`. Converts exceptions of its subcommands to a message and an exit code."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """Parse the options before the name of the subcommand."""
        try:
            return super().parse_args(ctx, args)
        except UsageError as error:
            print_error(_usage_message(error))
            raise typer.Exit(USAGE) from None

    def invoke(self, ctx: Any) -> Any:
        """Run the subcommand, and report exceptions as `explain` returns them."""
        try:
            result = super().invoke(ctx)
            sys.stdout.flush()  # raises BrokenPipeError here instead of at exit
        except BrokenPipeError:
            drop_output()
            raise typer.Exit(PIPE_CLOSED) from None
        except KeyboardInterrupt, typer.Abort:
            raise typer.Exit(INTERRUPTED) from None
        except typer.Exit as exit_:
            if (code := flush()) is not None and exit_.exit_code == OK:
                raise typer.Exit(code) from None
            raise
        except Exception as error:
            explained = explain(error, ctx.invoked_subcommand)
            if explained is None:
                raise
            code, message = explained
            print_error(message)
            _drop_output_if_full()
            raise typer.Exit(code) from None
        return result


def explain(error: Exception, command: str | None) -> tuple[int, str] | None:
    """Return the exit code and the message for an exception; None for a bug in this program."""
    if isinstance(error, UsageError):
        return USAGE, _usage_message(error, command)
    if isinstance(error, _INVALID_ARGUMENTS):
        return USAGE, str(error)
    if isinstance(error, (redislock.Error, ServerError)):
        return FAULT, with_advice(str(error), reads_environment=command not in _DEMONSTRATIONS)
    if isinstance(error, OSError) and (error.filename is not None or error.errno in _DISK_ERRORS):
        return USAGE, _write_error(error) if error.filename is None else f"{error.filename}: {error.strerror}"
    if isinstance(error, (ValueError, OverflowError)):
        return USAGE, str(error)  # a client has refused an argument
    return None


def with_advice(message: str, *, reads_environment: bool = True) -> str:
    """Return the error message of a client, with advice for the user."""
    source = "--url or REDISLOCK_URL" if reads_environment else "--url"
    advice = ""
    if "postgresql://" in message or "sqlite://" in message:
        if "cannot" in message:
            advice = "; check that the database runs and its URL is correct"
    elif "cannot connect" in message or "cannot be found" in message:
        advice = f"; set the address with {source}, or start a server: redislock serve"
    elif "not connected to" in message or "does not speak" in message:
        advice = f"; check the address in {source}"
    return message + advice


def _usage_message(error: Any, command: str | None = None) -> str:
    message = str(error.format_message()).rstrip(".").replace("Value error, ", "")
    path = error.ctx.command_path if error.ctx is not None else f"redislock {command or ''}".rstrip()
    return f"{message[:1].lower()}{message[1:]}; see {path} --help"


def drop_output() -> None:
    """Redirect standard output to /dev/null, so that the flush at exit cannot fail."""
    null = os.open(os.devnull, os.O_WRONLY)
    os.dup2(null, sys.stdout.fileno())
    os.close(null)


def _write_error(error: OSError) -> str:
    return f"the output cannot be written: {error.strerror}"


def flush() -> int | None:
    """Flush the output. After an error, print it and return the exit code, otherwise None."""
    try:
        sys.stdout.flush()
    except BrokenPipeError:
        drop_output()
    except OSError as error:
        drop_output()
        print_error(_write_error(error))
        return USAGE
    return None


def _drop_output_if_full() -> None:
    try:
        sys.stdout.flush()
    except OSError:
        drop_output()
