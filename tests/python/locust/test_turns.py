"""The strategies take turns, and the table and the charts compare them fairly."""

import csv
import re
from statistics import median

import pytest
from shared.locust.locust_runs import in_one_and_two_processes, needs_locust
from shared.locust.locust_site import wait_for_workers, wait_until

pytestmark = [pytest.mark.gate, needs_locust]

# Each user makes 20 calls per second. It catches up after a delay.
PACED = """
import time
from locust import task
from redislock.locust import RedisLockUser

class Buyer(RedisLockUser):
    def on_start(self):
        self.account, self.due = f"{self.environment.parsed_options.user_id}-{time.time_ns()}", time.time()
        self.client.init(self.account, 10**6)

    @task
    def buy(self):
        self.client.withdraw(self.account, 1, strategy=self.take_turns(["lua", "watch"]))
        self.due += 0.05
        time.sleep(max(0, self.due - time.time()))
"""


@pytest.mark.timing
@pytest.mark.parametrize("workers", [0, 2])
def test_table_and_chart_divide_by_the_time_of_the_turns(start, workers):
    site = start(workers=workers, source=PACED)
    site.post("/swarm", user_count=2, spawn_rate=2)
    wait_until(lambda: len(site.get("/withdrawals/data")["samples"]) >= 6)
    site.post("/stop")
    data = site.get("/withdrawals/data")
    rates = {row[0]: row[data["table"][0].index("rate")] for row in data["table"]}
    assert not data["warning"]
    assert all(len(each["ok"]) == 1 for each in data["samples"][1:])
    for name in ("withdraw_lua", "withdraw_watch"):
        points = [each["ok"][name] for each in data["samples"] if name in each["ok"]]
        assert [int(rates[name]), median(points)] == pytest.approx([40, 40], rel=0.2)


OTHER_STRATEGIES = """
Buyer.stocks = classmethod(lambda cls, environment: {"seat": 10**9})
Buyer.on_start = Buyer.on_stop = lambda self: self.client.withdraw_lua("ann", 1)

class Agent(Buyer):
    def work(self):
        self.client.stock("seat").order(1, uuid.uuid4(), strategy="watch")
        time.sleep(0.01)

Agent.tasks = [Agent.work]

import locust.runners
locust.runners.WORKER_REPORT_INTERVAL = 0.05

class Visit(locust.TaskSet):
    tasks = [lambda self: Buyer.work(self.user)]

    def on_start(self):
        self.client.withdraw_lua("ann", 1)
        time.sleep(0.2)  # so that a worker reports this call before the user takes turns

Buyer.tasks = [Visit]
"""


@pytest.mark.ci
@in_one_and_two_processes
def test_request_with_a_fixed_strategy_counts_the_whole_run(run_task, tmp_path, processes):
    task = """
        self.client.withdraw("ann", 1, strategy=self.take_turns(["lua", "lock", "watch"]))
        self.client.stock("seat").order(1, uuid.uuid4(), strategy="lua")
        self.client.balance("ann")
        time.sleep(0.01)
    """
    arguments = "-t", "4s", "--csv", tmp_path / "run", *processes
    run = run_task(task, *arguments, more=OTHER_STRATEGIES, until={"requests": 10**9})
    assert re.search("rate of stock_order_lua and stock_order_watch .*whole run", run.log)
    rows = csv.DictReader((tmp_path / "run.redislock.csv").read_text(encoding="utf-8").splitlines())
    seconds = {row["request"]: int(row["ok"]) / float(row["rate"]) for row in rows if row["rate"]}
    whole = pytest.approx(seconds["balance"], rel=0.2)
    assert seconds["stock_order_lua"] == whole
    assert seconds["stock_order_watch"] == whole
    assert sum(seconds[f"withdraw_{strategy}"] for strategy in ("lua", "lock", "watch")) == whole


@pytest.mark.parametrize("method", ["withdraw", "stock_order"])
def test_parts_of_turns_count_by_their_length(run_with_buyer, method):
    header, *rows = run_with_buyer(f"""
from redislock.locust._results import Results

results = Results(environment)
results.strategies = ["a", "b", "c"]
start_of_a = 3 * (time.time() // 3 + 1)
environment.stats.total.start_time, results.stopped_at = start_of_a + 0.25, start_of_a + 4.5
for name in ("read", "{method}_a", "{method}_b", "{method}_c") * 1000:
    environment.stats.log_request("redislock", name, 1, 0)
print(json.dumps(results.table()))
""")
    assert [row[header.index("rate")] for row in rows] == [f"{1000 / s:,.0f}" for s in (4.25, 1.75, 1.5, 1)]


