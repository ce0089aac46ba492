"""The examples of Locust users in the docstring and in the guide."""

import re
import shlex
import sys

import pytest
from shared.locust.locust_runs import (
    LOCUSTFILES,
    balance_of,
    in_one_and_two_processes,
    needs_locust,
    run_locust,
    run_program,
)
from shared.processes import programs

import redislock

pytestmark = needs_locust


GUIDE = (LOCUSTFILES.parent / "docs" / "how-to" / "locust.md").read_text(encoding="utf-8")


def test_example_in_the_docstring_works(server, user):
    text = run_program("import json, redislock.locust; print(json.dumps(redislock.locust.__doc__))")
    example = re.search(r"(?ms)^    from locust.*?\n\n(?=\S)", text)[0]
    with redislock.Client(server.url, prefix=user) as client:
        client.init("alice", 10**9)
    run = run_locust(file=None, source=example, REDIS_CONN=server.url, REDISLOCK_PREFIX=user)
    assert run.ok("withdraw_lua") > 0


def snippet_with(text):
    (code,) = (each for each in re.findall(r"(?ms)^```python\n(.*?)^```$", GUIDE) if text in each)
    return code


def run_user_of_the_guide(name, **options):
    """Run a user class of the guide with the guide's first command."""
    code = snippet_with(f"class {name}(")
    arguments = shlex.split(re.search(r"(?m)^locust -f buyer\.py (.*)$", GUIDE)[1])
    return run_locust(*arguments, file=None, source=code, users=None, **options)


@pytest.mark.parametrize(("name", "method"), [("Buyer", "withdraw_lua"), ("LockingBuyer", "withdraw_naive")])
def test_users_of_the_guide_lose_no_money(server, user, name, method):
    run = run_user_of_the_guide(name, REDISLOCK_URL=server.url, REDISLOCK_PREFIX=user)
    assert run.check == "passed"
    assert balance_of(server, "gina", prefix=user) == 10**9 - 3 * run.ok(method) < 10**9


@pytest.mark.ci
@pytest.mark.parametrize(
    ("strategy", "code", "check"), [("lua", 0, "passed"), ("naive", 1, r"seat: sold \d+ of 10")]
)
def test_user_of_the_guide_sells_ten_seats(server, user, strategy, code, check):
    source = snippet_with("class TicketBuyer(").replace("lua", strategy)
    run = run_locust(file=None, source=source, code=code, REDISLOCK_URL=server.url, REDISLOCK_PREFIX=user)
    assert re.fullmatch(check, run.check)


@pytest.mark.ci
def test_user_of_the_guide_compares_the_strategies(server, user):
    source, until = snippet_with("class ComparingBuyer("), {"successful_names": 3}
    run = run_locust(file=None, source=source, until=until, REDISLOCK_URL=server.url, REDISLOCK_PREFIX=user)
    assert run.check == "passed"
    assert run.table().keys() == {"withdraw_lua", "withdraw_lock", "withdraw_watch"}


def test_guide_names_the_methods_that_the_client_of_a_user_lacks():
    lacking = run_program("""
import inspect, json, redislock.locust
methods = inspect.getmembers(redislock.Client, inspect.isfunction)
print(json.dumps([name for name, _ in methods if not hasattr(redislock.locust.MeasuredClient, name)]))
""")
    sentence = re.search(r"`self.client` lacks [^:]*:([^.]*)", GUIDE)[1]
    assert set(re.findall(r"`(\w+)`", sentence)) == {name for name in lacking if not name.startswith("_")}


def test_user_can_reserve_a_quota_of_another_client(run_task):
    task = """
        with self.make_client(self.environment) as other:
            quota = other.quota("calls", 10, per=None)
            with self.client.reserve({quota: 1, "ann": 3}, uuid.uuid4()) as reservation:
                reservation.confirm()
    """
    run = run_task(task)
    assert (run.check, run.ok("confirm")) == ("passed", 10)


@pytest.mark.ci
@pytest.mark.parametrize(("strategy", "code", "check"), [("lua", 0, "passed"), ("naive", 1, "lost ")])
def test_pytest_example_of_the_guide(tmp_path, strategy, code, check):
    (tmp_path / "buyer.py").write_text(snippet_with("class Buyer(").replace("lua", strategy))
    (tmp_path / "test_load.py").write_text(snippet_with("def test_load_"))
    done = programs.run([sys.executable, "-m", "pytest", "-s"], code, cwd=tmp_path)
    assert f"consistency check: {check}" in done.stderr


@pytest.mark.ci
@in_one_and_two_processes
@pytest.mark.parametrize(("file", "check"), [("sale.py", "sale-seat: sold "), ("bank.py", "lost ")])
def test_naive_example_fails_with_one_new_user_per_second(server, user, processes, file, check):
    options = {"REDISLOCK_URL": server.url, "REDISLOCK_PREFIX": user, "until": False, "code": 1}
    run = run_locust("--strategy", "naive", "-r", "1", *processes, file=file, users=4, **options)
    assert run.check.startswith(check)


@pytest.mark.ci
@pytest.mark.parametrize(("file", "check"), [("sale.py", "sale-seat: sold "), ("bank.py", "lost ")])
def test_naive_example_fails_with_its_default_users(server, user, file, check):
    options = {"REDISLOCK_URL": server.url, "REDISLOCK_PREFIX": user, "until": False, "code": 1}
    run = run_locust("--strategy", "naive", file=file, users=None, **options)
    assert run.check.startswith(check)
    assert "Ramping to 40 users at a rate of 40" in run.log


@pytest.mark.ci
@in_one_and_two_processes
def test_sale_with_no_more_buyers_than_items_says_so(server, user, processes):
    options = {"REDISLOCK_URL": server.url, "REDISLOCK_PREFIX": user, "until": False}
    run = run_locust(*processes, file="sale.py", users=10, **options)
    assert run.log.count("proved nothing") == 1


@pytest.mark.ci
def test_stop_during_the_ramp_up_ends_the_sale_at_once(server, user):
    options = {"REDISLOCK_URL": server.url, "REDISLOCK_PREFIX": user, "until": False}
    run = run_locust("-r", "1", "-t", "2s", "--stop-timeout", "30", file="sale.py", users=40, **options)
    assert run.check == "passed"
    assert "Not all users finished" not in run.log
