"""Locust's HTML report contains the consistency check, and its reports have the right median."""

import csv
import signal

import pytest
from shared.locust.locust_runs import ONLY_LUA, needs_locust, run_locust
from shared.locust.locust_site import wait_until

pytestmark = needs_locust


@pytest.mark.ci
@pytest.mark.parametrize("workers", [0, 2])
def test_file_has_the_check_after_ctrl_c(start, tmp_path, workers):
    report = tmp_path / "report.html"
    site = start(*ONLY_LUA, "--html", report, workers=workers)
    site.post("/swarm", user_count=2, spawn_rate=2)
    wait_until(lambda: site.ok("withdraw_lua"))
    code, log = site.stop(signal.SIGINT)
    assert code == 0, log
    assert report.read_text(encoding="utf-8").count("Consistency check: passed") == 1


@pytest.mark.parametrize(
    ("file", "check"), [("bank.py", "passed"), pytest.param("flash_sale.py", "SUCCESS", marks=pytest.mark.ci)]
)
def test_file_has_the_check_of_a_run_that_ends_by_itself(server, user, tmp_path, file, check):
    report = tmp_path / "report.html"
    run_locust("--html", str(report), file=file, until=False, REDISLOCK_URL=server.url, REDISLOCK_PREFIX=user)
    assert f"Consistency check: {check}" in report.read_text(encoding="utf-8")


THREE_LATENCIES = """
from locust import constant, events, task
from redislock.locust import RedisLockUser, add_arguments

events.init_command_line_parser.add_listener(add_arguments)

class Buyer(RedisLockUser):
    wait_time = constant(1)

    @task
    def report(self):
        for each in (0.09, 0.372, 12.3):
            events.request.fire(request_type="x", name="x", response_time=each, response_length=0)
"""


@pytest.mark.parametrize("workers", [0, pytest.param(2, marks=pytest.mark.ci)])
def test_median_has_two_digits(start, tmp_path, workers):
    def total():
        text = site.fetch("/stats/requests/csv").partition("\n\n")[2]
        return list(csv.DictReader(text.splitlines()))[-1]

    (tmp_path / "file.py").write_text(THREE_LATENCIES, encoding="utf-8")
    site = start(workers=workers, locustfile=tmp_path / "file.py")
    site.post("/swarm", user_count=2, spawn_rate=2)
    wait_until(lambda: int(total()["Request Count"]))
    assert [total()[each] for each in ("Median Response Time", "50%", "99%")] == ["0.37", "0", "12"]
    assert '"median_response_time": 0.37,' in site.fetch("/stats/report")
