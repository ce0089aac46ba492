"""Relays freeze before each access to Redis or the database, while Redis returns to earlier data.

A frozen step continues at a random moment, often several recoveries later. Nothing depends on time, so the
seed repeats a failure.
"""

import json
import random

import greenlet
import pytest
from matrix import LONG
from relay_steps import HASH, STREAM, contents, finish, go_back
from sql_query import query

import redislock.recovery.relay
from redislock.recovery import refusals, tables

NAMES = ("a", "b", "c")


def freeze_before_each_access(relay):
    """A step that runs in a greenlet then returns to the test before it uses Redis or the database."""
    test = greenlet.getcurrent()

    def freezing(access):
        def call(*arguments, **options):
            test.switch()
            return access(*arguments, **options)

        return call

    database = relay.tables.database
    database.read, database.transaction = freezing(database.read), freezing(database.transaction)
    relay.stream.call = freezing(relay.stream.call)


def proceed(step, accesses):
    for _ in range(accesses):
        if not step.dead:
            step.switch()


def write(raw, name, request):
    """Add a request to a string and to a sorted set, and log this as the ledger does."""
    text = f"{raw.get(f'{name}:text') or ''} {request}"
    writes = [["set", f"{name}:text", "", text], ["add", f"{name}:set", "", request, "1"]]
    if not raw.exists(f"{name}:set"):
        writes.insert(0, ["delete", f"{name}:set", ""])
    raw.set(f"{name}:text", text)
    raw.zadd(f"{name}:set", {request: 1})
    raw.xadd(STREAM, {"id": request, "user": name, "writes": json.dumps(writes)})


def is_in_use(relay):
    state = relay.read_state()
    return refusals.is_in_use(state, relay.stream.read(state.position, 0))


def check(raw, database):
    """Redis has exactly the requests that were copied or wait for a relay."""
    requests = set(query(database, "SELECT account, request FROM redislock_account_changes"))
    requests |= {(fields["user"], fields["id"]) for _, fields in raw.xrange(STREAM) if "user" in fields}
    assert {(name, each) for name in NAMES for each in (raw.get(f"{name}:text") or "").split()} == requests
    assert {(name, each) for name in NAMES for each in raw.zrange(f"{name}:set", 0, -1)} == requests


@pytest.mark.ci
@pytest.mark.parametrize("seed", range(400 if LONG else 8))
def test_relays_never_refuse_and_restore_exactly(relay, make_relay, raw, database, monkeypatch, seed):
    monkeypatch.setattr(tables, "KEYS_PER_PAGE", 2)
    monkeypatch.setattr(tables, "MEMBERS_PER_PAGE", 4)
    monkeypatch.setattr(redislock.recovery.relay, "_CONFLICT_PAUSE", 0)
    choose = random.Random(seed)
    slow = make_relay()
    freeze_before_each_access(slow)
    relay.batch = slow.batch = choose.choice((1, 2))
    frozen, snapshots = [], [{}]
    for number in range(200):
        if (raw.hget(HASH, "guard") or "").startswith("open"):
            for each in range(choose.randrange(4)):
                write(raw, choose.choice(NAMES), f"{number}-{each}")
        relay.step()
        frozen.append(greenlet.greenlet(slow.step))
        proceed(frozen[-1], choose.choice((2, 2, 3, 4, 5)))
        proceed(choose.choice(frozen), choose.choice((1, 2, 100)))
        frozen = [each for each in frozen if not each.dead]
        if choose.random() < 0.15:
            snapshots.append(contents(raw))
        if choose.random() < 0.1:
            go_back(raw, choose.choice(snapshots[-choose.choice((1, 3, 100)) :]))
        if is_in_use(relay):
            check(raw, database)
    for each in frozen:
        proceed(each, 100)
    finish(relay)
    check(raw, database)
