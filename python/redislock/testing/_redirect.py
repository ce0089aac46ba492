"""Makes the server of a pytest fixture the default server, in each test that uses the fixture."""

from __future__ import annotations

import contextlib
import warnings
from typing import TYPE_CHECKING, Any, Final

import pytest

from redislock import ConfigurationError
from redislock._client.base import BaseClient, options_of_all_clients
from redislock._client.default import default_server

if TYPE_CHECKING:
    from collections.abc import Callable, Generator

_PLUGIN: Final = "redislock-redirect"
# If a test uses several fixtures, the first one with the highest rank decides.
_RANKS: Final[dict[str | None, int]] = {"race": 2, "redislock_server": 1}


def redirect_test(request: pytest.FixtureRequest, url: str) -> None:
    """Redirect the current test to the server of the fixture of `request`."""
    plugins = request.config.pluginmanager
    redirector = plugins.get_plugin(_PLUGIN)
    if redirector is None:
        redirector = _Redirector()
        plugins.register(redirector, _PLUGIN)
        request.config.add_cleanup(redirector.restore)  # Ctrl-C skips the teardown hook
    redirector.redirect(url, _RANKS.get(request.fixturename, 0))


def redirect_tests(request: pytest.FixtureRequest, get_url: Callable[[], str]) -> None:
    """Redirect the current test, and each later one that requests the session fixture of `request`."""

    def redirect() -> None:
        redirect_test(request, get_url())

    # pytest has no hook for a request of a cached fixture, but it calls `execute` once in each test. Unlike
    # the test's `fixturenames`, this includes requests with `getfixturevalue`.
    definition = request._fixturedef  # type: ignore[attr-defined]  # noqa: SLF001
    execute = definition.execute

    def execute_and_redirect(request: pytest.FixtureRequest) -> Any:
        value = execute(request)
        redirect()
        return value

    definition.execute = execute_and_redirect
    request.addfinalizer(lambda: setattr(definition, "execute", execute))
    redirect()


class _RealClients:
    """The existing clients of the default server, which a redirection to `fixture_url` does not move."""

    def __init__(self, fixture_url: str) -> None:
        self._url = _real_url(fixture_url)
        self._clients = [options for options in options_of_all_clients() if options.url == self._url]
        self._calls_before = self._count_calls()

    def _count_calls(self) -> list[object]:
        return [options.statistics()["calls"] for options in self._clients]

    def warn_if_used(self, test: pytest.Item) -> None:
        """Issue a warning if they have made calls since this object was created."""
        if self._count_calls() == self._calls_before:
            return
        message = (
            f"this test or a fixture has used {self._url}, which may be your real server, through an older "
            'client of redislock. See "Clients created at import time" in its docs/how-to/testing.md'
        )
        line = test.location[1] or 0  # from 0; some doctests have none
        warnings.warn_explicit(message, RuntimeWarning, str(test.path), line + 1)


def _real_url(fixture_url: str) -> str | None:
    """Return the default URL, without its password. Return None if it is invalid or needs no protection."""
    try:
        url = BaseClient().url  # not `redislock.Client`, which the test may have replaced with a mock
    except ConfigurationError:
        return None
    return None if url.startswith("memory://") or url == BaseClient(fixture_url).url else url


class _Redirector:
    """A pytest plugin that changes the default server until the end of the current test."""

    def __init__(self) -> None:
        self._url: str | None = None
        self._rank = 0
        self._changes = contextlib.ExitStack()
        self._real_clients: _RealClients | None = None

    def redirect(self, url: str, rank: int) -> None:
        """Change the default server. If this test has already changed it, do so only with a higher rank."""
        if self._url is None:
            self._real_clients = _RealClients(url)
        if self._url is None or rank > self._rank:
            self._url, self._rank = url, rank
            self._changes.enter_context(default_server(url))

    def restore(self) -> None:
        """Undo the changes of this test."""
        self._url = self._real_clients = None
        self._changes.close()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_teardown(self, item: pytest.Item) -> Generator[None, None, None]:
        """Restore the default server after the test's own fixtures. Warn if the test has used that server."""
        try:
            yield
        finally:
            real_clients = self._real_clients
            self.restore()  # first, because the warning can be an error
            if real_clients is not None:
                real_clients.warn_if_used(item)

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, request: pytest.FixtureRequest) -> Generator[None, object, object]:
        """Let a fixture end on the server on which it began, even if it ends after another test."""
        url = self._url
        if url is None or request.scope == "function":
            return (yield)
        teardown = contextlib.ExitStack()
        request.addfinalizer(teardown.close)  # finalizers run in reverse order
        try:
            return (yield)
        finally:
            request.addfinalizer(lambda: teardown.enter_context(default_server(url)))
