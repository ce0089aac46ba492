"""Which changes the consistency check sees, and how users learn its result."""

import pytest
from shared.locust.locust_runs import (
    balance_of,
    in_one_and_two_processes,
    needs_locust,
    run_locust,
    run_program,
)
from shared.processes.fork_server import LOCUST, Child

import redislock
from redislock._probe import identify_database
from redislock._servers.redis import check_port

pytestmark = needs_locust

START = 10**9
BUYER = f"""
from locust import task
import redislock
from redislock.locust import RedisLockUser

class Buyer(RedisLockUser):
    accounts = classmethod(lambda cls, environment: dict(ann={START}))

    @task
    def buy(self):
        self.client.withdraw_lua("ann", 3)
"""
CARELESS_BUYER = BUYER.replace("_lua", "_naive")


def test_module_functions_use_the_client_of_the_user(server, user):
    source = BUYER.replace("self.client", "redislock") + f"Buyer.client_options = dict(prefix={user!r})"
    run = run_locust("--host", server.url, file=None, source=source, REDISLOCK_URL="redis://127.0.0.1:1")
    assert balance_of(server, "ann", prefix=user) == START - 3 * run.ok("withdraw_lua") < START
    assert "consistency check: passed" in run.log


def test_module_functions_raise_and_count_only_in_a_user(run_with_buyer):
    run_with_buyer("""
from locust.exception import StopUser

raised = []
def call_all(user):
    assert outside.get() and not events
    for name in redislock.__all__:
        if name.startswith(("withdraw", "deposit", "create", "init", "balance", "history")):
            try:
                getattr(redislock, name)("ann", *(() if name in ("balance", "history") else (3,)))
            except redislock.ConnectionError as error:
                raised.append(error)
    raise StopUser

Buyer.host, Buyer.tasks = "redis://127.0.0.1:1", [call_all]
environment.catch_exceptions = False
outside = gevent.spawn(redislock.health)  # runs while the user waits for it
Buyer(environment).run()
assert redislock.health()
assert len(raised) == 10 and raised == [event["exception"] for event in events]
""")


@in_one_and_two_processes
def test_all_classes_count_by_server_and_key(server, own_server, user, processes):
    url = f"redis://localhost:{own_server.port}"
    source = f"""{BUYER}
class Payer(RedisLockUser):
    host = {url!r}
    client_options = dict(history_limit=0)
    tasks = [lambda user: user.client.deposit("ann", 5)]

class OtherPrefix(RedisLockUser):
    client_options = dict(prefix="other")
    tasks = [lambda user: user.client.init("ann", 1)]

class OtherDatabase(RedisLockUser):
    host = "{url}/1"
    tasks = [lambda user: user.client.init("ann", 1) and user.client.balance("ann")]

class OtherServer(RedisLockUser):
    host = {server.url!r}
    tasks = [lambda user: user.client.init("ann", 1) and user.client.history("ann")]
"""
    variables = {"REDISLOCK_URL": own_server.url, "REDISLOCK_PREFIX": user}
    run = run_locust(*processes, file=None, source=source, until={"successful_names": 5}, **variables)
    assert "consistency check: passed" in run.log


@in_one_and_two_processes
def test_table_and_check_are_printed_last(own_server, processes):
    run = run_locust(*processes, "--host", own_server.url, file=None, source=CARELESS_BUYER, code=1)
    assert run.log.rindex("Aggregated") < run.log.index("\nrequest  ")
    assert run.log.splitlines()[-1].startswith("consistency check: lost ")


@pytest.fixture
def run_with_worker(own_server, own_raw, tmp_path):
    """Run a master on `own_server`, and a worker with the given variables. Return the master's log."""
    own_raw.execute_command("ACL", "SETUSER", "bob", "on", ">secret", "~*", "&*", "+@all")
    file, log, port = tmp_path / "buyer.py", tmp_path / "worker.log", str(check_port(0))
    file.write_text("import locust.runners\nlocust.runners.WORKER_REPORT_INTERVAL = 0.05" + BUYER)
    log.touch()

    def run(code, **variables):
        Child(
            LOCUST, ["-m", "locust", "-f", file, "--worker", "--master-port", port], [log, log], **variables
        )
        master = "--master", "--master-bind-host", "127.0.0.1", "--master-bind-port", port
        url = f"redis://bob:secret@127.0.0.1:{own_server.port}"
        text = run_locust(*master, file=None, source=BUYER, code=code, REDISLOCK_URL=url).log
        assert "secret" not in text + log.read_text()
        return text

    return run


