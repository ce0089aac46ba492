"""Invalid arguments: the error names the argument, and nothing is sent to the server."""

import decimal
import enum
import fractions
import math
import ssl
from functools import partial

import pytest
from shared.clients.adapters import on_server

import redislock

CHANGES = [*(f"withdraw_{each}" for each in ("lua", "lock", "watch", "naive")), "deposit", "deposit_naive"]
KEYED = ["withdraw_lua", "withdraw_lock", "withdraw_watch", "deposit"]  # accept an idempotency key
LONE_SURROGATE = "\ud800"


class Five:
    """A custom integer type, like those of numpy."""

    def __index__(self):
        return 5


# In some versions of NumPy, booleans can be used as integers. Their type is called bool_ in NumPy 1.
NUMPY_BOOLS = [type(name, (Five,), {})() for name in ("bool", "bool_")]
NOT_INTEGERS = [True, False, 1.0, 0.5, math.nan, math.inf, "5", b"5", None, [], {}, decimal.Decimal(5)]
NOT_INTEGERS += [fractions.Fraction(5), object(), *NUMPY_BOOLS, Five]  # the class, not an instance

AMOUNTS = [(each, TypeError) for each in NOT_INTEGERS]
AMOUNTS += [(0, ValueError), (-1, ValueError), (-(2**63) - 1, ValueError), (-(10**30), ValueError)]
AMOUNTS += [(2**53, OverflowError), (2**63, OverflowError), (10**400, OverflowError)]

USERS = [(each, TypeError) for each in [None, True, 1.0, b"alice", ["alice"], object(), *NUMPY_BOOLS, Five]]
USERS += [("", ValueError), (LONE_SURROGATE, ValueError)]

IDEMPOTENCY_KEYS = [(each, TypeError) for each in [True, b"k", 1.5, ["k"]]]
IDEMPOTENCY_KEYS += [("", ValueError), ("x" * 1025, ValueError), ("ü" * 513, ValueError)]
IDEMPOTENCY_KEYS += [(LONE_SURROGATE, ValueError)]

SECONDS = [(each, TypeError) for each in [True, "5", b"5", [], object(), 1j, *NUMPY_BOOLS]]
SECONDS += [(each, ValueError) for each in [-1, -0.001, math.nan, math.inf, 1e9, 10**400]]

COUNTS = [(each, TypeError) for each in [True, 1.0, "5", [], object(), *NUMPY_BOOLS]]
COUNTS += [(-1, ValueError), (10**7, ValueError), (2**63, (ValueError, OverflowError))]


@pytest.fixture(scope="module")
def server(module_server):
    """A server that receives no late requests from clients of other tests."""
    return module_server


@pytest.fixture
def nothing_sent(raw):
    """Check that the server receives nothing during the test."""
    before = raw.info("stats")
    yield
    after = raw.info("stats")
    assert after["total_commands_processed"] == before["total_commands_processed"] + 1, "more than INFO"
    assert after["total_connections_received"] == before["total_connections_received"]


def check_errors(name, cases, function):
    """Call a function with each invalid value, and check that the error names the argument."""
    for value, error in cases:
        with pytest.raises(error) as caught:
            function(value)
        message = str(caught.value)
        assert name in message, f"{value!r}: {message}"
        assert "\n" not in message
        assert not isinstance(caught.value, redislock.Error)


@on_server
@pytest.mark.parametrize("change", [*CHANGES, "withdraw"])
def test_invalid_amounts(client, nothing_sent, change):
    amounts = [*AMOUNTS, (10**15, OverflowError)]  # a balance can be that large
    check_errors("amount", amounts, lambda amount: getattr(client, change)("alice", amount))


@on_server
@pytest.mark.parametrize("change", [*CHANGES, "init"])
def test_invalid_users_of_changes(client, nothing_sent, change):
    check_errors("user", USERS, lambda user: getattr(client, change)(user, 5))


