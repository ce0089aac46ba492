"""Run `locust` in one process with `locustfile.py`."""

import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

from bench.job import Job, Sample

TOP = str(Path(__file__).parents[1])
SPAWN_TIMEOUT = 30
STOP_TIMEOUT = 10


def run_locust(job: Job) -> Sample:
    """Start all users at once, headless. The locustfile ends the run."""
    with tempfile.TemporaryDirectory() as folder:
        result = Path(folder) / "figures.json"
        command = [sys.executable, "-m", "locust", "-f", str(Path(__file__).with_name("locustfile.py"))]
        command += ["--headless", "--users", str(job.users), "--spawn-rate", str(job.users)]
        command += ["--host", job.url, "--stop-timeout", str(STOP_TIMEOUT), "--only-summary"]
        run_time = job.warmup + job.duration + SPAWN_TIMEOUT
        command += ["--run-time", str(round(run_time))]
        process = subprocess.run(
            command,
            env={
                **os.environ,
                "BENCH_CLIENT": str(job.options["client"]),
                "BENCH_WARMUP": str(job.warmup),
                "BENCH_DURATION": str(job.duration),
                "BENCH_RESULT": str(result),
                "PYTHONPATH": os.pathsep.join(filter(None, (os.environ.get("PYTHONPATH"), TOP))),
            },
            capture_output=True,
            text=True,
            timeout=run_time + STOP_TIMEOUT + 20,
            check=False,
        )
        if process.returncode != 0 or not result.exists():
            raise RuntimeError(f"locust ended with {process.returncode}: {process.stderr[-2000:]}")
        sample: Sample = json.loads(result.read_text(encoding="ascii"))
        return sample
