"""Runs a Redis or Valkey cluster as private child processes.

The nodes do not have to meet: each starts with a file `nodes.conf` that already contains all nodes and their
slots. The start takes about 2 s, because a master refuses commands for that long after its start.
"""

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

from redislock._tools.servers.group import BUS_OFFSET, ServerGroup, read_info
from redislock._tools.servers.redis import HOST, ServerProgram, TemporaryServer, send_command

_SLOTS: Final = 16_384
_SETTINGS: Final[Mapping[str, str | int]] = {
    "cluster-enabled": "yes",
    "cluster-node-timeout": 2000,  # milliseconds; the default would delay each failover by 15 s
    "repl-diskless-sync-delay": 0,
    # The nodes list a replica once it has received something from its master. By default, that takes 10 s.
    "repl-ping-replica-period": 1,
}


class TemporaryCluster(ServerGroup):
    """A cluster that belongs to this process. Its servers share the slots equally.

    A node that was killed joins the cluster again after its `start()`. The constructor and `start()` raise
    ServerError. Threads must not start or stop the cluster at the same time.

    Args:
        masters: number of masters.
        replicas: number of replicas of each master.
        port: the port of the first node; the others follow. 0: free ports.
        config: additional settings of all nodes, as for `TemporaryServer`. The default of
            `cluster-node-timeout` is 2000 ms.
        program: default: `find_server()`.
        deadline: maximum duration of the start in seconds.
    """

    _kind = "cluster"
    _max_port = 65_535 - BUS_OFFSET

    def __init__(
        self,
        masters: int = 3,
        *,
        replicas: int = 0,
        port: int = 0,
        config: Mapping[str, str | int | Sequence[str]] | None = None,
        program: ServerProgram | None = None,
        deadline: float = 30.0,
    ) -> None:
        if masters < 1 or replicas < 0:
            raise ValueError(
                f"a cluster needs at least 1 master, not {masters}, and replicas must be 0 or more"
            )
        super().__init__(masters * (1 + replicas), port=port, program=program, deadline=deadline)
        self._masters = masters
        settings = {**_SETTINGS, **(config or {})}
        self.nodes = self.servers = [
            _Node(list(self._layout(node_port)), port=node_port, config=settings, program=self.program)
            for node_port in self._ports
        ]
        """The masters, then the replicas, as they were at the start."""

    @property
    def url(self) -> str:
        """The URL, ``redis+cluster://127.0.0.1:7000,127.0.0.1:7001,…``, with the masters at the start."""
        return "redis+cluster://" + ",".join(f"{HOST}:{port}" for port in self._ports[: self._masters])

    def _layout(self, own_port: int) -> Iterator[str]:
        """Yield the lines of `nodes.conf` for the node with this port."""
        for index, port in enumerate(self._ports):
            master = index % self._masters
            flags = "myself," if port == own_port else ""
            if index == master:
                first, end = (_SLOTS * master_index // self._masters for master_index in (index, index + 1))
                role, slots = "master -", f" {first}-{end - 1}"
            else:
                role, slots = f"slave {_node_id(master)}", ""
            address = f"{HOST}:{port}@{port + BUS_OFFSET}"
            yield f"{_node_id(index)} {address} {flags}{role} 0 0 {master + 1} connected{slots}"
        yield f"vars currentEpoch {self._masters} lastVoteEpoch 0"

    def _compare_views(self) -> str:
        views = set()
        for node in self.nodes:
            if (state := read_info(node, "CLUSTER INFO").get("cluster_state")) != "ok":
                return f"the node on port {node.port} reports cluster_state:{state}"
            if read_info(node, "INFO replication").get("master_link_status", "up") != "up":
                return f"the replica on port {node.port} is not in sync"
            lines = [line.split() for line in send_command(node.socket, "CLUSTER NODES").splitlines()]
            # id, address, flags, master, ping, pong, epoch, state of the connection, slots
            if any("fail" in line[2] or line[7] != "connected" for line in lines):
                return f"the node on port {node.port} cannot reach all nodes"
            views.add(frozenset((line[0], line[3], *line[8:]) for line in lines))
            listed = {
                replica[1] for slots in send_command(node.socket, "CLUSTER SLOTS") for replica in slots[3:]
            }
            if len(listed) < sum("slave" in line[2] for line in lines):
                return f"the node on port {node.port} does not list all replicas yet"
        return "" if len(views) == 1 else "the nodes do not agree about masters and slots"


class _Node(TemporaryServer):
    """A server whose folder contains a file `nodes.conf` before its first start."""

    def __init__(
        self,
        layout: Sequence[str],
        *,
        port: int,
        config: Mapping[str, str | int | Sequence[str]],
        program: ServerProgram,
    ) -> None:
        super().__init__(port=port, config=config, program=program)
        self._layout = "\n".join([*layout, ""])

    def _make_folder(self, *, for_other_user: bool = False) -> Path:
        folder = super()._make_folder(for_other_user=for_other_user)
        if not (file := folder / "nodes.conf").exists():
            file.write_text(self._layout, encoding="ascii")
        return folder


def _node_id(index: int) -> str:
    return f"{index + 1:040x}"
