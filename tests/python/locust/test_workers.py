"""Workers that use another server, start late, quit or die."""

import os
import re
import signal

import pytest
from shared.locust.locust_runs import (
    LATE_INIT,
    LOCUSTFILES,
    ONLY_LUA,
    buyer,
    needs_locust,
    run_locust,
)
from shared.locust.locust_site import START, wait_for_workers, wait_until
from shared.processes.fork_server import LOCUST, Child
from shared.timing import waiting

import redislock
from redislock._tools.probe import identify_database
from redislock._tools.servers.redis import check_port

pytestmark = [needs_locust, pytest.mark.ci]

# A refused user must not even run these methods, because they can use any client.
OWN_WRITES = """
import contextlib, locust.runners
locust.runners.WORKER_REPORT_INTERVAL = 0.05
Buyer.on_start = Buyer.on_stop = lambda self: self.make_client().init("bob", 1)

@events.test_start.add_listener
def write_in_worker(environment):
    with contextlib.suppress(redislock.ConfigurationError):
        if isinstance(environment.runner, WorkerRunner):
            redislock.deposit("ann", 1)
"""


@pytest.fixture
def run_with_worker(own_server, own_raw, tmp_path):
    """Run a master on `own_server`, and a worker with the given variables. Return the master's run."""
    own_raw.execute_command("ACL", "SETUSER", "bob", "on", ">secret", "~*", "&*", "+@all")
    file, log, port = tmp_path / "buyer.py", tmp_path / "worker.log", str(check_port(0))
    log.touch()

    def run(code, accounts=None, more="", **variables):
        accounts = {"ann": START} if accounts is None else accounts
        source = buyer("self.client.withdraw('ann', 3)", accounts, OWN_WRITES + more)
        file.write_text(source)
        command = ["-m", "locust", "-f", file, "--worker", "--master-port", port]
        Child(LOCUST, command, [log, log], **variables)
        master = "--master", "--master-bind-host", "127.0.0.1", "--master-bind-port", port
        url = f"redis://bob:secret@127.0.0.1:{own_server.port}"
        done = run_locust(*master, file=None, source=source, code=code, REDISLOCK_URL=url)
        assert "secret" not in done.log + log.read_text()
        assert "Traceback" not in log.read_text()
        return done

    return run


@pytest.mark.parametrize(
    ("other", "accounts"), [("server", None), ("database", None), ("prefix", None), ("server", {})]
)
def test_worker_with_other_accounts_writes_nothing(
    run_with_worker, start_server, own_server, other, accounts
):
    own = f"redis://bob:secret@127.0.0.1:{own_server.port}"
    url = start_server(port=0).url if other == "server" else f"{own}/1" if other == "database" else own
    prefix = "other" if other == "prefix" else None
    with redislock.Client(url, prefix=prefix) as client:
        client.init("ann", 100)
        run = run_with_worker(1, accounts, REDISLOCK_URL=url, REDISLOCK_PREFIX=prefix)
        assert (client.balance("ann"), client.balance("bob")) == (100, None)
    assert re.match("not possible: a worker uses redis://.*REDISLOCK_URL", run.check)


def test_master_sends_its_default_prefix_with_the_arguments(run_with_worker, own_server):
    declare = "import redislock.locust\n"
    declare += "events.init_command_line_parser.add_listener(redislock.locust.add_arguments)\n"
    run = run_with_worker(0, more=declare, REDISLOCK_URL=own_server.url, REDISLOCK_PREFIX="other")
    assert run.check == "passed"


def test_worker_without_a_server_fails_the_run(run_with_worker):
    run = run_with_worker(1, REDISLOCK_URL="redis://:secret@127.0.0.1:1")
    assert re.match("not possible: .*cannot connect to 127.0.0.1:1.*REDISLOCK_URL", run.check)


def test_worker_with_invalid_settings_fails_the_run(run_with_worker):
    run = run_with_worker(1, REDISLOCK_URL="rediss//oops:secret@")
    assert run.check.startswith("not possible: a worker has invalid settings: ")


@pytest.mark.parametrize("rule", ["+info", "-info"])
def test_worker_with_another_url_of_the_same_server_runs(run_with_worker, own_server, own_raw, rule):
    own_raw.execute_command("ACL", "SETUSER", "bob", rule)
    run = run_with_worker(0, REDISLOCK_URL=f"redis://localhost:{own_server.port}")
    assert run.check == "passed"
    assert ("INFO does not tell" in run.log) == (rule == "-info")


def test_all_addresses_of_a_cluster_identify_the_same_database(redislock_cluster):
    found = set()
    for node in redislock_cluster.nodes:
        with redislock.Client(f"redis+cluster://127.0.0.1:{node.port}") as client:
            found.add(identify_database(client, "key"))
    assert len(found) == 1
    assert all(found)


def test_master_sends_no_url(run_task, server):
    task = """
        options = repr(vars(self.environment.parsed_options))
        assert "redislock_run" in options and "redis://" not in options and not self.environment.host
        self.client.withdraw("ann", 3)
    """
    assert run_task(task, "--processes", "2").check == "passed"


def stop_and_check(site, client, user):
    """Stop the run after its first withdrawals, and check that all of them were counted."""
    wait_until(lambda: site.get("/withdrawals/data")["running"] and site.ok("withdraw_lua"))
    site.post("/stop")
    assert site.get("/withdrawals/data")["consistency"] == "passed"
    assert client.balance(user) == START - 3 * site.ok("withdraw_lua")
    wait_for_workers(site, len(site.workers))


@pytest.fixture
def locustfile_with(tmp_path):
    """Return the argument for two locustfiles: the usual one, and one with the given code."""

    def locustfile_with(source):
        (tmp_path / "more.py").write_text(source, encoding="utf-8")
        return f"{LOCUSTFILES / 'locustfile.py'},{tmp_path / 'more.py'}"

    return locustfile_with


