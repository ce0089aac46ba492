"""Locust's HTML report, from the web UI or `--html`: with the consistency check, and without passwords."""

from __future__ import annotations

import functools
import sys
from html import escape
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import locust.html
import locust.stats
import locust.web

from redislock.locust._hosts import hide_passwords
from redislock.locust._run import run_of

if TYPE_CHECKING:
    from locust.env import Environment

    from redislock.locust._run import Run

_TWO_DIGITS: Final = 10  # milliseconds
_ROOT: Final = '<div id="root">'  # Locust's script draws the report in this element
_STYLE: Final = "max-width: 1152px; margin: 16px auto 0; padding: 8px 16px; border-left: 6px solid"


def extend_reports() -> None:
    """Replace Locust's function that creates reports. It has no event for this."""
    create = locust.html.get_html_report

    @functools.wraps(create)
    def get_html_report(environment: Environment, *args: Any, **kwargs: Any) -> str:
        page = create(environment, *args, **kwargs)  # type: ignore[no-untyped-call]
        return hide_passwords(page.replace(_ROOT, _section(run_of(environment)) + _ROOT), environment)

    for module in (locust.html, locust.web, sys.modules.get("locust.main")):
        if getattr(module, "get_html_report", None) is create:
            module.get_html_report = get_html_report  # type: ignore[union-attr]


def keep_two_digits() -> None:
    """Let Locust round short latencies to two digits, unless a locustfile has set this hook.

    Locust rounds to whole milliseconds, so its median of faster requests would be the minimum or the maximum.
    """
    original = locust.stats.bucket_response_time

    def bucket(milliseconds: float) -> float:
        return float(f"{milliseconds:.2g}") if milliseconds < _TWO_DIGITS else original(milliseconds)

    if getattr(original, "__module__", None) == "locust.stats":
        locust.stats.bucket_response_time = bucket  # type: ignore[assignment]


def update_report_file(environment: Environment) -> None:
    """Write the file of `--html` again. After Ctrl-C, Locust writes it before the run has ended."""
    name = getattr(environment.parsed_options, "html_file", None)
    if name and Path(name).is_file():
        page = locust.html.get_html_report(environment, show_download_link=False)  # type: ignore[no-untyped-call]
        Path(name).write_text(page, encoding="utf-8")


def _section(run: Run) -> str:
    """Return the consistency check and the warning as HTML. Empty if there are none."""
    check = f"<p><b>Consistency check: {escape(run.consistency)}</b></p>" if run.consistency else ""
    warning = f"<p>Warning: {escape(run.warning)}.</p>" if run.warning else ""
    colour = "#15803d" if run.passed else "#dc2626" if run.conclusion else "gray"
    return (
        f'<div id="consistency" style="{_STYLE} {colour}">{check}{warning}</div>' if check or warning else ""
    )
