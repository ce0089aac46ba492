"""The pytest option ``redislock_isolate``: one server for the whole run, before the application's import."""

from __future__ import annotations

import contextlib
import os
import re
from typing import TYPE_CHECKING, Final

import pytest

from redislock._client.default import default_server
from redislock._servers.process import ServerError
from redislock.testing._real_server import URL_VARIABLES, RealServer, default_url
from redislock.testing._redirect import use_variables
from redislock.testing._shared_server import make_server, share_server

if TYPE_CHECKING:
    from collections.abc import Sequence

__all__ = ["Isolation"]

# The workers of pytest-xdist inherit the replaced variables, so this one tells them the real server.
_REAL_URL: Final = "_REDISLOCK_REAL_URL"
_ADVICE: Final = (
    "redislock_isolate covers only clients that take their URL from an environment variable: read it from "
    "REDISLOCK_URL, or list your variable in redislock_isolate_env"
)


class Isolation:
    """A pytest plugin that starts a server, and lets the environment name it until pytest ends.

    Args:
        config: need not be configured yet.
        given_url: the option ``--redislock-url``, or an empty text.
        more_variables: the option ``redislock_isolate_env``.
    """

    def __init__(self, config: pytest.Config, given_url: str, more_variables: Sequence[str]) -> None:
        for name in more_variables:
            if not re.fullmatch(r"[\w.-]+", name):
                raise pytest.UsageError(
                    f"redislock_isolate_env: {name!r} is not a variable's name; separate names with spaces"
                )
        # `config.workerinput` does not exist yet.
        worker = os.environ.get("PYTEST_XDIST_WORKER", "gw0")
        workers = int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))
        real_url = os.environ.get(_REAL_URL) or default_url(os.environ)
        self.real = RealServer(real_url, _ADVICE, given_url=given_url, workers=workers)
        self._variables = (*URL_VARIABLES, *more_variables)
        resources = contextlib.ExitStack()
        config.add_cleanup(resources.close)
        try:
            self.server = resources.enter_context(share_server(make_server(given_url, worker), config))
        except (ServerError, pytest.fail.Exception) as error:
            raise pytest.UsageError(f"redislock_isolate: {error}") from None
        self._url = self.server.url
        resources.enter_context(default_server(self._url))
        resources.enter_context(
            use_variables(dict.fromkeys(more_variables, self._url) | {_REAL_URL: real_url})
        )

    def pytest_runtest_setup(self) -> None:
        """Fail before the test's fixtures if a variable was replaced. Clients may have read it since."""
        if replaced := [name for name in self._variables if os.environ.get(name) != self._url]:
            pytest.fail(
                f"redislock_isolate: other code has replaced {', '.join(replaced)}, so this test could reach "
                "your real server. Look for load_dotenv(override=True), a setting of pytest-env, or an "
                "earlier test that has changed os.environ without monkeypatch",
                pytrace=False,
            )
