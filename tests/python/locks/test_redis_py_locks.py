"""Runs redis-py's own lock tests, unchanged, with the locks of redislock.

.ci/run prepares a folder and names it in REDISLOCK_TEST_REDIS_PY. It contains the unpacked source
distribution of redis-py, and pytest-asyncio in the subfolder `plugins`. A pytest plugin replaces
`redis.lock.Lock` and `redis.asyncio.lock.Lock` before the tests import them.
"""

import os
import re
import sys
from pathlib import Path

import pytest
from shared.processes import programs

FOLDER = os.environ.get("REDISLOCK_TEST_REDIS_PY")

# These tests count how often a waiting lock polls. Locks of redislock do not poll.
POLLING_TESTS = (
    "test_acquire_sleep_overrides_constructor_sleep",
    "test_blocking_timeout",
    "test_context_manager_blocking_timeout",
)

PLUGIN = """
import pytest, redis.asyncio.lock, redis.lock
import redislock, redislock.asyncio

redis.lock.Lock = redis.client.Lock = redislock.Lock
redis.asyncio.lock.Lock = redis.asyncio.client.Lock = redislock.asyncio.Lock

used = set()
for lock_class in (redislock.Lock, redislock.asyncio.Lock):
    def init(self, *args, _original=lock_class.__init__, **kwargs):
        used.add(type(self))
        _original(self, *args, **kwargs)
    lock_class.__init__ = init

def pytest_sessionfinish(session):
    if session.testscollected > 1:
        print("\\nused:", sorted(each.__module__ for each in used))
"""


@pytest.mark.timing  # these tests use short leases
@pytest.mark.skipif(
    not FOLDER, reason="REDISLOCK_TEST_REDIS_PY does not name a folder with redis-py's sources; see .ci/run"
)
@pytest.mark.parametrize(
    ("tests", "module"),
    [("tests/test_lock.py", "redislock"), ("tests/test_asyncio/test_lock.py", "redislock.asyncio")],
)
def test_lock_tests_of_redis_py_pass(start_server, tmp_path, tests, module):
    (tmp_path / "use_redislock.py").write_text(PLUGIN, encoding="utf-8")
    url = start_server(port=0).url
    deselected = [f"--deselect={tests}::TestLock::{each}" for each in POLLING_TESTS]
    search = [str(tmp_path), str(Path(FOLDER, "plugins").resolve()), *filter(None, sys.path)]
    plugins = ["-p", "use_redislock", "-p", "pytest_asyncio.plugin", "-p", "no:cacheprovider"]
    options = ["-q", "-W", "ignore", f"--redis-url={url}", *deselected]
    output = programs.run(
        [sys.executable, "-m", "pytest", *plugins, *options, tests],
        cwd=FOLDER,
        PYTHONPATH=os.pathsep.join(search),
        PYTEST_DISABLE_PLUGIN_AUTOLOAD=1,
    ).stdout
    [passed] = re.findall(r"(\d+) passed", output)
    assert int(passed) >= 28, output  # so that a run that skips most tests fails
    assert f"used: ['{module}']" in output, output