@on_server
def test_invalid_users_of_queries(client, nothing_sent):
    for query in (client.balance, client.history, client.expires_at, client.delete, client.client.keys):
        check_errors("user", USERS, query)
    for method in (client.outcome, lambda *request: client.refund(*request, idempotency_key="undo")):
        for user, error in USERS:
            with pytest.raises(error, match="budget" if user != "" else "must not be empty"):
                method(user, "k")


@on_server
@pytest.mark.parametrize("change", KEYED)
def test_invalid_idempotency_keys(client, nothing_sent, change):
    method = getattr(client, change)
    check_errors("idempotency_key", IDEMPOTENCY_KEYS, lambda key: method("alice", 5, idempotency_key=key))
    keys = [*IDEMPOTENCY_KEYS, (None, TypeError)]
    check_errors("request_id", keys, lambda key: client.outcome("alice", key))


CALLS_WITH_OPTIONAL_KEY = {
    **dict.fromkeys([*KEYED, "withdraw"], ("alice", 5)),
    "change": ("alice", lambda _: -5),
    "move": ({"alice": -5, "bob": 5},),
    "transfer": ("alice", "bob", 5),
}


@on_server
@pytest.mark.parametrize("change", CALLS_WITH_OPTIONAL_KEY)
def test_time_of_a_call_needs_a_key(client, nothing_sent, change):
    call = partial(getattr(client, change), *CALLS_WITH_OPTIONAL_KEY[change], idempotency_ttl=60)
    check_errors("idempotency_key", [(None, ValueError)], lambda key: call(idempotency_key=key))
    check_errors("idempotency_ttl", [(60, ValueError)], lambda ttl: call(idempotency_ttl=ttl))


def test_time_of_a_call_needs_a_key_in_memory_and_in_functions(redislock_client):
    with redislock.Client("memory://") as in_memory:
        for withdraw in (in_memory.withdraw, redislock.withdraw_lua):
            with pytest.raises(ValueError, match="idempotency_key"):
                withdraw("alice", 5, idempotency_key=None, idempotency_ttl=60)


@pytest.mark.parametrize(("url", "ttl"), [("memory://", 60), ("memory://?idempotency_ttl=60", None)])
def test_time_of_a_client_needs_no_key(url, ttl):
    with redislock.Client(url, idempotency_ttl=ttl) as client:
        client.init("alice", 100)
        client.init("bob", 0)
        for change, arguments in [*CALLS_WITH_OPTIONAL_KEY.items()] * 2:
            result = getattr(client, change)(*arguments, idempotency_key=None, idempotency_ttl=None)
            assert (result.status, result.replayed) == ("ok", False)
        assert client.deposit("alice", 1, idempotency_key="refund:None", idempotency_ttl=60)


@on_server
def test_invalid_initial_balances(client, nothing_sent):
    balances = [(each, error) for each, error in AMOUNTS if each not in (0, -1) or isinstance(each, bool)]
    check_errors("balance", balances, lambda balance: client.init("alice", balance))


@on_server
def test_invalid_durations(client, nothing_sent):
    timeouts = [*SECONDS, (0, ValueError), (0.0, ValueError)]
    leases = [*timeouts, (0.0001, ValueError)]
    check_errors("timeout", timeouts, lambda value: client.balance("alice", timeout=value))
    check_errors("lease", leases, lambda value: client.withdraw_lock("alice", 1, lease=value))
    check_errors("wait", SECONDS, lambda value: client.withdraw_lock("alice", 1, wait=value))


@on_server
def test_invalid_counts(client, nothing_sent):
    check_errors("max_retries", COUNTS, lambda value: client.withdraw_watch("alice", 1, max_retries=value))
    check_errors("limit", COUNTS, lambda value: client.history("alice", value))


@on_server
def test_invalid_strategies(client, nothing_sent):
    strategies = [(each, ValueError) for each in ["", "Lua", "redlock", "deposit"]]
    strategies += [(each, TypeError) for each in [None, 5, b"lua", ["lua"]]]
    check_errors("strategy", strategies, lambda value: client.withdraw("alice", 1, strategy=value))
    check_errors(
        "idempotency_key",
        [("k", ValueError)],
        lambda key: client.withdraw("alice", 1, strategy="naive", idempotency_key=key),
    )


