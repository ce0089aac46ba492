"""One server, a Sentinel deployment and a cluster that lose data on command.

`save` marks a moment. `lose` can then return to the data of this moment: with a snapshot, or with a replica
that has received nothing since.
"""

from __future__ import annotations

import contextlib
import time
from typing import TYPE_CHECKING

import redis
from redis.crc import key_slot
from shared.network.proxy import Proxy
from shared.timing.waiting import wait_until

from redislock._servers.cluster import TemporaryCluster
from redislock._servers.redis import TemporaryServer
from redislock._servers.sentinel import TemporarySentinel

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

# Only the test makes snapshots. A replica gets its first copy at once.
CONFIG = {"save": '""', "repl-diskless-sync-delay": 0}


def connect(server: TemporaryServer) -> redis.Redis:
    """Return a client that gives one character for each byte."""
    return redis.Redis(unix_socket_path=str(server.socket), decode_responses=True, encoding="latin-1")


class Servers:
    """A master and the replica that can replace it. `stack` stops them."""

    losses: tuple[str, ...] = ("flushall", "failover")
    tag = ""
    """The hash tag that accounts and change stream need."""
    url: str
    master: TemporaryServer
    replica: TemporaryServer
    _is_cut = False

    def save(self) -> None:
        """Let the replica receive no further changes."""
        if self._is_cut:
            return
        with connect(self.replica) as raw:
            wait_until(lambda: raw.info("replication").get("master_link_status") == "up")
            raw.config_set("masterauth", "wrong")
            raw.client_kill_filter(_type="master")
        self._is_cut = True

    def lose(self, loss: str) -> None:
        """Lose data in one of the ways in `losses`."""
        if loss == "flushall":
            with connect(self.master) as raw:
                raw.flushall()
            return
        Servers.save(self)
        with connect(self.master) as old, connect(self.replica) as new:
            self._fail_over(old, new)
            new.config_set("masterauth", "")
        self.master, self.replica, self._is_cut = self.replica, self.master, False

    def _fail_over(self, old: redis.Redis, new: redis.Redis) -> None:
        """Swap the roles. For a moment, both servers are masters."""
        raise NotImplementedError


class OneServer(Servers):
    """A server behind a proxy, which keeps the address the same after a failover."""

    losses = ("restart", "snapshot", "older snapshot", "empty restart", "flushall", "failover")

    def __init__(self, stack: contextlib.ExitStack) -> None:
        self.master, self.replica = (
            stack.enter_context(TemporaryServer(port=0, config=CONFIG)) for _ in range(2)
        )
        self._proxy = stack.enter_context(Proxy(self.master.port))
        self.url = self._proxy.url
        self._snapshots: list[bytes] = []

    @property
    def _file(self) -> Path:
        return self.master._folder / "dump.rdb"

    def save(self) -> None:
        """Keep a snapshot."""
        with connect(self.master) as raw:
            raw.save()
        self._snapshots.append(self._file.read_bytes())

    def lose(self, loss: str) -> None:
        if loss == "failover":
            with connect(self.replica) as raw:
                raw.replicaof("127.0.0.1", self.master.port)
        if loss in Servers.losses:
            super().lose(loss)
            return
        if loss == "restart":
            self.save()
        self.master.kill()
        if loss == "empty restart":
            self._file.unlink(missing_ok=True)
        else:
            self._file.write_bytes(self._snapshots[len(self._snapshots) // 2 if "older" in loss else -1])
        self.master.start()

    def _fail_over(self, old: redis.Redis, new: redis.Redis) -> None:
        new.replicaof("NO", "ONE")
        self._proxy.target = self.replica.port  # for new connections
        time.sleep(0.03)  # the others still use the old master
        self._proxy.cut_all()
        old.flushall()


class Sentinels(Servers):
    """They fail over only on command, so that a busy machine causes no further losses."""

    def __init__(self, stack: contextlib.ExitStack) -> None:
        self._group = stack.enter_context(TemporarySentinel(replicas=1, down_after=60, config=CONFIG))
        self.url, self.master, [self.replica] = self._group.url, self._group.master, self._group.replicas

    @contextlib.contextmanager
    def two_masters(self) -> Iterator[None]:
        """Fail over, but let the old master take changes until the block ends."""
        self.save()
        self._promote()
        self.master, self.replica, self._is_cut = self.replica, self.master, False
        yield
        with connect(self.replica) as old, connect(self.master) as new:
            new.config_set("masterauth", "")
            old.replicaof("127.0.0.1", self.master.port)

    def _fail_over(self, old: redis.Redis, new: redis.Redis) -> None:
        self._promote()
        old.replicaof("127.0.0.1", self.replica.port)  # the Sentinels would do this after 8 s

    def _promote(self) -> None:
        with redis.Redis(port=self._group.sentinels[0].port) as sentinel:

            def has_begun() -> bool:
                with contextlib.suppress(redis.ResponseError):  # the last failover has not ended yet
                    return sentinel.execute_command("SENTINEL FAILOVER", "redislock")
                return False

            wait_until(has_begun)
            wait_until(
                lambda: sentinel.info("sentinel")["master0"]["address"].endswith(f":{self.replica.port}")
            )


class Cluster(Servers):
    """Only the master of one hash tag loses data."""

    tag = "{bank}"

    def __init__(self, stack: contextlib.ExitStack) -> None:
        cluster = stack.enter_context(TemporaryCluster(replicas=1, config={"cluster-node-timeout": 60_000}))
        self.url = cluster.url
        self.master, self.replica = cluster.nodes[key_slot(self.tag.encode()) * 3 // 16_384 :: 3]

    def _fail_over(self, old: redis.Redis, new: redis.Redis) -> None:
        new.execute_command("CLUSTER FAILOVER", "TAKEOVER")
        wait_until(lambda: old.info("replication")["role"] == "slave")
