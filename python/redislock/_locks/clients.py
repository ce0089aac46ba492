"""Finds or creates the client for a drop-in lock, from a redislock client, a URL or a redis-py client.

The client classes register themselves here, because this module cannot import them: they import the locks.
"""

from __future__ import annotations

import functools
import weakref
from typing import TYPE_CHECKING, Any

from redislock._base.errors import Error, as_of_redis_py
from redislock._base.fork import notice_fork
from redislock._base.state_lock import state_lock

if TYPE_CHECKING:
    from collections.abc import Callable, MutableMapping

    from redislock._base.client_parts import ClientParts
    from redislock._core import Operation

_classes: dict[str, Any] = {}  # "blocking" and "asyncio"
# The clients that were created for redis-py clients, by their connection pool, or by the client of a cluster.
# Each comes with the settings from which it was created.
_by_pool: MutableMapping[Any, dict[str, tuple[list[Any], ClientParts]]] = weakref.WeakKeyDictionary()
_by_url: MutableMapping[tuple[str, str], ClientParts] = weakref.WeakValueDictionary()


def register(api: str, client_class: type[Any]) -> None:
    """Register the client class of an API, "blocking" or "asyncio"."""
    _classes[api] = client_class


@functools.lru_cache(maxsize=64)
def _client_of_url(api: str, url: str) -> ClientParts:
    client = _classes[api](url)
    with state_lock:  # `lru_cache` lets several threads call this at once, but they need the same client
        return _by_url.setdefault((api, url), client)


def client_for(api: str, given: Any) -> ClientParts:
    """Return the client for a lock of this API; `given` is the lock's argument `redis`."""
    notice_fork()
    client_class = _classes[api]
    if isinstance(given, client_class):
        return given  # type: ignore[no-any-return]  # mypy does not know the registered classes
    if isinstance(given, str):
        return _client_of_url(api, given)
    if isinstance(given, tuple(_classes.values())):
        other = "asyncio" if api == "blocking" else "blocking"
        lock_class = "redislock.asyncio.Lock" if other == "asyncio" else "redislock.Lock"
        raise TypeError(f"this lock does not work with the {other} client; use {lock_class}")
    pool = given if hasattr(given, "nodes_manager") else getattr(given, "connection_pool", None)
    if pool is None:
        raise TypeError(
            f"a lock needs a redislock client, a URL or a redis-py client, not {type(given).__name__}"
        )
    clients = _by_pool.setdefault(pool, {})
    settings = getattr(pool, "connection_kwargs", {})  # programs change them, for example the password
    server = [settings.get(name) for name in ("host", "port", "path", "db", "username", "password")]
    known = clients.get(api)
    if known is None or known[0] != server:
        client = client_class.from_redis(given)  # may wait for a cluster
        with state_lock:
            if clients.get(api) is known:
                clients[api] = server, client
    return clients[api][1]


def runner_for(api: str, given: Any, client: ClientParts) -> Callable[[Operation], Any]:
    """Return the function that runs the operations of a lock; `given` is the lock's argument `redis`.

    If that is a redis-py client, all errors are also instances of redis-py's classes.
    """
    run = client._run
    if given is client or isinstance(given, str):
        return run

    def run_blocking(operation: Operation) -> Any:
        try:
            return run(operation)
        except Error as error:
            raise as_of_redis_py(error) from None

    async def run_async(operation: Operation) -> Any:
        try:
            return await run(operation)
        except Error as error:
            raise as_of_redis_py(error) from None

    return run_async if api == "asyncio" else run_blocking