def test_objects_with_index_are_accepted_as_integers(client, user):
    client.init(user, Five())
    assert client.deposit(user, Five()).balance == 10
    assert client.withdraw_watch(user, Five(), max_retries=Five(), timeout=Five()).balance == 5
    assert len(client.history(user, Five())) == 2


def test_objects_with_index_are_accepted_as_limits(client, user):
    quota, stock = client.make("quota", user, Five(), per=None), client.make("stock", user)
    assert (quota.limit, quota.acquire(2).remaining) == (5, 3)
    stock.set(100)
    statuses = [stock.order(3, order, user="ann", limit=Five()).status for order in "ab"]
    assert statuses == ["ok", "insufficient"]


def test_exception_of_index_is_propagated(client, user):
    class Broken:
        def __index__(self):
            raise LookupError("no number here")

    for function in [
        lambda: client.init(user, Broken()),
        lambda: client.balance(Broken()),
        lambda: client.balance(user, timeout=Broken()),
        lambda: client.withdraw_watch(user, 1, max_retries=Broken()),
    ]:
        with pytest.raises(LookupError, match="no number here"):
            function()


# ---- Clients

INVALID_OPTIONS = [
    *(("max_retries", value, error) for value, error in COUNTS),
    *(("history_limit", value, error) for value, error in COUNTS),
    *(("lock_wait", value, error) for value, error in SECONDS),
    *(("lock_lease", value, error) for value, error in [*SECONDS, (0, ValueError)]),
    *(("idempotency_ttl", value, error) for value, error in [*SECONDS, (0, ValueError), (0.5, ValueError)]),
    *(("prefix", value, TypeError) for value in [5, b"p", ["p"]]),
    *(("prefix", value, ValueError) for value in ["{", "a}b", LONE_SURROGATE]),
    *(("balance_key", value, TypeError) for value in [5, b"{user}", ["{user}"]]),
    *(("balance_key", value, ValueError) for value in ["", "acct", "{user}{user}", "x{}{user}"]),
    *(("stock_key", value, TypeError) for value in [5, b"{sku}", ["{sku}"]]),
    *(("stock_key", value, ValueError) for value in ["", "stock", "{sku}{sku}", "{user}", "x{}{sku}"]),
    *(("timeout", value, TypeError) for value in [True, "5", [], 1j]),
    *(("timeout", value, ValueError) for value in [0, -1, math.nan, math.inf, 1e9]),
    *(("connect_timeout", value, ValueError) for value in [0, -1, math.nan]),
    *(("db", value, TypeError) for value in [True, "1", 1.0]),
    *(("db", value, ValueError) for value in [-1, 10**7]),
    *(("max_connections", value, ValueError) for value in [0, -1, 10**6]),
    *(("max_contenders", value, ValueError) for value in [0, -1, 10**6 + 1]),
    *(("max_contenders", value, TypeError) for value in [True, "8", 8.0]),
    *(("username", value, TypeError) for value in [5, b"bob"]),
    *(("password", value, TypeError) for value in [5, b"pw"]),
    *(("client_name", value, ValueError) for value in ["a b", "a\nb", "jörg"]),
    ("ssl_cert_reqs", "optional", ValueError),
    ("ssl_check_hostname", "yes", TypeError),
    ("ssl_ca_certs", 5, TypeError),
    ("colour", "blue", TypeError),
    ("max_retry", 5, TypeError),
]


@pytest.mark.parametrize("client_class", [redislock.Client, redislock.asyncio.Client])
def test_invalid_client_options(client_class):
    for name, value, error in INVALID_OPTIONS:
        with pytest.raises(error) as caught:
            client_class("memory://", **{name: value})
        assert name in str(caught.value), f"{name}={value!r}: {caught.value}"
        assert "\n" not in str(caught.value)


