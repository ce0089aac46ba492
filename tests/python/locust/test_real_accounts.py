"""A run does not overwrite accounts that no load test has created."""

import pytest
from shared.locust.locust_runs import ONLY_LUA, in_one_and_two_processes, needs_locust, run_locust
from shared.locust.locust_site import START

import redislock

pytestmark = [pytest.mark.gate, needs_locust]

WITHDRAW = "self.client.withdraw('ann', 3)"
REAL = 24_983


@pytest.fixture
def application(server, user):
    with redislock.Client(server.url, prefix=user) as client:
        yield client


@in_one_and_two_processes
def test_run_is_refused_before_any_change(run_task, application, processes):
    application.create("ann", REAL)
    run = run_task(WITHDRAW, *processes, accounts={"new": 1, "ann": START}, until=False, code=1)
    assert "the account ann exists" in run.check
    assert "--overwrite-accounts" in run.check
    assert (application.balance("ann"), application.balance("new")) == (REAL, None)


@in_one_and_two_processes
def test_second_run_needs_no_flag(run_task, processes):
    assert [run_task(WITHDRAW, *processes).check for _ in range(2)] == ["passed"] * 2


OVERRIDE = """
class Buyer(Buyer):
    @classmethod
    def make_client(cls, environment=None, **more):
        return redislock.Client(**more)
"""
ASSIGNMENT = "Buyer.make_client = classmethod(lambda cls, environment=None: redislock.Client())"
LISTENER = "events.test_start.add_listener(lambda **_: Buyer.make_client().init('ann', 5))"


@pytest.mark.parametrize(
    "more",
    [
        pytest.param(OVERRIDE, id="override"),
        pytest.param(ASSIGNMENT, id="assignment", marks=pytest.mark.ci),
        pytest.param(OVERRIDE + LISTENER, id="listener", marks=pytest.mark.ci),
    ],
)
def test_own_make_client_marks_its_accounts(run_task, more):
    assert [run_task(WITHDRAW, more=more).check for _ in range(2)] == ["passed"] * 2


@pytest.mark.ci
def test_account_that_a_listener_creates_is_marked(run_task):
    more = "events.test_start.add_listener(lambda **_: redislock.init('ann', 5))"
    source = f"events.init.add_listener(lambda **_: None)\n{more}"
    assert run_task(WITHDRAW, more=source).check == "passed"
    assert run_task(WITHDRAW).check == "passed"


@pytest.mark.parametrize(
    ("arguments", "variables"),
    [(["--overwrite-accounts"], {}), pytest.param([], {"OVERWRITE_ACCOUNTS": "1"}, marks=pytest.mark.ci)],
)
def test_flag_overwrites_but_marks_nothing(run_task, application, arguments, variables):
    application.create("ann", REAL)
    assert run_task(WITHDRAW, *arguments, **variables).check == "passed"
    assert application.balance("ann") > REAL
    run_task(WITHDRAW, until=False, code=1)


def test_balance_of_none_keeps_a_real_account(run_task, application):
    application.create("ann", REAL)
    assert run_task(WITHDRAW, accounts={"ann": None}).check == "passed"
    assert application.balance("ann") < REAL


@pytest.mark.parametrize(
    ("account", "arguments"),
    [("load-test-lua", []), ("ann", ["--user-id", "ann", "--init-balance", str(START)])],
)
def test_accounts_that_need_no_mark(server, user, application, account, arguments):
    application.create(account, 1)
    run = run_locust(*ONLY_LUA, *arguments, REDISLOCK_URL=server.url, REDISLOCK_PREFIX=user)
    assert run.check == "passed"
    assert application.balance(account) > 1
