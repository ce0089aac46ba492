"""docs/how-to/own-server.md: an operator upgrades the servers, and moves the data to other ones.

test_production_page.py tests the other procedures of the page.
"""

import re

import pytest
import redis
from shared.examples import changes_guide
from shared.examples.procedures import EXPORT_SENTINEL_URL, SERVER_PORT, Operator
from shared.processes import programs
from shared.servers.server_version import find_redis, require_redis

import redislock

PATIENT = "&timeout=60&acks_timeout=30"
KEY = 'ann\'s "order"\n№ 1 \\ $HOME'

pytestmark = [pytest.mark.ci, pytest.mark.timeout(300)]


def pay(url, key):
    """Make or repeat a payment, and return whether it was replayed, and the present balance."""
    with redislock.Client(url + PATIENT) as client:
        client.create("ann", 100)
        result = client.withdraw("ann", 30, idempotency_key=key)
        assert result
        return result.replayed, client.balance("ann")


def test_upgrade_keeps_the_payments(tmp_path):
    older, newer = find_redis(7, 0).path, find_redis(8, 8).path
    operator = Operator(tmp_path, server=older)
    operator.actions |= {
        "use-sentinel-url": lambda: None,
        "move-backup-away": lambda: None,
        "upgrade-replica": lambda: operator.replica.install(newer),
        "upgrade-master": lambda: operator.master.install(newer),
        "use-replica-url": lambda: None,
    }
    operator.set_up_servers()
    operator.set_up_sentinels()
    url, old_replica = operator.url(EXPORT_SENTINEL_URL), operator.replica
    pay(url, "before")

    operator.perform("Upgrade the servers", last=3)
    pay(url, "between")
    operator.perform("Upgrade the servers", first=4)

    assert operator.master is old_replica
    assert pay(url, "before") == pay(url, "between") == (True, 40)
    assert pay(url, "after") == (False, 10)
    for machine in (operator.master, operator.replica):
        assert "redis_version:8." in operator.run("redis-cli INFO server", machine)
        assert operator.run("redis-cli GET 'redislock:{ann}:balance'", machine) == "10\n"


class Mover(Operator):
    """Also has the target, `10.0.0.3`."""

    def __init__(self, folder, target):
        super().__init__(folder)
        self._third = target

    def _places(self):
        return super()._places() | {"target": [self._third]}


def expiry_times(operator):
    """Return when each key expires, or -1. Omit the relay's keys, and the short-lived markers of `acks`."""
    with redis.Redis("127.0.0.1", operator.master.ports[SERVER_PORT], password=operator.password) as raw:
        keys = [key for key in raw.scan_iter() if not re.search(b"redislock:changes|:replicated$", key)]
        return {key: raw.expiretime(key) for key in keys}


def test_move_keeps_all_keys_with_their_ttls(tmp_path, database):
    require_redis(7, reason="EXPIRETIME")
    for name in ("old", "new"):
        (tmp_path / name).mkdir()
    new = Operator(tmp_path / "new")
    old = Mover(tmp_path / "old", new.master)

    def start(command, operator, block):
        url = operator.url(block)
        return programs.start(programs.redislock_command(command, "--database", database, "--url", url))

    def audit():
        assert " 1 compared" in programs.finish(start("audit", new, changes_guide.AUDIT)).stdout

    for operator in (old, new):
        operator.set_up_servers()
        operator.export_url = changes_guide.EXPORT_APPLICATION_URL
    relay = start("relay", old, changes_guide.EXPORT_RELAY_URL)
    old.actions |= {
        "stop-application": lambda: None,
        "stop-relays": relay.kill,
        "start-relays-on-target": lambda: start("relay", new, changes_guide.EXPORT_RELAY_URL),
        "audit": audit,
        "start-application": lambda: None,
    }
    pay(old.url(), KEY)
    old.run("redis-cli SET order:17 token EX 3600", old.master)  # a lock, which is outside the prefix
    before = expiry_times(old)

    printed = old.perform("Move the data to another server")

    assert set(printed.by("MIGRATE").split()) - {"NOKEY"} == {"OK"}
    assert printed.by("GET") == "70\n"
    assert expiry_times(new) == pytest.approx(before, abs=30)
    assert pay(new.url(), KEY) == (True, 70)
    assert pay(new.url(), "next") == (False, 40)
    audit()
