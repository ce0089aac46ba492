"""Functions like `redislock.withdraw` in users, in their greenlets, and in listeners."""

import pytest
from shared.locust.locust_runs import balance_of, in_one_and_two_processes, needs_locust, run_locust
from shared.locust.locust_site import START, wait_until

pytestmark = [pytest.mark.gate, needs_locust]

NOWHERE = "redis://127.0.0.1:1"

LISTENERS = """
from locust import events, task
import redislock
from redislock.locust import RedisLockUser

@events.init.add_listener
def on_init(environment, **_):
    if environment.host:  # a worker gets it later
        redislock.init("at init", 1)

events.test_start.add_listener(lambda **_: redislock.init("at start", 2))
events.test_stop.add_listener(lambda **_: redislock.init("at stop", 3))

class Reader(RedisLockUser):
    tasks = [lambda user: user.client.health()]
"""


@in_one_and_two_processes
def test_listeners_use_the_host_and_the_prefix_and_are_not_measured(server, user, processes):
    arguments = "--host", server.url, *processes
    run = run_locust(*arguments, file=None, source=LISTENERS, REDIS_CONN=NOWHERE, REDISLOCK_PREFIX=user)
    assert [balance_of(server, f"at {each}", prefix=user) for each in ("init", "start", "stop")] == [1, 2, 3]
    assert set(run.requests) == {"health"}


@pytest.mark.ci
@pytest.mark.parametrize("workers", [0, 1])
def test_listeners_use_the_host_in_the_web_ui(start, server, own_server, user, workers):
    site = start("--key-prefix", user, source=LISTENERS, workers=workers, REDIS_CONN=NOWHERE)
    site.post("/swarm", user_count=1, spawn_rate=1, host=own_server.url)
    wait_until(lambda: site.ok("health"))
    assert [balance_of(each, "at start", prefix=user) for each in (server, own_server)] == [None, 2]
    assert "Traceback" not in site.log.read_text()


def test_classes_must_agree(run_with_buyer, server, user):
    run_with_buyer(f"""
import locust

class Payer(RedisLockUser):
    pass

def refusal():
    try:
        redislock.init({user!r}, 1)
    except redislock.ConfigurationError as error:
        return str(error)

environment = Environment(user_classes=[Buyer, Payer], events=locust.events)
locust.events.init.fire(environment=environment)
Payer.host = "redis://bob:secret@127.0.0.1:1"
assert all(each in refusal() for each in ("Buyer", "Payer", "make_client")) and "secret" not in refusal()
Payer.host, Payer.client_options = {server.url!r}, dict(prefix={user!r})
assert refusal()
Buyer.client_options = dict(prefix={user!r}, max_retries=1)
assert not refusal() and redislock.balance({user!r}) == 1
""")


@in_one_and_two_processes
def test_functions_in_users_and_their_greenlets_are_measured_and_checked(run_task, server, user, processes):
    task = """
        def withdraw():
            redislock.withdraw_lock("ann", 2)

        redislock.withdraw_lua("ann", 3)
        gevent.spawn(lambda: gevent.spawn(withdraw)).get().join()  # its parent has ended
    """
    run = run_task(task, "--host", server.url, *processes, REDISLOCK_URL=NOWHERE)
    assert run.check == "passed"
    withdrawn = 3 * run.ok("withdraw_lua") + 2 * run.ok("withdraw_lock")
    assert balance_of(server, "ann", prefix=user) == START - withdrawn
    assert run.ok("withdraw_lock")


def test_functions_raise_their_errors(run_task):
    task = """
        for name in redislock.__all__:
            if name.startswith(("withdraw", "deposit", "create", "init", "balance", "history")):
                try:
                    getattr(redislock, name)("ann", *(() if name in ("balance", "history") else (3,)))
                except redislock.ConnectionError:
                    continue
                raise AssertionError(name)
    """
    run = run_task(task, "--host", NOWHERE, accounts={}, users=1, code=1)
    assert len(run.failures) == 9  # `withdraw` is withdraw_lua
    assert run.failures == run.requests


@in_one_and_two_processes
@pytest.mark.parametrize("event", ["test_stopping", "test_stop", "test_start"])
def test_changes_of_listeners_are_sent_and_checked(run_task, server, user, processes, event):
    """A user stops the run, so the listeners run in a greenlet that descends from it."""
    task = """
        self.client.withdraw("ann", 3)
        if next(numbers) == 20 and not isinstance(self.environment.runner, WorkerRunner):
            gevent.spawn(self.environment.runner.quit)
    """
    more = f"events.{event}.add_listener(lambda **_: redislock.deposit('ann', 1000))"
    run = run_task(task, *processes, more=more, until=None if processes else False)
    assert run.check == "passed"
    assert set(run.requests) == {"withdraw_lua"}
    # The master's listener of test_start runs before the account is created.
    deposits = 1000 * ((3 if processes else 1) - (event == "test_start"))
    assert balance_of(server, "ann", prefix=user) == START - 3 * run.ok("withdraw_lua") + deposits