@pytest.mark.ci
@pytest.mark.parametrize("other", ["server", "database", "prefix"])
def test_worker_with_other_accounts_fails_the_run(run_with_worker, server, own_server, other):
    own = f"redis://bob:secret@127.0.0.1:{own_server.port}"
    url = {"server": server.url, "database": f"{own}/1", "prefix": own}[other]
    prefix = "other" if other == "prefix" else None
    with redislock.Client(url, prefix=prefix) as client:
        client.init("ann", 100)
        last_line = run_with_worker(1, REDISLOCK_URL=url, REDISLOCK_PREFIX=prefix).splitlines()[-1]
        assert client.balance("ann") == 100
        client.delete("ann")
    assert f"not possible: a worker uses {client.url}" in last_line
    assert f"master checks {own.replace('secret', '***')}" in last_line
    assert "Set REDISLOCK_URL" in last_line


@pytest.mark.ci
def test_worker_without_a_server_fails_the_run(run_with_worker):
    last_line = run_with_worker(1, REDISLOCK_URL="redis://:secret@127.0.0.1:1").splitlines()[-1]
    assert "cannot connect to 127.0.0.1:1" in last_line
    assert "Set REDISLOCK_URL" in last_line


@pytest.mark.ci
@pytest.mark.parametrize("rule", ["+info", "-info"])
def test_worker_with_another_url_of_the_same_server_runs(run_with_worker, own_server, own_raw, rule):
    own_raw.execute_command("ACL", "SETUSER", "bob", rule)
    log = run_with_worker(0, REDISLOCK_URL=f"redis://localhost:{own_server.port}")
    assert "consistency check: passed" in log
    assert ("Set REDISLOCK_URL on each worker" in log) == (rule == "-info")


@pytest.mark.ci
def test_all_addresses_of_a_cluster_identify_the_same_database(redislock_cluster):
    found = set()
    for node in redislock_cluster.nodes:
        with redislock.Client(f"redis+cluster://127.0.0.1:{node.port}") as client:
            found.add(identify_database(client, "key"))
    assert len(found) == 1
    assert all(found)


LIBRARY = """
import json, gevent, locust
from locust.env import Environment
from locust.runners import LocalRunner
from redislock.locust import consistency_check

def run(create=Environment.create_local_runner, init=False, **options):
    environment = Environment(user_classes=[Buyer], **options)
    runner = create(environment)
    if init:
        environment.events.init.fire(environment=environment, runner=runner)
    runner.start(8, spawn_rate=8)
    while runner.stats.total.num_requests < 50:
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
    ("users", "program", "code", "text"),
    [
        (BUYER, "show(run())", None, "passed"),
        (CARELESS_BUYER, "show(run())", 1, "lost "),
        (CARELESS_BUYER, "show(run(events=locust.events, init=True))", 1, "lost "),
        (BUYER, "first = run(events=locust.events); run(events=locust.events); show(first)", None, "passed"),
        (BUYER, "show(run(LocalRunner))", 1, "create_local_runner"),
        (BUYER, "show(run(host='redis://127.0.0.1:1'))", 1, "could not create the account ann"),
        (BUYER.replace("withdraw_lua", "init"), "show(run())", 1, "ann was reset"),
        (BUYER, "show(Environment(user_classes=[Buyer]))", None, "stop the runner"),
    ],
    ids=["correct", "loss", "with init", "shared events", "own runner", "no server", "reset", "no run"],
)
def test_locust_as_a_library(server, user, users, program, code, text):
    exit_code, check = run_program(users + LIBRARY + program, REDISLOCK_URL=server.url, REDISLOCK_PREFIX=user)
    assert exit_code == code
    assert text in check


@pytest.mark.parametrize("init", [False, True])
def test_web_ui_of_a_program_refuses_other_sites(init):
    program = f"""
environment = Environment(user_classes=[Buyer], events=locust.events)
runner = environment.create_local_runner()
browser = environment.create_web_ui("127.0.0.1", 0, delayed_start=True).app.test_client()
if {init}:
    environment.events.init.fire(environment=environment, runner=runner)
sites = "http://localhost", "http://other.example"
print([browser.get("/exceptions", headers=dict(Origin=each)).status_code for each in sites])
"""
    assert run_program(BUYER + LIBRARY + program) == [200, 403]
