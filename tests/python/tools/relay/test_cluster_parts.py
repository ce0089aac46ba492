"""On a cluster, the stream has a part in each slot. One relay copies all, and one audit checks them."""

import functools
import itertools
import json
import signal
import time

import pytest
import redis
from redis.crc import key_slot
from shared.cluster.server_changes import pause, resume
from shared.processes import programs
from shared.processes.command_line import FAULT, OK, REFUSED, USAGE, invoke
from shared.relay.relay_steps import before_next, before_next_call, changes, finish, on_both_databases
from shared.servers.sql_query import query
from shared.timing.waiting import wait_until

import redislock
from redislock._tools.relay.audit import Audit
from redislock._tools.relay.relay import Relay
from redislock._tools.servers.cluster import TemporaryCluster

NAMES = [f"user-{number}" for number in range(60)]


def part_of(prefix, name):
    slot = key_slot(name.encode())
    number = next(number for number in itertools.count() if key_slot(b"%d" % number) == slot)
    return f"{prefix}:changes:{{{number}}}"


@pytest.fixture
def bank(cluster, user):
    with redislock.Client(cluster.url, prefix=user, change_stream=True, timeout=30) as client:
        yield client


@pytest.fixture
def raw(cluster):
    with redis.RedisCluster("127.0.0.1", cluster.nodes[0].port, decode_responses=True) as client:
        yield client
        client.disconnect_connection_pools()


@pytest.fixture
def relay(cluster, make_relay, user):
    return make_relay(cluster.url, prefix=user)


@pytest.fixture
def cli(cluster, user):
    return functools.partial(invoke, REDISLOCK_URL=cluster.url, REDISLOCK_PREFIX=user, code=OK)


def change_in_every_way(client, name):
    """Yield calls that take 1 each: six from the account, and two from its stock."""
    for strategy in ("lua", "lock", "watch"):
        yield functools.partial(client.withdraw, name, 1, strategy=strategy)
    yield lambda: client.reserve(name, 1, "job").confirm()
    yield lambda: client.change(name, lambda _: -1)
    yield lambda: client.move({client.quota(name, 5, per="day"): -1, name: -1})
    for strategy in ("lua", "naive"):
        yield functools.partial(client.stock(name).order, 1, strategy, strategy=strategy)


@pytest.mark.parametrize("name", ["ann", "{eu}:bob"])
def test_each_change_goes_to_the_part_in_its_slot(bank, raw, user, name):
    bank.init(name, 100)
    bank.stock(name).set(100)
    assert all(call() for call in change_in_every_way(bank, name))
    assert [int(fields["amount"]) for _, fields in raw.xrange(part_of(user, name))] == [100] * 2 + [-1] * 8


def test_existing_keys_need_no_hash_tag(cluster, relay, cli, user, database):
    pattern = f"{user}:balance:{{user}}"
    with redislock.Client(cluster.url, prefix=user, change_stream=True, balance_key=pattern) as client:
        client.init("ann", 100)
        assert client.withdraw("ann", 1)
    finish(relay)
    assert " 1 compared" in cli("audit", "--database", database, "--balance-key", pattern).stdout


@on_both_databases
@pytest.mark.parametrize(("batch", "sizes"), [(5000, [181]), (50, [50, 50, 50, 31])])
def test_relay_copies_all_parts_and_the_old_key(bank, relay, raw, cli, user, database, batch, sizes):
    raw.xadd(f"{user}:changes", {"at": int(time.time() - 100) * 1000, "user": "old", "amount": 3})
    for name in NAMES * 3:
        bank.init(name, 1)
    status = json.loads(cli("health", "--json").stdout)["relay"]
    assert (status["running"], status["behind"], status["delay"] >= 100) == (0, 181, True)
    relay.batch = batch
    for moved in itertools.accumulate(sizes):
        assert relay.step()
        assert relay.moved == moved
    assert not relay.step()
    totals = query(database, "SELECT account, sum(amount) FROM redislock_account_changes GROUP BY account")
    assert dict(totals) == dict.fromkeys([*NAMES, "old"], 3)
    assert set(changes(database, "stream")) == {(f"{user}:changes",)}


def test_drain_ends_while_payments_continue(bank, relay, database, monkeypatch):
    trim = relay.stream.trim
    monkeypatch.setattr(relay.stream, "trim", lambda entries: bank.deposit("ann", 1) and trim(entries))
    bank.init("ann", 100)
    assert relay.drain(10)
    assert changes(database, "amount") == [(100,)]


def test_backlog_counts_for_each_part(cluster, user):
    with redislock.Client(cluster.url, prefix=user, change_stream=True, backlog=2) as client:
        for name in ("ann", "bob"):
            client.init(name, 100)
            assert [client.withdraw(name, 1).status for _ in range(2)] == ["ok", "retry_later"]


@pytest.mark.ci
def test_part_with_an_error_does_not_stop_another(cluster, bank, raw, user, database):
    raw.set(part_of(user, "bad"), "no stream")
    arguments = ("relay", "--url", cluster.url, "--prefix", user, "--database", database)
    program = programs.start(programs.redislock_command(*arguments))
    error = program.stderr.readline()
    assert "WRONGTYPE" in error
    bank.init("good", 5)
    wait_until(lambda: not raw.xlen(part_of(user, "good")))
    program.send_signal(signal.SIGTERM)
    result = programs.finish(program, FAULT)
    assert result.stdout.endswith("total: 1 moved\n")
    assert result.stderr == error


# ---- The audit


