"""Races on Redis: the interleaving is always the same."""

import os
import re
import signal
import threading
import time
from pathlib import Path

import pytest
import redis

import redislock
from redislock.demos._explain import redis as redis_race
from redislock.demos._explain.buyer import open_buyers

READ = ("EXISTS reservations", "GET balance", "TIME")
READS = ("EXISTS reservations", "GET balance", "LLEN history", "TIME")
WATCH = ("WATCH balance history reservations", *READS)
EXEC = ("MULTI", "DECRBY balance 1", "LPUSH history entry", "EXEC")
ACQUIRE = ("SET lock token NX PX 300000", "GET lock", *READS)
WRITE = ("SET balance 4", "LPUSH history entry", "LTRIM history 0 99")
SCRIPT = ("EVALSHA withdraw balance history reservations",)
COMMIT = ("EVALSHA commit balance history lock reservations",)

# Buyer, action, commands, replies, and the balance afterwards.
TIMELINES = {
    "naive": [
        ("A", "reads 5", READ, ("0", "5", "the time"), 5),
        ("B", "reads 5", READ, ("0", "5", "the time"), 5),
        ("A", "writes 4", WRITE, ("OK", "1", "OK"), 4),
        ("B", "writes 4", WRITE, ("OK", "2", "OK"), 4),
    ],
    "lua": [
        ("A", "script: 5 - 1 = 4", SCRIPT, ("ok 4",), 4),
        ("B", "script: 4 - 1 = 3", SCRIPT, ("ok 3",), 3),
    ],
    "lock": [
        ("A", "acquires the lock, reads 5", ACQUIRE, ("OK", "token", "0", "5", "0", "the time"), 5),
        ("B", "lock busy, waits", ACQUIRE, ("nil", "token", "0", "5", "0", "the time"), 5),
        ("A", "writes 4, lock released", COMMIT, ("ok",), 4),
        ("B", "acquires the lock, reads 4", ACQUIRE, ("OK", "token", "0", "4", "1", "the time"), 4),
        ("B", "writes 3, lock released", COMMIT, ("ok",), 3),
    ],
    "watch": [
        ("A", "watches, reads 5", WATCH, ("OK", "0", "5", "0", "the time"), 5),
        ("B", "watches, reads 5", WATCH, ("OK", "0", "5", "0", "the time"), 5),
        ("A", "EXEC: 5 - 1 = 4", EXEC, ("OK", "QUEUED", "QUEUED", "[4, 1]"), 4),
        ("B", "EXEC returns null", EXEC, ("OK", "QUEUED", "QUEUED", "nil"), 4),
        ("B", "watches, reads 4", WATCH, ("OK", "0", "4", "1", "the time"), 4),
        ("B", "EXEC: 4 - 1 = 3", EXEC, ("OK", "QUEUED", "QUEUED", "[3, 2]"), 3),
    ],
}
# The step in which a loss is prevented, and the beginning of the explanation.
PREVENTED_LOSSES = {
    "lua": (2, "the script reads and writes in one atomic step: B sees the 4 that A left"),
    "lock": (2, "lock busy: A holds it"),
    "watch": (4, "EXEC returned null: A changed the balance after B's WATCH"),
}


@pytest.fixture
def url(server):
    return server.url


@pytest.mark.parametrize("strategy", TIMELINES)
def test_steps_and_deletion_of_keys(url, raw, user, strategy):
    race = redis_race.run(url, strategy=strategy, prefix=user)
    assert raw.keys(f"{user}*") == []
    steps = [(each.buyer, each.text.action, each.commands, each.replies, each.balance) for each in race.steps]
    assert steps == TIMELINES[strategy]
    assert [each.number for each in race.steps] == list(range(1, len(steps) + 1))
    saved = {each.number: each.text.prevented for each in race.steps if each.text.prevented}
    if strategy == "naive":
        assert saved == {}
        assert [each.number for each in race.steps if each.text.lost] == [4]
        assert race.steps[3].text.lost.startswith("the balance was 4 by then, not the 5 that B had read")
        assert (race.consistency.summary, race.withdrawn, race.end) == ("lost 1", 2, 4)
    else:
        [(number, reason)] = saved.items()
        assert number == PREVENTED_LOSSES[strategy][0]
        assert reason.startswith(PREVENTED_LOSSES[strategy][1])
        assert not any(each.text.lost for each in race.steps)
        assert (race.consistency.summary, race.withdrawn, race.end) == ("passed", 2, 3)


@pytest.mark.parametrize("strategy", TIMELINES)
def test_race_is_reproducible(url, user, strategy):
    runs = [redis_race.run(url, strategy=strategy, prefix=user, buyers=3).as_dict() for _ in range(4)]
    assert runs[1:] == runs[:1] * 3


