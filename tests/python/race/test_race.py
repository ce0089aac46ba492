"""Races on a server and on memory://: the interleaving is always the same."""

import os
import signal

import pytest
from programs import run_python

import redislock
from redislock.race import redis as redis_race

READ = ("GET balance", "TIME", "EXISTS reservations")
WATCH = ("WATCH balance history", "GET balance", "LLEN history", "TIME", "EXISTS reservations")
EXEC = ("MULTI", "DECRBY balance 1", "LPUSH history entry", "EXEC")
ACQUIRE = ("SET lock token NX PX 300000", "GET lock", "GET balance")
WRITE = ("SET balance 4", "LPUSH history entry", "LTRIM history 0 999")
SCRIPT = ("EVALSHA change balance history reservations",)
COMMIT = ("EVALSHA change balance history reservations lock",)

# Buyer, action, commands, replies, and the balance afterwards.
TIMELINES = {
    "naive": [
        ("A", "reads 5", READ, ("5", "the time", "0"), 5),
        ("B", "reads 5", READ, ("5", "the time", "0"), 5),
        ("A", "writes 4", WRITE, ("OK", "1", "OK"), 4),
        ("B", "writes 4", WRITE, ("OK", "2", "OK"), 4),
    ],
    "lua": [
        ("A", "script: 5 - 1 = 4", SCRIPT, ("ok 4",), 4),
        ("B", "script: 4 - 1 = 3", SCRIPT, ("ok 3",), 3),
    ],
    "lock": [
        ("A", "acquires the lock, reads 5", ACQUIRE, ("OK", "token", "5"), 5),
        ("B", "lock busy, waits", ACQUIRE, ("nil", "token", "5"), 5),
        ("A", "script: 5 - 1 = 4, lock released", COMMIT, ("ok 4",), 4),
        ("B", "acquires the lock, reads 4", ACQUIRE, ("OK", "token", "4"), 4),
        ("B", "script: 4 - 1 = 3, lock released", COMMIT, ("ok 3",), 3),
    ],
    "watch": [
        ("A", "watches, reads 5", WATCH, ("OK", "5", "0", "the time", "0"), 5),
        ("B", "watches, reads 5", WATCH, ("OK", "5", "0", "the time", "0"), 5),
        ("A", "EXEC: 5 - 1 = 4", EXEC, ("OK", "QUEUED", "QUEUED", "[4, 1]"), 4),
        ("B", "EXEC returns null", EXEC, ("OK", "QUEUED", "QUEUED", "nil"), 4),
        ("B", "watches, reads 4", WATCH, ("OK", "4", "1", "the time", "0"), 4),
        ("B", "EXEC: 4 - 1 = 3", EXEC, ("OK", "QUEUED", "QUEUED", "[3, 2]"), 3),
    ],
}
# The step in which a loss is prevented, and the beginning of the explanation.
PREVENTED_LOSSES = {
    "lua": (2, "the script reads and writes in one atomic step: B sees the 4 that A left"),
    "lock": (2, "lock busy: A holds it"),
    "watch": (4, "EXEC returned null: A changed the balance after B's WATCH"),
}


@pytest.fixture(params=["server", "memory"])
def url(request, user):
    if request.param == "server":
        return request.getfixturevalue("server").url
    return f"memory://{user}"


@pytest.mark.parametrize("strategy", TIMELINES)
def test_steps(url, user, strategy):
    race = redis_race.run(url, strategy=strategy, prefix=user)
    steps = [(each.racer, each.text.action, each.commands, each.replies, each.seen) for each in race.steps]
    assert steps == TIMELINES[strategy]
    assert [each.number for each in race.steps] == list(range(1, len(steps) + 1))
    saved = {each.number: each.text.prevented for each in race.steps if each.text.prevented}
    if strategy == "naive":
        assert saved == {}
        assert [each.number for each in race.steps if each.text.lost] == [4]
        assert race.steps[3].text.lost.startswith("the balance was 4 by then, not the 5 that B had read")
        assert (race.consistency.summary, race.sold, race.end) == ("lost 1", 2, 4)
    else:
        [(number, reason)] = saved.items()
        assert number == PREVENTED_LOSSES[strategy][0]
        assert reason.startswith(PREVENTED_LOSSES[strategy][1])
        assert not any(each.text.lost for each in race.steps)
        assert (race.consistency.summary, race.sold, race.end) == ("passed", 2, 3)