def test_chart_has_the_withdrawals_and_orders_of_each_turn(run_with_buyer):
    names = run_with_buyer("""
from redislock.locust._results import Results

results = Results(environment)
results.strategies = ["a", "b"]
start_of_a = environment.stats.total.start_time = 2 * (time.time() // 2 + 1)
for name in ("stock_order", "stock_order_a", "stock_order_b", "withdraw_a"):
    environment.stats.log_request("redislock", name, 1, 0)
print(json.dumps([sorted(sample["ok"]) for sample in results.samples(start_of_a + 2)]))
""")
    assert names == [["stock_order_a", "withdraw_a"], ["stock_order_b"]]


def test_calls_without_a_reply_count_as_gave_up(run_task, own_server):
    task = f"""
        assert self.client.withdraw_lua("ann", 3)
        os.kill({own_server.pid}, signal.SIGSTOP)
        self.client.withdraw_lua("ann", 3, timeout=1)
        self.client.withdraw_watch("ann", 3, timeout=0.05)
        os.kill({own_server.pid}, signal.SIGCONT)
        gevent.spawn(self.environment.runner.quit)
        raise gevent.GreenletExit
    """
    run = run_task(task, users=1, until=False, code=1)
    shown = {name: (row["gave up"], row["unknown"], row["timeout"]) for name, row in run.table().items()}
    assert shown == {"withdraw_lua": (50, 1, 0), "withdraw_watch": (100, 0, 1)}
    assert run.check == "passed, 1 unknown"  # the withdrawal whose WATCH had no reply has taken nothing


# The server answers each call after 0.15 s.
SLOW = """
import os, signal
import gevent
from locust import task
from redislock.locust import RedisLockUser

class Buyer(RedisLockUser):
    accounts = classmethod(lambda cls, environment: dict(ann=10**6))

    @task
    def buy(self):
        self.take_turns({strategies})
        os.kill({pid}, signal.SIGSTOP)
        gevent.spawn_later(0.15, os.kill, {pid}, signal.SIGCONT)
        self.client.withdraw_lua("ann", 1)
"""


@pytest.mark.ci
@pytest.mark.parametrize(
    ("strategies", "workers"), [(["lua", "lock"], 0), (["lua", "lock"], 1), (["lua"], 0)]
)
def test_table_and_tab_warn_if_calls_are_too_slow_for_turns(start, own_server, strategies, workers):
    source = SLOW.format(strategies=strategies, pid=own_server.pid)
    site = start(workers=workers, host=own_server.url, source=source)
    site.post("/swarm", user_count=1, spawn_rate=1)
    wait_until(lambda: site.ok("withdraw_lua"))
    warning = site.get("/withdrawals/data")["warning"]
    code, log = site.stop()
    assert code == 0, log
    for text in (warning, log):
        assert bool(re.search("latency of withdraw_lua .*--strategies", text)) == (len(strategies) > 1)


# In the second run, the set-up lasts until the worker has sent further reports about the first one.
TWO_RUNS = """
import time
import locust.runners
from locust import constant, task
from redislock.locust import RedisLockUser, Workload

locust.runners.WORKER_REPORT_INTERVAL = 0.05

class Buyer(RedisLockUser):
    wait_time = constant(0.01)
    accounts = classmethod(lambda cls, environment: time.sleep(0.3) or Workload.of(environment).accounts())

    @task
    def buy(self):
        work, strategy = Workload.of(self.environment), self.take_turns(["lua", "watch"])
        self.client.withdraw(work.user, 1, strategy=strategy)
        if work.amount == 1:
            self.client.withdraw(work.user, 1, strategy="watch" if strategy == "lua" else "lua")
"""


@pytest.mark.ci
def test_request_out_of_turn_does_not_affect_the_next_run(start):
    site = start(workers=1, source=TWO_RUNS)
    for amount in (1, 2):
        wait_for_workers(site, 1)
        site.post("/swarm", user_count=1, spawn_rate=1, withdraw_amount=amount)
        wait_until(lambda: site.ok("withdraw_lua") or site.ok("withdraw_watch"))
        site.post("/stop")
        assert ("whole run" in site.get("/withdrawals/data")["warning"]) == (amount == 1)