@pytest.mark.parametrize("strategy", ["lua", "lock", "watch"])
@pytest.mark.parametrize(("balance", "amount", "buyers"), [(5, 1, 4), (5, 3, 3), (0, 1, 2), (1, 1, 12)])
def test_safe_strategies_pass_with_more_buyers_than_money(url, user, strategy, balance, amount, buyers):
    race = redis_race.run(url, strategy=strategy, prefix=user, balance=balance, amount=amount, buyers=buyers)
    successful = min(buyers, balance // amount)
    assert race.consistency.summary == "passed"
    assert (race.withdrawn, race.end) == (successful * amount, balance - successful * amount)
    statuses = [str(each.status) for each in race.results.values()]
    assert sorted(statuses) == ["insufficient"] * (buyers - successful) + ["ok"] * successful
    assert [each.status for each in race.steps if each.status].count("ok") == successful


@pytest.mark.ci
@pytest.mark.parametrize("strategy", ["lock", "watch"])
def test_all_buyers_retry_whatever_max_contenders_is(url, user, strategy):
    race = redis_race.run(f"{url}?max_contenders=1", strategy=strategy, prefix=user, balance=12, buyers=12)
    assert [each.attempts for each in race.results.values()] == list(range(1, 13))


def test_naive_pays_the_last_unit_to_everybody(url, user):
    race = redis_race.run(url, strategy="naive", prefix=user, balance=1, buyers=5)
    assert (race.withdrawn, race.end, race.consistency.lost) == (5, 0, 4)
    assert [bool(each.text.lost) for each in race.steps] == [False] * 6 + [True] * 4


@pytest.mark.parametrize(("strategy", "reads"), [("naive", 3), ("lock", 1), ("lock", 2), ("watch", 3)])
def test_keys_are_deleted_after_an_interrupt(server, raw, user, monkeypatch, strategy, reads):
    calls = []
    read_balance = redislock.Client.balance

    def interrupt_read(self, *arguments):
        calls.append(1)
        if len(calls) == reads:
            raise KeyboardInterrupt
        return read_balance(self, *arguments)

    monkeypatch.setattr(redislock.Client, "balance", interrupt_read)
    with pytest.raises(KeyboardInterrupt):
        redis_race.run(server.url, strategy=strategy, prefix=user)
    assert raw.keys(f"{user}*") == []


def test_unresponsive_server_ends_the_race_at_the_timeout(own_server, user):
    os.kill(own_server.pid, signal.SIGSTOP)
    try:
        with pytest.raises(redislock.TimeoutError):
            redis_race.run(own_server.url, prefix=user, timeout=0.1)
    finally:
        os.kill(own_server.pid, signal.SIGCONT)


def test_unfinished_buyer_ends_with_the_race(server, user):
    """Otherwise, it would later log the end of its proxy as an outage."""
    threads = []

    def purchase(client, name):
        threads.append(threading.current_thread())
        try:
            return client.withdraw_lock(name, 1)
        finally:
            time.sleep(0.2)  # as on a busy machine

    with open_buyers(server.url, ("A",), prefix=user, timeout=30) as [buyer]:
        buyer.start(purchase)
        assert buyer.wait() is not None
    assert [thread.is_alive() for thread in threads] == [False]


def test_server_not_reachable(user):
    with pytest.raises(redislock.ConnectionError):
        redis_race.run("redis://127.0.0.1:1", prefix=user)


@pytest.mark.parametrize(
    ("options", "error", "expected"),
    [
        ({"strategy": "sql"}, ValueError, "strategy must be one of"),
        ({"buyers": 0}, ValueError, "buyers must be from 1 to 26"),
        ({"buyers": 27}, ValueError, "buyers must be from 1 to 26"),
        ({"buyers": True}, TypeError, "buyers must be an int, not bool"),
        ({"amount": 0}, ValueError, "amount"),
        ({"balance": -1}, ValueError, "balance"),
        ({"strategy": "lock", "lost_reply": "repeat"}, ValueError, "lost_reply needs the strategy lua"),
        ({}, redislock.ConfigurationError, "cannot use memory://"),
    ],
)
def test_invalid_arguments(user, options, error, expected):
    with pytest.raises(error, match=expected):
        redis_race.run(f"memory://{user}", prefix=user, **options)


# --- lost replies


@pytest.mark.parametrize(
    ("lost_reply", "balance", "action", "note", "end", "summary"),
    [
        ("repeat", 5, "script again: 3 - 1 = 2", "LOST: .* A is charged twice", 2, "lost 1"),
        ("repeat", 1, "script again: insufficient", "LOST: .* refused, although it was charged", 0, "lost 1"),
        ("repeat", 0, "script: insufficient", "", 0, "passed"),
        ("idempotency_key", 5, "ledger: stored result", "SAVED: .* A is charged once", 3, "passed"),
        ("idempotency_key", 1, "ledger: stored result", "SAVED: .* A is charged once", 0, "passed"),
    ],
)
def test_lost_reply(url, raw, user, lost_reply, balance, action, note, end, summary):
    race = redis_race.run(url, strategy="lua", lost_reply=lost_reply, balance=balance, prefix=user)
    first, *repetitions, last = (each for each in race.steps if each.buyer == "A")
    assert [each.text.reply for each in repetitions] == ["ask_ledger"] * (lost_reply == "idempotency_key")
    assert (first.status, first.text.reply) == ("", "reply lost")
    assert last.text.action == action
    assert re.fullmatch(note, "".join(last.text.notes))
    assert (race.end, race.consistency.summary) == (end, summary)
    assert raw.keys(f"{user}*") == []


def before_step(monkeypatch, number, action):
    """Call `action` with the runner, once, when the race has recorded this number of steps."""
    step, actions = redis_race._Runner._step, [action]

    def act_and_step(runner, buyer):
        if len(runner._steps) == number and actions:
            actions.pop()(runner)
        return step(runner, buyer)

    monkeypatch.setattr(redis_race._Runner, "_step", act_and_step)


def test_interruption_after_a_lost_reply_is_no_loss_of_money(url, user, monkeypatch):
    before_step(monkeypatch, 2, lambda _: signal.raise_signal(signal.SIGINT))
    races = []
    with pytest.raises(KeyboardInterrupt):
        redis_race.run(url, strategy="lua", lost_reply="repeat", prefix=user, on_interrupted=races.append)
    assert [(each.end, each.consistency.summary) for each in races] == [(3, "passed, 1 unknown")]


# --- servers that others use, too


def test_race_needs_only_its_own_keys_and_harmless_commands(own_server, own_raw):
    # Redis checks the commands in scripts, too. KEYS, FLUSHALL and FLUSHDB are in @dangerous.
    rules = "on >secret ~shop:explain-* +@all -@dangerous -scan -script -randomkey +info +config|get +client"
    own_raw.execute_command("ACL", "SETUSER", "shop", *rules.split())
    own_raw.set("shop:{shared}:balance", 7)
    url = own_server.url.replace("://", "://shop:secret@")
    for strategy in TIMELINES:
        assert redis_race.run(url, strategy=strategy, prefix="shop").withdrawn == 2
    for lost_reply in ("repeat", "idempotency_key"):
        assert redis_race.run(url, strategy="lua", lost_reply=lost_reply, prefix="shop").withdrawn == 2
    assert own_raw.acl_log() == []
    assert own_raw.keys() == [b"shop:{shared}:balance"]
    assert own_raw.get("shop:{shared}:balance") == b"7"


def test_error_of_a_buyer_names_the_server(own_server, own_raw):
    own_raw.execute_command("ACL", "SETUSER", "default", "-multi")
    with pytest.raises(redislock.PermissionDeniedError, match=f":{own_server.port}/0 refused MULTI"):
        redis_race.run(own_server.url, strategy="watch")
    assert own_raw.keys() == []


def test_scripts_may_be_flushed_during_a_race(start_server, monkeypatch):
    server = start_server()
    with redis.Redis.from_url(server.url) as admin:
        before_step(monkeypatch, 1, lambda _: admin.script_flush())
        race = redis_race.run(server.url, strategy="lua")
    assert [each.text.action for each in race.steps] == ["script: 5 - 1 = 4", "script: 4 - 1 = 3"]


def test_only_this_user_can_reach_the_proxies(url, user, monkeypatch):
    folders = []

    def check(runner):
        folders.extend(Path(each._proxy._listener.getsockname()).parent for each in runner._buyers)
        assert [each.stat().st_mode & 0o777 for each in folders] == [0o700] * 2

    before_step(monkeypatch, 0, check)
    redis_race.run(url, prefix=user)
    assert [each.exists() for each in folders] == [False] * 2


@pytest.mark.ci
def test_liveness_check_of_a_waiting_buyer_is_no_step(url, user, monkeypatch):
    def wait_for_check(runner):
        _, waiting = runner._buyers
        assert waiting._proxy.wait(lambda: len(waiting._proxy.held) == 2, 60)

    before_step(monkeypatch, 1, wait_for_check)
    race = redis_race.run(url, prefix=user)
    assert [each.commands for each in race.steps] == [READ, READ, WRITE, WRITE]