@pytest.mark.parametrize("strategy", TIMELINES)
def test_race_is_reproducible(url, user, strategy):
    runs = [redis_race.run(url, strategy=strategy, prefix=user, buyers=3).as_dict() for _ in range(4)]
    assert runs[1:] == runs[:1] * 3


@pytest.mark.parametrize("strategy", ["lua", "lock", "watch"])
@pytest.mark.parametrize(("balance", "amount", "buyers"), [(5, 1, 4), (5, 3, 3), (0, 1, 2), (1, 1, 12)])
def test_safe_strategies_pass_with_more_buyers_than_stock(url, user, strategy, balance, amount, buyers):
    race = redis_race.run(url, strategy=strategy, prefix=user, balance=balance, amount=amount, buyers=buyers)
    successful = min(buyers, balance // amount)
    assert race.consistency.summary == "passed"
    assert (race.sold, race.end) == (successful * amount, balance - successful * amount)
    statuses = [str(each.status) for each in race.results.values()]
    assert sorted(statuses) == ["insufficient"] * (buyers - successful) + ["ok"] * successful
    assert [each.status for each in race.steps if each.status].count("ok") == successful


def test_naive_sells_the_last_item_to_everybody(url, user):
    race = redis_race.run(url, strategy="naive", prefix=user, balance=1, buyers=5)
    assert (race.sold, race.end, race.consistency.lost) == (5, 0, 4)
    assert [bool(each.text.lost) for each in race.steps] == [False] * 6 + [True] * 4


@pytest.mark.parametrize("strategy", TIMELINES)
def test_keys_are_deleted(server, raw, user, strategy):
    redis_race.run(server.url, strategy=strategy, prefix=user)
    assert raw.keys(f"{user}*") == []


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


def test_unresponsive_server_ends_the_race_at_the_timeout(start_server, user):
    server = start_server(port=0)
    os.kill(server.pid, signal.SIGSTOP)
    try:
        with pytest.raises(redislock.TimeoutError):
            redis_race.run(server.url, prefix=user, timeout=0.1)
    finally:
        os.kill(server.pid, signal.SIGCONT)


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
    ],
)
def test_invalid_arguments(user, options, error, expected):
    with pytest.raises(error, match=expected):
        redis_race.run(f"memory://{user}", prefix=user, **options)


# --- the native stepper, which runs the commands of each buyer step by step


def make_stepper(user, **changes):
    client = redislock.Client(f"memory://{user}")
    settings = {
        "prefix": user,
        "account": "a",
        "strategy": "naive",
        "buyers": 2,
        "amount": 1,
        "history_limit": 10,
        "max_retries": 3,
        "lock_wait": 1,
        "lock_lease": 1,
        **changes,
    }
    return redislock._core.Stepper(client._options, **settings)


def test_stepper_refuses_unknown_buyers_and_calls_after_close(user):
    stepper = make_stepper(user)
    assert stepper.settle(0, 30.0)
    assert stepper.next(0)["commands"] == [
        ["GET", f"{user}:{{a}}:balance"],
        ["TIME"],
        ["EXISTS", f"{user}:{{a}}:reservations", f"{user}:changes:recovery"],
    ]
    assert stepper.last(0) is None
    assert stepper.outcome(0) is None
    assert stepper.paused(0) is False
    for call in (stepper.next, stepper.last, stepper.outcome, stepper.paused, stepper.release):
        with pytest.raises(IndexError, match="no such buyer"):
            call(2)
    stepper.close(0.1)
    stepper.close(0.1)
    with pytest.raises(ValueError, match="closed"):
        stepper.next(0)
    assert stepper.settle(0, 30.0)  # returns at once


@pytest.mark.parametrize("changes", [{"buyers": 0}, {"buyers": 1001}, {"lock_lease": 0.0001}, {"amount": 0}])
def test_stepper_refuses_invalid_settings(user, changes):
    with pytest.raises(ValueError, match="must be"):
        make_stepper(user, **changes)


def test_stepper_survives_a_fork():
    run_python("""
        import os, redislock
        client = redislock.Client("memory://x")
        stepper = redislock._core.Stepper(
            client._options, prefix="p", account="a", strategy="lock", buyers=2, amount=1,
            history_limit=1, max_retries=1, lock_wait=60, lock_lease=60,
        )
        stepper.settle(0, 30.0)
        if os.fork() == 0:
            del stepper
            os._exit(0)
        assert os.wait()[1] == 0
        stepper.release(0)
        assert stepper.settle(0, 30.0)
    """)
