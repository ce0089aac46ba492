"""Runs a master with replicas, and Sentinels that monitor them, as private child processes.

The Sentinels do not have to find each other, which takes some seconds: their configuration already contains
all servers.
"""

from collections.abc import Iterator, Mapping, Sequence

from redislock._tools.servers.group import ServerGroup, read_info
from redislock._tools.servers.redis import HOST, ServerProgram, TemporaryServer, send_command


class TemporarySentinel(ServerGroup):
    """A Sentinel deployment that belongs to this process: a master, its replicas, and Sentinels.

    A majority of the Sentinels must agree that the master has failed. Servers that were killed take part
    again after their `start()`; a former master becomes a replica about 10 s later. The constructor and
    `start()` raise ServerError. Threads must not start or stop the deployment at the same time.

    Args:
        sentinels: number of Sentinels.
        replicas: number of replicas.
        service: the name of the master in the Sentinels and the URL.
        port: the port of the first Sentinel; the other Sentinels, the master and the replicas follow. 0: free
            ports.
        config: additional settings of master and replicas, as for `TemporaryServer`.
        down_after: seconds without a reply after which a Sentinel considers a server down.
        failover_timeout: the setting `failover-timeout` in seconds. After a failed failover, the Sentinels
            wait twice as long before the next attempt.
        program: default: `find_server()`.
        deadline: maximum duration of the start in seconds.
    """

    _kind = "Sentinel deployment"
    _max_port = 65_535

    def __init__(
        self,
        sentinels: int = 3,
        *,
        replicas: int = 2,
        service: str = "redislock",
        port: int = 0,
        config: Mapping[str, str | int | Sequence[str]] | None = None,
        down_after: float = 1.0,
        failover_timeout: float = 10.0,
        program: ServerProgram | None = None,
        deadline: float = 30.0,
    ) -> None:
        if sentinels < 1 or replicas < 0:
            raise ValueError(
                f"at least 1 Sentinel is needed, not {sentinels}, and replicas must be 0 or more"
            )
        super().__init__(sentinels + 1 + replicas, port=port, program=program, deadline=deadline)
        self._service = service
        self._sentinel_ports, (master, *others) = self._ports[:sentinels], self._ports[sentinels:]
        settings = {"repl-diskless-sync-delay": 0, **(config or {})}
        self.master = self._create(master, settings)
        """The master at the start."""
        self.replicas = [
            self._create(replica_port, {**settings, "replicaof": f"{HOST} {master}"})
            for replica_port in others
        ]
        """The replicas at the start."""
        times = {"down-after-milliseconds": down_after, "failover-timeout": failover_timeout}
        self.sentinels = [
            self._create(sentinel_port, {"sentinel": [*self._monitor(sentinel_port, times)]})
            for sentinel_port in self._sentinel_ports
        ]
        self.servers = [self.master, *self.replicas, *self.sentinels]

    @property
    def url(self) -> str:
        """The URL, ``redis+sentinel://127.0.0.1:26379,127.0.0.1:26380,…/redislock``, with all Sentinels."""
        hosts = ",".join(f"{HOST}:{port}" for port in self._sentinel_ports)
        return f"redis+sentinel://{hosts}/{self._service}"

    def _create(self, port: int, config: Mapping[str, str | int | Sequence[str]]) -> TemporaryServer:
        return TemporaryServer(port=port, config=config, program=self.program)

    def _monitor(self, own_port: int, times: Mapping[str, float]) -> Iterator[str]:
        """Yield the settings `sentinel …` of the Sentinel with this port."""
        yield f"myid {own_port:040x}"
        quorum = len(self._sentinel_ports) // 2 + 1
        yield f"monitor {self._service} {HOST} {self.master.port} {quorum}"
        for name, seconds in times.items():
            yield f"{name} {self._service} {round(seconds * 1000)}"
        for replica in self.replicas:
            yield f"known-replica {self._service} {HOST} {replica.port}"
        for port in self._sentinel_ports:
            if port != own_port:
                yield f"known-sentinel {self._service} {HOST} {port} {port:040x}"

    def _compare_views(self) -> str:
        masters = set()
        for server in (self.master, *self.replicas):
            info = read_info(server, "INFO replication")
            if info.get("role") == "master":
                masters.add(f"{HOST}:{server.port}")
                if info["master_repl_offset"] == "0":
                    send_command(server.socket, "PUBLISH redislock:ready 1")
            # After its first synchronization, a replica receives no changes for up to a second.
            elif info.get("master_link_status") != "up" or info["master_repl_offset"] == "0":
                return f"the replica on port {server.port} is not in sync"
        expected = f"slaves={len(self.replicas)},sentinels={len(self.sentinels)}"
        for sentinel in self.sentinels:
            view = read_info(sentinel, "INFO sentinel").get("master0", "")
            if "status=ok" not in view or not view.endswith(expected):
                return f"the Sentinel on port {sentinel.port} reports {view}"
            if not self._reaches_other_sentinels(sentinel):
                return f"the Sentinel on port {sentinel.port} cannot reach all other Sentinels"
            masters.add(view.partition("address=")[2].partition(",")[0])
        return "" if len(masters) == 1 else f"there are several masters: {', '.join(sorted(masters))}"

    def _reaches_other_sentinels(self, sentinel: TemporaryServer) -> bool:
        """Return whether this Sentinel is connected to all others, and considers none of them down.

        It needs a second to connect to those that started after it, and may consider them down meanwhile.
        A client would then not discover them.
        """
        entries = send_command(sentinel.socket, f"SENTINEL SENTINELS {self._service}")
        others = [dict(zip(entry[::2], entry[1::2], strict=True)) for entry in entries]
        return all(other["flags"] == "sentinel" for other in others)
