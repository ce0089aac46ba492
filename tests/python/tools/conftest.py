"""Fixtures that run commands."""

import contextlib
import os
import pty
import re
import signal
import sys

import pytest
from shared.processes.command_line import OK, invoke
from shared.processes.programs import finish, redislock_command, start

from redislock import load


@pytest.fixture
def cli(server, user):
    """Run a command on the shared server. `USER` and `SKU` are replaced by a name that no other test uses."""

    def run(*arguments, **variables):
        named = [re.sub("USER|SKU", user, each) for each in arguments]
        return invoke(*named, **{"REDIS_CONN": server.url, **variables})

    return run


@pytest.fixture
def compare(server, user, monkeypatch, clean_environment):
    """Run a short comparison on the shared server, and check its exit code. Arguments override defaults."""

    def run(*arguments, code=OK, url=server.url, count=100, **variables):
        defaults = {"--url": url, "--count": count, "--warmup": 0, "--users": 16}
        words = [each for pair in defaults.items() if pair[1] is not None for each in pair]
        command = ["redislock", "compare", *map(str, [*words, *arguments])]
        monkeypatch.setattr(sys, "argv", command)  # it is part of the report
        return invoke(*command[1:], code=code, **{"COLUMNS": "200", "REDISLOCK_PREFIX": user, **variables})

    return run


@pytest.fixture
def on_progress(monkeypatch):
    """A list of functions. `compare` calls them with the progress of each run, also once at its end."""
    callbacks, execute = [], load.execute

    def call_all(progress):
        for each in callbacks:
            each(progress)

    monkeypatch.setattr(load, "execute", lambda url, settings, _: execute(url, settings, call_all))
    return callbacks


@pytest.fixture
def terminal():
    """Run a command in a pseudo-terminal, and return its output. Press Ctrl-C when it matches `until`."""

    def run(*arguments, code=OK, until=None, **variables):
        reader, writer = pty.openpty()
        options = {"stdin": writer, "stdout": writer, "stderr": writer, "TERM": "xterm-256color"}
        program = start(redislock_command(*arguments), **{"COLUMNS": 120, **options, **variables})
        os.close(writer)
        output = b""
        with contextlib.suppress(OSError):  # raised when the other side has closed the terminal
            while chunk := os.read(reader, 4096):
                output += chunk
                if until and re.search(until, output.decode(errors="replace"), re.DOTALL):
                    program.send_signal(signal.SIGINT)
                    until = None
        os.close(reader)
        finish(program, code)
        return output.decode()

    return run
