"""Locustfiles as people write them: with task sets, load shapes, HTTP users, listeners and own arguments."""

import csv
import json
import re
import time

import pytest
import redis
from shared.locust.locust_runs import balance_of, in_one_and_two_processes, needs_locust, run_locust
from shared.locust.locust_site import START

pytestmark = [pytest.mark.gate, needs_locust]

WITHDRAW = "self.client.withdraw('ann', 3)"

CHECKOUT = """
from uuid import uuid4
from locust import SequentialTaskSet, between, task
from redislock.locust import RedisLockUser

class Checkout(SequentialTaskSet):
    @task
    def reserve(self):
        self.reservation = self.client.reserve("ann", 3, uuid4().hex, hold=600)

    @task
    def confirm(self):
        self.reservation.confirm()

    def on_stop(self):
        self.client.deposit("ann", 1)

class Buyer(RedisLockUser):
    tasks = [Checkout]
    wait_time = between(0.001, 0.005)

    @classmethod
    def accounts(cls, environment):
        return {"ann": 10**9}
"""
RAMP_DOWN = """
from locust import LoadTestShape

class RampDown(LoadTestShape):
    steps = iter([(64, 1000), (30, 1000), (2, 1000)])

    def tick(self):
        return next(self.steps, None)
"""


def expected_check(run):
    """Locust can stop a user of CHECKOUT between its two tasks."""
    reserved = 3 * (run.ok("reserve") - run.ok("confirm"))
    return f"passed, but {reserved:,} stayed reserved on ann" if reserved else "passed"


@in_one_and_two_processes
def test_task_set_that_reserves_waits_and_confirms(server, user, processes):
    options = {"REDISLOCK_URL": server.url, "REDISLOCK_PREFIX": user, "until": {"requests": 2000}}
    run = run_locust("--stop-timeout", "30", *processes, file=None, source=CHECKOUT, users=64, **options)
    assert run.check == expected_check(run)
    assert run.ok("confirm")
    assert run.ok("deposit") == 64


@in_one_and_two_processes
def test_load_shape_that_removes_users(server, user, processes):
    variables = {"REDISLOCK_URL": server.url, "REDISLOCK_PREFIX": user}
    run = run_locust(*processes, file=None, source=CHECKOUT + RAMP_DOWN, users=0, until=False, **variables)
    assert run.check == expected_check(run)
    assert run.ok("confirm")


@in_one_and_two_processes
def test_users_that_wake_during_the_stop_leave_no_unknown_call(run_task, processes):
    more = "from locust import between; Buyer.wait_time = between(0, 0.003)"
    assert run_task(WITHDRAW, *processes, more=more, users=64, until={"requests": 2000}).check == "passed"


@in_one_and_two_processes
def test_task_finishes_after_the_stop_and_on_stop_cleans_up(run_task, server, user, processes):
    task = f"""
        {WITHDRAW}
        stopping.wait()
        time.sleep(1.2)
        self.client.deposit("ann", 3)
    """
    more = """
        stopping = gevent.event.Event()
        events.test_stopping.add_listener(lambda **_: stopping.set())
        Buyer.on_start = lambda self: self.client.withdraw_lock("ann", 100)
        Buyer.on_stop = lambda self: self.client.deposit("ann", 100)
    """
    run = run_task(task, "--stop-timeout", "30", *processes, more=more, until={"requests": 16})
    assert run.check == "passed"
    assert "--stop-timeout" not in run.log
    assert balance_of(server, "ann", prefix=user) == START
    assert run.table()["deposit"]["rate"] <= 16 / 1.2  # the time after the stop counts


@in_one_and_two_processes
def test_check_is_not_possible_if_only_other_accounts_have_changed(run_task, processes):
    run = run_task("self.client.create('bob', 10**9); self.client.withdraw('bob', 3)", *processes, code=1)
    assert re.match(r"not possible: .*\bbob\b", run.check)


@in_one_and_two_processes
def test_check_passes_and_names_a_changed_account_that_it_has_not_checked(run_task, processes):
    task = f"self.client.create('shop', 0); {WITHDRAW}; self.client.deposit_naive('shop', 3)"
    assert re.match(r"passed, .*\bshop\b.* not checked", run_task(task, *processes).check)


HTTP_USER = """
from gevent.pywsgi import WSGIServer
from locust import HttpUser

def shop(request, start_response):
    works = request["PATH_INFO"] == "/flaky" and next(numbers) % 2
    start_response("200 OK" if works else "500 Internal Server Error", [])
    return []

web_server = WSGIServer(("127.0.0.1", 0), shop, log=None)
web_server.start()

class Visitor(HttpUser):
    host = f"http://127.0.0.1:{web_server.server_port}"

    @task
    def order(self):
        self.client.post("/flaky")
        self.client.post("/broken")
"""


