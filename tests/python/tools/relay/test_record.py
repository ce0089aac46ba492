"""`redislock record` gives each existing account a row, and changes no account."""

import json
import threading
import time
from types import SimpleNamespace

import pytest
from shared.examples.acl_rules import documented_rule
from shared.processes.command_line import FAULT, OK, REFUSED, USAGE, invoke
from shared.relay.random_calls import RandomCalls, after
from shared.relay.rebuilds import now
from shared.relay.relay_steps import STREAM, before_next, changes, finish
from shared.timing.waiting import in_background

import redislock
from redislock._tools.relay.in_flight import InFlight
from redislock._tools.relay.record import MAX_ENTRIES, RETRY_TIME

PATTERN = ("--balance-key", "balance:{user}")


def record(url, *arguments, code=OK):
    return json.loads(invoke("record", "--url", url, "--json", *arguments, code=code).stdout)


def problems(report):
    return {found["account"]: found["problem"] for found in report["problems"]}


def replace_pauses(monkeypatch, pause, clock=time.monotonic):
    monkeypatch.setattr("redislock._tools.relay.record.RETRY_TIME", RETRY_TIME)
    monkeypatch.setattr("redislock._tools.relay.record.time", SimpleNamespace(sleep=pause, monotonic=clock))


def fill_stream(raw, count):
    raw.eval("for _ = 1, ARGV[1] do redis.call('XADD', KEYS[1], '*', 'at', '0') end", 1, STREAM, count)


def test_entry_equals_that_of_expire_with_a_memo_for_accounts(bank, without_stream, raw):
    end = after(3600).replace(microsecond=0)
    without_stream.init("ann", 100, expires_at=end)
    without_stream.stock("tee").set(0)
    assert record(bank.url, "--stock", "tee", "--stock", "tee") == {"recorded": 2, "problems": []}
    bank.expire("ann", end)
    bank.expire(bank.stock("tee"), None)
    entries = [fields | {"at": None} for _, fields in raw.xrange(STREAM)]
    assert entries[0].pop("memo") == "redislock:record:"
    assert entries[:2] == entries[2:]


@pytest.mark.parametrize(("expired", "balance"), [(0, 5000), (2, 5000), (1001, None)])
def test_no_key_of_an_account_is_written(bank, without_stream, raw, relay, database, expired, balance):
    without_stream.init("ann", 5000 - expired, expires_at=after(3600))
    keys = bank.keys("ann")
    raw.delete(keys["history"])
    if expired:
        raw.zadd(keys["reservations"], {f"1 job-{number}": 1 for number in range(expired)})
    with raw.pipeline() as transaction:
        transaction.watch(*keys.values())
        record(bank.url, code=OK if balance else REFUSED)
        transaction.multi()
        transaction.ping().execute()  # raises if a key was written, even with the same value
    finish(relay)
    assert changes(database, "account, action, amount, balance") == [("ann", "expire", 0, balance)]


def test_problems_are_listed_and_do_not_stop_it(own_server, raw, cli, relay, database):
    raw.mset({f"balance:{number}": number for number in range(450)})
    raw.mset({"balance:1": "100.0", "balance:2": "", b"balance:\xff": 1, "balance:a:100:b": "007"})
    raw.delete("balance:3")
    raw.hset("balance:3", "cents", 3)
    with redislock.Client(own_server.url, balance_key=PATTERN[1]) as client:
        client.reserve("449", 5, "job", hold=600)
    report = record(own_server.url, *PATTERN, "--stock", "typo", code=REFUSED)
    assert problems(report) == {
        **dict.fromkeys(["1", "2", "3", "a:100:b"], "unreadable"),
        "449": "reserved",
        "\\xff": "invalid_name",
        "typo": "missing",
    }
    finish(relay)
    expected = {str(number): number for number in (0, *range(4, 449))}
    assert report["recorded"] == len(expected)
    assert dict(changes(database, "account, balance")) == expected | {"449": None}
    text = cli("record", *PATTERN, code=REFUSED)
    assert "account a:100:b: not recorded" in text
    assert text.endswith("recorded: 446, problems: 6")


def test_account_that_ends_meanwhile_is_no_problem(bank, without_stream, raw, monkeypatch):
    without_stream.init("ann", 100)
    before_next(monkeypatch, InFlight, "together", lambda: without_stream.delete("ann"))
    assert record(bank.url, code=REFUSED) == {"recorded": 0, "problems": []}
    assert raw.keys() == []


def test_only_reserved_accounts_are_tried_again(bank, without_stream, relay, database, monkeypatch):
    """Ann and Bob are never free at the same time."""
    for user in ("ann", "bob", "eve"):
        without_stream.init(user, 100)
    tee = without_stream.stock("tee")
    tee.set(3)
    for budget in ("ann", "bob", tee):
        without_stream.reserve(budget, 1, "job", hold=600)
    steps = iter(
        [
            lambda: None,
            lambda: without_stream.confirm("ann", "job"),
            lambda: without_stream.reserve("ann", 1, "next job", hold=600),
            lambda: [without_stream.cancel(budget, "job") for budget in ("bob", tee)],
        ]
    )
    replace_pauses(monkeypatch, lambda _: next(steps)())
    assert record(bank.url, "--stock", "tee") == {"recorded": 4, "problems": []}
    finish(relay)
    first_attempts = [("ann", None), ("bob", None), ("eve", 100), ("tee", None)]
    assert changes(database, "account, balance") == [*first_attempts, ("ann", 99), ("bob", 100), ("tee", 3)]


