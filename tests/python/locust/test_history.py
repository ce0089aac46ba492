"""The check compares the entries of a history after naive calls, unless a correct run leaves gaps in it."""

import re

import pytest
from shared.locust.locust_runs import buyer, in_one_and_two_processes, needs_locust, run_locust
from shared.locust.locust_site import START
from shared.processes import fork_server

import redislock

pytestmark = [pytest.mark.gate, needs_locust]

RESERVED = r"passed, but [\d,]+ stayed reserved on ann"

# In each pair, both calls read the same balance. So one deposit and one withdrawal are lost.
LOSSES_THAT_CANCEL = """
with self.client.lock("turn"):
    for call in (self.client.deposit_naive, self.client.withdraw_naive):
        gevent.joinall([gevent.spawn(call, "ann", 3) for _ in range(2)])
"""


@in_one_and_two_processes
def test_losses_that_cancel_each_other_are_found(run_task, processes):
    run = run_task(LOSSES_THAT_CANCEL, *processes, users=2, code=1)
    assert run.check.startswith("lost 3: account ann: ")
    assert "the history is inconsistent" in run.check


@pytest.mark.ci
def test_unprotected_deposits_and_withdrawals_fail(run_task):
    task = "self.client.deposit_naive('ann', 3); self.client.withdraw_naive('ann', 3)"
    assert run_task(task, until={"requests": 300}, code=1).check.startswith("lost ")


def locked(*lines):
    """Return a correct task, with these lines between two naive calls."""
    calls = ["self.client.deposit_naive('ann', 3)", *lines, "self.client.withdraw_naive('ann', 3)"]
    return "\n    ".join(["with self.client.lock('turn'):", *calls])


@in_one_and_two_processes
def test_protected_naive_calls_pass(run_task, processes):
    task = locked("self.client.withdraw('ann', 5)", "self.client.transfer('ann', 'bob', 2)")
    assert run_task(task, *processes, accounts={"ann": START, "bob": 0}).check == "passed"


@in_one_and_two_processes
@pytest.mark.parametrize("client", ["self.client", "self.make_client(self.environment)"])
def test_reservations_are_no_loss(run_task, processes, client):
    task = locked(f"{client}.reserve('ann', 7, uuid.uuid4(), hold=600)")
    assert re.fullmatch(RESERVED, run_task(task, *processes).check)


@pytest.mark.parametrize("client", ["application", "redislock.Client()"])
def test_reservations_of_any_client_in_the_process_are_no_loss(run_task, client):
    task = locked(f"{client}.reserve('ann', 7, uuid.uuid4(), hold=600)")
    assert re.fullmatch(RESERVED, run_task(task, more="application = redislock.Client()").check)


@pytest.mark.ci
def test_reservation_from_before_the_run_is_no_loss(run_task, server, user):
    with redislock.Client(server.url, prefix=user) as client:
        client.init("ann", 100)
        client.reserve("ann", 7, "earlier", hold=600)
    task = locked("self.client.cancel('ann', 'earlier')")
    assert run_task(task, accounts={"ann": None}).check == "passed"


PAYER = """
class Payer(RedisLockUser):
    wait_time = lambda self: 0.001
    {setting}

    @task
    def pay(self):
        with self.client.lock("turn"):
            self.client.deposit("ann", 5)
"""
WITHOUT_HISTORY = {
    "option": "client_options = {'history_limit': 0}",
    "url": "host = os.environ['REDISLOCK_URL'] + '?history_limit=0'",
    "override": "make_client = classmethod(lambda cls, environment: redislock.Client(history_limit=0))",
}


@pytest.mark.ci
@pytest.mark.parametrize("setting", WITHOUT_HISTORY)
def test_class_without_a_history_is_no_loss(run_task, setting):
    run = run_task(locked(), more=PAYER.format(setting=WITHOUT_HISTORY[setting]), until={"requests": 200})
    assert run.ok("deposit") > 1
    assert run.check == "passed"


@pytest.mark.parametrize("make", ["self.make_client(self.environment, ", "redislock.Client("])
def test_second_client_without_a_history_is_no_loss(run_task, make):
    task = locked(
        f"other = {make}history_limit=0)",
        "other.deposit('ann', 5)",
        "try: self.client.deposit('ann', 1)",  # the stop of the run can end the task here
        "finally: other.withdraw('ann', 5)",
    )
    assert run_task(task).check == "passed"


@pytest.mark.ci
@pytest.mark.parametrize("arguments", ["history_limit=0", "os.environ['REDISLOCK_URL'] + '?history_limit=0'"])
def test_client_without_a_history_may_be_older_than_the_plugin(server, user, monkeypatch, arguments):
    """A locustfile may import the application before `redislock.locust`."""
    monkeypatch.setattr(fork_server, "LOCUST", ("locust.main",))
    application = f"import os, redislock\napplication = redislock.Client({arguments})\n"
    task = locked(
        "application.deposit('ann', 5)",
        "try: self.client.deposit('ann', 1)",
        "finally: application.withdraw('ann', 5)",
    )
    source = application + buyer(task, {"ann": START})
    run = run_locust(file=None, source=source, REDISLOCK_URL=server.url, REDISLOCK_PREFIX=user)
    assert run.check == "passed"


@pytest.mark.ci
def test_history_that_cannot_be_read_is_no_loss(own_server, own_raw, run_task):
    own_raw.execute_command("ACL SETUSER default -lrange")
    run = run_task(locked())
    assert run.check == "passed"
    assert "a history was not checked" in run.log
