"""Locust's HTML report contains the consistency check."""

import signal

import pytest
from locust_runs import needs_locust, run_locust
from locust_site import wait_until

pytestmark = needs_locust


@pytest.mark.ci
@pytest.mark.parametrize("workers", [0, 2])
def test_file_has_the_check_after_ctrl_c(start, tmp_path, workers):
    report = tmp_path / "report.html"
    site = start("LuaUser", "--html", report, workers=workers)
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
