"""What programs print if they do not configure logging."""

import pytest
from shared.processes.programs import python, redislock_command, run

from redislock._tools.servers.redis import send_command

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


EVICTING = {"maxmemory": "64mb", "maxmemory-policy": "volatile-lru"}
USE_SERVERS = """
import asyncio, sys
import redislock, redislock.asyncio

async def use_with_asyncio(url):
    async with redislock.asyncio.Client(url, allow_eviction=True) as client:
        assert await client.withdraw("ann", 1)

for url in sys.argv[1:]:
    with redislock.Client(url, allow_eviction=True) as client, client.lock("order"):
        assert client.init("ann", 10)
        assert client.withdraw_watch("ann", 1)
    asyncio.run(use_with_asyncio(url))
"""


def warnings_of(*urls):
    return run(python(USE_SERVERS, *urls)).stderr.splitlines()


def test_one_warning_for_each_server_that_can_evict_keys(start_server):
    one, other = (start_server(port=0, config=EVICTING) for _ in range(2))
    send_command(one.socket, "ACL SETUSER shop on >hunter2 ~* &* +@all")
    as_user = one.url.replace("://", "://shop:hunter2@")
    first, second = warnings_of(as_user, one.url, f"{one.url}/1", other.url, one.url)
    for warning, server in ((first, one), (second, other)):
        for part in (f":{server.port}", "volatile-lru", "noeviction"):
            assert part in warning
    assert "hunter2" not in first


@pytest.mark.parametrize("config", [{"maxmemory": 0}, {"maxmemory-policy": "noeviction"}], ids=str)
def test_no_warning_if_the_server_evicts_no_keys(start_server, config):
    assert warnings_of(start_server(port=0, config=EVICTING | config).url) == []


def test_no_warning_if_info_is_forbidden(start_server):
    server = start_server(port=0, config=EVICTING)
    send_command(server.socket, "ACL SETUSER default -info")
    assert warnings_of(server.url) == []


def test_only_handshakes_read_the_policy(own_server, own_raw, connect):
    own_raw.config_resetstat()
    client = connect(own_server.url)
    assert client.init("ann", 10)
    assert client.withdraw_watch("ann", 1)  # on a second connection
    assert client.withdraw_watch("ann", 1)
    assert client.withdraw("ann", 1)
    assert own_raw.info("commandstats")["cmdstat_info"]["calls"] == 2
