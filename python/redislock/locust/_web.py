"""The tab "Withdrawals" of Locust's web UI: a page with the consistency check, the results and charts."""

from __future__ import annotations

import json
from http import HTTPStatus
from importlib.resources import files
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import urlsplit

import flask

from redislock.load._chart_styles import STYLES
from redislock.locust._hosts import accept_shown_hosts, connect_url, hide_passwords
from redislock.locust._summary import NOTE

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from locust.env import Environment

    from redislock.locust._run import Run


# Shows the page while its tab is selected. Locust draws the tab's label, and nothing below it.
_FRAME: Final = """
    <script>
    {
      const frame = document.createElement('iframe');
      Object.assign(frame, {src: './withdrawals', title: 'Withdrawals'});
      setInterval(() => {
        const tab = document.querySelector('[role=tab][aria-selected=true]');
        if (tab?.textContent !== 'Withdrawals') return frame.remove();
        const top = tab.getBoundingClientRect().bottom;
        frame.style = `position: fixed; top: ${top}px; left: 0; border: 0; width: 100%;
          height: calc(100% - ${top}px - var(--footer-height))`;
        if (!frame.isConnected) document.body.append(frame);
      }, 100);
    }
    </script>
"""


def extend(
    environment: Environment,
    run: Run,
    find_error: Callable[[Mapping[str, str]], str | None],
) -> None:
    """Add the tab and a check of the form, and refuse requests from other sites."""
    ui = environment.web_ui
    if ui is None or ui.app is None:
        return
    protect(environment)
    options = environment.parsed_options
    page = flask.Blueprint("redislock", __name__, url_prefix=(options and options.web_base_path) or None)

    @page.route("/withdrawals")
    @ui.auth_required_if_enabled  # type: ignore[untyped-decorator]
    def results() -> flask.Response:
        return flask.Response(_page(), mimetype="text/html")

    @page.route("/withdrawals/data")
    @ui.auth_required_if_enabled  # type: ignore[untyped-decorator]
    def data() -> flask.Response:
        return flask.jsonify(_data(run))

    @page.before_app_request
    def refuse() -> flask.Response | None:
        if flask.request.endpoint != "locust.swarm":
            return None
        error = find_error(flask.request.form)
        if error is None:
            return None
        return flask.jsonify({"success": False, "message": error, "host": environment.host})

    @page.after_app_request
    def add(response: flask.Response) -> flask.Response:
        if flask.request.endpoint == "locust.swarm" and environment.host:  # the run starts after this
            environment.host = connect_url(environment.host)
            if options is not None:
                options.host = environment.host
        return _adapt(response, environment)

    accept_shown_hosts(environment)
    ui.app.register_blueprint(page)
    ui.template_args.setdefault("extended_tabs", []).append({"title": "Withdrawals", "key": "withdrawals"})


def protect(environment: Environment) -> None:
    """Let the web UI, if there is one, refuse requests from other sites."""
    if environment.web_ui is not None and environment.web_ui.app is not None:
        environment.web_ui.app.before_request(_refuse_other_sites)


def _refuse_other_sites() -> flask.Response | None:
    """Refuse what a browser sends for another site. It could start a run that sets any balance."""
    request = flask.request
    if "Origin" not in request.headers or urlsplit(request.origin).netloc == request.host:
        return None
    if request.headers.get("Sec-Fetch-Site") == "same-origin":  # a proxy has changed the header Host
        return None
    message = "Requests from other sites are refused. A proxy must pass on the header Host.\n"
    return flask.Response(message, HTTPStatus.FORBIDDEN, mimetype="text/plain")


def _page() -> str:
    """Return the page, with colours and markers of the strategies."""
    styles = STYLES.items()
    colours = " ".join(
        f"--{name}: light-dark({style.colour}, {style.dark_colour});" for name, style in styles
    )
    markers = json.dumps({name: style.marker_path for name, style in styles})
    text = files("redislock.locust").joinpath("withdrawals.html").read_text(encoding="utf-8")
    return text.replace("/* colours */", colours).replace("{/* markers */}", markers).replace("NOTE", NOTE)


def _adapt(response: flask.Response, environment: Environment) -> flask.Response:
    """Add the content of the tab to Locust's page, and hide passwords."""
    if flask.request.endpoint == "locust.index" and response.status_code == HTTPStatus.OK:
        response.set_data(response.get_data(as_text=True).replace("</body>", _FRAME + "</body>"))
    if response.mimetype in ("text/html", "text/csv", "application/json"):
        response.set_data(hide_passwords(response.get_data(as_text=True), environment))
    if name := response.headers.get("Content-Disposition"):  # Locust adds the host to names of files
        response.headers["Content-Disposition"] = hide_passwords(name, environment)
    return response


def _data(run: Run) -> dict[str, Any]:
    return {
        "running": run.running,
        "passed": run.passed,
        "consistency": run.consistency,
        "warning": run.warning,
        "table": run.table,
        "samples": [sample._asdict() for sample in run.totals.samples],
    }