def test_worker_that_gets_its_users_before_init_is_counted(start, locustfile_with, blocking_client, user):
    site = start(*ONLY_LUA, workers=1, locustfile=locustfile_with(LATE_INIT))
    site.post("/swarm", user_count=2, spawn_rate=2)
    stop_and_check(site, blocking_client, user)


def test_users_that_start_after_a_stop_write_nothing(start, blocking_client, user):
    """Locust continues the ramp-up of --autostart after a stop."""
    site = start(*ONLY_LUA, "--autostart", "-u", "7", "-r", "1", workers=1)
    wait_until(lambda: blocking_client.balance(user) not in (None, START))
    site.post("/stop")
    assert site.get("/withdrawals/data")["consistency"] == "passed"
    withdrawals = site.ok("withdraw_lua")
    wait_until(lambda: re.search("Spawning is complete|All users spawned", site.log.read_text()))
    wait_until(lambda: site.get("/stats/requests")["state"] == "stopped")
    wait_until(lambda: [each["state"] for each in site.get("/stats/requests")["workers"]] == ["ready"])
    wait_for_workers(site, 1)
    assert blocking_client.balance(user) == START - 3 * withdrawals < START
    site.post("/swarm", user_count=1, spawn_rate=1)
    stop_and_check(site, blocking_client, user)
    code, log = site.stop()
    assert code == 0, log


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
    wait_for_workers(site, 1)
    withdrawals = site.ok("withdraw_lua")  # usually none
    expected = "passed" if withdrawals else "not possible: no call of self.client succeeded"
    assert site.get("/withdrawals/data")["consistency"] == expected
    assert blocking_client.balance(user) == START - 3 * withdrawals
    site.post("/swarm", user_count=2, spawn_rate=2)
    stop_and_check(site, blocking_client, user)


# The users cannot end until the master receives a request for a start during its stop.
STOP_UNTIL_NEXT_START = """
import pathlib
import flask, gevent, locust.runners
from locust import events
from redislock.locust import RedisLockUser

locust.runners.WORKER_REPORT_INTERVAL = 0.05
may_end = pathlib.Path(__file__).with_name("may_end")

def on_stop(self):
    while not may_end.exists():
        gevent.sleep(0.01)
    for _ in range(100):
        self.withdraw()

RedisLockUser.on_stop = on_stop

@events.init.add_listener
def on_init(runner, **_):
    def on_request(_):
        if flask.request.path == "/swarm" and runner.state == "stopping":
            may_end.touch()

    flask.request_started.connect(on_request, weak=False)

@events.test_stop.add_listener
def wait_for_worker(environment):  # it registers again after a stop; until then, Locust would ignore a start
    while environment.web_ui and not environment.runner.clients.ready:
        gevent.sleep(0.01)
"""


def test_start_during_a_stop_waits_for_the_check(start, locustfile_with, blocking_client, user):
    files = locustfile_with(STOP_UNTIL_NEXT_START)
    site = start(*ONLY_LUA, "--stop-timeout", "30", "--loglevel", "DEBUG", workers=1, locustfile=files)
    site.post("/swarm", user_count=2, spawn_rate=2)
    wait_until(lambda: site.get("/stats/requests")["state"] == "running" and site.ok("withdraw_lua"))
    stopping = waiting.in_background(lambda: site.post("/stop"))
    wait_until(lambda: "Sending stop message" in site.log.read_text())
    assert site.post("/swarm", user_count=2, spawn_rate=2)["success"]
    stop_and_check(site, blocking_client, user)
    stopping.result()
    assert re.findall("consistency check: (.*)", site.log.read_text()) == ["passed", "passed"]


SLOW_STOP = """
import gevent
from locust import events
from redislock.locust import RedisLockUser

RedisLockUser.on_stop = lambda _: gevent.sleep(1.5)  # longer than a step of the ramp-up

@events.init.add_listener
def send_all_messages_before_exit(runner, **_):  # children of the fork server end too quickly for that
    events.quit.add_listener(lambda **_: runner.client.socket.context.destroy(linger=30_000))
"""


def test_worker_that_quits_during_the_ramp_up(start, locustfile_with, blocking_client, user):
    site = start(*ONLY_LUA, workers=1, locustfile=locustfile_with(SLOW_STOP))
    site.post("/swarm", user_count=1000, spawn_rate=8)
    wait_until(lambda: site.ok("withdraw_lua"))
    os.kill(site.workers[0].pid, signal.SIGTERM)
    site.workers[0].wait()
    wait_until(lambda: "consistency check: " in site.log.read_text())
    assert site.get("/withdrawals/data")["consistency"] == "passed"
    assert blocking_client.balance(user) == START - 3 * site.ok("withdraw_lua")


def test_master_that_cannot_create_the_accounts_stops_its_run(start):
    site = start(*ONLY_LUA, workers=1, host="redis://127.0.0.1:1")
    site.post("/swarm", user_count=2, spawn_rate=2)
    wait_until(lambda: "consistency check: not possible: could not create" in site.log.read_text())
    assert not site.get("/withdrawals/data")["running"]
    assert site.stop()[0] == 1


def test_dead_worker_makes_the_check_impossible(start):
    site = start(*ONLY_LUA, workers=2)
    assert site.post("/swarm", user_count=2, spawn_rate=2)["success"]
    wait_until(lambda: all(each["user_count"] for each in site.get("/stats/requests")["workers"]))
    wait_until(lambda: site.ok("withdraw_lua") > 50)
    os.kill(site.workers[0].pid, signal.SIGKILL)
    code, log = site.stop()
    assert code == 1, log
    assert "not possible: 1 of 2 workers" in log
