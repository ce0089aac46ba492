"""Nodes of clusters as in Kubernetes: all have the same port, but each has an address of its own.

A node keeps its files when it is killed, and can start again at another address. Linux has all addresses
127.0.0.x on its loopback interface.
"""

import itertools
import re
import secrets

from shared.cluster.server_changes import replicate
from shared.servers.passwords import EVERYTHING
from shared.servers.server_version import require_redis
from shared.timing.waiting import wait_until

from redislock._tools.servers.cluster import _SETTINGS, _SLOTS, _Node
from redislock._tools.servers.group import BUS_OFFSET, _reserve_ports, read_info
from redislock._tools.servers.redis import find_server, send_command

_UNUSED_HOST = "127.0.0.254"
_DURABLE = {"appendonly": "yes", "appendfsync": "always"}


class Pod(_Node):
    """A node with this id and address. `layout` has the lines of its first file `nodes.conf`."""

    def __init__(self, node_id, host, layout, config, **options):
        settings = {**_SETTINGS, **_DURABLE, "bind": host, "cluster-announce-ip": host}
        super().__init__(layout, config=settings | config, **options)
        self.id = node_id
        self.host = host

    @property
    def address(self):
        """The host and the port, as in a URL."""
        return f"{self.host}:{self.port}"

    def run(self, command):
        """Return the reply to a command."""
        return send_command(self.socket, command, timeout=30)

    def calls_of(self, command):
        """Return how often a command has arrived. Redis 6.2 counts "cluster|slots" as "cluster"."""
        counts = read_info(self, "INFO commandstats")
        line = counts.get(f"cmdstat_{command}") or counts.get(f"cmdstat_{command.split('|')[0]}", "")
        return sum(int(number) for number in re.findall(r"(?:^|rejected_)calls=(\d+)", line))

    def uptime(self):
        """Return for how many seconds this node has run."""
        return int(read_info(self, "INFO server")["uptime_in_seconds"])

    def masters(self):
        """Return the ids of the masters in this node's reply to CLUSTER SLOTS."""
        return {master[2] for _, _, master, *_ in self.run("CLUSTER SLOTS")}

    def replicas(self):
        """Return the ids of the replicas in this reply."""
        return {replica[2] for slots in self.run("CLUSTER SLOTS") for replica in slots[3:]}

    def reaches(self, other):
        """Return whether this node is connected to another one, and does not suspect that it has failed."""
        line = rf"(?m)^{other.id} {other.host}:(?!.*fail).* connected"
        return re.search(line, self.run("CLUSTER NODES")) is not None

    def has_saved(self):
        """Return whether no rewrite of the AOF is pending. A replica needs one to keep what it has copied."""
        info = read_info(self, "INFO persistence")
        return info["aof_rewrite_in_progress"] == info["aof_rewrite_scheduled"] == "0"

    def wait_until_ready(self):
        """Wait until the node accepts requests. A master refuses them for 2 s after its start."""
        wait_until(lambda: read_info(self, "CLUSTER INFO")["cluster_state"] == "ok")

    def meet(self, other):
        """Tell this node the address of another one."""
        assert self.run(f"CLUSTER MEET {other.host} {other.port}") == "OK"

    def announce(self, name):
        """Give this node a host name, and let it list all nodes by their names."""
        require_redis(7, reason="host names of nodes")
        settings = f"cluster-announce-hostname {name} cluster-preferred-endpoint-type hostname"
        assert self.run(f"CONFIG SET {settings}") == "OK"
        assert self.run("CONFIG REWRITE") == "OK"

    def take_over(self):
        """Let this replica become the master, without asking any other node."""
        assert self.run("CLUSTER FAILOVER TAKEOVER") == "OK"
        self.wait_until_ready()

    def move_to(self, host):
        """Give this node another address. It must not be running."""
        self.host = host
        self.configure(f"bind {host}", f"cluster-announce-ip {host}")

    def configure(self, *lines):
        """Add settings for the next start."""
        with (self._folder / "conf").open("a", encoding="ascii") as file:
            file.writelines(f"{line}\n" for line in lines)

    def read_layout(self):
        """Return the file `nodes.conf`, which has the roles and epochs."""
        return (self._folder / "nodes.conf").read_text(encoding="ascii")

    def write_layout(self, layout):
        """Replace this file. The node must not be running."""
        (self._folder / "nodes.conf").write_text(layout, encoding="ascii")

    def lose_address_of(self, other):
        """Keep this node from connecting to another one. It must not be running."""
        self.write_layout(
            re.sub(rf"(?m)^{other.id} [\d.]+", f"{other.id} {_UNUSED_HOST}", self.read_layout())
        )


