"""A listener may choose the exit code, but cannot hide a failed run."""

import pytest
from shared.locust.locust_runs import in_one_and_two_processes, needs_locust

pytestmark = [pytest.mark.gate, needs_locust]


def set_code(code, event="quitting"):
    return f"""
        @events.{event}.add_listener
        def check_thresholds(environment):
            environment.process_exit_code = {code}
    """


@in_one_and_two_processes
@pytest.mark.parametrize(
    ("task", "check"),
    [
        ("self.client.withdraw_naive('ann', 3)", "lost "),
        ("self.client.init('ann', 3)", "not possible: a call has set"),
        ("self.client.withdraw('ann', 10**12)", "not possible: no withdrawal succeeded"),
    ],
    ids=["lost money", "no check", "only refusals"],
)
def test_listener_cannot_hide_a_failed_run(run_task, processes, task, check):
    run = run_task(task, "--exit-code-on-error", "0", *processes, more=set_code(0), code=1)
    assert run.check.startswith(check)


@pytest.mark.parametrize(
    ("strategy", "event", "code"),
    [("lua", "quitting", 3), ("naive", "quitting", 3), ("naive", "test_start", 3)],
)
def test_other_codes_of_a_listener_stay(run_task, strategy, event, code):
    run_task(f"self.client.withdraw_{strategy}('ann', 3)", more=set_code(code, event), code=code)


BUSY = """
import redis

@events.test_start.add_listener
def hold_lock(**_):
    redis.Redis.from_url(os.environ["REDISLOCK_URL"]).set(Buyer.make_client().keys("ann")["lock"], 1, ex=60)
"""


@pytest.mark.parametrize("accounts", [None, {}], ids=["with accounts", "without"])
def test_run_fails_if_all_withdrawals_fail_although_other_calls_succeed(run_task, accounts):
    task = """
        self.client.create("ann", 100)
        self.client.balance("ann")
        self.client.withdraw_lock("ann", 3, wait=0.001)
    """
    run = run_task(task, accounts=accounts, more=BUSY, until={"names": 3}, code=1)
    assert run.check == "not possible: no withdrawal succeeded"
    assert run.requests["withdraw_lock (lock_busy)"]
    assert not run.failures


def test_run_without_accounts_says_that_it_has_no_check(run_task):
    run = run_task("self.client.create('ann', 1000); self.client.withdraw_naive('ann', 3)", accounts={})
    assert run.check.startswith("none")
    assert len(run.entries) == len(run.requests)


def test_missing_account_is_a_failure(run_task):
    run = run_task("self.client.deposit('ann', 1); assert self.client.balance('bob') is None", code=1)
    assert list(run.failures) == ["balance (missing)"]
    assert run.check == "passed"


@pytest.mark.parametrize(
    "then",
    ["", "self.client.cancel('ann', key)", "self.client.refund('ann', key, idempotency_key='return')"],
    ids=["end of the block", "cancel", "refund"],
)
def test_cancel_after_a_confirmation_by_id_is_no_failure(run_task, then):
    run = run_task(f"""
        key = uuid.uuid4().hex
        with self.client.reserve("ann", 3, key):
            self.client.confirm("ann", key)
            {then}
    """)
    assert run.requests["cancel (missing)"]
    assert not run.failures
    assert run.check == "passed"


def test_cancel_by_id_in_a_block_is_no_failure(run_task):
    run = run_task("""
        key = uuid.uuid4().hex
        with self.client.reserve("ann", 3, key):
            self.client.cancel("ann", key)
    """)
    assert run.requests["cancel (missing)"]  # at the end of the block
    assert not run.failures


@pytest.mark.parametrize("then", ["", "self.client.cancel('ann', key)"], ids=["end of the block", "cancel"])
def test_cancel_of_an_expired_reservation_is_a_failure(run_task, then):
    task = f"""
        key = uuid.uuid4().hex
        with self.client.reserve("ann", 3, key, hold=0.001):
            gevent.sleep(0.01)
            {then}
    """
    assert set(run_task(task, code=1).failures) == {"cancel (missing)"}


def test_other_calls_that_find_no_reservation_are_failures(run_task):
    task = """
        key = uuid.uuid4().hex
        self.client.reserve("ann", 3, key).confirm()
        self.client.extend("ann", key, 60)
        self.client.cancel("ann", "unknown")
    """
    assert set(run_task(task, code=1).failures) == {"extend (missing)", "cancel (missing)"}


STOP_AFTER_A_WITHDRAWAL = """
from locust.exception import StopUser

@events.request.add_listener
def stop_user(name, **_):
    if name == "withdraw_lua":
        raise StopUser

Buyer.on_stop = lambda self: gevent.spawn(self.environment.runner.quit)
"""


def test_withdrawal_has_succeeded_although_a_listener_stops_its_user(run_task):
    run = run_task("self.client.withdraw_lua('ann', 3)", more=STOP_AFTER_A_WITHDRAWAL, users=1, until=False)
    assert run.check == "passed"
