"""docs/production.md and docs/how-to/own-server.md: an operator follows them while customers pay.

Killing a server is no power failure: the system still writes its cache to the disk.
"""

import collections
import hashlib
import re
import shlex
import shutil
import uuid
from urllib.parse import parse_qsl

import pytest
import redis
from shared.examples import changes_guide, payer
from shared.examples.acl_rules import DOCS, documented_rule
from shared.examples.procedures import (
    EXPORT_SENTINEL_URL,
    EXPORT_URL,
    SENTINEL_PORT,
    SERVER_PORT,
    SET_UP,
    Operator,
    blocks,
    bytes_to_remove,
    poll,
)
from shared.examples.recipes import section
from shared.processes import programs
from shared.processes.command_line import OK, REFUSED, invoke
from shared.relay.relay_steps import STREAM, changes
from shared.servers.server_version import find_redis
from shared.timing.waiting import in_background

import redislock

[PAYMENTS] = blocks(SET_UP, "python")
BALANCE = 10**9
WITH_STREAM = "&change_stream=yes"
PATIENT = "&timeout=60&acks_timeout=30"

pytestmark = pytest.mark.ci


class Application:
    """Three processes that pay, and what they have reported."""

    def __init__(self, folder, parameters):
        self._parameters = parameters  # for each URL
        self.events = collections.defaultdict(list)
        self.undone = set()  # by a restore
        self._log = folder / "application.log"
        source = "from shared.examples.payer import main; main()"
        with self._log.open("w") as log:
            self._processes = [programs.start_python(source, name, PAYMENTS, stderr=log) for name in "abc"]
        self._readers = [
            in_background(lambda process=process: self._read(process)) for process in self._processes
        ]

    def _read(self, process):
        for line in process.stdout:
            event, _, detail = line.strip().partition(" ")
            self.events[event].append(detail)

    def wait_until(self, condition):
        def check():
            assert all(process.poll() is None for process in self._processes), self._log.read_text()
            return condition()

        poll(check)

    def tell(self, command):
        expected = len(self.events["done"]) + len(self._processes)
        for process in self._processes:
            print(command, file=process.stdin, flush=True)
        self.wait_until(lambda: len(self.events["done"]) == expected)

    def connect(self, url):
        # The timeout is short, because a pause waits for the calls that cannot succeed.
        self.tell(f"connect {url}{self._parameters}&timeout=1.5")

    def wait_for_payments(self):
        """Wait until each process has paid several more orders."""
        before = len(self.events["paid"])
        self.wait_until(lambda: all(self._paid_by(name, before) >= 3 for name in "abc"))

    def _paid_by(self, name, start):
        return sum(order.startswith(name) for order in self.events["paid"][start:])

    def wait_for_error(self, text):
        before = len(self.events["error"])
        self.wait_until(lambda: any(text in error for error in self.events["error"][before:]))

    def end(self):
        self.tell("settle")
        for process in self._processes:
            process.stdin.close()
        for process, reader in zip(self._processes, self._readers, strict=True):
            assert process.wait(programs.LIMIT) == 0, self._log.read_text()
            reader.result(programs.LIMIT)


class Relays:
    """Two relays of docs/how-to/changes.md."""

    def __init__(self, database, folder):
        self._database, self._log = database, folder / "relays.log"
        self._processes = []

    def connect(self, url):
        for process in self._processes:
            process.kill()
        relay = programs.redislock_command("relay", "--database", self._database, "--url", url)
        with self._log.open("a") as log:
            self._processes = [programs.start(relay, stdout=log, stderr=log) for _ in range(2)]

    def use_sentinels(self, operator, _):
        url = operator.url(EXPORT_SENTINEL_URL).replace("shop:shop-", "relay:relay-")
        self.connect(url + WITH_STREAM)

    def check_table(self, operator, application):
        application.tell("pause")
        with redislock.Client(operator.url(), timeout=60, acks_timeout=30) as client:
            assert client.reserve("ann", 40, "open", hold=3600)
            pay_as_ann(operator)
            poll(lambda: operator.run(f"redis-cli XLEN {STREAM}", operator.master) == "0\n")
            changes_guide.check_table(self._database, client, ["ann", payer.ACCOUNT])
            assert client.cancel("ann", "open")
        rows = changes(self._database, "account, request")
        copied = [key.removeprefix("order-") for account, key in rows if account == payer.ACCOUNT and key]
        assert sorted(copied) == sorted(charged_orders(operator, application))
        assert set(copied) >= set(application.events["paid"])
        assert all(process.poll() is None for process in self._processes), self._log.read_text()
        application.tell("resume")
        url = f"redis://audit:audit-password@127.0.0.1:{operator.master.ports[SERVER_PORT]}"
        programs.run(programs.redislock_command("audit", "--database", self._database, "--url", url))


