"""A greenlet belongs to the user that started it."""

import pytest
from shared.locust.locust_runs import (
    balance_of,
    in_one_and_two_processes,
    needs_locust,
    run_locust,
    run_program,
)

pytestmark = needs_locust

START = 10**9
NOWHERE = "redis://127.0.0.1:1"

SPAWNING_BUYER = f"""
import gevent, gevent.pool
from locust import task
import redislock
from redislock.locust import RedisLockUser

pool = gevent.pool.Pool(3)  # for all users

def withdraw(*_):
    redislock.withdraw_lua("ann", 3)

def withdraw_for_ever():
    while True:
        withdraw()

class Buyer(RedisLockUser):
    accounts = classmethod(lambda cls, environment: dict(ann={START}))

    def on_start(self):
        gevent.spawn(withdraw_for_ever)

    @task
    def buy(self):
        gevent.spawn(gevent.spawn, withdraw)
        pool.map(withdraw, range(2))
        pool.spawn(withdraw)
"""


@in_one_and_two_processes
@pytest.mark.parametrize("stop", [(), pytest.param(("--stop-timeout", "30"), marks=pytest.mark.ci)])
def test_calls_are_measured_and_checked(server, user, processes, stop):
    variables = {"REDIS_CONN": NOWHERE, "REDISLOCK_PREFIX": user, "GEVENT_TRACK_GREENLET_TREE": "0"}
    run = run_locust("--host", server.url, *processes, *stop, file=None, source=SPAWNING_BUYER, **variables)
    assert "consistency check: passed\n" in run.log
    assert balance_of(server, "ann", prefix=user) == START - 3 * run.table()["withdraw_lua"]["ok"] < START


PROGRAM = """
import os, signal, threading
from locust.env import Environment
from locust.exception import StopUser
import gevent, gevent.pool
from gevent.event import Event
import redislock
from redislock.locust import RedisLockUser, _call_gate as call_gate, consistency_check
from shared.timing.waiting import wait_until

class Buyer(RedisLockUser):
    accounts = classmethod(lambda cls, environment: dict(ann=100))

    def context(self):
        return dict(user=self)

def start(task, users=1, **options):
    Buyer.tasks = [task]
    environment = Environment(user_classes=[Buyer], host=os.environ["HOST"], **options)
    environment.events.request.add_listener(lambda **event: events.append(event))
    environment.create_local_runner().start(users, spawn_rate=users)
    return environment

def signal_server(number):
    os.kill(int(os.environ["PID"]), number)

events, children = [], []
"""


@pytest.fixture
def run(own_server):
    variables = {"HOST": f"{own_server.url}?timeout=60", "PID": str(own_server.pid), "REDIS_CONN": NOWHERE}
    return lambda source: run_program(PROGRAM + source, **variables)


def test_each_user_has_its_own_greenlets(run):
    run("""
pool, users, all_started = gevent.pool.Pool(2), {}, Event()

def buy(user):
    amount = len(users) + 1
    users[amount] = user
    if amount == 2:
        all_started.set()
    all_started.wait()
    withdraw = lambda *_: redislock.withdraw("ann", amount)
    gevent.spawn(gevent.spawn, withdraw)
    gevent.spawn_raw(withdraw)
    threading.Thread(target=withdraw).start()
    pool.map(withdraw, range(2))
    Event().wait()

environment = start(buy, users=2)
wait_until(lambda: len(events) == 10)
environment.runner.quit()
amounts = {each.balance: -each.amount for each in redislock.history("ann")}
assert all(each["context"]["user"] is users[amounts[each["response"].balance]] for each in events)
assert consistency_check(environment).summary == "passed"
""")


@pytest.mark.parametrize(
    ("end", "stop_timeout"),
    [("Event().wait()", 0), ("gevent.sleep(0.1)", 30), ("raise StopUser", 0)],
    ids=["killed", "after its task", "by itself"],
)
def test_running_call_is_counted_and_later_calls_raise(run, end, stop_timeout):
    run(f"""
run_has_ended = Event()

def withdraw_later(client):
    run_has_ended.wait()
    client.withdraw("ann", 50)

def buy(user):
    if not children:
        signal_server(signal.SIGSTOP)
        children.append(gevent.spawn(redislock.withdraw, "ann", 3))
        children.extend(gevent.spawn(withdraw_later, each) for each in (redislock, user.client))
        gevent.sleep(0)  # starts the call
    {end}

environment = start(buy, stop_timeout={stop_timeout})
wait_until(lambda: children)
gevent.spawn_later(0.2, signal_server, signal.SIGCONT)
environment.runner.quit()
assert consistency_check(environment).summary == "passed" and children[0].get()
run_has_ended.set()
gevent.joinall(children)
assert all(isinstance(each.exception, redislock.ClosedError) for each in children[1:])
assert len(events) == 1 and redislock.balance("ann") == 97
""")


@pytest.mark.parametrize("stop_timeout", [0, 0.05])
def test_call_that_does_not_finish_is_unknown(run, stop_timeout):
    run(f"""
call_gate._MAX_WAIT = 0.2

def buy(user):
    if not children:
        redislock.withdraw("ann", 3)
        signal_server(signal.SIGSTOP)
        children.append(gevent.spawn(redislock.withdraw, "ann", 3))
        children[0].link(lambda _: signal_server(signal.SIGCONT))
    gevent.sleep(0.01)

environment = start(buy, stop_timeout={stop_timeout})
wait_until(lambda: children)
environment.runner.quit()
assert consistency_check(environment).summary == "passed, 1 unknown"
""")


def test_on_stop_can_wait_for_a_greenlet_and_make_calls(run):
    run("""
stopping = Event()

def withdraw_until_stop():
    while not stopping.is_set():
        redislock.deposit("ann", 1)

def buy(user):
    children.append(gevent.spawn(withdraw_until_stop))
    Event().wait()

def on_stop(user):
    RedisLockUser.on_stop(user)
    stopping.set()
    children[0].get(timeout=30)
    redislock.withdraw("ann", 3)

Buyer.on_stop = on_stop
environment = start(buy)
wait_until(lambda: events)
environment.runner.quit()
assert events[-1]["name"] == "withdraw_lua" and consistency_check(environment).summary == "passed"
""")


def test_listeners_do_not_belong_to_the_user_that_stops_the_run(run):
    run("""
def buy(user):
    redislock.withdraw("ann", 3)
    children.append(gevent.spawn(user.environment.runner.quit))
    Event().wait()

environment, balances = start(buy), []
for event in (environment.events.test_stopping, environment.events.test_stop):
    event.add_listener(lambda **_: balances.append(redislock.balance("ann")))
wait_until(lambda: children)
children[0].get()
assert balances == [97, 97] and len(events) == 1
""")
