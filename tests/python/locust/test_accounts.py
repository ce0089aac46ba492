"""The method `accounts`, with test data from files, listeners and databases."""

import re

import pytest
from shared.locust.locust_runs import balance_of, in_one_and_two_processes, needs_locust
from shared.locust.locust_site import START

pytestmark = [pytest.mark.gate, needs_locust]

WITHDRAW = "self.client.withdraw('ann', 3)"


@in_one_and_two_processes
@pytest.mark.parametrize("event", ["init", "test_start"])
def test_listener_loads_the_names_but_not_in_workers(run_task, server, user, processes, event):
    more = f"""
        names = None

        @events.{event}.add_listener
        def load_names(environment, **_):
            global names
            if not isinstance(environment.runner, WorkerRunner):
                names = ["ann"]
    """
    run = run_task(WITHDRAW, *processes, accounts=f"dict.fromkeys(names, {START})", more=more)
    assert run.check == "passed"
    assert balance_of(server, "ann", prefix=user) < START


def test_balance_can_be_any_integer_that_amounts_accept(run_task):
    more = """
        class Hundred:  # like NumPy's integers
            def __index__(self):
                return 100
    """
    run = run_task("self.client.withdraw('ann', 3)", accounts="{'ann': Hundred()}", more=more)
    assert (run.check, run.ok("withdraw_lua")) == ("passed", 33)


def test_loss_is_found_in_accounts_from_a_csv_reader(run_task, tmp_path):
    file = tmp_path / "accounts.csv"
    file.write_text(f"ann,{START}\n")
    more = f"import csv; rows = csv.reader(open({str(file)!r}))"
    accounts = "{name: int(balance) for name, balance in rows}"
    run = run_task("self.client.withdraw_naive('ann', 3)", accounts=accounts, more=more, code=1)
    assert re.match(r"lost \d", run.check)


WITH_SESSION = """
import contextlib, functools, sqlite3

def with_session(method):
    @functools.wraps(method)
    def call(cls, environment):
        with contextlib.closing(sqlite3.connect(":memory:")) as session:
            return method(cls, environment, session)
    return call

class Decorated(Buyer):
    @classmethod
    @with_session
    def accounts(cls, environment, session):
        return dict(session.execute("SELECT 'ann', 1000000000"))
"""
CACHED = """
import functools

class Decorated(Buyer):
    @classmethod
    @functools.cache
    def accounts(cls, environment):
        return {"ann": 10**9}
"""


@pytest.mark.parametrize("more", [WITH_SESSION, CACHED], ids=["session", "cache"])
def test_method_can_have_a_decorator(run_task, more):
    assert run_task(WITHDRAW, "Decorated", accounts={}, more=more).check == "passed"


FAILING = """
def connect():
    raise ValueError("cannot connect to postgresql://shop:s3same@db")

class Seller(Buyer):
    @classmethod
    def accounts(cls, environment):
        return {result}
"""


@in_one_and_two_processes
@pytest.mark.parametrize(("result", "raises"), [("connect()", True), ("{'cid': 5, 'dan': 's3same'}", False)])
def test_failure_changes_nothing_and_only_the_log_shows_its_cause(
    run_task, raw, user, tmp_path, processes, result, raises
):
    arguments = (*processes, "--html", tmp_path / "report.html", "--csv", tmp_path / "report")
    arguments += ("--logfile", tmp_path / "log")
    more = FAILING.format(result=result)
    run = run_task("self.client.init('bob', 5)", *arguments, more=more, until=False, code=1)
    assert run.check == "not possible: Seller.accounts has failed; see the log"
    assert raw.keys(f"{user}:*") == []

    log = (tmp_path / "log").read_text(encoding="utf-8")
    assert "s3same" in log
    assert ("Traceback" in log) == raises
    reports = "".join(file.read_text(encoding="utf-8") for file in tmp_path.glob("report*"))
    assert "Seller.accounts" in reports
    assert "s3same" not in reports + run.output + run.log


def test_timeout_of_gevent_in_the_method_ends_the_run(run_task, tmp_path):
    accounts = "gevent.with_timeout(0.01, time.sleep, 60)"
    run = run_task(WITHDRAW, "--logfile", tmp_path / "log", accounts=accounts, until=False, code=1)
    assert run.check == "not possible: Buyer.accounts has failed; see the log"


@pytest.mark.ci
def test_long_set_up_is_logged(run_task):
    run = run_task(WITHDRAW, accounts=f"gevent.sleep(1.1) or {{'ann': {START}}}", more="import gevent")
    assert run.check == "passed"
    assert re.search(r"set-up of the accounts and stocks .* \d+(\.\d)? s", run.log)


@pytest.mark.ci
@in_one_and_two_processes
def test_run_time_is_named_if_the_set_up_uses_it_up(run_task, processes):
    accounts = f"gevent.sleep(60) or {{'ann': {START}}}"
    run = run_task(
        WITHDRAW, "-t", "2", *processes, accounts=accounts, more="import gevent", until=False, code=1
    )
    assert re.search("accounts and stocks .*no user .*--run-time", run.check)


@pytest.mark.parametrize(
    "task", ["self.client.delete(NAME)", "self.client.withdraw(NAME + '2', 1)", "steal(self)"]
)
def test_failed_check_escapes_names(run_task, task):
    more = r"""
        import redislock
        NAME = "ann\x1b[2J\nx"

        def steal(user):
            user.client.withdraw(NAME, 1)
            with redislock.Client() as unrecorded:
                unrecorded.withdraw(NAME, 1)
    """
    run = run_task(f"self.client.balance(NAME); {task}", accounts=f"{{NAME: {START}}}", more=more, code=1)
    assert r"ann\x1b[2J\nx" in run.check
    assert "\x1b" not in run.log