@pytest.fixture
def operator(tmp_path):
    operator = Operator(tmp_path)
    operator.set_up_servers()
    return operator


def command(operator, *arguments):
    """Run a command of redislock with the application's URL."""
    url = operator.url() + PATIENT
    return invoke(*arguments, REDISLOCK_URL=url, code=OK).output


def pay_as_ann(operator):
    """Make the payment that the operator looks for, and return its key."""
    key = f"order-{uuid.uuid4()}"
    command(operator, "withdraw", "ann", 1, "--idempotency-key", key)
    return key


def charged_orders(operator, application):
    """Return the orders that the master knows, and check that each was charged once."""
    with redislock.Client(operator.url(), timeout=60, acks=0) as client:
        orders = application.events["ordered"]
        charged = {order for order in orders if client.outcome(payer.ACCOUNT, f"order-{order}")}
        assert client.balance(payer.ACCOUNT) == BALANCE - payer.PRICE * len(charged)
    return charged


def lose_files(machine):
    shutil.rmtree(machine.data)
    machine.data.mkdir()


def restart_replica(operator, application):
    operator.perform("Restart the replica")
    application.wait_for_payments()
    operator.replica.kill()
    application.wait_for_error("NotReplicatedError")
    health = operator.health()
    assert health.exit_code == REFUSED, health.output
    operator.perform("Resume service")


def restart_master(operator, _):
    operator.perform("Restart the master")


def fill_memory(operator, application):
    assert "\n0\n" not in operator.run("redis-cli CONFIG GET maxmemory", operator.master)
    operator.run("redis-cli CONFIG SET maxmemory 100kb", operator.master)
    application.wait_for_error("OOM")
    operator.perform("When the memory is full")


def crash_both_and_lose_files_of_replica(operator, _):
    key = pay_as_ann(operator)
    operator.master.kill()
    operator.replica.kill()
    lose_files(operator.replica)
    operator.master.append_incomplete_write()
    printed = operator.perform("After a crash")
    assert "master_link_down_since_seconds:-1" in printed.by("INFO")
    assert 0 < bytes_to_remove(printed) < 1000
    assert key not in printed.by("LRANGE")
    assert key in operator.perform("Find the newest copy").by("LRANGE")
    assert key in operator.perform("Use the master's files").by("LRANGE")


def set_up_sentinels(operator, application):
    operator.actions["use-sentinel-url"] = lambda: application.connect(operator.url(EXPORT_SENTINEL_URL))
    operator.set_up_sentinels()


def crash_master_and_damage_its_files(operator, application):
    key = pay_as_ann(operator)
    operator.master.kill()
    file = operator.master.newest_aof()
    file.write_bytes(file.read_bytes().replace(b"\r\n*3\r\n", b"\r\n?3\r\n", 1))
    printed = operator.perform("After a crash")
    assert re.search(r"master_link_down_since_seconds:\d", printed.by("INFO"))
    assert bytes_to_remove(printed) > 1000
    assert key in printed.by("LRANGE")
    new_url = operator.url(EXPORT_URL, master=operator.replica)
    operator.actions["use-replica-url"] = lambda: application.connect(new_url)
    operator.perform("Promote the replica")


def ask_sentinel(operator, machine, question):
    return operator.run(
        f"redis-cli -p {SENTINEL_PORT} SENTINEL {question} shop", machine, check=False
    ).split()