def test_audit_reads_new_rows_of_a_part_whose_ids_are_behind(
    bank, relay, raw, cli, user, database, monkeypatch
):
    """Ann's master has a clock that is an hour ahead. Bob pays just before and after he is read."""
    raw.xadd(part_of(user, "ann"), {"no": "account"}, id=f"{int(time.time() + 3600) * 1000}-0")
    for name in ("ann", "bob"):
        bank.init(name, 100)
    finish(relay)

    def pay_and_copy():
        bank.withdraw("bob", 1)
        finish(relay)

    def pay():
        bank.withdraw("bob", 10)
        before_next(monkeypatch, Audit, "_wait_for_relay", pay_and_copy)

    before_next_call(monkeypatch, "reservations", pay)
    compare, found = Audit._compare, []  # the second comparison would hide a mistake of the first
    monkeypatch.setattr(Audit, "_compare", lambda *arguments: found.extend(compare(*arguments)) or [])
    assert " 2 compared" in cli("audit", "--database", database).stdout
    assert (found, bank.balance("bob")) == ([], 89)


def test_audit_needs_a_relay_and_finds_differences_on_all_masters(bank, relay, raw, cli, database):
    for name in NAMES:
        bank.init(name, 100)
        raw.incr(bank.keys(name)["balance"])
    assert "no relay" in cli("audit", "--database", database, "--wait", "0.1", code=FAULT).stderr
    finish(relay)
    report = json.loads(cli("audit", "--database", database, "--json", code=REFUSED).stdout)
    assert [difference["account"] for difference in report["differences"]] == sorted(NAMES)


# ---- The URL of one server


def test_calls_with_an_old_url_name_the_scheme_and_change_nothing(cluster, bank, raw, user):
    bank.init("ann", 100)
    bank.stock("ann").set(100)
    with redislock.Client(cluster.nodes[0].url, prefix=user, change_stream=True) as client:
        for call in (*change_in_every_way(client, "ann"), lambda: client.delete("ann")):
            with pytest.raises(redislock.ConfigurationError, match=r"redis\+cluster://"):
                call()
    assert (bank.balance("ann"), bank.stock("ann").level()) == (100, 100)
    assert bank.withdraw_lock("ann", 1), "the account is still locked"


def test_commands_with_an_old_url_find_the_stream(cluster, bank, cli, database):
    cli = functools.partial(cli, REDISLOCK_URL=cluster.nodes[0].url)
    cli("init", "ann", "1")
    assert "redis+cluster://" not in cli("health").stdout
    assert "redis+cluster://" in cli("health", "--url", f"{cluster.nodes[0].url}?change_stream=yes").stdout
    bank.init("ann", 100)
    assert "redis+cluster://" in cli("health", "--strict", code=REFUSED).stdout
    for command in ("deposit ann 5", f"relay --database {database}", f"audit --database {database}"):
        assert "redis+cluster://" in cli(*command.split(), code=USAGE).stderr
    assert cli("balance", "ann").stdout == "100\n"


# ---- A master that does not answer


@pytest.fixture
def own_cluster():
    """Its other masters keep working if one fails."""
    with TemporaryCluster(config={"cluster-require-full-coverage": "no"}) as cluster:
        yield cluster


def is_on_first_master(name):
    return key_slot(name.encode()) < 16384 // 3


@pytest.mark.ci
@pytest.mark.parametrize("when", ["before the round", "during the round"])
def test_frozen_master_does_not_stop_the_other_parts(own_cluster, stack, database, monkeypatch, when):
    client = stack.enter_context(redislock.Client(own_cluster.url, change_stream=True, timeout=2))
    for name in NAMES:
        client.init(name, 100)
    relay = stack.enter_context(Relay(client, database, batch=1))
    first, others = own_cluster.nodes[0], [name for name in NAMES if not is_on_first_master(name)]
    stack.callback(resume, first)
    method = "read" if when == "during the round" else "lengths"
    before_next(monkeypatch, relay.stream, method, lambda: pause(first))
    for _ in range(len(others) + (method == "read")):  # at most one step times out
        with pytest.raises(redislock.TimeoutError, match=str(first.port)):
            relay.step()
    assert sorted(name for (name,) in changes(database, "account")) == sorted(others)
    resume(first)
    assert relay.drain(30), relay.error
    assert len(changes(database, "account")) == len(NAMES)


@pytest.mark.ci
def test_relay_does_not_keep_reporting_to_a_dead_master(own_cluster, stack, database, monkeypatch):
    client = stack.enter_context(redislock.Client(own_cluster.url, change_stream=True, timeout=2))
    names = list(filter(is_on_first_master, NAMES))
    for name in names:
        client.init(name, 100)
    relay = stack.enter_context(Relay(client, database, batch=1))
    report, reports = relay.stream.report, []
    monkeypatch.setattr(relay.stream, "report", lambda *words: reports.append(words) or report(*words))
    monkeypatch.setattr("redislock._tools.relay.relay._REPORT_INTERVAL", 0)
    own_cluster.nodes[2].kill()  # it has the key of the reports
    assert not relay.drain(0)
    assert (relay.moved, len(reports)) == (len(names), 1)


@pytest.mark.ci
def test_commands_beside_a_dead_master(own_cluster, database):
    def cli(*arguments, code=OK):
        return invoke(*arguments, "--timeout", "2", "--url", own_cluster.url, code=code).output

    name = next(name for name in NAMES if not is_on_first_master(name))
    cli("init", name, "100")
    own_cluster.nodes[0].kill()
    cli("deposit", name, "5", code=FAULT)  # the dead master may have a part
    assert cli("balance", name) == "100\n"
    with redislock.Client(own_cluster.url, change_stream=True) as client:
        client.deposit(name, 1)
    cli("deposit", name, "2")
    cli("relay", "--once", "--batch", "1", "--database", database, code=FAULT)
    assert changes(database, "amount") == [(1,), (2,)]
    for command in (["health"], ["audit", "--database", database]):
        assert str(own_cluster.nodes[0].port) in cli(*command, code=FAULT)
