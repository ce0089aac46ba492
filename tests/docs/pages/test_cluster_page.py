"""docs/how-to/move-to-a-cluster.md: an operator follows it, with its own commands, while customers pay.

A full rebalancing takes minutes, so it needs REDISLOCK_LONG=1. Otherwise each added master gets only about
100 slots. The lowest slots move first, and half of the accounts are in them.
"""

import asyncio
import binascii
import collections
import contextlib
import itertools
import re
import shlex
import shutil
import signal
import threading

import pytest
import redis
from shared.examples import changes_guide
from shared.examples.procedures import SERVER_PORT, Operator, blocks, bytes_to_remove, poll
from shared.examples.steps import MOVE
from shared.processes import programs
from shared.processes.command_line import OK, invoke
from shared.relay.relay_steps import STREAM, changes
from shared.servers.server_version import find_redis, require_redis
from shared.suite.matrix import LONG
from shared.timing.waiting import in_background

import redislock.asyncio
from redislock._tools.servers.redis import ServerProgram, find_server, protects_cluster_bus

[CLUSTER_CONF] = blocks(MOVE, "text")
[BUS_SETTING] = re.findall(r"`(cluster-bus-.+?)`", MOVE)
RELAY, AUDIT, HEALTH, EXPORT_URL = blocks(MOVE, "sh")
# The procedure for each finding in the guide's table.
ROWS = dict(re.findall(r"(?m)^\| (.+) \| \[(.+?)\]", MOVE))
FROM_FILES, FORCE_FAILOVER = dict.fromkeys(ROWS.values())
# How to recognize and stop a server that has lost its nodes.conf.
[(SHOW_NODES, ALONE, STOP_SERVER)] = re.findall(
    r"(?s)lost its `nodes.conf`.+? run `(.+?)`.+?`(.+?)`.+?`(.+?)`", MOVE
)
[DELETE_STREAM] = re.findall(r"`(redis-cli --scan .+?)`", changes_guide.PAGE)
NAMES = [f"customer-{number}" for number in range(1600)]
IN_LOW_SLOTS = [name for name in NAMES[30:] if binascii.crc_hqx(name.encode(), 0) % 16384 < 320]
ACCOUNTS = ["ann", *NAMES[:30], *IN_LOW_SLOTS]
BALANCE, PRICE = 10**6, 3
SLOT = 2326  # of ann; the guide's example of a half-moved slot
PATIENT = "&timeout=60&acks_timeout=30"

pytestmark = pytest.mark.ci


