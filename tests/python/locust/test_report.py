"""Locust's reports have the right median of short latencies."""

import csv

import pytest
from shared.locust.locust_runs import needs_locust
from shared.locust.locust_site import wait_until

pytestmark = [pytest.mark.gate, needs_locust]

THREE_LATENCIES = """
from locust import constant, events, task
from redislock.locust import RedisLockUser

class Buyer(RedisLockUser):
    wait_time = constant(1)

    @task
    def report(self):
        for each in (0.09, 0.372, 12.3):
            events.request.fire(request_type="x", name="x", response_time=each, response_length=0)
"""


@pytest.mark.parametrize("workers", [0, pytest.param(2, marks=pytest.mark.ci)])
def test_median_has_two_digits(start, workers):
    def total():
        text = site.fetch("/stats/requests/csv").partition("\n\n")[2]
        return list(csv.DictReader(text.splitlines()))[-1]

    site = start(workers=workers, source=THREE_LATENCIES)
    site.post("/swarm", user_count=2, spawn_rate=2)
    wait_until(lambda: int(total()["Request Count"]))
    assert [total()[each] for each in ("Median Response Time", "50%", "99%")] == ["0.37", "0", "12"]
    assert '"median_response_time": 0.37,' in site.fetch("/stats/report")