@pytest.mark.parametrize("client_class", [redislock.Client, redislock.asyncio.Client])
@pytest.mark.parametrize("url", ["redis://localhost", "unix:///run/redis.sock", None])
def test_tls_options_are_rejected_without_tls(client_class, url, monkeypatch):
    monkeypatch.delenv("REDIS_CONN", raising=False)
    for option in ({"ssl_ca_certs": "/ca.crt"}, {"ssl_check_hostname": True}, {"ssl_cert_reqs": "required"}):
        with pytest.raises(redislock.ConfigurationError, match=f"{next(iter(option))}.*rediss://"):
            client_class(url, **option)


@pytest.mark.parametrize("option", ["ssl_cert_reqs", "sentinel_ssl_cert_reqs"])
def test_error_names_the_value_to_pass_instead_of_a_constant_of_ssl(option):
    with pytest.raises(TypeError, match=f'^{option}.*"none"'):
        redislock.Client("rediss+sentinel://127.0.0.1/shop", **{option: ssl.CERT_NONE})


@pytest.mark.parametrize("client_class", [redislock.Client, redislock.asyncio.Client])
def test_invalid_urls(client_class):
    for value in [5, b"redis://host", ["redis://host"]]:
        with pytest.raises(TypeError, match="url"):
            client_class(value)
    for value in ["", "http://host", "redis://host:port", "redis://host/x", "unix://", "redis://host#1"]:
        with pytest.raises(redislock.ConfigurationError) as caught:
            client_class(value)
        assert isinstance(caught.value, ValueError)
        assert "\n" not in str(caught.value)


def test_error_messages_do_not_contain_passwords():
    for value in ["redis://bob:hunter2@host:port", "redis://bob:hunter2@host/x", "redis://:1?hunter2@host"]:
        with pytest.raises(redislock.ConfigurationError) as caught:
            redislock.Client(value)
        assert "hunter2" not in str(caught.value)
    with pytest.raises(TypeError) as caught:
        redislock.Client("memory://", password=["hunter2"])
    assert "hunter2" not in str(caught.value)
    for url, options in [
        (f"redis://:hunter2{LONE_SURROGATE}@host", {}),
        ("redis://host", {"password": f"hunter2{LONE_SURROGATE}"}),
        ("redis://:hunter2@host", {"username": LONE_SURROGATE}),
    ]:
        with pytest.raises(redislock.ConfigurationError, match="UTF-8") as caught:
            redislock.Client(url, **options)
        assert "hunter2" not in str(caught.value)


def test_invalid_waiters():
    for value in ["", "asyncio", "threads", 5]:
        with pytest.raises(ValueError, match="waiter"):
            redislock.Client("memory://", waiter=value)


class Unhashable(str):  # noqa: PLW1641 - like an array of NumPy without dimensions
    """A name that cannot be a key in the dicts of a result."""

    __slots__ = ()

    def __eq__(self, other):
        return self.lower() == other.lower()


@pytest.mark.parametrize("method", ["withdraw", "deposit"])
def test_unhashable_name_is_refused_before_anything_is_changed(shop, method):
    with pytest.raises(TypeError, match=r"user .* str or int"):
        getattr(shop, method)(Unhashable("ann"), 10)
    assert shop.balance("ann") == 100


@pytest.mark.parametrize(("option", "value"), [("client_name", "shop"), ("db", 1)])
def test_option_that_is_an_enum_counts_as_its_value(option, value):
    member = enum.Enum("Settings", {"own": value}, type=type(value)).own
    plain, other = (redislock.Client("redis://127.0.0.1:1", **{option: each}) for each in (value, member))
    assert (other.url, other._client_name) == (plain.url, plain._client_name)


def test_prefix_that_is_an_enum_can_be_used_for_own_keys():
    client = redislock.Client("memory://", prefix=enum.Enum("Apps", {"SHOP": "shop"}, type=str).SHOP)
    assert f"{client.prefix}:cart" == "shop:cart"
