"""All commands that use a server, with `acks=1` in the URL and a user with the documented ACL rules."""

import json
from pathlib import Path

import pytest
import redis
from shared.examples.acl_rules import documented_rule, rights_for_change_stream
from shared.processes.command_line import FAULT, OK, invoke
from shared.timing.waiting import wait_until

import redislock

DOCS = Path(__file__).parents[4] / "docs"
READS = [
    "balance ann",
    "history ann",
    "stock level tee",
    "locks",
    "health",
    "health --features",
]
CHANGES = [
    "init bob 100",
    "deposit ann 5",
    "withdraw ann 5 --idempotency-key second",
    "refund ann first --idempotency-key undo",
    "stock set cap 3",
    "stock add tee 2 delivery",
]


def rule_of(user):
    """Return the keys, channels and commands of a documented user, without the rules that reset others."""
    return [word for word in documented_rule(user) if word[0] in "~&+"]


class Shop:
    """A master with a replica, and the user `shop` with the rules for budgets and locks."""

    def __init__(self, master, replica, admin):
        self.replica, self.admin = replica, admin
        self.url = master.url.replace("://", "://shop:secret@") + "?acks=1"
        self.allow("on", ">secret", "resetchannels", *rule_of("shop"), *rule_of("worker"), "+wait")

    def allow(self, *rules):
        self.admin.execute_command("ACL", "SETUSER", "shop", *rules)

    def allow_relay(self):
        for_relays = [word for word in documented_rule("relay", "production.md") if word[0] in "~+"]
        self.allow(*rights_for_change_stream(), *for_relays)

    def run(self, command, code=OK):
        return invoke(*command.split(), code=code, REDISLOCK_URL=self.url).output

    def stop_replica(self):
        self.replica.kill()
        wait_until(lambda: not self.admin.info()["connected_slaves"])
        self.url += "&acks_timeout=0.01"


@pytest.fixture
def shop(start_server):
    master = start_server(port=0, config={"repl-diskless-sync-delay": 0})
    replica = start_server(config={"replicaof": f"127.0.0.1 {master.port}"})
    with redis.Redis.from_url(master.url, decode_responses=True) as admin:
        wait_until(lambda: admin.set("written", 1) and admin.wait(1, 50))
        with redislock.Client(master.url) as client:
            client.init("ann", 100)
            client.withdraw("ann", 30, idempotency_key="first")
            client.stock("tee").set(10)
        yield Shop(master, replica, admin)


def test_commands_with_the_replica(shop):
    for command in [*READS, "outcome ann first", *CHANGES]:
        assert "relay is unknown" not in shop.run(command)
    assert shop.run("balance ann").split()[-1] == "100"


def test_without_the_replica_reads_work_and_changes_say_why_they_fail(shop):
    shop.stop_replica()
    for command in READS:
        assert "relay is unknown" not in shop.run(command)
    for command in ["outcome ann first", *CHANGES]:
        assert "0 of 1 replicas" in shop.run(command, FAULT)


@pytest.mark.parametrize("has_replica", [True, False])
def test_unlock(shop, has_replica):
    with redislock.Client(shop.url) as client:
        lock = client.lock("stock:tee")
        assert lock.acquire()
        if not has_replica:
            shop.stop_replica()
        assert "stock:tee" in shop.run("locks")
        shop.run("unlock stock:tee --force")
        assert not lock.locked()


@pytest.mark.parametrize("has_replica", [True, False])
def test_relay_copies_only_what_the_replica_has(shop, has_replica, tmp_path):
    database = f"--database sqlite:///{tmp_path}/copy.db"
    shop.allow_relay()
    if not has_replica:
        shop.stop_replica()
    shop.admin.hset("redislock:changes:status", "relay", '{"at": 0}')  # the commands then use the stream
    shop.run("deposit ann 5", OK if has_replica else FAULT)
    for command in READS:
        assert "relay is unknown" not in shop.run(command)
    assert json.loads(shop.run("health --json"))["relay"]["behind"] == 1
    if has_replica:
        assert "total: 1 moved" in shop.run(f"relay --once --timeout 30 {database}")
    else:
        assert "0 of 1 replicas" in shop.run(f"relay --once --timeout 2 {database}", FAULT)
    assert shop.admin.xlen("redislock:changes") == (0 if has_replica else 1)
    assert shop.run("balance ann").split()[-1] == "75"


@pytest.mark.ci
@pytest.mark.parametrize(
    "command",
    [
        "compare --count 20 --warmup 0 --users 2",
        "explain naive",
        "explain lua",
        "explain lua --lose-reply",
        "explain lock",
        "explain watch",
        "bank",
        "flash-sale",
    ],
)
def test_demonstrations(shop, command):
    shop.allow_relay()  # the flash sale has a relay
    if command == "flash-sale":
        shop.allow("~{redislock:flash-sale:*}:*")  # as scenarios.md says
    shop.run(f"{command} --url {shop.url}")
    shop.stop_replica()
    assert "replicas" in shop.run(f"{command} --url {shop.url}", FAULT)
