"""Relays and commands freeze before each access to Redis or the database.

A frozen step continues at a random moment, often several recoveries later. Nothing depends on time, so the
seed repeats a failure.
"""

import contextlib
import json
import random

import greenlet
import pytest
from shared.recovery.relay_steps import HASH, STREAM, contents, finish, go_back
from shared.servers.sql_query import query
from shared.suite.matrix import LONG

import redislock._recovery.relay
from redislock._recovery import refusals, tables
from redislock._recovery.reconcile import trust_database, trust_redis

NAMES = ("a", "b", "c")
TEXT, SET = "redislock:{%s}:balance", "redislock:{%s}:reservations"  # keys that `reconcile` finds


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
    text_key, set_key = TEXT % name, SET % name
    text = f"{raw.get(text_key) or ''} {request}"
    writes = [["set", text_key, "", text], ["add", set_key, "", request, "1"]]
    if not raw.exists(set_key):
        writes.insert(0, ["delete", set_key, ""])
    raw.set(text_key, text)
    raw.zadd(set_key, {request: 1})
    raw.xadd(STREAM, {"id": request, "user": name, "writes": json.dumps(writes)})


def write_some(raw, choose, number):
    """Return the names and requests that were written. There are none while clients must wait."""
    count = choose.randrange(4) if (raw.hget(HASH, "guard") or "").startswith("open") else 0
    requests = {(choose.choice(NAMES), f"{number}-{each}") for each in range(count)}
    for name, request in sorted(requests):
        write(raw, name, request)
    return requests


def is_in_use(relay):
    state = relay.read_state()
    return refusals.is_in_use(state, relay.stream.read(state.position, 0))


def logged(raw, database):
    """Return the names and requests that were copied, or wait for a relay."""
    waiting = {(fields["user"], fields["id"]) for _, fields in raw.xrange(STREAM) if "user" in fields}
    return waiting | set(query(database, "SELECT account, request FROM redislock_account_changes"))


def check(raw, requests):
    """Redis has exactly these requests."""
    assert {(name, each) for name in NAMES for each in (raw.get(TEXT % name) or "").split()} == requests
    assert {(name, each) for name in NAMES for each in raw.zrange(SET % name, 0, -1)} == requests


@pytest.fixture(autouse=True)
def _small_pages_and_no_pause(monkeypatch):
    monkeypatch.setattr(tables, "KEYS_PER_PAGE", 2)
    monkeypatch.setattr(tables, "MEMBERS_PER_PAGE", 4)
    monkeypatch.setattr(redislock._recovery.relay, "_CONFLICT_PAUSE", 0)


@pytest.mark.ci
@pytest.mark.parametrize("seed", range(400 if LONG else 8))
def test_relays_never_refuse_and_restore_exactly_after_losses(relay, make_relay, raw, database, seed):
    choose = random.Random(seed)
    slow = make_relay()
    freeze_before_each_access(slow)
    relay.batch = slow.batch = choose.choice((1, 2))
    frozen, snapshots = [], [{}]
    for number in range(200):
        write_some(raw, choose, number)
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
            check(raw, logged(raw, database))
    for each in frozen:
        proceed(each, 100)
    finish(relay)
    check(raw, logged(raw, database))


@pytest.mark.ci
@pytest.mark.parametrize("seed", range(200 if LONG else 4))
def test_commands_of_several_operators_lose_nothing(relay, make_relay, raw, seed):
    def confirm(warning):
        if "may have lost" in warning or "half restored" in warning:
            raise redislock.Error("the operator says no")
        test.switch()

    def run(command):
        with contextlib.suppress(redislock.Error):
            command(slow, confirm, force=True)

    choose, test, slow = random.Random(seed), greenlet.getcurrent(), make_relay()
    freeze_before_each_access(slow)
    frozen, requests = [], set()
    for number in range(200):
        requests |= write_some(raw, choose, number)
        if len(frozen) < 3:
            command = choose.choice((trust_redis, trust_database, lambda *_, **__: slow.step()))
            frozen.append(greenlet.greenlet(lambda command=command: run(command)))
        proceed(choose.choice(frozen), choose.choice((1, 2, 4, 8, 16, 64)))
        frozen = [each for each in frozen if not each.dead]
    for each in frozen:
        proceed(each, 10_000)
    if not relay.read_state().complete:
        trust_redis(relay, print)
    trust_database(relay, print, force=True)
    check(raw, requests)
