"""Run `redislock` commands in tests, and check their errors."""

import functools

from shared.processes.programs import VARIABLES

OK, REFUSED, USAGE, FAULT, INTERRUPTED = 0, 1, 2, 3, 130  # exit codes


@functools.cache
def _runner():
    """Typer would build all commands again for each call, which takes longer than most of them run."""
    from typer import testing

    testing._get_command = functools.cache(testing._get_command)
    return testing.CliRunner()


def invoke(*arguments, code=None, **variables):
    """Run a command in this process, without the developer's variables. Return click's result.

    Fails if the exit code is not `code`. None allows every code.
    """
    from redislock._commands import app

    env = dict.fromkeys(VARIABLES) | variables
    result = _runner().invoke(app, [str(each) for each in arguments], env=env, prog_name="redislock")
    assert code in (None, result.exit_code), f"exit code {result.exit_code}\n{result.output}"
    return result


def error_message(result, code=USAGE):
    """Check that a command failed with one line on standard error and no other output; return the line."""
    assert result.exit_code == code, result.output
    assert result.stdout == ""
    lines = result.stderr.strip().splitlines()
    assert len(lines) == 1, result.stderr
    assert lines[0].startswith("redislock: ")
    return lines[0]
