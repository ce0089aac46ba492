"""Checks hosts, and hides passwords in what Locust shows: its web UI and its reports.

`environment.host` and the `host` of each user class keep the password, so that any code can connect.
"""

from __future__ import annotations

import contextlib
import json
from typing import TYPE_CHECKING, Any, Final

from jinja2.utils import htmlsafe_json_dumps
from markupsafe import escape

import redislock
from redislock._base.options import read_default

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from locust.env import Environment


_connect_urls: dict[str, str] = {}  # a URL as it is shown: the same one with its password

# How a URL can be written in a page, a script or a header.
_ENCODINGS: Final[tuple[Callable[[str], str], ...]] = (
    str,
    lambda text: json.dumps(text)[1:-1],
    lambda text: str(htmlsafe_json_dumps(text))[1:-1],
    lambda text: str(escape(text)),
)


def check_host(host: str | None) -> None:
    """Raise ConfigurationError if the host is a web service, or a server that clients cannot share."""
    if host and host.lower().startswith(("http://", "https://")):
        raise redislock.ConfigurationError(
            "RedisLockUser calls Redis directly, so its host must be a URL like redis://localhost:6379. "
            "To put load on a web service, use the file locust/service.py from the repository of redislock"
        )
    if host and host.partition("?")[0] == "memory://":
        raise redislock.ConfigurationError(
            "with memory://, the users and the consistency check would each have a server of their own; "
            "use memory://name"
        )


def default_url() -> str:
    """Return the URL of the server that is used if no host is set."""
    url = read_default("url")[1]
    shown, has_password = _show_url(url)
    return url if has_password or "?" in url else shown  # `shown` lacks the options after "?"


def connect_url(host: str) -> str:
    """Return the URL with its password if `host` was copied from Locust's web UI, otherwise `host`."""
    return _connect_urls.get(host, host)


def accept_shown_hosts(environment: Environment) -> None:
    """Let the web UI edit a user class, although it sends back the host without its password."""
    update = environment.update_user_class

    def update_user_class(settings: dict[str, Any]) -> None:
        if settings.get("host"):
            settings = {**settings, "host": connect_url(settings["host"])}
        update(settings)  # type: ignore[no-untyped-call]

    environment.update_user_class = update_user_class  # type: ignore[method-assign]


def _show_url(url: str) -> tuple[str, bool]:
    """Return a URL without its password, and whether it has one."""
    with redislock.Client(url, prefix="", max_retries=0) as client:  # checks only the URL
        return client.url, "***" in client.url or "password=" in url


def _hosts(environment: Environment) -> Iterator[str | None]:
    for user_class in (*environment.user_classes, *(environment.available_user_classes or {}).values()):
        yield getattr(user_class, "host", None)
    yield environment.host  # the last one, because it is the latest if two differ only in their password


def hide_passwords(text: str, environment: Environment) -> str:
    """Return a text of Locust with all hosts replaced by URLs without passwords."""
    for host in filter(None, _hosts(environment)):
        with contextlib.suppress(redislock.ConfigurationError):  # the host of another kind of user
            shown, has_password = _show_url(host)
            if has_password:
                _connect_urls[shown] = host
                for encode in _ENCODINGS:
                    text = text.replace(encode(host), encode(shown))
    return text
