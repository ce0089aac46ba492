"""Fixtures for the tests of how-to guides, which run the code of a page as programs of their own."""

import contextlib
import functools
import os
import re
import signal
import subprocess
import sysconfig
from collections import defaultdict
from pathlib import Path

import pytest
import redis
from shared.processes import programs

from redislock import Client

HOW_TO = Path(__file__).parents[3] / "docs" / "how-to"


def pytest_itemcollected(item):
    item.add_marker("ci")


@pytest.fixture
def page():
    """Return the code blocks of a guide by language, for example `page("locks.md")["python"]`."""

    def read(name):
        blocks = defaultdict(list)
        text = (HOW_TO / name).read_text(encoding="utf-8")
        for language, code in re.findall(r"^```(\w+)\n(.*?)^```$", text, re.MULTILINE | re.DOTALL):
            blocks[language].append(code)
        return blocks

    return read


@pytest.fixture
def bank(own_server):
    """A client of `own_server`, on which alice has 5,000. The guides use fixed names of accounts."""
    with Client(own_server.url) as client:
        client.init("alice", 5000)
        yield client


@pytest.fixture
def raw(own_server):
    with redis.Redis.from_url(own_server.url) as client:
        yield client


@pytest.fixture
def project(request, page, tmp_path):
    """A folder with the files of the guide `NAME.md`, for `test_NAME.py`. A file begins with its path."""
    for code in page(f"{request.path.stem.removeprefix('test_').replace('_', '-')}.md")["python"]:
        if code.startswith("# "):
            path = tmp_path / code.splitlines()[0].removeprefix("# ")
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(code, encoding="utf-8")
    return tmp_path


@pytest.fixture
def start_in_project(project, own_server):
    """Start programs in this folder, and kill them after the test. They write to `output.txt`."""
    started = []
    options = {
        "cwd": project,
        "start_new_session": True,  # so that their child processes are killed, too
        "PATH": f"{sysconfig.get_path('scripts')}{os.pathsep}{os.environ['PATH']}",
        "HOME": project,
        "PYTHONUNBUFFERED": "1",
        "REDISLOCK_URL": own_server.url,
    }

    def start(*command, **variables):
        with (project / "output.txt").open("a", encoding="utf-8") as output:
            started.append(programs.start(command, stdout=output, stderr=output, **(options | variables)))
        return started[-1]

    yield start
    for each in started:
        with contextlib.suppress(ProcessLookupError, PermissionError):  # macOS refuses to kill zombies
            os.killpg(each.pid, signal.SIGKILL)


@pytest.fixture
def start_python(own_server):
    """Start Python code as programs that use `own_server`."""
    return functools.partial(programs.start_python, stderr=subprocess.STDOUT, REDISLOCK_URL=own_server.url)