def test_rebuild_has_the_totals_of_accounts_that_were_tried_again(
    bank, without_stream, raw, relay, database, rebuild, audit, monkeypatch
):
    """Ann's reservations expire one after the other, and stay in Redis. Bob pays between the attempts."""
    end = after(3600).replace(microsecond=0)
    for user in ("ann", "bob"):
        without_stream.init(user, 100, expires_at=end)
        without_stream.reserve(user, 30, "job", hold=600)
    without_stream.reserve("ann", 5, "forgotten", hold=600)
    reservations = bank.keys("ann")["reservations"]
    first, second = raw.zrange(reservations, 0, -1)
    steps = iter(
        [
            lambda: raw.zadd(reservations, {first: 1}),
            lambda: bank.withdraw("bob", 7),
            lambda: [bank.confirm("bob", "job"), raw.zadd(reservations, {second: 1})],
        ]
    )
    replace_pauses(monkeypatch, lambda _: next(steps)())
    assert record(bank.url) == {"recorded": 2, "problems": []}
    finish(relay)
    assert changes(database, "account, balance") == [
        *[("ann", None), ("bob", None), ("bob", None), ("bob", 63)],
        *[("ann", 100), ("bob", 63)],
    ]
    before_loss = now()
    bank.reserve("bob", 20, "next job", hold=600)
    bank.withdraw("bob", 3)
    assert audit() == []
    raw.flushall()
    assert rebuild(before_loss) == {"ann": "init", "bob": "init"}
    assert [bank.balance(user) for user in ("ann", "bob")] == [100, 60]
    assert abs(bank.expires_at("ann") - end).total_seconds() < 1


@pytest.mark.parametrize("other_entries", [0, MAX_ENTRIES], ids=["short stream", "no relay"])
def test_retries_end_after_30_seconds(bank, without_stream, raw, monkeypatch, other_entries):
    without_stream.init("ann", 100)
    without_stream.reserve("ann", 1, "job", hold=600)
    fill_stream(raw, other_entries)
    monkeypatch.setattr("redislock._tools.relay.record._LOOK_INTERVAL", 1)
    pauses = []
    replace_pauses(monkeypatch, pauses.append, clock=lambda: len(pauses))  # each takes a second
    assert problems(record(bank.url, code=REFUSED)) == {"ann": "reserved"}
    assert len(pauses) == 30
    assert raw.xlen(STREAM) == other_entries + 1


def test_it_fails_if_it_has_recorded_nothing(own_server, without_stream, raw, cli):
    raw.set("wallet:ann", 100)
    without_stream.stock("tee").set(3)
    assert "balance_key" in cli("record", "--balance-key", "walet:{user}", code=REFUSED)
    assert "no account was found" in cli("record", "--stock", "tee", code=OK)


def test_payments_continue_and_the_audit_agrees(bank, audit):
    calls, stop = RandomCalls(bank), threading.Event()
    calls.make(50)

    def pay():
        while not stop.is_set():
            calls.make(1)

    paying = in_background(pay)
    try:
        assert sum(record(bank.url, code=None)["recorded"] for _ in range(5))
    finally:
        stop.set()
        paying.result()
    assert audit() == []


def test_it_pauses_while_the_stream_is_long(own_server, raw, monkeypatch):
    raw.mset({f"balance:{number}": 1 for number in range(500)})
    fill_stream(raw, MAX_ENTRIES)
    lengths = []

    def copy_after_three_looks(_):
        lengths.append(raw.xlen(STREAM))
        if len(lengths) == 3:
            raw.xtrim(STREAM, 0, approximate=False)

    replace_pauses(monkeypatch, copy_after_three_looks)
    result = invoke("record", "--url", own_server.url, "--json", *PATTERN, code=OK)
    assert lengths == [MAX_ENTRIES + 200] * 3
    assert result.stderr.count("more than 10,000 entries (now 10,200)") == 1
    assert json.loads(result.stdout)["recorded"] == 500


def test_user_of_the_application_can_record(own_server, raw, without_stream):
    raw.execute_command("ACL", "SETUSER", "shop", *documented_rule("shop", "production.md"))
    without_stream.init("ann", 100, expires_at=(end := after(3600)))
    url = own_server.url.replace("://", "://shop:shop-password@")
    assert record(url)["recorded"] == 1
    [(_, fields)] = raw.xrange(STREAM)
    assert int(fields["expires_at"]) / 1000 == pytest.approx(end.timestamp(), abs=1)
    raw.execute_command("ACL", "SETUSER", "shop", "-xadd")
    assert "has not finished" in invoke("record", "--url", url, code=FAULT).stderr


def test_all_masters_of_a_cluster(cluster, user, make_relay, database):
    with redislock.Client(cluster.url, prefix=user) as client:
        expected = {f"user-{number}": client.init(f"user-{number}", number).balance for number in range(30)}
    assert record(cluster.url, "--prefix", user)["recorded"] == 30
    finish(make_relay(cluster.url, prefix=user))
    assert dict(changes(database, "account, balance")) == expected


def test_progress_is_shown_only_on_a_terminal(own_server, ann_has_100):
    assert invoke("record", "--url", own_server.url, code=OK).stderr == ""
    assert (
        "recording"
        in invoke("record", "--url", own_server.url, FORCE_COLOR="1", TERM="xterm", code=OK).stderr
    )


def test_server_that_evicts_keys_is_refused(ann_has_100, raw, cli, stack):
    stack.callback(raw.config_set, "maxmemory-policy", "noeviction")
    raw.config_set("maxmemory-policy", "allkeys-lru")
    raw.config_set("maxmemory", "1gb")
    assert "evict" in cli("record", code=USAGE)
    assert raw.xlen(STREAM) == 1


def test_mistakes(cli, raw):
    assert "no account was found" in cli("record", code=REFUSED)
    assert "--stock" in cli("record", "--stock", "", code=USAGE)
    assert "memory://" in cli("record", "--url", "memory://", code=USAGE)
    assert raw.keys() == []