def wait_until_sentinels_are_ready(operator):
    """After their start, they need a moment to find each other and the replica."""

    def is_ready(machine):
        knows_others = ask_sentinel(operator, machine, "CKQUORUM")[:2] == ["OK", "3"]
        return knows_others and "ok" in ask_sentinel(operator, machine, "REPLICAS")

    poll(lambda: all(map(is_ready, operator.sentinels)))


def crash_master_and_wait_for_sentinels(operator):
    """Return the key of the last payment."""
    wait_until_sentinels_are_ready(operator)
    key = pay_as_ann(operator)
    operator.master.kill()
    port = str(operator.replica.ports[SERVER_PORT])
    for machine in operator.sentinels:
        poll(lambda machine=machine: port in ask_sentinel(operator, machine, "GET-MASTER-ADDR-BY-NAME"))
    return key


def let_sentinels_replace_master(operator, _):
    key = crash_master_and_wait_for_sentinels(operator)
    assert key in operator.perform("After a failover by the Sentinels").by("LRANGE")
    operator.perform("Make the old master a replica")


def undo_failover_to_empty_replica(operator, _):
    key = crash_master_and_wait_for_sentinels(operator)
    operator.replica.kill()
    lose_files(operator.replica)
    operator.run("redis-server /etc/redis/redis.conf", operator.replica)
    assert key not in operator.perform("After a failover by the Sentinels").by("LRANGE")
    operator.perform("After a failover by the Sentinels", part=1)
    assert key in operator.perform("Find the newest copy").by("LRANGE")
    assert key in operator.perform("Use the master's files").by("LRANGE")


def back_up_and_restore(operator, application):
    balance = command(operator, "balance", "ann").split()
    paid_before = set(application.events["paid"])
    on_master, elsewhere = operator.master.tmp / "backup.rdb", operator.master.root.parent / "backup.rdb"
    operator.actions |= {
        "move-backup-away": lambda: on_master.rename(elsewhere),
        "bring-backup": lambda: elsewhere.rename(on_master),
        "stop-application": lambda: application.tell("pause"),
        "rebuild": lambda: None,  # see tests/docs/relay/test_guide.py
        "repeat-deletions": lambda: None,  # see tests/docs/relay/test_guide.py
        "start-application": lambda: note_undone_orders_and_resume(operator, application),
    }
    operator.perform("Make a backup")
    key = pay_as_ann(operator)
    application.wait_for_payments()
    application.wait_for_payments()  # the first ones may have been applied before the backup

    printed = operator.perform("Restore a backup")
    assert printed.by("grep") == ""  # on the master, which comes last
    assert printed.by("GET").split() == balance
    assert operator.run("redis-cli GET 'redislock:{ann}:balance'", operator.replica).split() == balance
    assert application.undone
    assert not application.undone & paid_before
    command(operator, "withdraw", "ann", 1, "--idempotency-key", key)
    assert int(command(operator, "balance", "ann")) == int(*balance) - 1


def note_undone_orders_and_resume(operator, application):
    application.undone = set(application.events["paid"]) - charged_orders(operator, application)
    application.tell("resume")


def plan_failover(operator, _):
    wait_until_sentinels_are_ready(operator)
    operator.perform("Plan a failover")


def change_passwords(operator):
    operator.actions["use-new-password"] = lambda: None
    operator.perform("Change a password")
    operator.perform("Change a password", part=1)
    operator.perform("Restart the master")
    operator.perform("Restart the replica")
    for machine in (operator.master, operator.replica):
        for user, old in (("default", "admin-password"), ("shop", "shop-password")):
            assert "WRONGPASS" in operator.run(f"redis-cli AUTH {user} {old}", machine, check=False)
            assert operator.run(f"redis-cli AUTH {user} new-{old}", machine) == "OK\n"


