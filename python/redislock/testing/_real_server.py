"""The user's real server, which tests must not change while they are redirected to another one."""

from __future__ import annotations

import warnings
from typing import TYPE_CHECKING, Final

from redislock import ConfigurationError, _core
from redislock._base.options import VARIABLES
from redislock._client.base import options_of_all_clients
from redislock._servers.redis import HOST, running_servers

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    import pytest

__all__ = ["URL_VARIABLES", "RealServer", "default_url", "temporary_addresses"]

URL_VARIABLES: Final = (*VARIABLES["url"][0], "REDIS_URL")
"""The environment variables that the fixtures replace. The first one that is set names the real server."""

_GUIDE: Final = 'See "Clients created at import time" in redislock\'s docs/how-to/testing.md'


def default_url(environment: Mapping[str, str]) -> str:
    """Return the server that these variables name, or the default one."""
    return next(filter(None, map(environment.get, URL_VARIABLES)), VARIABLES["url"][1])


def temporary_addresses() -> list[str]:
    """Return the Unix sockets and the ``host:port`` of the temporary servers that this process runs."""
    servers = running_servers()
    ports = [server.port for server in servers if server.port]
    hosts = [f"{host}:{port}" for host in (HOST, "localhost") for port in ports]
    return hosts + [str(server.socket) for server in servers]


class RealServer:
    """Lets all clients of this process refuse changes on one database, and notes whether they use it.

    Args:
        url: the server. There is nothing to protect if this is invalid, or belongs to the tests.
        advice: what to do after a refusal.
        given_url: the option ``--redislock-url``, or an empty text.
        workers: the number of its databases that the tests use.
        temporary: the `temporary_addresses` of pytest-xdist's main process.
    """

    def __init__(
        self, url: str, advice: str, *, given_url: str, workers: int, temporary: Sequence[str] = ()
    ) -> None:
        options = _parse(url)
        self._options = None if options is None or _is_given(options, given_url, workers) else options
        self._advice = advice
        self._temporary = temporary
        self._is_protected = False
        self._was_used = False
        # The figures at the last `_note_use`.
        self._refusals = 0
        self._calls: dict[_core.Options, object] = {}

    def set_protected(self, *, protected: bool) -> None:
        """Begin or end the protection. Either can be repeated."""
        self._note_use()
        options = self._options
        if protected and options is not None and not self._is_temporary(options):
            message = f"a test must not change {options.url}, which may be your real server"
            _core.protect_server(options, f"{message}. {self._advice}. {_GUIDE}")
            self._is_protected = True
        elif self._is_protected:
            _core.protect_server(None)
            self._is_protected = False

    def warn_if_used(self, test: pytest.Item) -> None:
        """Issue a warning if clients have made calls during the protection, since the last warning."""
        self._note_use()
        was_used, self._was_used = self._was_used, False
        if was_used and self._options is not None:
            message = (
                f"this test or a fixture has used {self._options.url}, which may be your real server, for a "
                f"read or a refused change. {self._advice}. {_GUIDE}"
            )
            line = test.location[1] or 0  # from 0; some doctests have none
            warnings.warn_explicit(message, RuntimeWarning, str(test.path), line + 1)

    def _is_temporary(self, options: _core.Options) -> bool:
        address = options.path if options.scheme == "unix" else f"{options.host}:{options.port}"
        return address in {*self._temporary, *temporary_addresses()}

    def _note_use(self) -> None:
        if self._options is None:
            return
        # The count of refusals includes clients that no longer exist.
        refusals = _core.count_refusals()
        clients = [client for client in options_of_all_clients() if client.has_database_of(self._options)]
        calls = {client: client.statistics()["calls"] for client in {*clients, *self._calls}}
        has_called = any(counts != self._calls.get(client, {}) for client, counts in calls.items())
        self._was_used |= self._is_protected and (has_called or refusals != self._refusals)
        self._refusals, self._calls = refusals, {client: calls[client] for client in clients}


def _parse(url: str, *overrides: tuple[str, str]) -> _core.Options | None:
    """Return None for an invalid URL, and for memory://."""
    try:
        options = _core.Options(url, overrides)
    except (ConfigurationError, TypeError):  # TypeError: the text is not valid Unicode
        return None
    return None if options.scheme == "memory" else options


def _is_given(options: _core.Options, given_url: str, workers: int) -> bool:
    """Return whether this is a database of ``--redislock-url``. Each worker has the next one."""
    first, same_number = _parse(given_url), _parse(given_url, ("db", str(options.db)))
    if first is None or same_number is None:
        return False
    return options.has_database_of(same_number) and first.db <= options.db < first.db + workers
