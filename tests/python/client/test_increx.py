"""The strategy increx: INCREX of Redis 8.8, which memory:// supports, too."""

import random
import time
from datetime import UTC, datetime, timedelta

import pytest
import redis
from shared.servers.increx import has_increx, require_increx

from redislock import Client, ConfigurationError, NotReplicatedError


@pytest.fixture(params=["memory", pytest.param("server", marks=pytest.mark.ci)])
def client(request):
    url = "memory://" if request.param == "memory" else request.getfixturevalue("server").url
    if request.param == "server":
        require_increx(url)
    with Client(url, history_limit=0) as client:
        yield client


def change(client, strategy, name, operation, amount, floor, key):
    """Apply an operation to an account."""
    match operation:
        case "withdraw":
            return client.withdraw(name, amount, strategy=strategy, floor=floor)
        case "deposit":
            return client.deposit(name, amount)
        case "reserve":
            return client.reserve(name, amount, key).result
        case "confirm":
            return client.confirm(name, key, amount)
        case "init":
            return client.init(name, 20, if_missing=True)
    return getattr(client, operation)(name, *[key] * (operation == "cancel"))


def test_accounts_behave_as_with_lua(client, user):
    """The same random operations on two accounts, which differ only in the strategy."""
    # An id always stands for the same amount.
    weights = {"withdraw": 60, "deposit": 10, "reserve": 8, "confirm": 5, "cancel": 5, "delete": 1, "init": 4}
    for step in range(400):
        operation = random.choices(list(weights), weights.values())[0]
        amount = random.randint(1, 9)
        arguments = amount, random.choice((0, 0, -5)), f"reservation of {amount}"
        seen = []
        for strategy in ("lua", "increx"):
            name = f"{user}-{strategy}"
            result = change(client, strategy, name, operation, *arguments)
            told = result.balance if operation == "withdraw" else None
            seen.append((getattr(result, "status", result), told, client.balance(name)))
        assert seen[0] == seen[1], (step, operation, arguments)


def test_money_of_expired_reservations_returns(client, user, user_has_10):
    client.reserve(user, 6, "open", hold=60)
    client.reserve(user, 3, "expired", hold=0.01)
    time.sleep(0.02)
    assert client.withdraw_increx(user, 1).balance == 3
    assert client.withdraw_increx(user, 3).balance == 0
    assert client.withdraw_increx(user, 1).status == "insufficient"


@pytest.mark.parametrize(
    ("options", "arguments", "message"),
    [
        ({}, {}, r"Client\(history_limit=0\)"),
        ({"history_limit": 0, "change_stream": True}, {}, "change stream"),
        ({"history_limit": 0}, {"idempotency_key": "a"}, "idempotency_key; use lua"),
    ],
)
def test_what_increx_cannot_write_is_refused(options, arguments, message):
    with Client("memory://", **options) as client:
        client.init("ann", 5)
        with pytest.raises(ValueError, match=message):
            client.withdraw("ann", 1, strategy="increx", **arguments)
        assert client.balance("ann") == 5


@pytest.mark.timing
def test_expiry_of_an_account_remains(client, user):
    client.init(user, 10, expires_at=datetime.now(UTC) + timedelta(seconds=0.5))
    assert client.withdraw_increx(user, 3).balance == 7
    time.sleep(0.6)
    assert client.withdraw_increx(user, 3).status == "missing"
    assert client.balance(user) is None


@pytest.mark.ci
def test_refusal_does_not_depend_on_the_state_of_the_server(server, user):
    """`maxmemory` forbids INCREX, but a balance that is too low is no error."""
    require_increx(server.url)
    with Client(server.url, history_limit=0) as client, redis.Redis.from_url(server.url) as raw:
        client.init(user, 3)
        raw.config_set("maxmemory", 1)
        try:
            result = client.withdraw_increx(user, 5)
        finally:
            raw.config_set("maxmemory", 0)
        assert result.status == "insufficient"


def test_result_waits_for_replicas(server, user):
    with Client(server.url, history_limit=0, acks_timeout=0.1) as client:
        client.init(user, 10)
        with pytest.raises(NotReplicatedError):
            client.withdraw_increx(user, 3, acks=1)
        assert client.balance(user) == 7


def test_older_server_is_named(server):
    if has_increx(server.url):
        pytest.skip("needs a server without INCREX")
    with (
        Client(server.url, history_limit=0) as client,
        pytest.raises(ConfigurationError, match=r"Redis 8\.8"),
    ):
        client.withdraw_increx("nobody", 1)