@pytest.mark.timeout(400)
@pytest.mark.parametrize("has_stream", [False, True])
def test_procedures_keep_every_payment_that_the_pages_promise_to_keep(
    operator, tmp_path, database, has_stream
):
    relays = Relays(database, tmp_path)
    if has_stream:
        relays.connect(operator.url(changes_guide.EXPORT_RELAY_URL))
        operator.export_url = changes_guide.EXPORT_APPLICATION_URL
    for setting, value in {"save": "", "repl-diskless-sync-delay": "0"}.items():
        assert operator.run(f"redis-cli CONFIG GET {setting}", operator.master) == f"{setting}\n{value}\n"
    for account in ("ann", payer.ACCOUNT):
        command(operator, "init", account, BALANCE)
    application = Application(tmp_path, WITH_STREAM if has_stream else "")
    application.connect(operator.url(EXPORT_URL))
    application.wait_for_payments()
    for procedure in (
        restart_replica,
        fill_memory,
        crash_both_and_lose_files_of_replica,
        set_up_sentinels,
        *([relays.use_sentinels] if has_stream else []),
        restart_master,
        crash_master_and_damage_its_files,
        undo_failover_to_empty_replica,
        let_sentinels_replace_master,
        *([relays.check_table] if has_stream else []),
        back_up_and_restore,
        plan_failover,
    ):
        procedure(operator, application)
        application.wait_for_payments()
    application.events["renewed"].clear()
    application.wait_until(lambda: set(application.events["renewed"]) == set("abc"))
    application.end()

    assert sorted(application.events["paid"]) == sorted(application.events["ordered"])
    assert charged_orders(operator, application) == set(application.events["paid"]) - application.undone
    assert not [error for error in application.events["error"] if "PermissionDenied" in error]
    change_passwords(operator)


def test_key_of_a_command_lasts_as_long_as_that_of_the_application(operator, monkeypatch):
    [deposit] = re.findall(r"`redislock (deposit .+?)`", SET_UP)
    # Without the URL's parameters, because the program must not depend on them.
    monkeypatch.setenv("REDISLOCK_URL", operator.url().partition("?")[0])
    payments = {}
    exec(PAYMENTS, payments)
    with payments["client"]:
        payments["open_account"]("ann")
        command(operator, *deposit.split())
        assert payments["charge"]("ann", 1, 17)
    [with_longer_time] = re.findall(r'`REDISLOCK_URL="(.+?)"`', SET_UP)
    url = with_longer_time.replace("$REDISLOCK_URL", operator.url() + PATIENT)
    invoke("deposit", "ann", 1, "--idempotency-key", "webhook", REDISLOCK_URL=url, code=OK)
    for key, days in {deposit.split()[-1]: 7, "order-17": 7, "webhook": 400}.items():
        seconds = int(operator.run(f"redis-cli TTL 'redislock:{{ann}}:once:{key}'", operator.master))
        assert seconds == pytest.approx(days * 86_400, abs=600)


def test_application_may_warn_of_a_low_balance(operator, capsys):
    [init] = re.findall(r"`redislock (init .+?)`", SET_UP)
    command(operator, *init.split())
    command(operator, "deposit", "ann", 600)
    with redislock.Client(operator.url() + PATIENT) as client:
        names = {"client": client}
        for each in section("docs/how-to/payments.md", "## When the balance is low", "## Payouts"):
            if each.startswith(("def ", "LOW =")):
                exec(each, names)
        for _ in range(2):
            assert names["charge"]("ann", 101, "request").balance == 499
    assert capsys.readouterr().out.count("few credits left") == 1


def test_all_urls_of_the_application_keep_keys_for_the_same_time():
    pages = "".join(page.read_text(encoding="utf-8") for page in DOCS.rglob("*.md"))
    queries = re.findall(r"://shop:shop-password@[^?']+\??(.*)'", pages)
    assert {dict(parse_qsl(query)).get("idempotency_ttl") for query in queries} == {str(7 * 86_400)}


def test_files_are_repaired_although_redis_7_0_takes_them_for_manifests(tmp_path):
    key = "file-upload-7"
    operator = Operator(tmp_path, server=find_redis(7, 0).path)
    operator.set_up_servers()
    operator.export_url = changes_guide.EXPORT_APPLICATION_URL
    command(operator, "init", "ann", 100)
    command(operator, "withdraw", "ann", 1, "--idempotency-key", key)
    operator.run("redis-cli PING", operator.replica)  # it has then written the payment
    for machine in (operator.replica, operator.master):
        machine.kill()
        machine.append_incomplete_write()
        assert "Invalid AOF manifest" in operator.run(
            "redis-check-aof /var/lib/redis/*/*.aof", machine, check=False
        )

    printed = operator.perform("After a crash")
    assert 0 < bytes_to_remove(printed) < 1000
    assert key in printed.by("LRANGE")
    assert key in operator.perform("Find the newest copy").by("LRANGE")
    # Without its last step, whose `health` would report that no relay runs.
    assert key in operator.perform("Use the master's files", last=5).by("LRANGE")
    assert command(operator, "balance", "ann") == "99\n"


