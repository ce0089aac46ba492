"""A process that can open no more files gets an error that says so, and nothing stays locked or open."""

import sys

import pytest
from shared.processes import programs

pytestmark = pytest.mark.gate

# Calls a new client with 0, 1, 2 ... descriptors, so that each place that needs one fails once.
PROGRAM = """
    import asyncio, gc, os, resource, sys, time
    import redislock.asyncio
    url, api, name = sys.argv[1:]
    calls = {
        "withdraw_lua": lambda client: client.withdraw_lua(name, 1),
        "withdraw_watch": lambda client: client.withdraw_watch(name, 1),
        "withdraw_lock": lambda client: client.withdraw_lock(name, 1),
        "try_lock": lambda client: client.try_lock(f"{name}-free"),
        "wait for a lock": lambda client: client.try_lock(f"{name}-busy", wait=wait),
    }
    if api == "gevent": import gevent
    for call in calls:  # each in a new process, because some descriptors are opened only once
        if os.fork() == 0: break
        assert os.wait()[1] == 0, call
    else: sys.exit()
    run = asyncio.new_event_loop().run_until_complete if api == "asyncio" else lambda result: result
    if api == "gevent": gevent.sleep(0)
    resource.setrlimit(resource.RLIMIT_NOFILE, (100, 100))

    def open_all():
        opened = []
        try:
            while True: opened.append(os.dup(0))
        except OSError: return opened

    def count_free(): return len([os.close(each) for each in open_all()])

    async def attempt(client): return await calls[call](client)

    def call_once(client): return run(attempt(client)) if api == "asyncio" else calls[call](client)

    def outcome_with(free):
        global wait
        wait = 0.05 if free > 3 else 5  # long enough for the expected error
        client = (redislock.asyncio if api == "asyncio" else redislock).Client(url)
        # Earlier clients must not close descriptors during the call. The background thread keeps three.
        gc.collect()
        while count_free() < at_first - 3: time.sleep(0.001)
        opened = open_all()
        for _ in range(free): os.close(opened.pop())
        try: result = call_once(client)
        except redislock.ConnectionError as error:
            assert "Too many open files" in str(error) and "ulimit -n" in str(error), error
            assert not error.outcome_unknown
            result = error
        finally:
            wait = 0.01
            for each in opened: os.close(each)
        if isinstance(result, redislock.ConnectionError):
            retried = call_once(client)
            assert call == "wait for a lock" or retried, "the failed call has kept the lock"
        else:
            retried = result
        if call == "try_lock": run(retried.release())
        run(client.aclose() if api == "asyncio" else client.close())
        return type(result).__name__

    at_first = count_free()
    outcomes = [outcome_with(free) for free in range(16)]
    assert outcomes[:4] == ["ConnectionError"] * 4, outcomes
    assert outcomes[-1] != "ConnectionError", outcomes
    print(len(open_all()) > 75)
"""


@pytest.mark.ci
@pytest.mark.skipif(sys.platform != "linux", reason="the number of descriptors differs")
@pytest.mark.parametrize("api", ["threads", "asyncio", "gevent"])
def test_error_says_that_too_many_files_are_open(api, server, user, blocking_client):
    blocking_client.init(user, 100)
    with blocking_client.lock(f"{user}-busy"):
        assert programs.run_python(PROGRAM, server.url, api, user) == "True\n" * 5


@pytest.mark.skipif(sys.platform != "linux", reason="other resolvers need other descriptors")
def test_host_name_cannot_be_resolved_without_descriptors(server):
    output = programs.run_python(
        """
        import os, resource, sys
        import redislock
        client = redislock.Client(sys.argv[1])
        resource.setrlimit(resource.RLIMIT_NOFILE, (100, 100))
        opened = []
        try:
            while True: opened.append(os.dup(0))
        except OSError: pass
        for _ in range(3): os.close(opened.pop())
        try: client.balance("nobody")
        except redislock.ConnectionError as error: print(error)
        """,
        server.url.replace("127.0.0.1", "localhost"),
    )
    assert "Too many open files" in output
    assert "ulimit -n" in output
