"""The ledger logs all that it writes, acknowledges only what the database has, and refuses other clients."""

import itertools
import json
import time
from datetime import UTC, datetime, timedelta

import pytest
from shared.recovery.relay_steps import HASH, STREAM, agree, contents, crash, finish, go_back
from shared.servers.all_keys import read_all
from shared.servers.increx import require_increx
from shared.timing.waiting import in_background, wait_until

import redislock


@pytest.fixture
def connect(own_server, stack):
    """Make further clients of the server."""
    return lambda **options: stack.enter_context(redislock.Client(own_server.url, timeout=30, **options))


@pytest.fixture
def crash_and_restore(own_server, relay):
    def run():
        finish(relay)
        assert agree(relay)
        crash(own_server)
        finish(relay)

    return run


def test_history_has_a_limit_and_the_stream_shows_quotas(bank, raw, ann_has_100):
    for amount in (1, 2, 3):
        assert bank.move({"ann": -amount, bank.quota("calls", 10): -amount})
    assert [each.amount for each in bank.history("ann", 2)] == [-3, -2]
    [(_, fields)] = raw.xrevrange(STREAM, count=1)
    assert {"calls", "quota:month"} <= {
        each if isinstance(each, str) else each.decode() for each in fields.values()
    }


# ---- What is restored


def test_new_history_of_a_restored_account_expires_with_it(bank, raw, crash_and_restore):
    bank.init("ann", 100, expires_at=datetime.now(UTC) + timedelta(hours=1))
    crash_and_restore()
    assert bank.withdraw("ann", 1)
    assert 3000 < raw.ttl(bank.keys("ann")["history"]) <= 3601


def test_short_extension_does_not_shorten_a_restored_reservation(bank, crash_and_restore):
    bank.init("ann", 1000)
    bank.reserve("ann", 600, "job", hold=600)
    assert bank.extend("ann", "job", 0.01)
    time.sleep(0.02)
    assert bank.withdraw("ann", 1).balance == 399
    crash_and_restore()
    assert bank.balance("ann") == 399
    assert bank.cancel("ann", "job")
    assert bank.balance("ann") == 999


def test_reservation_of_a_tuple_expires_while_entries_wait(bank, relay, crash_and_restore):
    for user, balance in {"coupon": 100, "ann": 100, "bob": 600}.items():
        bank.init(user, balance)
    assert bank.reserve(("coupon", "ann"), 60, "job", hold=0.01)
    for _ in range(600):
        assert bank.withdraw("bob", 1)
    wait_until(lambda: bank.balance("coupon") == 100)
    assert bank.withdraw("coupon", 1)
    relay.batch = 250
    crash_and_restore()
    assert [bank.balance(each) for each in ("coupon", "ann", "bob")] == [99, 100, 0]


def test_missing_coupon_of_a_tuple_is_not_created(bank, crash_and_restore, ann_has_100):
    assert bank.reserve(("coupon", "ann"), 60, "job").confirm()
    crash_and_restore()
    assert (bank.balance("coupon"), bank.balance("ann")) == (None, 40)
    assert bank.init("coupon", 50, if_missing=True).created
    assert bank.balance("coupon") == 50


# ---- Waiting for the database


@pytest.mark.parametrize("key", [None, "key"])
def test_guard_vanishes_while_a_call_waits_for_the_database(bank, relay, raw, key, copied_ann):
    balance = bank.keys("ann")["balance"]

    def is_tested(timeout):
        """Return False if the machine was so slow that the call has ended too early."""
        before = raw.get(balance)
        options = {"idempotency_key": key and f"{key}{timeout}", "acks": "database", "timeout": timeout}
        call = in_background(lambda: bank.withdraw("ann", 10, **options))
        wait_until(lambda: raw.get(balance) != before or call.done())
        guard = raw.hget(HASH, "guard")
        raw.hdel(HASH, "guard")
        was_waiting = not call.done()
        error = call.exception(30)
        raw.hset(HASH, "guard", guard)
        if not was_waiting or raw.get(balance) == before:
            return False
        assert isinstance(error, redislock.NotReplicatedError)
        assert "nothing was" not in str(error)
        return True

    assert any(map(is_tested, (0.2, 1, 5)))


def test_repeated_confirm_at_a_former_master_is_not_missing(bank, relay, raw, copied_ann):
    """A former master has an open guard and an empty stream, but has never heard of the reservation."""
    former_master = contents(raw)
    raw.flushall()
    finish(relay)
    assert bank.reserve("ann", 60, "job").confirm()
    finish(relay)
    go_back(raw, former_master)
    call = in_background(lambda: bank.confirm("ann", "job", acks="database"))
    wait_until(lambda: raw.xlen(STREAM) or call.done())
    assert not call.done(), "the former master has decided alone"
    wait_until(lambda: finish(relay) or call.done())
    assert (call.result().status, call.result().replayed) == ("ok", True)
    assert bank.balance("ann") == 40


