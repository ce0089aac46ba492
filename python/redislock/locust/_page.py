"""The page with the table and the charts of a run, for the web UI and for a file."""

import json
import time
from importlib.resources import files
from typing import Any, Final, NoReturn

import gevent
from locust.runners import WORKER_REPORT_INTERVAL, MasterRunner

from redislock.load._chart_styles import line_styles
from redislock.locust._results import NOTE
from redislock.locust._run import Run

_LIVE_SAMPLES: Final = 900  # seconds; the page requests all of them again in each second


def sample_latencies(run: Run) -> NoReturn:
    """Collect the points of the chart of latencies. Call this in a greenlet of its own."""
    while True:
        gevent.sleep(1.5 - time.time() % 1)  # until the middle of the next second
        if run.running:
            run.results.sample_latencies()


def live_page() -> str:
    """Return the page that requests `live_data` once per second."""
    return _render(None)


def live_data(run: Run) -> dict[str, Any]:
    """Return what the page shows now."""
    # The last seconds are incomplete until all workers have reported them.
    delay = WORKER_REPORT_INTERVAL + 1 if run.running and isinstance(run.runner, MasterRunner) else 0
    return _data(run, live_check(run), run.results.samples(time.time() - delay, _LIVE_SAMPLES))


def live_check(run: Run) -> str:
    """Return what the web UI says about the consistency check. The text is empty if there is none."""
    return run.conclusion or ("at the end of the run" if run.running and run.budgets else "")


def saved_page(run: Run) -> str:
    """Return the page with the data of a whole run. It needs no server and no other file."""
    return _render(_data(run, run.final_conclusion, run.results.samples(time.time())))


def _data(run: Run, check: str, samples: list[dict[str, Any]]) -> dict[str, Any]:
    drawn = {name for sample in samples for name in sample["ok"]}
    return {
        "running": run.running,
        "passed": bool(run.check),
        "failed": bool(run.conclusion) and not run.check,
        "consistency": check,
        "warning": run.results.warning(),
        "table": run.results.table(),
        "samples": samples,
        "lines": [style._asdict() for style in line_styles(drawn)],
    }


def _render(data: dict[str, Any] | None) -> str:
    page = files("redislock.locust").joinpath("withdrawals.html").read_text(encoding="utf-8")
    # Without "<", no name can end the script. The data come last, so that nothing in them is replaced.
    return page.replace("NOTE", NOTE).replace("/* data */ null", json.dumps(data).replace("<", r"\u003c"))