def test_failed_posts_of_an_http_user_are_not_ok(run_task):
    run = run_task(WITHDRAW, more=HTTP_USER, until={"failures": 20}, code=1)
    assert run.check == "passed"
    for name in ("/flaky", "/broken"):
        row, failures = run.table()[name], run.failures[name]
        assert (row["ok"], row["error"], row["mean"]) == (run.requests[name] - failures, failures, 0)


def test_many_accounts_are_created_and_read_concurrently(run_task, own_server):
    accounts = "dict.fromkeys(['ann', *range(2000)], 10**9)"
    run = run_task(WITHDRAW, accounts=accounts, users=1)
    assert run.check == "passed"
    (check,) = [entry for entry in run.entries if entry["name"] == "consistency check"]
    assert check["max_response_time"] == 0
    with redis.Redis.from_url(own_server.url) as connection:
        reads_of_sockets = connection.info()["total_reads_processed"]
    assert reads_of_sockets - run.ok("withdraw_lua") < 2000  # one by one, each account needs three


def test_time_for_the_accounts_does_not_lower_the_rate_of_locust(run_task):
    more = """
        times = []
        Buyer.accounts = classmethod(lambda *_: times.append(time.time()) or {"ann": 10**9})
        events.test_stop.add_listener(lambda **_: times.append(time.time()))

        @events.quitting.add_listener
        def check_times(environment, **_):
            *_, before_creation, before_check = times
            total = environment.stats.total
            assert before_creation < total.start_time < total.last_request_timestamp < before_check
    """
    run_task(WITHDRAW, more=more)


REQUEST_LISTENER = """
import json

@events.request.add_listener
def log_request(request_type, name, response_time, response_length, response,
                context, exception, start_time, url, **kwargs):
    print("request", json.dumps([name, url, start_time, start_time + response_time / 1000]))
"""


def test_request_listener_gets_all_arguments_and_no_password(run_task, own_server):
    begin = time.time()
    with redis.Redis.from_url(own_server.url) as connection:
        connection.execute_command("ACL SETUSER shop on >secret ~* &* +@all")
    url = own_server.url.replace("://", "://shop:secret@")
    run = run_task(WITHDRAW, more=REQUEST_LISTENER, REDISLOCK_URL=url)
    requests = [json.loads(line) for line in re.findall("(?m)^request (.*)", run.output)]
    assert {name for name, *_ in requests} == {"withdraw_lua", "consistency check"}
    for _, shown_url, start, end in requests:
        assert shown_url.startswith(own_server.url)
        assert begin < start <= end < time.time()
    assert "secret" not in run.output


@in_one_and_two_processes
def test_csv_has_the_loss_although_a_listener_sets_the_exit_code_to_0(run_task, tmp_path, processes):
    more = """
        @events.quitting.add_listener
        def check_thresholds(environment, **_):
            environment.process_exit_code = 0
    """
    run_task("self.client.withdraw_naive('ann', 3)", "--csv", f"{tmp_path}/a", *processes, more=more, code=1)
    (failure,) = csv.DictReader((tmp_path / "a_failures.csv").read_text().splitlines())
    assert "lost " in failure["Error"]


def test_arguments_of_the_locustfile_are_not_ours(run_task, server, user):
    more = """
        @events.init_command_line_parser.add_listener
        def add_arguments(parser):
            parser.add_argument("--key-prefix", default="cache")
            parser.add_argument("--max-retries", default="unlimited")
            parser.add_argument("--withdraw-amount", default=9.99)
    """
    run = run_task(WITHDRAW, more=more)
    assert balance_of(server, "ann", prefix=user) == START - 3 * run.ok("withdraw_lua")


def test_error_for_an_http_host_names_the_cure_for_an_http_user_beside(run_task):
    more = HTTP_USER.replace("HttpUser", "FastHttpUser")
    run = run_task(WITHDRAW, "--host", "http://127.0.0.1:1", more=more, code=2)
    assert re.search("FastHttpUser.*`host` in that class.*omit --host", run.message())


ANNOTATED_ACCOUNTS = """
from typing import TYPE_CHECKING
if TYPE_CHECKING:
    from locust.env import Environment

def accounts(cls, environment: Environment) -> dict[str, int]:
    return {"ann": 1000}

Buyer.accounts = classmethod(accounts)
"""


def test_accounts_may_name_a_type_that_only_type_checkers_import(run_task):
    assert run_task(WITHDRAW, more=ANNOTATED_ACCOUNTS).check == "passed"