# ---- Clients that do not fit


def calls_of(client, ann, bob):
    """Return all kinds of calls about two accounts, by name. `ann` has the reservation "job"."""
    quota = client.quota(ann, 100)
    return {
        "init": lambda: client.init(ann, 1),
        "init if missing": lambda: client.init(f"{ann}2", 1, if_missing=True),
        "delete": lambda: client.delete(ann),
        "deposit": lambda: client.deposit(bob, 1),
        "lua": lambda: client.withdraw(bob, 1),
        "repeated": lambda: client.withdraw(bob, 1, idempotency_key="key"),
        "insufficient": lambda: client.withdraw(bob, 1000),
        "lock": lambda: client.withdraw(bob, 1, strategy="lock"),
        "watch": lambda: client.withdraw(bob, 1, strategy="watch"),
        "change with watch": lambda: client.change(bob, lambda _: -1),
        "change with lock": lambda: client.change(bob, lambda _: -1, strategy="lock"),
        "transfer": lambda: client.transfer(ann, bob, 1),
        "move": lambda: client.move({ann: -1, bob: 1}),
        "reserve": lambda: client.reserve((ann, bob), 1, "other"),
        "extend": lambda: client.extend(ann, "job", 900),
        "confirm": lambda: client.confirm(ann, "job"),
        "cancel": lambda: client.cancel(ann, "job"),
        "balance": lambda: client.balance(bob),
        "balance of a missing account": lambda: client.balance(f"{ann}2"),
        "history": lambda: client.history(bob),
        "outcome": lambda: client.outcome(bob, "key"),
        "refund": lambda: client.refund(bob, "key"),
        "expire": lambda: client.expire(ann, datetime(2100, 1, 1, tzinfo=UTC)),
        "expire never": lambda: client.expire(ann, None),
        "expires_at": lambda: client.expires_at(ann),
        "set": lambda: client.stock(ann).set(1),
        "add": lambda: client.stock(ann).add(1, "delivery"),
        "order": lambda: client.stock(ann).order(1, "order"),
        "limit": client.stock(ann).limit(bob, 1).acquire,
        "reservations": lambda: client.reservations(ann),
        "acquire": quota.acquire,
        "peek": quota.peek,
        "refund a quota": lambda: client.refund(quota, "paid"),
        "reset": quota.reset,
        "reserve a quota": lambda: client.reserve(quota, 1, "other"),
    }


def is_refused(call):
    try:
        call()
    except redislock.ConfigurationError as error:
        return "recovery=True" in str(error)
    return False


@pytest.mark.parametrize("has_stream", [False, True])
@pytest.mark.parametrize("tag", ["", "{eu}"])
def test_every_call_without_recovery_is_refused(connect, make_relay, raw, tag, has_stream):
    """The client has worked before recovery was switched on."""
    ann, bob = f"{tag}ann", f"{tag}bob"
    client = connect(change_stream=has_stream and (tag or True))
    client.init(ann, 100)
    client.init(bob, 100)
    assert client.withdraw(bob, 1, idempotency_key="key")
    assert client.reserve(ann, 10, "job", hold=600)
    assert client.reserve(client.quota(ann, 100), 5, "paid").confirm()
    assert client.reserve(ann, 10, "expired", hold=0.001)
    calls = calls_of(client, ann, bob)
    if not has_stream:
        calls["naive"] = lambda: client.withdraw_naive(bob, 1)
        calls["naive deposit"] = lambda: client.deposit_naive(bob, 1)
    make_relay(stream=tag or None, switch_on=True)

    def without_locks():
        return {key: value for key, value in contents(raw).items() if ":lock" not in key}

    before = without_locks()
    assert [name for name, call in calls.items() if not is_refused(call)] == []
    assert without_locks() == before


def test_recovery_of_a_tag_leaves_other_accounts_alone(connect, make_relay):
    make_relay(stream="{eu}", switch_on=True)
    client = connect()
    for user in ("ann", "{us}ann"):
        client.init(user, 100)
        assert client.withdraw(user, 1).balance == 99


@pytest.mark.ci  # runs with a newer server
@pytest.mark.parametrize("tag", ["", "{eu}"])
def test_increx_is_refused_one_call_late(connect, make_relay, own_server, raw, tag):
    require_increx(own_server.url)
    client, ann = connect(history_limit=0), f"{tag}ann"
    client.init(ann, 100)
    make_relay(stream=tag or None, switch_on=True)
    assert client.withdraw_increx(ann, 1)
    before = contents(raw)
    assert all(is_refused(lambda: client.withdraw_increx(ann, 1)) for _ in range(2))
    assert contents(raw) == before


