"""A history is about as large as the largest reply."""

import pytest
import redis
from shared.timing.waiting import in_background

import redislock

pytestmark = [pytest.mark.gate, pytest.mark.ci]

MAX_REPLY = 64 << 20
LIMIT = 1_000_000


@pytest.fixture
def client(own_server, connect):
    return connect(own_server.url, timeout=60, history_limit=LIMIT)


def fill_history(client, raw, *, extra_entries=0):
    """Repeat the longest entry that a client can write. Return how many entries fit into a reply."""
    client.init("alice", -(2**53 - 1))
    client.deposit("alice", 10**15 - 1, memo="%" * 256, idempotency_key="k" * 1024)
    key = client.keys("alice")["history"]
    entry = raw.lpop(key)
    fitting, rest = divmod(MAX_REPLY, len(entry))
    for first in range(0, fitting, 1000):
        raw.rpush(key, *[entry] * min(1000, fitting - first))
    raw.rpush(key, entry[:rest], *[entry] * extra_entries)  # with a shorter key, so that no byte is left
    return fitting + 1


def test_history_that_just_fits_is_returned(client, own_raw):
    fitting = fill_history(client, own_raw)
    assert len(client.history("alice")) == fitting


def test_history_that_does_not_fit_is_refused_without_disturbing_other_calls(client, own_raw):
    fitting = fill_history(client, own_raw, extra_entries=1)
    client.init("bob", 10**9)
    history = in_background(lambda: client.history("alice"))
    while not history.done():
        assert client.withdraw_lua("bob", 1)
    with pytest.raises(redislock.ProtocolError, match=f"64 MiB; pass a limit of at most {fitting} "):
        history.result()
    assert len(client.history("alice", fitting)) == fitting
    assert client.stats().reconnects == 0


def test_user_without_scripts_reads_a_long_history(client, own_raw):
    fitting = fill_history(client, own_raw)
    own_raw.execute_command("ACL SETUSER default -eval -evalsha")
    assert len(client.history("alice")) == fitting


def test_server_without_scripts_sends_a_long_history(start_server, connect):
    server = start_server(config={"rename-command": ['eval ""', 'evalsha ""']})
    client = connect(server.url, timeout=60)
    with redis.Redis.from_url(server.url) as raw:
        raw.rpush(client.keys("alice")["history"], *["-1 5 1800000000000 lua"] * 40_000)
    assert len(client.history("alice", LIMIT)) == 40_000


def test_short_history_needs_no_script_whatever_the_limit(client, own_raw):
    client.init("alice", 10)
    client.withdraw("alice", 1)
    own_raw.config_resetstat()
    assert len(client.history("alice")) == 1
    assert {name for name in own_raw.info("commandstats") if "config" not in name} == {"cmdstat_lrange"}