class ClusterOperator(Operator):
    """Also runs the relays and the audit. The master that was added last is `10.0.0.3`."""

    def __init__(self, folder, database, server):
        super().__init__(folder, count=8, server=server)
        self.pairs = [(self.master, self.replica)]  # each master with its replica
        self.relays = []
        self._program = ServerProgram(server) if server else find_server()
        self._database, self._log = database, folder / "relays.log"
        self._failed_pair = self._added = ()
        self._findings = None
        self._last_payment = None  # its idempotency key
        self.actions |= {
            "use-sentinel-url": lambda: None,
            "stop-application": lambda: None,
            "move-backup-away": lambda: None,
            "restore-min-replicas": lambda: None,  # with one replica each, it stays 0
            "stop-relays": self.kill_relays,
            "start-relays-with-old-url": lambda: self.start_relays(changes_guide.EXPORT_RELAY_URL),
            "add-cluster-settings": self._add_cluster_settings,
            "copy-settings": self._copy_settings,
            "audit-and-check-health": self.check,
            "examine-servers": self._examine_servers,
        }

    def start_relays(self, block=RELAY, count=1):
        with self._log.open("a") as log:
            self.relays = [self._start_block(block, stdout=log, stderr=log) for _ in range(count)]

    def kill_relays(self):
        while self.relays:
            relay = self.relays.pop()
            assert relay.poll() is None, self._log.read_text()
            relay.kill()
            relay.wait()

    def audit(self, block=AUDIT):
        printed = programs.finish(self._start_block(block)).stdout
        assert f" {len(ACCOUNTS)} compared" in printed

    def health(self):
        return self._invoke(HEALTH)

    def check(self):
        self.audit()
        self.run(HEALTH, self.master)

    def restart_as_cluster(self):
        """Return the balance that the operator checks."""
        self.perform("Restart as a cluster")
        return self.perform("Restart as a cluster", part=1).by("GET").strip()

    def move(self):
        """Turn the two servers into a cluster with one master."""
        self.perform("Prepare the move")
        self.restart_as_cluster()
        self.start_relays()

    def add_master(self):
        self._third, replica = self._added = self.machines[2 * len(self.pairs) :][:2]
        self.pairs.append((self._third, replica))
        self.perform("Add a master")

    def crash_master_and_relays(self, number):
        self.pairs[number][0].kill()
        self.kill_relays()
        self.start_relays()
        self.replace_master(number, "When a master fails")

    def replace_master(self, number, title):
        """Perform a procedure after which the replica is the master."""
        self._failed_pair = self.pairs[number]
        self.perform(title)
        self.pairs[number] = self._failed_pair[::-1]

    def examine_first_pair(self, last_payment):
        """Return the findings that select a row of the guide's table."""
        self._failed_pair, self._last_payment = self.pairs[0], last_payment
        printed = self.perform("If the replica does not take over")
        assert "role:slave" in self._findings.by("INFO")
        findings = {
            "synced": "master_link_down_since_seconds:-1" not in self._findings.by("INFO"),
            "empty": printed.by("DBSIZE") == "0\n",
            "old": last_payment not in printed.by("KEYS"),
            "usable": bytes_to_remove(self._findings) < 1000,
        }
        return {name for name, applies in findings.items() if applies}

    def continue_with_survivor(self, role):
        """Follow the steps for a first pair of which only the "master" or the "replica" is left."""
        self._failed_pair = self.pairs[0]
        survivor = self._failed_pair[role == "replica"]
        [(first, last, title)] = re.findall(
            rf"the {role} has survived, do steps (\d) to (\d) of \[(.+?)\]", MOVE
        )
        self.perform("If the replica does not take over", last=2)
        self.perform(title, first=int(first), last=int(last))
        self._replace_lost_machine(survivor)

    def wait_for_files_of_replica(self):
        """After a full copy, the replica's files are old until it has written them again."""
        expected = ["master_link_status:up", "aof_rewrite_in_progress:0", "aof_rewrite_scheduled:0"]
        poll(lambda: self._shows("redis-cli INFO", self.pairs[0][1], expected))

    def wait_until_replica_is_listed(self):
        """The servers list a new replica only after its first change, or after 10 s."""
        port = str(self.pairs[0][1].ports[SERVER_PORT])
        poll(lambda: all(port in self.run("redis-cli CLUSTER SLOTS", each).split() for each in self.pairs[0]))

    def run_on_masters(self, command):
        return [self.run(command, master) for master, _ in self.pairs]

    def _perform_step(self, step, command, machine):
        command = command.replace(":once:order-17", f":once:{self._last_payment}")
        if "--cluster rebalance" not in command:
            return super()._perform_step(step, command, machine)
        weight = "" if LONG else " --cluster-weight $(redis-cli CLUSTER MYID)=150"
        return self.run(command + weight, machine, seconds=1000)

    def _places(self):
        master, replica = self._failed_pair or (self.master, self.replica)
        return super()._places() | {
            "master": [master],
            "replica": [replica],
            "both": [replica, master],
            "migrating-master": [self.master],
            "one-server": [self.master],
            "every-server": list(itertools.chain(*self.pairs)),
            "every-master": [pair[0] for pair in self.pairs],
            "every-replica": [pair[1] for pair in self.pairs],
            "both-added": self._added,
            "added-master": self.pairs[-1][:1],
            "added-replica": self.pairs[-1][1:],
            "failed-server": [master],
            "its-replica": [replica],
        }

    def _start_block(self, block, **options):
        """Start the command of a block that sets the URL in its first line, and ends with the database."""
        _, *arguments, _ = shlex.split(block.splitlines()[1])
        command = programs.redislock_command(*arguments, self._database)
        return programs.start(command, REDISLOCK_URL=self.url(block), **options)

    def _replace_lost_machine(self, survivor):
        """Give the cluster's only master a new replica."""
        self.master = self._third = survivor
        self.replica = next(machine for machine in self.machines if not machine.processes)
        self.pairs, self._added = [(self.master, self.replica)], [self.replica]
        self.perform("Add a master", last=5)

    def _examine_servers(self):
        self._findings = self.perform("After a crash", first=4, last=6)

    def _add_cluster_settings(self):
        for machine in self.pairs[0]:
            with (machine.etc / "redis.conf").open("a") as file:
                file.write(CLUSTER_CONF)
                if protects_cluster_bus(self._program):
                    file.write(f"{BUS_SETTING}\n")

    def _copy_settings(self):
        text = (self.master.etc / "redis.conf").read_text()
        for machine in self._added:
            own = re.sub(r"(?m)^port \d+", f"port {machine.ports[SERVER_PORT]}", text)
            (machine.etc / "redis.conf").write_text(own.replace(str(self.master.root), str(machine.root)))


