"""The wall clock of a client jumps, or the server is configured to evict keys."""

import json

import pytest
from shared.processes import programs
from shared.processes.command_line import OK, invoke
from shared.timing.clocks import JUMPING, compile_shim, needs_shims


@pytest.mark.timing
@needs_shims[0]
@needs_shims[1]
def test_jumping_wall_clock_does_not_affect_timeouts(proxy, server, connect, raw, tmp_path, user):
    shim = compile_shim(tmp_path, JUMPING)
    client = connect(server.url)
    client.init(user, 100)
    raw.set(client.keys(user)["lock"], "another", px=30000)
    proxy.drop("reply")
    output = programs.run_python(
        """
        import sys, time
        url, unresponsive, user = sys.argv[1:]
        import redislock
        seen = {time.time() // 86400 for _ in range(12)}
        assert len(seen) > 3, "the clock does not jump"
        client = redislock.Client(url)
        def took(call):
            begin = time.monotonic()
            try: call()
            except redislock.Error: pass
            return time.monotonic() - begin
        times = [
            took(lambda: client.withdraw_lock(user, 1, wait=0.3)),
            took(lambda: redislock.Client(unresponsive, timeout=0.3).withdraw_lua(user, 1)),
            took(lambda: redislock.Client(unresponsive, timeout=0.3).withdraw_watch(user, 1)),
        ]
        result = client.withdraw_lua(user, 1)
        assert 0 < result.elapsed < 1, result
        assert 0 <= client.health().latency < 1
        print(*times)
        """,
        server.url,
        proxy.url,
        user,
        LD_PRELOAD=shim,
    )
    for each in map(float, output.split()):
        assert 0.29 < each < 0.45
    assert raw.get(client.keys(user)["balance"]) == "99"


EVICTING = ["allkeys-lru", "allkeys-lfu", "allkeys-random", "volatile-lru", "volatile-ttl"]


@pytest.mark.parametrize("policy", EVICTING)
def test_health_warns_about_an_evicting_memory_policy(policy, start_server, connect):
    server = start_server(port=0, config={"maxmemory": "64mb", "maxmemory-policy": policy})
    client = connect(server.url)
    health = client.health()
    assert health.reachable
    (warning,) = [each for each in health.warnings if policy in each]
    for word in ("locks", "balances", "noeviction"):
        assert word in warning
    pytest.importorskip("typer")
    result = invoke("health", "--url", server.url, code=OK)
    assert policy in result.output
    allowed = f"{server.url}?allow_eviction=yes"
    features = json.loads(invoke("health", "--features", "--json", "--url", allowed, code=OK).stdout)
    assert all(each["works"] for each in features["features"].values())
    assert policy in " ".join(json.loads(invoke("health", "--json", "--url", server.url).stdout)["warnings"])


def test_health_has_no_warning_without_eviction(start_server, connect):
    server = start_server(
        port=0,
        config={
            "maxmemory": "64mb",
            "maxmemory-policy": "noeviction",
            "appendonly": "yes",
            "appendfsync": "always",
            "aof-load-truncated": "no",
        },
    )
    assert connect(server.url).health().warnings == []
