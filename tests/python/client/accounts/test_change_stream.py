"""Clients with `change_stream=True`: the first entry, and the option `backlog`."""

import pytest
from shared.clients.adapters import on_server

CALLS = {
    "withdraw_lua": lambda client, user, key: client.withdraw_lua(user, 1, idempotency_key=key),
    "withdraw_lock": lambda client, user, key: client.withdraw_lock(user, 1, idempotency_key=key),
    "withdraw_watch": lambda client, user, key: client.withdraw_watch(user, 1, idempotency_key=key),
    "deposit": lambda client, user, key: client.deposit(user, 1, idempotency_key=key),
    "reserve": lambda client, user, key: client.reserve(user, 1, key),
    "move": lambda client, user, key: client.move({user: -1}, idempotency_key=key),
    "order": lambda client, user, key: client.withdraw(client.client.stock(user), 1, idempotency_key=key),
    "change, watch": lambda client, user, key: client.change(user, lambda _: -1, idempotency_key=key),
    "change, lock": lambda client, user, key: client.change(
        user, lambda _: -1, strategy="lock", idempotency_key=key
    ),
}


@on_server
@pytest.mark.parametrize("name", CALLS)
def test_changes_are_refused_while_the_stream_is_full(make_client, raw, user, name):
    client = make_client(prefix=user, change_stream=True, backlog=3)
    client.init("ann", 100)
    client.reserve("ann", 10, "open")
    client.make("stock", "ann").set(1)
    client.deposit("ann", 2)
    assert CALLS[name](client, "ann", "key").status == "retry_later"
    assert client.balance("ann") == 92
    assert client.confirm("ann", "open")  # always applied, like `init` and `delete`
    assert client.refund("ann", "open", idempotency_key="undo")
    raw.delete(f"{user}:changes")
    assert CALLS[name](client, "ann", "key").status == "ok"


@on_server
@pytest.mark.parametrize("name", [name for name in CALLS if name != "reserve"])
def test_first_change_creates_the_stream(make_client, raw, user, name):
    """All keys are as in the usual case, so only the option keeps a script from its short path."""
    client = make_client(prefix=user, change_stream=True)
    client.init("ann", 100)
    client.make("stock", "ann").set(1)
    raw.delete(f"{user}:changes")
    assert CALLS[name](client, "ann", "key")
    assert raw.xlen(f"{user}:changes") == 1