def test_switching_the_aof_on_waits_for_a_rewrite_that_is_only_scheduled(operator):
    command(operator, "init", "ann", 100)
    operator.replica.kill()
    operator.run("redis-cli CONFIG SET appendonly no", operator.master)
    operator.run("rm -r /var/lib/redis/appendonly*", operator.master)
    operator.run("redis-cli CONFIG SET rdb-key-save-delay 400000", operator.master)  # microseconds
    operator.run("redis-cli BGSAVE", operator.master)  # the rewrite has to wait for it
    operator.perform("Switch the AOF on")
    operator.master.kill()
    operator.run("redis-server /etc/redis/redis.conf", operator.master)
    assert command(operator, "balance", "ann") == "100\n"


# They show the settings, the users, or the commands of other clients.
REVEALING = (
    "CONFIG GET *",
    "ACL LIST",
    "ACL GETUSER default",
    "SLOWLOG GET",
    "MONITOR",
    "SENTINEL CONFIG GET *",
)
ARGUMENTS = ("", "*", "0", "everything", "default", "shop", "requirepass", "masterauth")


def replies_to(lines, url):
    """Send commands on one connection, directly and from a script. Return the replies and errors."""
    from_script = ["EVAL", "return redis.call(unpack(ARGV))", 0]
    with redis.Redis.from_url(url) as connection:
        connection.response_callbacks.clear()
        pipeline = connection.pipeline(transaction=False)
        for line in lines:
            pipeline.execute_command(*line.split()).execute_command(*from_script, *line.split())
        return pipeline.execute(raise_on_error=False)


def replies_to_allowed_commands(rule, url):
    # AUTH fails with these arguments, and redis-py then closes the connection.
    names = [word[1:].replace("|", " ") for word in rule if word.startswith("+") and word != "+auth"]
    return [replies_to([f"{name} {argument}" for argument in ARGUMENTS], url) for name in names]


def test_no_command_reveals_a_password_to_the_application(operator):
    operator.actions["use-sentinel-url"] = lambda: None
    operator.set_up_sentinels()
    users = [(SENTINEL_PORT, "watcher:watcher-password", documented_rule("watcher", "how-to/own-server.md"))]
    for name in ("shop", "relay", "audit"):
        users += [(SERVER_PORT, f"{name}:{name}-password", documented_rule(name, "production.md"))]
    for name in ("shop", "worker"):
        users += [(SERVER_PORT, f"other-{name}:secret", documented_rule(name))]
        operator.run(
            f"redis-cli ACL SETUSER other-{name} {shlex.join(documented_rule(name))}", operator.master
        )

    seen = [command(operator, "health"), command(operator, "health", "--json"), command(operator, "locks")]
    for port, login, rule in users:
        url = f"redis://{login}@127.0.0.1:{operator.master.ports[port]}"
        assert all(isinstance(reply, redis.ResponseError) for reply in replies_to(REVEALING, url)), login
        seen.append(str(replies_to_allowed_commands(rule, url)))
        assert "PONG" in seen[-1]
    for password in (f"{name}-password" for name in ("admin", "shop", "relay", "audit", "watcher")):
        digest = hashlib.sha256(password.encode()).hexdigest()
        assert not [text for text in seen if password in text or digest in text]


def test_pages_combine_the_rules_of_the_reference():
    """The rules of the reference are tested with every kind of call."""

    def commands(rule):
        return {word for word in rule if word.startswith(("+", "&"))}

    expected = commands([*documented_rule("shop"), *documented_rule("worker"), "+wait", "+xadd", "+xlen"])
    assert commands(documented_rule("shop", "production.md")) == expected
    assert commands(documented_rule("watcher", "how-to/own-server.md")) == commands(
        documented_rule("watcher")
    )
