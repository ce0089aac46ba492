"""Changes of running clusters: who is the master, when a replica is promoted, and how slots migrate."""

import asyncio
import contextlib
import os
import signal
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Self

import pytest
import redis
from shared.network.proxy import Proxy
from shared.timing.waiting import wait_until

import redislock.asyncio
from redislock._tools.servers.cluster import TemporaryCluster
from redislock._tools.servers.group import read_info
from redislock._tools.servers.redis import HOST, send_command


def is_master(server: Any) -> bool:
    """Return whether a running server considers itself a master."""
    return bool(read_info(server, "INFO replication")["role"] == "master")


def find_pair(cluster: TemporaryCluster, slot: int) -> tuple[Any, Any, list[Any]]:
    """Return the master that has the slot, its replica, and the other masters."""
    ranges = send_command(cluster.nodes[0].socket, "CLUSTER SLOTS")
    [ports] = [
        [each[1] for each in (master, *replicas)]
        for first, last, master, *replicas in ranges
        if first <= slot <= last
    ]
    master, replica = (next(each for each in cluster.nodes if each.port == port) for port in ports)
    return master, replica, [each for each in cluster.nodes if is_master(each) and each is not master]


def pause(server: Any) -> None:
    """Stop a server without closing its connections. `resume` lets it continue."""
    os.kill(server.pid, signal.SIGSTOP)


def resume(server: Any) -> None:
    """Let a paused server continue."""
    os.kill(server.pid, signal.SIGCONT)


@contextlib.contextmanager
def paused(*servers: Any) -> Iterator[None]:
    """Pause these servers during the `with` block."""
    for each in servers:
        pause(each)
    try:
        yield
    finally:
        for each in servers:
            resume(each)


def replicate(master: Any, *replicas: Any) -> None:
    """Wait until the replicas have all changes that the master has now."""

    def offset_of(server: Any) -> int:
        return int(read_info(server, "INFO replication")["master_repl_offset"])

    written = offset_of(master)
    wait_until(lambda: all(offset_of(each) >= written for each in replicas))


class Observer:
    """Measures what the servers and the machine need, so that tests of the client can subtract it.

    Args:
        successors: the replicas of a master that will be replaced.
        key: a key of this master, which the observer sets.
        others: servers that will not fail.
    """

    def __init__(self, successors: Sequence[Any], key: str, others: Sequence[Any] = ()) -> None:
        self.promoted_at = 0.0
        """When one of the successors executed a change for the first time. 0: not yet."""
        self.longest_delay = 0.0
        """The longest time that one of the other servers needed to answer PING, in seconds."""
        self._key = key
        self._stop = threading.Event()
        self._threads = [threading.Thread(target=self._set_key, args=[each]) for each in successors]
        self._threads += [threading.Thread(target=self._ping, args=[each]) for each in others]

    def __enter__(self) -> Self:
        for each in self._threads:
            each.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        for each in self._threads:
            each.join()

    def _set_key(self, server: Any) -> None:
        with redis.Redis(unix_socket_path=str(server.socket)) as client:
            while not self._stop.wait(0.005) and not self.promoted_at:
                with contextlib.suppress(redis.ResponseError):  # it is still a replica
                    client.set(self._key, 1, px=1000)
                    self.promoted_at = time.monotonic()

    def _ping(self, server: Any) -> None:
        with redis.Redis(unix_socket_path=str(server.socket)) as client:
            while not self._stop.is_set():
                begin = time.monotonic()
                self._stop.wait(0.005)
                client.ping()
                self.longest_delay = max(self.longest_delay, time.monotonic() - begin)

    def await_promotion(self, seconds: float) -> float:
        """Wait until a replica has replaced the master, and return when that was."""
        return wait_until(lambda: self.promoted_at, seconds)


def fail_over(replica: Any, *, attempts: int = 3) -> None:
    """Let a replica of a cluster replace its master, without losing anything."""
    for _ in range(attempts):
        send_command(replica.socket, "CLUSTER FAILOVER")
        deadline = time.monotonic() + 6  # the server gives up after 5 s
        while time.monotonic() < deadline:
            if is_master(replica):
                return
            time.sleep(0.005)
    raise AssertionError("the servers did not complete the failover")


def topology_requests(servers: Sequence[Any]) -> list[int]:
    """Return how many times CLUSTER SLOTS was called on each server. 0: it is not running."""
    found = []
    for each in servers:
        stats = read_info(each, "INFO commandstats") if each.running else {}
        line = stats.get("cmdstat_cluster|slots", "calls=0,")
        found.append(int(line.removeprefix("calls=").split(",")[0]))
    return found


async def check_late_replies(
    url: str,
    name: str,
    servers: Sequence[Any],
    fail_over: Callable[[], object],
    caplog: pytest.LogCaptureFixture,
) -> None:
    """Check that a client does not trust replies of a master that it knows to be replaced.

    The replies to two withdrawals are held back until the client knows the new master. The withdrawal with an
    idempotency key is then sent again. The outcome of the other one is unknown.

    Args:
        url: the address of the deployment, without `servers`.
        name: the account.
        servers: the master of the account, and its replicas.
        fail_over: replaces the master.
        caplog: shows when the client has learned of it.
    """
    caplog.set_level("INFO", "redislock")
    with contextlib.ExitStack() as stack:
        old, *_ = proxies = [stack.enter_context(Proxy(each.port)) for each in servers]
        addresses = {
            f"{HOST}:{server.port}": proxy.url.removeprefix("redis://")
            for server, proxy in zip(servers, proxies, strict=True)
        }
        async with redislock.asyncio.Client(url, address_map=addresses, timeout=15) as client:
            await client.init(name, 100)
            await client.withdraw_lua(name, 1)
            caplog.clear()
            old.hold("reply", new_connections=False)
            received = old.received["reply"]
            once = asyncio.create_task(client.withdraw_lua(name, 10))
            keyed = asyncio.create_task(client.withdraw_lua(name, 20, idempotency_key="key"))
            await asyncio.to_thread(old.wait_for_bytes, "reply", received)
            await asyncio.to_thread(fail_over)
            # These calls use connections of their own, so the old master can refuse them.
            others = []
            while not others or f"replaces the master {old.url}" not in caplog.text:
                assert len(others) < 500, "the client has not noticed the failover"
                others.append(asyncio.create_task(client.withdraw_watch(name, 1, idempotency_key="other")))
                await asyncio.sleep(0.01)
            await asyncio.sleep(0.03)  # the client still accepts replies for 2 ms
            old.release()
            replies = await asyncio.gather(once, keyed, *others, return_exceptions=True)
            assert isinstance(replies[0], redislock.OutcomeUnknownError), replies[0]
            assert [getattr(each, "status", each) for each in replies[1:]] == ["ok"] * len(replies[1:]), (
                replies
            )
            assert await client.balance(name) in {100 - 1 - 20 - 1, 100 - 1 - 20 - 1 - 10}