class Customers:
    """Threads that pay from all accounts in turn. Each repeats a payment until it knows the result."""

    def __init__(self):
        self.paid = []  # accounts and idempotency keys
        self._numbers = itertools.count()
        self._threads = []

    @contextlib.contextmanager
    def paying(self, url):
        stopped = threading.Event()
        with redislock.Client(url) as client:
            self._threads = [in_background(lambda: self._work(client, stopped)) for _ in range(4)]
            try:
                self.wait_for_payments()
                yield
                self.wait_for_payments()
            finally:
                stopped.set()
            for thread in self._threads:
                thread.result(programs.LIMIT)

    def wait_for_payments(self):
        """Wait until each account has paid again."""
        before = len(self.paid)

        def have_all_paid():
            assert not [thread.result() for thread in self._threads if thread.done()]
            return {account for account, _ in self.paid[before:]} == set(ACCOUNTS)

        poll(have_all_paid)

    def _work(self, client, stopped):
        while not stopped.wait(0.03):
            number = next(self._numbers)
            self._pay(client, ACCOUNTS[number % len(ACCOUNTS)], f"order-{number}")

    def _pay(self, client, account, key):
        def attempt():
            try:
                assert client.withdraw(account, PRICE, idempotency_key=key)
            except redislock.OutcomeUnknownError, redislock.ConnectionError, redislock.TimeoutError:
                return False
            return True

        poll(attempt)
        self.paid.append((account, key))


@pytest.fixture(params=["default", "valkey"] if LONG else ["default"])
def operator(request, tmp_path, database):
    """Has the servers of docs/production.md, with relays and accounts."""
    server = None
    if request.param == "valkey":
        server = shutil.which("valkey-server") or pytest.skip("needs valkey-server")
    elif request.param == "redis-7.0":
        server = find_redis(7, 0).path
    operator = ClusterOperator(tmp_path, database, server)
    operator.set_up_servers()
    if int(re.search(r"redis_version:(\d+)", operator.run("redis-cli INFO", operator.master))[1]) < 7:
        pytest.skip("the guide needs Redis 7")
    operator.start_relays(changes_guide.EXPORT_RELAY_URL)
    operator.export_url = changes_guide.EXPORT_APPLICATION_URL
    with redislock.Client(operator.url() + PATIENT) as client:
        for account in ACCOUNTS:
            client.create(account, BALANCE)
    # Without the guide's BGREWRITEAOF, this would later delete the accounts.
    operator.run("redis-cli -n 1 SET cached 1 && redis-cli -n 1 FLUSHDB", operator.master)
    return operator


def rebalance_beside_audit(operator):
    audit = in_background(operator.audit)
    operator.perform("Rebalance")
    audit.result(programs.LIMIT)
    assert all(f"{STREAM}:{{" in keys for keys in operator.run_on_masters(f"redis-cli KEYS '{STREAM}:*'"))


def check_each_payment_counts_once(operator, database, paid):
    operator.audit()  # waits for the relays
    rows = changes(database, "stream, account, request, action")
    assert {stream for stream, *_ in rows} == {STREAM}
    assert sorted((account, key) for _, account, key, action in rows if action != "create") == sorted(paid)
    with redislock.Client(operator.url(EXPORT_URL) + PATIENT) as client:
        for account, count in collections.Counter(account for account, _ in paid).items():
            assert client.balance(account) == BALANCE - PRICE * count
        changes_guide.check_table(database, client, ACCOUNTS)


def retire_stream(operator):
    """Follow "Retire a stream" of docs/how-to/changes.md."""

    def keys():
        return set("".join(operator.run_on_masters("redis-cli KEYS 'redislock:*'")).split())

    poll(lambda: "up to date" in operator.health().output)
    operator.kill_relays()
    of_accounts = {key for key in keys() if key.endswith((":balance", ":history"))}
    operator.run_on_masters(DELETE_STREAM)
    url = operator.url(EXPORT_URL).replace("&change_stream=yes", PATIENT)
    invoke("deposit", "ann", 1, REDISLOCK_URL=url, code=OK)
    assert of_accounts <= keys()
    assert not any(key.startswith("redislock:changes") for key in keys())
    operator.run(HEALTH, operator.master)
    assert "relay" not in operator.health().output


