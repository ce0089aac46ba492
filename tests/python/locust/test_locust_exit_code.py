"""A listener may choose the exit code, but cannot hide a failed consistency check."""

import pytest
from shared.locust.locust_runs import in_one_and_two_processes, needs_locust, run_locust

pytestmark = needs_locust

LISTENER = """
import sys
from locust import events

@events.{event}.add_listener
def check_thresholds(environment=None, **_):
    {action}
"""


@pytest.fixture
def run(server, user):
    def run(*arguments, event="quitting", action="environment.process_exit_code = 0", **options):
        variables = {"REDISLOCK_URL": server.url, "REDISLOCK_PREFIX": user} | options
        return run_locust(*arguments, source=LISTENER.format(event=event, action=action), **variables).log

    return run


@in_one_and_two_processes
def test_listener_cannot_hide_lost_money(run, processes):
    assert "consistency check: lost" in run("--strategies", "naive", *processes, code=1)


@pytest.mark.ci
@pytest.mark.parametrize("event", ["quitting", "quit"])
def test_listener_that_exits_cannot_hide_lost_money(run, event):
    log = run("--strategies", "naive", event=event, action="sys.exit(0)", code=1)
    assert "consistency check: lost" in log


@pytest.mark.ci
def test_listener_cannot_hide_an_oversold_item(run):
    run("--strategy", "naive", file="flash_sale.py", users=40, until=False, code=1)


@pytest.mark.ci
@pytest.mark.parametrize(
    ("strategy", "event", "code"),
    [("lua", "quitting", 0), ("lua", "quitting", 3), ("naive", "test_start", 3)],
)
def test_other_codes_of_a_listener_stay(run, strategy, event, code):
    run("--strategies", strategy, event=event, action=f"environment.process_exit_code = {code}", code=code)
