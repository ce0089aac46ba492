"""What programs print if they do not configure logging."""

import pytest
from shared.processes.programs import python, redislock_command, run

LOSE_LOCK = """
import contextlib, sys
import redis, redislock
with redislock.Client(sys.argv[1]) as client, redis.Redis.from_url(sys.argv[1]) as raw:
    with contextlib.suppress(redislock.LockLostError), client.lock(sys.argv[2]):
        raw.delete(sys.argv[2])
"""


def test_lost_lock_is_printed(server, user):
    [warning] = run(python(LOSE_LOCK, server.url, user)).stderr.splitlines()
    assert user in warning


@pytest.mark.parametrize("command", ["balance ann", "withdraw ann 1", "locks"])
def test_command_prints_its_error_once(command):
    pytest.importorskip("typer")
    printed = run(redislock_command(*command.split(), "--url", "redis://127.0.0.1:1"), code=3).stderr
    assert len(printed.splitlines()) == 1
