"""examples/k6.js drives the example web application and detects missing money."""

import contextlib
import re
import shutil
import threading

import pytest
from shared.examples.web_application import EXAMPLES, serve
from shared.processes.programs import run, skip_without

from redislock import Client

SCRIPT = EXAMPLES / "k6.js"
THRESHOLD_FAILED = 99  # k6's exit code
PREFIX = "k6-test"


@pytest.fixture(scope="module")
def web(server):
    """The URL of the example application, which runs on a local port."""
    if shutil.which("k6") is None:
        pytest.skip("k6 is not installed: https://grafana.com/docs/k6/latest/set-up/install-k6/")
    skip_without("uvicorn")
    with serve("fastapi_app", REDIS_CONN=server.url, KEY_PREFIX=PREFIX) as url:
        yield url


def run_k6(web, code=0, **variables):
    variables = {"BASE_URL": web, "VUS": 8, "DURATION": "1s", **variables}
    arguments = [argument for name, value in variables.items() for argument in ("-e", f"{name}={value}")]
    return run(["k6", "run", "--quiet", "--no-usage-report", *arguments, SCRIPT], code)


@pytest.mark.ci
@pytest.mark.parametrize("strategy", ["lua", "lock", "watch"])
def test_run_without_missing_money_succeeds(web, strategy):
    result = run_k6(web, STRATEGY=strategy, ACCOUNTS=2)
    assert re.search(r"withdrawals_ok\.+: [1-9]", result.stdout), result.stdout


@pytest.mark.ci
def test_missing_money_fails_the_run(web, server):
    stop = threading.Event()

    def deposit():
        with Client(server.url, prefix=PREFIX) as client:
            while not stop.wait(0.02):
                with contextlib.suppress(Exception):
                    client.deposit("k6-0", 1)

    thread = threading.Thread(target=deposit)
    thread.start()
    try:
        result = run_k6(web, THRESHOLD_FAILED)
    finally:
        stop.set()
        thread.join()
    assert "money_unaccounted" in result.stderr


@pytest.mark.ci
def test_application_not_reachable(web):
    result = run_k6("http://127.0.0.1:9", code=None)
    assert result.returncode not in {0, THRESHOLD_FAILED}
    assert "at http://127.0.0.1:9: 0 " in result.stderr
