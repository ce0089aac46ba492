"""The strategies take turns, and the table and the charts compare them fairly."""

import re
from statistics import median

import pytest
from shared.locust.locust_runs import needs_locust
from shared.locust.locust_site import wait_until

pytestmark = needs_locust

# Each user makes 20 calls per second. It catches up after a delay.
PACED = """
import time
from locust import events, task
from redislock.locust import RedisLockUser, add_arguments

events.init_command_line_parser.add_listener(add_arguments)

class Buyer(RedisLockUser):
    @task
    def buy(self):
        account, due = f"{self.environment.parsed_options.user_id}-{time.time_ns()}", time.time()
        self.client.init(account, 10**6)
        while True:
            self.client.withdraw(account, 1, strategy=self.take_turns(["lua", "watch"]))
            due += 0.05
            time.sleep(max(0, due - time.time()))
"""


@pytest.mark.timing
@pytest.mark.parametrize("workers", [0, 2])
def test_table_and_chart_divide_by_the_time_of_the_turns(start, tmp_path, workers):
    (tmp_path / "file.py").write_text(PACED, encoding="utf-8")
    site = start(workers=workers, locustfile=tmp_path / "file.py")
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


def test_parts_of_turns_count_by_their_length(run_with_buyer):
    seconds = run_with_buyer("""
turns = Totals().turns
turns.names = ["a", "b", "c"]
end_of_c = dict(map(turns.last_ended, range(3)))["c"]
print(json.dumps([turns.seconds(name, end_of_c + 0.25, end_of_c + 4.5) for name in ("a", "b", "c", "read")]))
""")
    assert seconds == pytest.approx([1.75, 1.5, 1, 4.25])


def test_timeouts_count_as_gave_up_and_stay_unknown(run_with_buyer, own_server):
    header, *rows = run_with_buyer(f"""
buyer = Buyer(environment)
assert buyer.client.init("ann", 100) and buyer.client.withdraw_lua("ann", 3)
os.kill({own_server.pid}, signal.SIGSTOP)
buyer.client.withdraw_lua("ann", 3, timeout=1)
buyer.client.withdraw_watch("ann", 3, timeout=0.05)
os.kill({own_server.pid}, signal.SIGCONT)
buyer.on_stop()
run_of(environment).totals.merge(recorder.take())
print(json.dumps(run_of(environment).table))
""")
    shown = {row[0]: (row[header.index("gave up")], row[header.index("unknown")]) for row in rows}
    assert shown == {"init": ("0.0%", "0"), "withdraw_lua": ("50.0%", "1"), "withdraw_watch": ("100.0%", "0")}


# The server answers each call after 0.15 s.
SLOW = """
import os, signal
import gevent
from locust import events, task
from redislock.locust import RedisLockUser, add_arguments

events.init_command_line_parser.add_listener(add_arguments)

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
def test_table_and_tab_warn_if_calls_are_too_slow_for_turns(start, own_server, tmp_path, strategies, workers):
    (tmp_path / "file.py").write_text(
        SLOW.format(strategies=strategies, pid=own_server.pid), encoding="utf-8"
    )
    site = start(workers=workers, host=own_server.url, locustfile=tmp_path / "file.py")
    site.post("/swarm", user_count=1, spawn_rate=1)
    wait_until(lambda: site.ok("withdraw_lua"))
    warning = site.get("/withdrawals/data")["warning"]
    code, log = site.stop()
    assert code == 0, log
    for text in (warning, log):
        assert bool(re.search("latency of withdraw_lua .*--strategies", text)) == (len(strategies) > 1)
