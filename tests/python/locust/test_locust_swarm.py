"""`RedisLockSwarmUser`, whose withdrawals are made by the native load generator."""

import os
import re
import signal

import pytest
from locust_runs import (
    after_first_withdrawals,
    balance_of,
    in_one_and_two_processes,
    needs_locust,
    run_locust,
    run_program,
)

pytestmark = needs_locust

START = 2**53 - 1


def run_swarm(server, user, *arguments, **options):
    """Return the only entry of Locust's statistics, and the log."""
    variables = {"REDIS_CONN": server.url, "USER_ID": user, "INIT_BALANCE": START}
    run = run_locust(*arguments, file="swarm.py", users=16, **variables, **options)
    (entry,) = run.entries
    return entry, run.log


@in_one_and_two_processes
def test_results_appear_in_locusts_statistics_and_match_the_balance(server, user, processes):
    entry, log = run_swarm(server, user, "LuaSwarm", *processes, until={"requests": 1001})
    assert entry["name"] == "withdraw_lua"
    assert entry["num_requests"] > 1000
    assert entry["num_failures"] == entry["num_none_requests"] == 0
    assert sum(entry["response_times"].values()) == entry["num_requests"]
    assert sum(entry["num_reqs_per_sec"].values()) == entry["num_requests"]
    assert 0 < entry["min_response_time"] <= entry["max_response_time"]
    # This includes calls in flight when the users were stopped: no outcome is unknown.
    assert balance_of(server, user) == START - 3 * entry["num_requests"]
    assert re.search(rf"withdraw_lua +{entry['num_requests']:,} ", log)
    assert re.search(r"consistency check: passed$", log, re.MULTILINE)


def test_conflicts_fail_requests_but_not_the_run(server, user):
    until = {"requests": 50, "failures": 1}  # the first user can make 50 requests before the others start
    entry, log = run_swarm(server, user, "WatchSwarm", "--max-retries", "0", until=until)
    assert 0 < entry["num_failures"] < entry["num_requests"]
    assert "RefusedError('conflict')" in log
    assert balance_of(server, user) == START - 3 * (entry["num_requests"] - entry["num_failures"])


def test_empty_account_is_reported_and_refusals_have_no_latency(server, user):
    entry, log = run_swarm(server, user, "LuaSwarm", "--init-balance", "100")
    assert entry["num_requests"] - entry["num_none_requests"] == 33
    assert sum(entry["response_times"].values()) == 33
    assert f"{user} was too low" in log


PROGRAM = """
import time
import gevent
import locust
from locust.env import Environment
import redislock
from redislock.locust import RedisLockSwarmUser
from redislock.locust import swarm
from redislock.locust.run import run_of

swarm._INTERVAL = 0.05  # seconds between reports

class Buyer(RedisLockSwarmUser):
    @classmethod
    def accounts(cls, environment):
        return {user: 2**52}

def wait_until(condition):
    deadline = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < deadline
        gevent.sleep(0.02)

def in_flight():
    (active_swarm,) = swarm._swarms.values()
    return active_swarm._generator.snapshot()["in_flight"]

environment = Environment(user_classes=[Buyer], events=locust.events)
runner = environment.create_local_runner()
environment.events.init.fire(environment=environment, runner=runner, web_ui=None)
with redislock.Client() as client:
    for _ in range(2):  # each start counts from zero
        runner.start(8, spawn_rate=100)
        wait_until(lambda: swarm._swarms and in_flight() == 8)
        runner.start(3, spawn_rate=100)
        wait_until(lambda: in_flight() == 3)
        runner.start(6, spawn_rate=100)
        wait_until(lambda: in_flight() == 6)
        wait_until(lambda: environment.stats.total.num_requests)
        runner.stop()
        assert not swarm._swarms
        total = environment.stats.total
        assert total.num_requests > 0 and total.num_failures == 0
        assert client.balance(user) == 2**52 - 3 * total.num_requests
        assert run_of(environment).conclusion == "passed"
runner.quit()
"""


def test_number_of_users_can_change_during_the_run(server, user):
    run_program(f"user = {user!r}\n" + PROGRAM, REDIS_CONN=server.url)


@pytest.mark.ci
def test_stalled_server_does_not_block_the_end_of_the_run(own_server, user):
    after_first_withdrawals(own_server, user, START, lambda: os.kill(own_server.pid, signal.SIGSTOP))
    resume = f"""
        import os, signal
        from locust import events
        from redislock.locust.run import run_of

        @events.test_start.add_listener
        def resume_before_the_check(environment):
            run_of(environment).before_close.append(lambda: os.kill({own_server.pid}, signal.SIGCONT))
    """
    arguments = ("LuaSwarm", "--host", f"{own_server.url}?timeout=2")
    entry, log = run_swarm(own_server, user, *arguments, source=resume, until={"failures": 1}, code=1)
    assert entry["num_none_requests"] > 0
    assert "consistency check: passed, " in log  # with unknown outcomes
