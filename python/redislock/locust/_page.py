"""The page with the table and the charts of a run, for the web UI and for a file."""

import json
import time
from datetime import UTC, datetime
from importlib.resources import files
from pathlib import Path
from typing import Any, Final, NoReturn

import gevent
from locust.env import Environment
from locust.runners import WORKER_REPORT_INTERVAL, MasterRunner

from redislock._base.text import brief_duration
from redislock.load._chart_styles import line_styles
from redislock.locust._results import NOTE
from redislock.locust._run import Run

_LIVE_SAMPLES: Final = 900  # seconds; the page requests all of them again in each second
_LONG_WAIT: Final = 1.5  # seconds; by default, the strategy lock waits for one
_SAME_TIME: Final = 0.1  # seconds; smaller differences in the duration are not mentioned


def sample_each_second(run: Run) -> NoReturn:
    """Collect the latencies for the chart, and count the users. Call this in a greenlet of its own."""
    while True:
        gevent.sleep(1.5 - time.time() % 1)  # until the middle of the next second
        if run.running:
            run.results.sample_latencies()
            run.count_users()


def live_page() -> str:
    """Return the page that requests `live_data` once per second."""
    return _render(None)


def live_data(run: Run) -> dict[str, Any]:
    """Return what the page shows now."""
    # The last seconds are incomplete until all workers have reported them.
    delay = WORKER_REPORT_INTERVAL + 1 if run.running and isinstance(run.runner, MasterRunner) else 0
    data = _data(run, live_check(run), run.results.samples(time.time() - delay, _LIVE_SAMPLES))
    state = "running" if run.running else "ended" if run.id else "not started"
    return data | {"state": state, "trouble": _trouble(run, delay) if run.running else ""}


def _trouble(run: Run, delay: float) -> str:
    """Return what keeps the calls from succeeding now, or an empty text."""
    notes, now = [], int(time.time())
    if run.budgets is None and not run.conclusion:
        notes.append("The users wait for the set-up of the accounts and stocks.")
    if run.longest_wait > _LONG_WAIT:
        notes.append(f"A call has waited {brief_duration(run.longest_wait)} for a reply or a lock.")
    failures = run.environment.stats.total.num_fail_per_sec
    if any(failures.get(second) for second in range(now - 2 - int(delay), now + 1)):
        notes.append('Calls are failing; see the tab "Failures" in Locust.')
    return " ".join(notes)


def live_check(run: Run) -> str:
    """Return what the web UI says about the consistency check. The text is empty if there is none."""
    if run.is_reset:
        return ""
    return run.conclusion or ("at the end of the run" if run.running and run.budgets else "")


def saved_page(run: Run, exit_code: int | None) -> str:
    """Return the page with the data of a whole run. It needs no server and no other file."""
    data = _data(run, run.final_conclusion, run.results.samples(time.time()))
    if exit_code != 0:
        data |= {"passed": False, "failure": _describe_failure(run, exit_code)}
    return _render(data)


def _describe_failure(run: Run, exit_code: int | None) -> str:
    if exit_code is None:
        return "Locust has ended without its usual shutdown; see its log."
    text = f"The run has failed, with exit code {exit_code}."
    if run.has_failed_check:  # the next line of the page says why
        return text
    failures = run.environment.stats.total.num_failures
    return f"{text} Failed requests: {failures:,}." if failures else f"{text} See Locust's output."


def _data(run: Run, check: str, samples: list[dict[str, Any]]) -> dict[str, Any]:
    drawn = {name for sample in samples for name in sample["ok"]}
    return {
        "locustfile": _name_locustfiles(run.environment),
        "facts": _facts(run),
        "running": run.running,
        "passed": bool(check and run.check),
        "failed": bool(check) and run.has_failed_check,
        "consistency": check,
        "warning": run.results.warning(),
        "table": run.results.table(),
        "samples": samples,
        "lines": [style._asdict() for style in line_styles(drawn)],
    }


def _name_locustfiles(environment: Environment) -> str:
    """Return the locustfiles that define the users of the run, or all if that is not known."""
    given = [Path(name) for name in environment.parsed_locustfiles or ()]
    modules = {user_class.__module__ for user_class in environment.user_classes}
    is_known = modules <= {file.stem for file in given}
    used = [file for file in given if file.stem in modules] if is_known else given
    if used == given[:1]:
        return environment.locustfile or "Locust"
    return ", ".join(file.name for file in used)


def _facts(run: Run) -> list[tuple[str, str]]:
    """Return what was measured, for the heading. A list, because Flask would sort a dict."""
    if not run.id:
        return []
    start = run.results.started_at
    end = run.results.stopped_at or time.time()
    duration = brief_duration(end - start)
    if start + _SAME_TIME < run.results.begin < end:
        duration += f", of which the table has the last {brief_duration(end - run.results.begin)}"
    if (overtime := run.results.last_success - end) > _SAME_TIME:
        duration += (
            f"; the rates count up to {brief_duration(overtime)} more, for calls that ended after the stop"
        )
    return [
        ("Date", f"{datetime.fromtimestamp(start, UTC):%Y-%m-%d %H:%M:%S} UTC"),
        ("Users (peak)", f"{run.most_users:,}"),
        ("Duration", duration),
        ("Server", ", ".join(run.servers)),
        *([("max_contenders", run.max_contenders)] if run.max_contenders else []),
    ]


def _render(data: dict[str, Any] | None) -> str:
    page = files("redislock.locust").joinpath("withdrawals.html").read_text(encoding="utf-8")
    # Without "<", no name can end the script. The data come last, so that nothing in them is replaced.
    return page.replace("NOTE", NOTE).replace("/* data */ null", json.dumps(data).replace("<", r"\u003c"))
