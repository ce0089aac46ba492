"""Drive a relay step by step, and take data away from its server."""

import contextlib
import sqlite3
import sys

import pytest

from redislock._recovery.comparison import compare
from redislock._recovery.errors import RefusedError
from redislock._recovery.reconcile import trust_redis

STREAM = "redislock:changes"
HASH = f"{STREAM}:recovery"

on_both_databases = pytest.mark.parametrize(
    "database", ["sqlite", pytest.param("postgresql", marks=pytest.mark.ci)], indirect=True
)


def on_postgres(test):
    return pytest.mark.ci(pytest.mark.parametrize("database", ["postgresql"], indirect=True)(test))


def finish(relay):
    """Let a relay work until it has nothing to do."""
    step_until(relay, lambda: False, may_finish=True)


def step_until(relay, condition, *, may_finish=False):
    for _ in range(1000):
        if condition():
            return
        if not relay.step():
            assert may_finish, "the relay has finished"
            return
    pytest.fail("the relay makes no progress")


def refusal(relay):
    """Return why a relay refuses to work."""
    with pytest.raises(RefusedError) as caught:
        finish(relay)
    return str(caught.value)


def agree(relay):
    """Return whether both sides have the same keys, and a relay can work."""
    found = compare(relay)
    assert (found.differences, found.refusal) == ([], "")
    return True


def crash(server):
    """Restart a server from its last snapshot, or empty."""
    server.kill()
    server.start()


def contents(raw):
    """Return all keys with their values and times to live, except for the reports of relays."""
    keys = [key for key in raw.keys() if not key.endswith(":status")]  # noqa: SIM118
    with raw.pipeline(transaction=False) as pipeline:
        for key in keys:
            # The dump of a hash can change when it is only read, because Redis reorders its fields.
            (pipeline.hgetall if key == HASH else pipeline.dump)(key).pttl(key)
        replies = iter(pipeline.execute())
    return {key: (next(replies), next(replies) > 0) for key in keys}


def go_back(raw, earlier):
    """Give a running server the `contents` that it had earlier, as the snapshot of a virtual machine does."""
    raw.flushall()
    for key, (value, expires) in earlier.items():
        if key == HASH:
            raw.hset(key, mapping=value)
        else:
            raw.restore(key, 3_600_000 if expires else 0, value)


def execute(url, *statements):
    """Run statements on PostgreSQL or SQLite, and commit each of them."""
    if url.startswith("sqlite:///"):
        connection = sqlite3.connect(url.removeprefix("sqlite:///"), isolation_level=None)
    else:
        import psycopg

        connection = psycopg.connect(url, autocommit=True)
    with contextlib.closing(connection):
        for each in statements:
            connection.execute(each)


def before_next(monkeypatch, owner, method, action):
    """Call `action` before the next call of a method, as if the caller froze there."""
    original = getattr(owner, method)

    def delayed(*arguments, **options):
        monkeypatch.setattr(owner, method, original)
        action()
        return original(*arguments, **options)

    monkeypatch.setattr(owner, method, delayed)


def before_script(monkeypatch, relay, operation, action):
    """Call `action` before a relay next calls this operation of its script."""
    original = relay.stream.call

    def delayed(name, *arguments, **options):
        if name == operation:
            monkeypatch.setattr(relay.stream, "call", original)
            action()
        return original(name, *arguments, **options)

    monkeypatch.setattr(relay.stream, "call", delayed)


def during_first_copy(monkeypatch, relay, action):
    """Call `action` before a command copies its first keys."""
    before_script(
        monkeypatch, relay, "open", lambda: before_next(monkeypatch, relay.stream, "images", action)
    )


def before_erasing(monkeypatch, relay, action):
    """Call `action` before `--trust database` looks for the keys to delete."""
    before_next(
        monkeypatch, relay.tables, "begin_epoch", lambda: before_script(monkeypatch, relay, "scan", action)
    )


def switch_on(relay, *, force=False):
    """Trust Redis. Return the questions that the command has asked."""
    questions = []
    trust_redis(relay, questions.append, force=force)
    return " ".join(questions)


def decline(command, relay):
    """Return the question of a command, and answer no."""
    with pytest.raises(SystemExit) as caught:
        command(relay, sys.exit, force=True)
    return caught.value.code


def interrupt():
    raise InterruptedError
