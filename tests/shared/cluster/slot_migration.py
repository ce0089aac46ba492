"""Moves a hash slot of a cluster to another master: key by key, or atomically."""

import contextlib

import redis
from shared.timing.waiting import in_background, wait_until

from redislock._tools.servers.group import read_info
from redislock._tools.servers.redis import HOST, send_command


class Migration:
    """The migration of a slot to the master with the next port."""

    def __init__(self, cluster, slot):
        self.slot = slot
        self.masters = [
            each for each in cluster.nodes if read_info(each, "INFO replication")["role"] == "master"
        ]
        [self.source] = [each for each in self.masters if self._port_of_owner(each) == each.port]
        self.target = min(self.masters, key=lambda each: (each.port <= self.source.port, each.port))

    def _port_of_owner(self, node):
        for first, last, (_, port, *_), *_ in _send(node, "CLUSTER SLOTS"):
            if first <= self.slot <= last:
                return port
        return None

    def _wait_for_agreement(self):
        wait_until(lambda: all(self._port_of_owner(each) == self.target.port for each in self.masters))

    def keys_on(self, node):
        return sorted(_send(node, f"CLUSTER GETKEYSINSLOT {self.slot} 100000"))

    def begin(self):
        _send(self.target, f"CLUSTER SETSLOT {self.slot} IMPORTING {_id_of(self.source)}")
        _send(self.source, f"CLUSTER SETSLOT {self.slot} MIGRATING {_id_of(self.target)}")

    def move(self, keys):
        if keys:
            with _connect(self.source) as source:
                source.migrate(HOST, self.target.port, keys, 0, 30_000)

    def finish(self):
        while keys := self.keys_on(self.source):
            self.move(keys[: max(10, len(keys) // 4)])
        # The target claims the slot with the highest epoch that it knows, so it must know that of the source.
        epoch = int(read_info(self.source, "CLUSTER INFO")["cluster_current_epoch"])
        wait_until(lambda: int(read_info(self.target, "CLUSTER INFO")["cluster_current_epoch"]) >= epoch)
        for each in dict.fromkeys([self.target, self.source, *self.masters]):
            _send(each, f"CLUSTER SETSLOT {self.slot} NODE {_id_of(self.target)}")
        self._wait_for_agreement()

    @contextlib.contextmanager
    def paused(self, moved="none"):
        """Keep the slot MIGRATING during a block. `moved`: "none", "some" or "all" of its keys."""
        self.begin()
        try:
            keys = self.keys_on(self.source)
            self.move({"none": [], "some": keys[::2], "all": keys}[moved])
            yield self
        finally:
            self.finish()

    def run(self):
        self.begin()
        self.finish()

    def run_atomically(self):
        """Needs Redis 8.4 or Valkey 9."""
        slots = f"{self.slot} {self.slot}"
        if "valkey_version" in read_info(self.source, "INFO server"):
            _send(self.source, f"CLUSTER MIGRATESLOTS SLOTSRANGE {slots} NODE {_id_of(self.target)}")
        else:
            _send(self.target, f"CLUSTER MIGRATION IMPORT {slots}")
        self._wait_for_agreement()
        wait_until(lambda: not self.keys_on(self.source))

    def contents(self):
        """Return the values of the slot's keys on both nodes."""
        found = {}
        for node in (self.source, self.target):
            with _connect(node) as raw:
                for key in self.keys_on(node):
                    raw.execute_command("ASKING")
                    found[key] = raw.dump(key)
        return found

    def start_call(self, call):
        """Run a call in a thread. Return its future when it has ended, or was refused several times."""
        before = self._count_refusals()
        future = in_background(call)
        wait_until(lambda: future.done() or self._count_refusals() >= before + 4)
        return future

    def _count_refusals(self):
        counts = read_info(self.source, "INFO errorstats")
        texts = [counts.get(f"errorstat_{each}", "0") for each in ("ASK", "TRYAGAIN")]
        return sum(int(each.removeprefix("count=")) for each in texts)


def _send(node, command):
    return send_command(node.socket, command, timeout=30)


def _id_of(node):
    return _send(node, "CLUSTER MYID")


def _connect(node):
    return redis.Redis(unix_socket_path=str(node.socket))
