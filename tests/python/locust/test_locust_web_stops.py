"""Runs from Locust's web UI that stop early, and workers that start late, quit or die."""

import os
import re
import signal

import pytest
from shared.locust.locust_runs import LATE_INIT, LOCUSTFILES, ONLY_LUA, needs_locust
from shared.locust.locust_site import START, wait_until
from shared.timing import waiting

pytestmark = needs_locust


def stop_and_check(site, client, user):
    """Stop the run after its first withdrawals, and check that all of them were counted."""
    wait_until(lambda: site.get("/withdrawals/data")["running"] and site.ok("withdraw_lua"))
    site.post("/stop")
    assert site.get("/withdrawals/data")["consistency"] == "passed"
    assert client.balance(user) == START - 3 * site.ok("withdraw_lua")


@pytest.fixture
def locustfile_with(tmp_path):
    """Return the argument for two locustfiles: the usual one, and one with the given code."""

    def locustfile_with(source):
        (tmp_path / "more.py").write_text(source, encoding="utf-8")
        return f"{LOCUSTFILES / 'locustfile.py'},{tmp_path / 'more.py'}"

    return locustfile_with


@pytest.mark.ci
def test_worker_that_misses_the_start_is_counted(start, locustfile_with, blocking_client, user):
    site = start(*ONLY_LUA, workers=1, locustfile=locustfile_with(LATE_INIT))
    site.post("/swarm", user_count=2, spawn_rate=2)
    stop_and_check(site, blocking_client, user)


@pytest.mark.ci
def test_stop_during_the_ramp_up(start):
    """Locust continues the ramp-up of --autostart after a stop."""
    site = start(*ONLY_LUA, "--autostart", "-u", "4", "-r", "1", "--reset-stats", workers=1)
    wait_until(lambda: site.ok("withdraw_lua"))
    site.post("/stop")
    wait_until(lambda: re.search("Spawning is complete|All users spawned", site.log.read_text()))
    assert site.get("/stats/requests")["user_count"] == 0
    assert site.get("/withdrawals/data")["consistency"] == "passed"
    assert site.ok("withdraw_lua")
    site.post("/swarm", user_count=1, spawn_rate=1)
    wait_until(lambda: site.get("/stats/requests")["user_count"])


@pytest.mark.ci
def test_worker_that_reads_start_and_stop_together(start, blocking_client, user):
    site = start(*ONLY_LUA, "--loglevel", "DEBUG", workers=1)
    site.post("/swarm", user_count=2, spawn_rate=2)
    stop_and_check(site, blocking_client, user)
    os.kill(site.workers[0].pid, signal.SIGSTOP)
    site.post("/swarm", user_count=2, spawn_rate=2)
    wait_until(lambda: site.log.read_text().count("Currently spawned users") == 2)
    stopping = waiting.in_background(lambda: site.post("/stop"))
    wait_until(lambda: site.log.read_text().count("Sending stop message") == 2)
    os.kill(site.workers[0].pid, signal.SIGCONT)
    stopping.result()
    withdrawn = 3 * site.ok("withdraw_lua")  # usually nothing
    expected = "passed" if withdrawn else "not possible: no withdrawal succeeded"
    assert site.get("/withdrawals/data")["consistency"] == expected
    assert blocking_client.balance(user) == START - withdrawn
    site.post("/swarm", user_count=2, spawn_rate=2)
    stop_and_check(site, blocking_client, user)


SLOW_STOP = """
import gevent
from locust import events
from redislock.locust import RedisLockUser

RedisLockUser.on_stop = lambda _: gevent.sleep(1.5)  # longer than a step of the ramp-up

@events.init.add_listener
def send_all_messages_before_exit(runner, **_):  # children of the fork server end too quickly for that
    events.quit.add_listener(lambda **_: runner.client.socket.context.destroy(linger=30_000))
"""


@pytest.mark.ci
def test_worker_that_quits_during_the_ramp_up(start, locustfile_with, blocking_client, user):
    site = start(*ONLY_LUA, workers=1, locustfile=locustfile_with(SLOW_STOP))
    site.post("/swarm", user_count=1000, spawn_rate=8)
    wait_until(lambda: site.ok("withdraw_lua"))
    os.kill(site.workers[0].pid, signal.SIGTERM)
    site.workers[0].wait()
    wait_until(lambda: "consistency check: " in site.log.read_text())
    assert site.get("/withdrawals/data")["consistency"] == "passed"
    assert blocking_client.balance(user) == START - 3 * site.ok("withdraw_lua")


@pytest.mark.ci
def test_dead_worker_makes_the_check_impossible(start):
    site = start(*ONLY_LUA, workers=2)
    assert site.post("/swarm", user_count=2, spawn_rate=2)["success"]
    wait_until(lambda: site.ok("withdraw_lua") > 50)
    os.kill(site.workers[0].pid, signal.SIGKILL)
    code, log = site.stop()
    assert code == 1, log
    assert "not possible: 1 of 2 workers" in log