@pytest.mark.timeout(2400 if LONG else 400)
@pytest.mark.parametrize("database", ["postgresql"], indirect=True)
def test_each_payment_has_one_row_after_the_move_and_crashes(operator, database):
    customers = Customers()
    with customers.paying(operator.url()):
        operator.set_up_sentinels()
    paid_before = list(customers.paid)
    assert re.findall(r"db\d+", operator.perform("Prepare the move").by("keyspace")) == ["db0"]
    assert operator.restart_as_cluster()
    operator.start_relays(count=2)
    operator.check()

    with customers.paying(operator.url(EXPORT_URL)):
        operator.add_master()
        operator.add_master()
        rebalance_beside_audit(operator)
        operator.add_master()
        rebalance_beside_audit(operator)
        for number in (0, 3):
            customers.wait_for_payments()  # so the replicas have acknowledged the moved keys, too
            operator.crash_master_and_relays(number)

    with redislock.Client(operator.url(EXPORT_URL) + PATIENT) as client:
        for account, key in paid_before:
            assert client.withdraw(account, PRICE, idempotency_key=key)
    check_each_payment_counts_once(operator, database, customers.paid)
    retire_stream(operator)


def pay_as_ann(operator, keys):
    """Make or repeat these payments, and return them."""

    async def pay():
        async with redislock.asyncio.Client(operator.url(EXPORT_URL) + PATIENT) as client:
            assert all(
                await asyncio.gather(*(client.withdraw("ann", PRICE, idempotency_key=key) for key in keys))
            )

    asyncio.run(pay())
    return [("ann", key) for key in keys]


def interrupt_rebalancing(operator, remaining):
    """Leave ann's slot half moved. The stored results of the `remaining` idempotency keys stay behind."""
    (source, _), (target, _) = operator.pairs
    source_id, target_id = (each.strip() for each in operator.run_on_masters("redis-cli CLUSTER MYID"))
    operator.run(f"redis-cli CLUSTER SETSLOT {SLOT} IMPORTING {source_id}", target)
    operator.run(f"redis-cli CLUSTER SETSLOT {SLOT} MIGRATING {target_id}", source)
    with redis.Redis("127.0.0.1", source.ports[SERVER_PORT], password=operator.password) as raw:
        keys = {key.encode() for key in raw.execute_command("CLUSTER GETKEYSINSLOT", SLOT, 10**6)}
        left = [key for key in keys if key.decode().partition(":once:")[2] in remaining]
        assert len(left) == len(remaining)
        address = "127.0.0.1", target.ports[SERVER_PORT]
        raw.migrate(*address, keys.difference(left), 0, 60_000, auth=operator.password)
        # After a timeout of MIGRATE, a key can be on both masters.
        raw.migrate(*address, left[0], 0, 60_000, copy=True, auth=operator.password)


@pytest.mark.timeout(300)
def test_repeated_payments_count_once_after_an_interrupted_rebalancing(operator, database):
    operator.move()
    operator.add_master()
    keys = [f'ann\'s "order" {number}' for number in range(1500)]
    paid = pay_as_ann(operator, keys)
    remaining = keys[1000:]
    customers, repaired = Customers(), threading.Event()

    def repeat():
        while not repaired.is_set():
            pay_as_ann(operator, remaining)

    with customers.paying(operator.url(EXPORT_URL)):
        interrupt_rebalancing(operator, remaining)
        repeating = in_background(repeat)
        try:
            printed = operator.perform("If the rebalancing is interrupted", last=4)
        finally:
            repaired.set()
        repeating.result(programs.LIMIT)
        operator.perform("If the rebalancing is interrupted", first=5)
    pay_as_ann(operator, keys)
    check_each_payment_counts_once(operator, database, paid + customers.paid)
    assert printed.by("COUNTKEYSINSLOT") == "0\n"