@pytest.mark.parametrize(("option", "key"), [("balance_key", "money:{user}"), ("stock_key", "goods:{sku}")])
def test_other_keys_are_refused(connect, raw, option, key, ann_has_100):
    """The first copy would lack its keys."""
    other, before = connect(recovery=True, **{option: key}), contents(raw)
    for call in (lambda: other.init("ann", 1), lambda: other.balance("ann")):
        with pytest.raises(redislock.ConfigurationError, match=option):
            call()
    assert contents(raw) == before


@pytest.mark.ci
def test_call_that_waits_for_a_stopped_relay_asks_ever_more_rarely(bank, raw, copied_ann):
    raw.config_resetstat()
    with pytest.raises(redislock.NotReplicatedError):
        bank.withdraw("ann", 1, acks="database", timeout=1)
    questions = raw.info("commandstats")["cmdstat_hmget"]["calls"]
    assert questions <= 14 + 50  # 14 shorter pauses, then one question each 20 ms


def test_waiting_call_repeats_only_the_check(bank, relay, raw, copied_ann):
    raw.hdel(HASH, "guard")
    with raw.monitor() as monitor:
        call = in_background(lambda: bank.withdraw("ann", 1, timeout=120))
        commands = (each["command"] for each in monitor.listen())
        scripts = list(itertools.islice((each for each in commands if each.startswith("EVAL")), 12))
    finish(relay)
    assert call.result(120).balance == 99
    assert sum("{ann}" in each for each in scripts) <= 2  # twice if the server did not know the script


def test_calls_wait_until_recovery_is_switched_on(connect, make_relay, raw):
    """A relay alone does not switch it on."""
    client = connect(recovery=True)
    finish(make_relay())

    def names_the_command():
        with pytest.raises((redislock.TimeoutError, redislock.OutcomeUnknownError)) as caught:
            client.withdraw("ann", 1, timeout=0.1)
        is_timeout = caught.errisinstance(redislock.TimeoutError)
        return is_timeout and "redislock recovery enable --database URL`" in str(caught.value)

    # On a slow machine, the time ends while the client connects, or before the refusal arrives.
    assert any(names_the_command() for _ in range(10))
    call = in_background(lambda: client.init("ann", 100))
    assert raw.dbsize() == 0
    make_relay(switch_on=True)
    assert call.result(30).balance == 100


# ---- Data and stream agree


@pytest.mark.parametrize("recovery", [False, True])
def test_watch_withdraws_once_after_the_scripts_were_flushed(connect, make_relay, raw, recovery):
    """EXEC also succeeds if the script in it is unknown."""
    make_relay(switch_on=recovery)
    client = connect(change_stream=True, recovery=recovery)
    client.init("ann", 100)
    assert client.withdraw_watch("ann", 10)
    raw.script_flush()
    assert client.withdraw_watch("ann", 30).balance == 60
    assert client.balance("ann") == 60
    entries = [(fields["strategy"], fields["amount"]) for _, fields in raw.xrange(STREAM)]
    assert entries == [("init", "100"), ("watch", "-10"), ("watch", "-30")]
    if recovery:
        _, last = raw.xrange(STREAM).pop()
        assert ["set", client.keys("ann")["balance"], "", "60"] in json.loads(last["writes"])


@pytest.mark.parametrize("command", ["xadd", "set", "incrby", "zadd", "zrem", "lpush", "del", "pexpireat"])
def test_refused_write_leaves_data_and_stream_in_agreement(bank, connect, relay, raw, command):
    """A call either succeeds, or changes nothing."""
    raw.execute_command("ACL", "SETUSER", "app", "on", ">secret", "~*", "&*", "+@all", f"-{command}")
    calls = calls_of(connect(recovery=True, username="app", password="secret"), "ann", "bob")
    names = ("lua", "repeated", "watch", "transfer", "reserve", "extend", "confirm", "cancel", "acquire")
    refused = []

    def readable_contents():
        """Redis can store the same set or list in several ways."""
        return {key: (value, ttl > 0) for key, value, ttl in read_all(raw)}

    for user in ("ann", "bob"):
        bank.init(user, 100)
    assert bank.reserve("ann", 10, "job", hold=600)
    for name in (*names, "refund", "expire", "expire never", "init if missing", "init", "delete"):
        before = readable_contents()
        try:
            calls[name]()
        except redislock.Error:
            refused.append(name)
            assert readable_contents() == before, name
    assert refused
    assert agree(relay)


def test_change_that_cannot_be_undone_is_not_reported_as_safe_to_repeat(bank, raw):
    bank.init("ann", 100)
    bank.reserve("ann", 45, "open", hold=3600)
    raw.execute_command("ACL", "SETUSER", "default", "-incrby", "-zadd")
    with pytest.raises(redislock.PartlyAppliedError, match="do not repeat"):
        bank.cancel("ann", "open", acks="database")
