"""The stream agrees with the accounts, also if a command fails."""

from datetime import UTC, datetime

import pytest
from shared.relay.relay_steps import STREAM, changes, finish
from shared.servers.all_keys import read_all
from shared.servers.server_version import require_permission_check

import redislock


@pytest.fixture
def make_client(own_server, stack):
    """Make further clients of the server."""
    return lambda **options: stack.enter_context(redislock.Client(own_server.url, timeout=30, **options))


def test_watch_withdraws_once_after_the_scripts_were_flushed(make_client, raw):
    """EXEC also succeeds if the script in it is unknown."""
    client = make_client(change_stream=True)
    client.init("ann", 100)
    assert client.withdraw_watch("ann", 10)
    raw.script_flush()
    assert client.withdraw_watch("ann", 30).balance == 60
    assert client.balance("ann") == 60
    entries = [(fields["strategy"], fields["amount"]) for _, fields in raw.xrange(STREAM)]
    assert entries == [("init", "100"), ("watch", "-10"), ("watch", "-30")]


def test_create_writes_an_entry_only_for_a_new_account(make_client, raw):
    client = make_client(change_stream=True)
    assert [client.create("ann", balance).created for balance in (100, 5)] == [True, False]
    assert [(fields["strategy"], fields["amount"]) for _, fields in raw.xrange(STREAM)] == [("create", "100")]


def calls_of(client, ann, bob):
    """Return calls that change two accounts, by name. `ann` has the reservation "job"."""
    quota = client.quota(ann, 100)
    return {
        "lua": lambda: client.withdraw(bob, 1),
        "repeated": lambda: client.withdraw(bob, 1, idempotency_key="key"),
        "watch": lambda: client.withdraw(bob, 1, strategy="watch"),
        "transfer": lambda: client.transfer(ann, bob, 1),
        "reserve": lambda: client.reserve((ann, bob), 1, "other"),
        "extend": lambda: client.extend(ann, "job", 900),
        "confirm": lambda: client.confirm(ann, "job"),
        "cancel": lambda: client.cancel(ann, "job"),
        "acquire": quota.acquire,
        "refund": lambda: client.refund(bob, "key", idempotency_key="undo"),
        "expire": lambda: client.expire(ann, datetime(2100, 1, 1, tzinfo=UTC)),
        "expire never": lambda: client.expire(ann, None),
        "create": lambda: client.create(f"{ann}2", 1),
        "init": lambda: client.init(ann, 1),
        "delete": lambda: client.delete(ann),
    }


@pytest.mark.parametrize("command", ["xadd", "set", "incrby", "zadd", "zrem", "lpush", "del", "pexpireat"])
def test_refused_write_leaves_data_and_stream_in_agreement(bank, make_client, relay, raw, database, command):
    """A call either succeeds, or changes nothing."""
    require_permission_check()
    raw.execute_command("ACL", "SETUSER", "app", "on", ">secret", "~*", "&*", "+@all", f"-{command}")
    calls = calls_of(make_client(change_stream=True, username="app", password="secret"), "ann", "bob")
    refused = []

    def readable_contents():
        """Redis can store the same set or list in several ways."""
        return {key: (value, ttl > 0) for key, value, ttl in read_all(raw)}

    for user in ("ann", "bob"):
        bank.init(user, 100)
    assert bank.reserve("ann", 10, "job", hold=600)
    for name, call in calls.items():
        before = readable_contents()
        try:
            call()
        except redislock.Error:
            refused.append(name)
            assert readable_contents() == before, name
    assert refused
    finish(relay)
    amounts = [amount for account, amount in changes(database, "account, amount") if account == "bob"]
    assert sum(amounts) == bank.balance("bob")