@pytest.mark.timeout(300)
def test_repair_waits_for_an_atomic_migration_that_the_servers_continue(operator, database):
    require_redis(8, 4, reason="CLUSTER MIGRATION")
    if "valkey_version" in operator.run("redis-cli INFO", operator.master):
        pytest.skip("Valkey lacks CLUSTER MIGRATION")
    operator.move()
    operator.add_master()
    paid = pay_as_ann(operator, ["before"])
    (source, _), (target, _) = operator.pairs
    operator.run("redis-cli CONFIG SET rdb-key-save-delay 1000000", source)  # a second for each key
    operator.run(f"redis-cli CLUSTER MIGRATION IMPORT {SLOT} {SLOT}", target)
    operator.perform("If the rebalancing is interrupted", last=1)
    assert operator.run("redis-cli GET 'redislock:{ann}:balance'", target) == f"{BALANCE - PRICE}\n"
    operator.run("redis-cli CONFIG SET rdb-key-save-delay 0", source)
    operator.perform("If the rebalancing is interrupted", first=4)
    check_each_payment_counts_once(operator, database, paid)


def stall_first_master(operator):
    """Let the master stall until it is replaced. It returns as a replica that writes a new AOF."""
    master, replica = operator.pairs[0]
    master.processes[SERVER_PORT].send_signal(signal.SIGSTOP)
    poll(lambda: "role:master" in operator.run("redis-cli INFO replication", replica))
    master.processes[SERVER_PORT].send_signal(signal.SIGCONT)
    poll(lambda: "master_link_status:up" in operator.run("redis-cli INFO replication", master))
    # A full copy does this, too, but whether the server needs one is a matter of chance.
    for setting in ("appendonly no", "rdb-key-save-delay 400000", "appendonly yes"):
        operator.run(f"redis-cli CONFIG SET {setting}", master)


def cut_power(operator, key):
    """Kill the first master and its replica just after a payment, and return this payment."""
    operator.wait_for_files_of_replica()
    paid = pay_as_ann(operator, [key])
    # A replica acknowledges a change before it has written it. After this command, it has.
    operator.run("redis-cli PING", operator.pairs[0][1])
    for machine in reversed(operator.pairs[0]):
        machine.kill()
    return paid


def cut_off(machine, key):
    """Let the server's files end within a payment."""
    file = machine.newest_aof()
    content = file.read_bytes()
    file.write_bytes(content[: content.index(key.encode())])


def append_zeros(machine):
    with machine.newest_aof().open("ab") as file:
        file.write(bytes(4096))


@pytest.mark.timeout(300)
def test_stalled_master_has_all_payments_after_a_later_restart_and_failover(operator, database):
    operator.move()
    operator.add_master()
    operator.add_master()
    operator.perform("Rebalance")
    stalled = operator.master
    customers = Customers()
    with customers.paying(operator.url(EXPORT_URL)):
        stall_first_master(operator)
        operator.replace_master(0, "When a master fails")

    paid = cut_power(operator, "last")
    file = operator.pairs[0][0].newest_aof()
    file.write_bytes(file.read_bytes().replace(b"\r\n*3\r\n", b"\r\n?3\r\n", 1))
    assert operator.examine_first_pair("last") == set()
    operator.replace_master(0, FORCE_FAILOVER)
    assert operator.pairs[0][0] is stalled
    check_each_payment_counts_once(operator, database, customers.paid + paid)


def restart_with_old_replica(operator, key):
    paid = cut_power(operator, key)
    cut_off(operator.pairs[0][1], key)
    assert operator.examine_first_pair(key) == {"old", "usable"}
    assert key in operator.perform(FROM_FILES).by("LRANGE")
    return paid


def restart_with_empty_replica(operator, key):
    paid = cut_power(operator, key)
    master, replica = operator.pairs[0]
    operator.run("rm -rf /var/lib/redis/appendonly* /var/lib/redis/dump.rdb", replica)
    append_zeros(master)
    assert operator.examine_first_pair(key) == {"empty", "old"}
    assert key in operator.perform(FROM_FILES).by("LRANGE")
    return paid


def restart_with_old_replica_and_zeros_on_master(operator, key):
    paid = cut_power(operator, key)
    master, replica = operator.pairs[0]
    cut_off(replica, key)
    append_zeros(master)
    assert operator.examine_first_pair(key) == {"old"}
    assert key in operator.perform(FROM_FILES).by("LRANGE")
    return paid


def restart_with_old_master(operator, key):
    paid = cut_power(operator, key)
    cut_off(operator.pairs[0][0], key)
    assert operator.examine_first_pair(key) == {"usable"}
    history = operator.perform(FROM_FILES, last=5).by("LRANGE")
    assert f"-{PRICE} " in history
    assert key not in history
    operator.replace_master(0, FORCE_FAILOVER)
    return paid


