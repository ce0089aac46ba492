"""Programs that use Locust as a library, and what the package changes in Locust."""

import re

import pytest
from shared.locust.locust_runs import buyer, needs_locust, run_program
from shared.processes.programs import run_python

pytestmark = [pytest.mark.gate, needs_locust]

LIBRARY = """
import json, locust
from locust.env import Environment
from redislock.locust import consistency_check

def run(init=False, events=locust.events, **options):
    environment = Environment(user_classes=[Buyer], events=events, **options)
    runner = environment.create_local_runner()
    if init:
        environment.events.init.fire(environment=environment, runner=runner)
    runner.start(8, spawn_rate=8)
    while runner.stats.total.num_requests < 50 and runner.state != "stopped":
        gevent.sleep(0.01)
    runner.quit()
    return environment

def show(environment):
    try:
        check = consistency_check(environment).summary
    except RuntimeError as error:
        check = f"error: {error}"
    print(json.dumps([environment.process_exit_code, check]))
"""


@pytest.mark.parametrize(
    ("method", "program", "code", "text"),
    [
        ("withdraw_lua", "show(run())", None, "passed$"),
        ("create", "show(run())", None, "passed$"),
        ("withdraw_naive", "show(run())", 1, "lost "),
        ("withdraw_naive", "show(run(init=True))", 1, "lost "),
        ("withdraw_lua", "first = run(); run(); show(first)", None, "passed$"),
        ("withdraw_lua", "show(run(events=None))", 1, "error: .*events=locust.events"),
        ("withdraw_lua", "show(run(host='redis://127.0.0.1:1'))", 1, "error: .*could not create the account"),
        ("init", "show(run())", 1, "error: .*set or deleted"),
        ("withdraw_lua", "show(Environment(user_classes=[Buyer]))", None, "error: .*stop the runner"),
    ],
    ids=["correct", "note", "loss", "with init", "two runs", "own events", "no server", "reset", "no run"],
)
def test_program_gets_the_check(server, user, method, program, code, text):
    source = buyer(f"self.client.{method}('ann', 3)", {"ann": 10**9}, LIBRARY + program)
    exit_code, check = run_program(source, REDISLOCK_URL=server.url, REDISLOCK_PREFIX=user)
    assert exit_code == code
    assert re.match(text, check)


@pytest.mark.ci
def test_time_of_the_imports_does_not_shorten_the_run(server, user):
    program = """
gevent.sleep(0.001)
gevent.monkey.get_original("time", "sleep")(1)  # like an import, it does not let gevent update its clock
environment = Environment(user_classes=[Buyer], events=locust.events)
runner = environment.create_local_runner()
begin = time.monotonic()
environment.events.init.fire(environment=environment, runner=runner)
runner.start(1, spawn_rate=1)
gevent.spawn_later(1, runner.quit).join()
print(time.monotonic() - begin)
"""
    source = buyer("self.client.health()", more=LIBRARY + program)
    assert run_program(source, REDISLOCK_URL=server.url, REDISLOCK_PREFIX=user) > 0.9


@pytest.mark.ci
def test_program_with_a_master_and_a_worker(server, user, tmp_path):
    program = """
master = Environment(user_classes=[Buyer], events=locust.events).create_master_runner("127.0.0.1", 0)
locust.runners.WORKER_REPORT_INTERVAL = 0.05
command = "-m", "locust", "-f", FILE, "--worker", "--master-port", str(master.server.port)
with subprocess.Popen([sys.executable, *command], stdout=subprocess.DEVNULL):
    while not master.worker_count:
        gevent.sleep(0.01)
    master.start(4, spawn_rate=4)
    while not master.stats.num_requests:
        gevent.sleep(0.01)
    master.quit()
show(master.environment)
"""
    users = buyer("self.client.withdraw('ann', 3)", {"ann": 10**9})
    (tmp_path / "buyer.py").write_text(users, encoding="utf-8")
    source = f"{users}{LIBRARY}import subprocess, sys\nFILE = {str(tmp_path / 'buyer.py')!r}{program}"
    assert run_program(source, REDISLOCK_URL=server.url, REDISLOCK_PREFIX=user) == [None, "passed"]


COMPARE = """
import inspect, signal, sys
import gevent, locust, locust.main
from locust.env import Environment

def functions():
    modules = [each for name, each in sys.modules.items() if name.split(".")[0] in ("locust", "gevent")]
    classes = [each for module in modules for each in vars(module).values() if inspect.isclass(each)]
    objects = [environment, runner, gevent.get_hub(), *vars(locust.events).values()]
    found = {
        (id(owner), name): value
        for owner in (*modules, *classes, *objects)
        for name, value in getattr(owner, "__dict__", {}).items()
        if callable(value)
    }
    return found | {("signal", number): signal.getsignal(number) for number in signal.Signals}

environment = Environment(events=locust.events, host="memory://name")
runner = environment.create_local_runner()
ui = environment.create_web_ui(delayed_start=True)
before = functions()
"""
RUN = """
environment.user_classes.append(Buyer)
locust.events.init.fire(environment=environment)
runner.start(2, spawn_rate=2)
while not runner.stats.num_requests:
    gevent.sleep(0.01)
runner.stop()
after = functions()
changed = [name for owner, name in before if after[owner, name] is not before[owner, name]]
assert changed == ["bucket_response_time"], changed
assert not [key for key in after.keys() - before.keys() if key[0] in (id(runner), id(environment))]
"""


@pytest.mark.ci
def test_only_the_rounding_of_latencies_is_replaced():
    run_python(COMPARE + buyer("self.client.withdraw('ann', 3)", {"ann": 10**9}) + RUN)
