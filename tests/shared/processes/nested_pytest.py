"""Run pytest in a process of its own."""

import pytest
from shared.processes import fork_server


def run_pytest(*arguments, **options):
    """Run pytest without other plugins, whose import takes longer than most tests. Return its result.

    It can load the modules of `shared` as plugins. The options are those of `fork_server.run`.
    """
    command = ["-m", "pytest", "-p", "no:cacheprovider", "-p", "redislock", "-q", "-rA", *arguments]
    variables = {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_ADDOPTS": None}
    done = fork_server.run(fork_server.PYTEST, command, **(variables | options))
    return pytest.RunResult(done.returncode, done.stdout.splitlines(), done.stderr.splitlines(), 0)
