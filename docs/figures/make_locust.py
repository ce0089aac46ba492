"""Take docs/figures/locust-charts.png: the page /withdrawals of Locust's web UI after a run of 20 seconds.

    python docs/figures/make_locust.py

This needs Chromium, `pip install '.[locust]'` and an idle machine.
"""

import json
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from pathlib import Path

from redislock._tools.servers.redis import check_port
from redislock.testing import TemporaryServer

PICTURE = Path(__file__).with_name("locust-charts.png")
LOCUSTFILE = Path(__file__).parents[2] / "locust" / "locustfile.py"
SECONDS = 20


def wait_for_result(url: str) -> None:
    """Wait until the run has passed the consistency check."""
    deadline = time.monotonic() + SECONDS + 30
    while time.monotonic() < deadline:
        time.sleep(1)
        try:
            with urllib.request.urlopen(f"{url}/withdrawals/data") as response:
                if json.load(response)["passed"]:
                    return
        except urllib.error.URLError:
            pass  # Locust is starting
    sys.exit("the run did not pass the consistency check")


def take_picture(url: str) -> None:
    """Let Chromium load the page, run its scripts for 3 seconds, and save what it shows."""
    with tempfile.TemporaryDirectory() as profile:
        subprocess.run(
            [
                *("chromium", "--headless", "--no-sandbox", "--disable-gpu", "--no-first-run"),
                *("--disable-background-networking", "--disable-component-update", "--disable-sync"),
                *("--window-size=1210,790", "--virtual-time-budget=3000"),
                *(f"--user-data-dir={profile}", f"--screenshot={PICTURE}", url),
            ],
            check=True,
        )


if __name__ == "__main__":
    port = check_port(0)
    with TemporaryServer(port=0) as server:
        command = [sys.executable, "-m", "locust", "-f", str(LOCUSTFILE), "--host", server.url]
        command += ["--web-host", "127.0.0.1", "--web-port", str(port)]
        command += ["--autostart", "-u", "64", "-r", "64", "-t", f"{SECONDS}s"]
        with subprocess.Popen(command) as locust:
            try:
                wait_for_result(f"http://127.0.0.1:{port}")
                take_picture(f"http://127.0.0.1:{port}/withdrawals")
            finally:
                locust.terminate()
