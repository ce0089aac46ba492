"""docs/production.md: its configuration and its client keep every acknowledged withdrawal.

Killing a server is no power failure: the system still writes its cache to the disk.
"""

import contextlib
import itertools
import re
import socket
from pathlib import Path
from types import SimpleNamespace

import pytest
import redis
from shared.processes import programs
from shared.timing.waiting import in_background, wait_until

import redislock
from redislock._servers.redis import find_server

PAGE = (Path(__file__).parents[3] / "docs" / "production.md").read_text(encoding="utf-8")
CONFIG, OF_REPLICA = re.findall(r"(?ms)^```text\n(.*?)^```$", PAGE)
[PAYMENTS] = re.findall(r"(?ms)^```python\n(.*?)^```$", PAGE)
[URL] = re.findall(r"`(redis://:.+?)`", PAGE)
BALANCE, PRICE = 10**9, 3

pytestmark = pytest.mark.ci


class Server:
    """A server that reads the page's redis.conf, with a local address and folder."""

    def __init__(self, folder, port):
        folder.mkdir()
        self._file, self._port = folder / "redis.conf", port
        self._file.write_text(self.localize(CONFIG).replace("/var/lib/redis", f'"{folder}"'))
        self.url = self.localize(URL)
        self.raw = redis.Redis.from_url(self.url, decode_responses=True)

    def localize(self, text):
        return text.replace("10.0.0.1", "127.0.0.1").replace("6379", str(self._port))

    def start(self):
        self._process = programs.start([find_server().path, self._file])
        wait_until(self._answers)

    def follow(self, master):
        """Start this server as a replica, and wait until it acknowledges changes."""
        master.raw.config_set("repl-diskless-sync-delay", 0)  # saves five seconds
        self._file.write_text(self._file.read_text() + master.localize(OF_REPLICA))
        self.start()
        wait_until(lambda: master.raw.wait(1, 100) and self.raw.info()["master_link_status"] == "up")

    def _answers(self):
        assert self._process.poll() is None, self._process.stdout.read()
        with contextlib.suppress(redis.ConnectionError):
            return self.raw.ping()
        return False

    def kill(self):
        self._process.kill()
        self._process.wait()


def two_free_ports():
    with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as other:
        return one.getsockname()[1], other.getsockname()[1]


@pytest.fixture
def servers(tmp_path):
    first, second = two_free_ports()
    master, replica = Server(tmp_path / "master", first), Server(tmp_path / "replica", second)
    with master.raw, replica.raw:
        master.start()
        replica.follow(master)
        yield master, replica


@contextlib.contextmanager
def payments(url, monkeypatch):
    """Run the page's program, and yield what it defines."""
    monkeypatch.setenv("REDISLOCK_URL", url)
    names = {}
    exec(PAYMENTS, names)
    with names["client"]:
        yield SimpleNamespace(**names)


def kill_under_load(servers, url, monkeypatch):
    """Kill servers while eight threads charge. Return the orders that were acknowledged."""
    paid, numbers, killed = [], itertools.count(), []

    def buy():
        while not killed:
            order = next(numbers)
            with contextlib.suppress(redislock.Error):
                assert program.charge("ann", PRICE, order)
                paid.append(order)

    with payments(f"{url}?timeout=2", monkeypatch) as program:
        program.client.init("ann", BALANCE, acks=0, timeout=60)
        buyers = [in_background(buy) for _ in range(8)]
        try:
            wait_until(lambda: len(paid) > 300)
            for each in servers:
                each.kill()
        finally:
            killed.append(True)
        for each in buyers:
            each.result(60)
    return paid


def check_withdrawals(url, paid):
    with redislock.Client(url, timeout=60) as client:
        found = {each for each in range(max(paid) + 100) if client.outcome("ann", f"order-{each}")}
        assert found >= set(paid)
        assert client.balance("ann") == BALANCE - PRICE * len(found)


def test_crash_of_both_servers_undoes_no_acknowledged_withdrawal(servers, monkeypatch):
    master, _ = servers
    for each in servers:
        assert each.raw.config_get("appendfsync") == {"appendfsync": "always"}
        assert each.raw.config_get("appendonly") == {"appendonly": "yes"}
    with redislock.Client(master.url, timeout=60) as client:
        assert client.health().warnings == []
    paid = kill_under_load(servers, master.url, monkeypatch)
    master.start()
    check_withdrawals(master.url, paid)


def test_failover_undoes_no_acknowledged_withdrawal_and_needs_a_new_replica(servers, monkeypatch):
    master, replica = servers
    paid = kill_under_load([master], master.url, monkeypatch)
    for command in re.findall(r"`([A-Z ]+)`", re.search(r"(?m)^2\. .*", PAGE)[0]):
        replica.raw.execute_command(*command.split())
    replica.kill()
    replica.start()
    check_withdrawals(replica.url, paid)
    with payments(f"{replica.url}?timeout=60&acks_timeout=2", monkeypatch) as program:
        with pytest.raises(redislock.NotReplicatedError):
            program.charge("ann", PRICE, "after the failover")
        master.follow(replica)
        assert program.charge("ann", PRICE, "after the failover").replayed
        program.open_account("ann")
        assert program.client.balance("ann") > 0