def crash_only_master(operator, key):
    paid = pay_as_ann(operator, [key])
    operator.pairs[0][0].kill()
    assert operator.examine_first_pair(key) == {"synced", "usable"}
    operator.replace_master(0, FORCE_FAILOVER)
    return paid


@pytest.mark.timeout(300)
def test_no_payment_is_lost_if_the_replica_does_not_take_over(operator, database):
    operator.move()
    paid = []
    for failure in (
        restart_with_old_replica,
        restart_with_empty_replica,
        restart_with_old_replica_and_zeros_on_master,
        restart_with_old_master,
        crash_only_master,
    ):
        paid += failure(operator, failure.__name__)
    check_each_payment_counts_once(operator, database, paid)


@pytest.mark.timeout(300)
@pytest.mark.parametrize("operator", ["redis-7.0"], indirect=True)
def test_replica_that_an_upgraded_master_has_emptied_is_not_promoted(operator, database):
    newer = find_redis(8, 8).path
    operator.move()
    master, replica = operator.pairs[0]
    paid = pay_as_ann(operator, ["last"])
    operator.run("redis-cli SHUTDOWN", master)
    master.install(newer)
    operator.run("redis-server /etc/redis/redis.conf", master)
    poll(lambda: operator.run("redis-cli DBSIZE", replica, check=False) == "0\n")
    master.kill()

    assert operator.examine_first_pair("last") == {"synced", "empty", "old", "usable"}
    assert operator.perform(FORCE_FAILOVER, last=4).by("DBSIZE") == "0\n"  # the check before the takeover
    replica.install(newer)
    procedure = ROWS["the replica is empty or old, even if it has synced"]
    assert "last" in operator.perform(procedure).by("LRANGE")
    check_each_payment_counts_once(operator, database, paid + pay_as_ann(operator, ["next"]))


@pytest.mark.timeout(300)
def test_replica_without_its_nodes_conf_does_not_replace_the_master(operator, database):
    operator.move()
    replica = operator.replica
    assert ALONE not in operator.run(SHOW_NODES, replica).split()
    paid = cut_power(operator, "last")
    operator.run("rm -r /var/lib/redis/*", replica)
    operator.run("redis-server /etc/redis/redis.conf", replica)

    operator.perform("When a master fails", last=1)  # the replica shows role:master
    assert ALONE in operator.run(SHOW_NODES, replica).split()
    operator.run(STOP_SERVER, replica)
    poll(lambda: not replica.runs())
    operator.continue_with_survivor("master")
    check_each_payment_counts_once(operator, database, paid + pay_as_ann(operator, ["next"]))


@pytest.mark.timeout(300)
@pytest.mark.parametrize(
    ("operator", "key"), [("default", "last"), ("redis-7.0", "file-upload-7")], indirect=["operator"]
)
def test_surviving_replica_takes_over_after_an_incomplete_write(operator, database, key):
    """The relay keeps running. It must have seen the replica before, as it has after a real move."""
    operator.perform("Prepare the move")
    operator.restart_as_cluster()
    paid = pay_as_ann(operator, ["first"])
    operator.wait_until_replica_is_listed()
    operator.start_relays()
    operator.audit()  # waits for the relay
    paid += cut_power(operator, key)
    operator.run("rm -r /var/lib/redis/*", operator.master)
    operator.replica.append_incomplete_write()
    operator.continue_with_survivor("replica")
    check_each_payment_counts_once(operator, database, paid + pay_as_ann(operator, ["next"]))


@pytest.mark.timeout(300)
def test_going_back_makes_earlier_transfers_usable_again(operator):
    def transfer(url):
        with redislock.Client(url + PATIENT) as client:
            assert client.transfer(*ACCOUNTS[:2], PRICE, idempotency_key="gift")
            assert client.balance("ann") == BALANCE - PRICE

    transfer(operator.url())
    operator.perform("Prepare the move")
    assert operator.restart_as_cluster() == str(BALANCE - PRICE)
    with pytest.raises(ValueError, match="hash tag"):
        transfer(operator.url(EXPORT_URL))
    operator.perform("Go back")
    transfer(operator.url())
    operator.audit(changes_guide.AUDIT)


def test_without_bgrewriteaof_the_flush_of_another_database_deletes_the_accounts(operator):
    operator.perform("Restart as a cluster")
    operator.run("redis-server /etc/redis/redis.conf", operator.master)
    assert operator.run("redis-cli KEYS '*:balance'", operator.master).split() == []
