"""The timeout applies to each step of listing all locks, because the number of keys has no limit."""

import json
import time

import pytest
import redis
from shared.network.proxy import Proxy
from shared.processes.command_line import invoke

import redislock

pytestmark = [pytest.mark.gate, pytest.mark.ci]

TIMEOUT = 1.0
DELAY = 0.1
STEPS = 12  # together, they take longer than the timeout
KEYS_PER_STEP = 1000
LOCKS_PER_STEP = 50


class SlowProxy(Proxy):
    def rewrite(self, request):
        time.sleep(DELAY * (request.count(b"SCAN") + request.count(b"EVALSHA")))
        return request


def list_with_client(url):
    with redislock.Client(url, timeout=TIMEOUT) as client:
        return {lock.name for lock in client.locks()}


def list_with_command(url):
    result = invoke("locks", "--json", "--url", url, "--timeout", TIMEOUT, code=0)
    return {lock["name"] for lock in json.loads(result.stdout)["locks"]}


@pytest.mark.parametrize("list_locks", [list_with_client, list_with_command])
@pytest.mark.parametrize(("other_keys", "locks"), [(STEPS * KEYS_PER_STEP, 1), (1, STEPS * LOCKS_PER_STEP)])
def test_listing_may_take_longer_than_the_timeout(list_locks, other_keys, locks, start_server, connect):
    server = start_server(port=0)
    with redis.Redis.from_url(server.url) as raw:
        raw.mset({f"other-{number}": 1 for number in range(other_keys)})
    holder = connect(server.url, timeout=30)
    names = {f"job-{number}" for number in range(locks)}
    held = [holder.lock(name, lease=600, auto_renew=False).acquire() for name in names]
    assert all(held)
    with SlowProxy(server.port) as proxy:
        start = time.monotonic()
        assert list_locks(proxy.url) == names
        assert time.monotonic() - start > TIMEOUT


def test_step_without_a_reply_times_out(proxy, connect):
    client = connect(proxy.url, timeout=TIMEOUT)
    client.locks("job")  # opens the connection
    proxy.hold("reply")
    with pytest.raises(redislock.TimeoutError):
        client.locks()
