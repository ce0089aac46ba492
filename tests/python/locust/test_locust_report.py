"""Locust's HTML report contains the consistency check, and its reports have the right median."""

import csv
import signal

import pytest
from locust_runs import ONLY_LUA, in_one_and_two_processes, needs_locust, run_locust
from locust_site import wait_until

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


@in_one_and_two_processes
def test_median_has_two_digits(server, tmp_path, processes):
    source = """
        from locust import constant, events, stats, task
        from redislock.locust import RedisLockUser

        stats.CSV_STATS_INTERVAL_SEC = 0.01

        class Buyer(RedisLockUser):
            wait_time = constant(0.05)

            @task
            def report(self):
                for each in (0.09, 0.372, 12.3):
                    events.request.fire(request_type="x", name="x", response_time=each, response_length=0)
    """
    files = ("--csv", tmp_path / "run", "--html", tmp_path / "run.html")
    run_locust(*processes, *files, file=None, source=source, until={"requests": 200}, REDIS_CONN=server.url)
    row = next(csv.DictReader((tmp_path / "run_stats.csv").read_text(encoding="utf-8").splitlines()))
    assert (row["Median Response Time"], row["50%"], row["99%"]) == ("0.37", "0", "12")
    assert '"median_response_time": 0.37,' in (tmp_path / "run.html").read_text(encoding="utf-8")