class Pods:
    """Starts nodes, and stops them at the end of the `with` block."""

    def __init__(self, program=None):
        self._program = program or find_server()
        [self.port] = _reserve_ports(1, self)
        self._hosts = (f"127.0.0.{number}" for number in itertools.count(2))
        self._started = []

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for each in self._started:
            each.kill()
            each.stop()

    def new_host(self):
        """Return an address that no node has had."""
        return next(self._hosts)

    def start_cluster(self, masters=1, replicas=0, config=None, addresses_of=()):
        """Return the masters of a new cluster, followed by the `replicas` replicas of the first master.

        They get new addresses, or those of the nodes `addresses_of`, which must not be running.
        """
        addresses = [each.host for each in addresses_of] or [
            self.new_host() for _ in range(masters + replicas)
        ]
        hosts = {secrets.token_hex(20): host for host in addresses}
        nodes = [
            self._start(node_id, host, self._layout(hosts, masters, node_id), config)
            for node_id, host in hosts.items()
        ]
        wait_until_healthy(nodes, replicas=nodes[masters:])
        return nodes

    def add_node(self, member):
        """Start a master without slots, and return it when it and `member` know each other."""
        node = self._start_empty(self.new_host())
        node.meet(member)
        wait_until(lambda: node.reaches(member) and member.reaches(node))
        return node

    def add_replica(self, master):
        """Start a node, and return it when it is listed as a replica of `master`."""
        replica = self.add_node(master)
        wait_until(lambda: replica.run(f"CLUSTER REPLICATE {master.id}") == "OK")
        wait_until_healthy([master, replica], replicas=[replica])
        return replica

    def restart_without_files(self, node, others):
        """Replace a master by an empty node, and wait until the others list the master without an address."""
        node.kill()
        self._start_empty(node.host)
        for each in others:
            wait_until(lambda each=each: 0 in [master[1] for _, _, master, *_ in each.run("CLUSTER SLOTS")])

    def start_single_server(self, host):
        """Start a server without cluster support at this address."""
        return self._start(None, host, [], {"cluster-enabled": "no"})

    def _start_empty(self, host):
        node_id = secrets.token_hex(20)
        layout = [f"{node_id} {host}:{self.port}@{self.port + BUS_OFFSET} myself,master - 0 0 0 connected"]
        return self._start(node_id, host, layout)

    def _start(self, node_id, host, layout, config=None):
        node = Pod(node_id, host, list(layout), config or {}, port=self.port, program=self._program)
        self._started.append(node)
        return node.start()

    def _layout(self, hosts, masters, own_id):
        """Yield the lines of `nodes.conf` for a cluster with these hosts, by id."""
        for index, (node_id, host) in enumerate(hosts.items()):
            start = f"{node_id} {host}:{self.port}@{self.port + BUS_OFFSET} {'myself,' * (node_id == own_id)}"
            if index < masters:
                slots = f"{_SLOTS * index // masters}-{_SLOTS * (index + 1) // masters - 1}"
                yield f"{start}master - 0 0 {index + 1} connected {slots}"
            else:
                yield f"{start}slave {next(iter(hosts))} 0 0 0 connected"
        yield f"vars currentEpoch {masters} lastVoteEpoch 0"


def wait_until_healthy(nodes, replicas=()):
    """Wait until all nodes accept requests, reach each other, and list these replicas, which are in sync."""
    for node, other in itertools.permutations(nodes, 2):
        wait_until(lambda node=node, other=other: node.reaches(other))
    for node in nodes:
        node.wait_until_ready()
        wait_until(lambda node=node: {each.id for each in replicas} <= node.replicas())
    for each in replicas:
        wait_until(lambda each=each: read_info(each, "INFO replication")["master_link_status"] == "up")
        wait_until(each.has_saved)


def crash_and_replace(master, successor):
    """Kill a master, and let a replica that has all its changes take over."""
    replicate(master, successor)
    master.kill()
    successor.take_over()


def kill_replica(replica, others):
    """Kill a replica, and wait until the other nodes omit it from CLUSTER SLOTS. That takes two of them."""
    replica.kill()
    wait_until(lambda: all(replica.id not in each.replicas() for each in others))


def forget(node, others):
    """Let the other nodes forget this one."""
    for each in others:
        assert each.run(f"CLUSTER FORGET {node.id}") == "OK"


def remove(node, others):
    """Remove a replica as `redis-cli --cluster del-node` does. It keeps running, as an empty master."""
    forget(node, others)
    assert node.run("CLUSTER RESET SOFT") == "OK"


def without_ids():
    """Return the settings of nodes that refuse CLUSTER MYID."""
    require_redis(7, reason="an ACL that forbids a subcommand")
    return {"user": f"default on nopass {EVERYTHING} -cluster|myid"}
