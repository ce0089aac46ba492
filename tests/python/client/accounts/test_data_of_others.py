"""With default settings, a client does not damage the data of an application with other settings."""

import datetime as dt

import pytest

import redislock

PATTERNS = {"balance_key": "shop:{user}:credit", "stock_key": "stock:{sku}"}


# --- histories


def reserve_and_confirm(client, user):
    client.reserve(user, 1, "id")
    return client.confirm(user, "id")


CHANGES = {
    "lua": lambda client, user: client.withdraw_lua(user, 1),
    "lock": lambda client, user: client.withdraw_lock(user, 1),
    "watch": lambda client, user: client.withdraw_watch(user, 1),
    "naive": lambda client, user: client.withdraw_naive(user, 1),
    "deposit": lambda client, user: client.deposit(user, 1),
    "ledger": reserve_and_confirm,
}


@pytest.mark.parametrize("change", CHANGES)
@pytest.mark.parametrize(
    ("limit", "before", "after"), [(None, 110, 100), (None, 111, 111), (None, 300, 300), (100, 300, 100)]
)
def test_only_an_explicit_limit_shortens_a_long_history(make_client, user, change, limit, before, after):
    application, script = make_client(history_limit=2000), make_client(history_limit=limit)
    application.init(user, 1000)
    for amount in range(1, before + 1):
        application.deposit(user, amount)
    assert CHANGES[change](script, user)
    newest, *older = application.history(user)
    assert abs(newest.amount) == 1
    assert [entry.amount for entry in older] == list(range(before, before - after + 1, -1))


# --- other key patterns


@pytest.fixture
def application(server, user):
    """Its order "o1" has reserved 2 of the stock and 30 of the account that are both named `user`."""
    with redislock.Client(server.url, **PATTERNS) as client:
        client.create(user, 100)
        client.stock(user).create(10)
        assert client.reserve({client.stock(user): 2, user: 30}, "o1")
        yield client


def everything(raw, user):
    return {key: raw.execute_command("DUMP", key) for key in raw.scan_iter(f"*{user}*", count=10_000)}


@pytest.mark.parametrize("known", PATTERNS)
@pytest.mark.parametrize("call", ["confirm", "cancel", "extend", "reserve", "outcome", "refund"])
def test_call_with_other_key_patterns_changes_nothing(application, server, bytes_client, user, known, call):
    if call == "refund":
        assert application.confirm(user, "o1")
    with redislock.Client(server.url, **{known: PATTERNS[known]}) as script:
        stock = script.stock(user)
        found = user if known == "balance_key" else stock
        calls = {
            "extend": lambda: script.extend(found, "o1", 600),
            "reserve": lambda: script.reserve({stock: 2, user: 30}, "o1"),
            "refund": lambda: script.refund(found, "o1", idempotency_key="undo"),
        }
        before, [forgotten] = everything(bytes_client, user), PATTERNS.keys() - {known}
        with pytest.raises(redislock.ConfigurationError, match=f"'o1'.*{forgotten}"):
            calls.get(call, lambda: getattr(script, call)(found, "o1"))()
    assert everything(bytes_client, user) == before
    assert application.confirm(user, "o1")
    assert application.refund(user, "o1", idempotency_key="undo")
    assert (application.balance(user), application.stock(user).level()) == (100, 10)


def test_refund_works_after_an_account_was_deleted(application, user):
    stock = application.stock(user)
    assert application.confirm(user, "o1")
    assert application.delete(user)
    assert application.refund(stock, "o1", idempotency_key="undo").status == "partial"
    assert stock.level() == 10


@pytest.mark.parametrize(("call", "balance"), [("refund", 30), ("cancel", 0)])
def test_error_says_what_to_do_if_keys_were_deleted_with_redis(application, server, raw, user, call, balance):
    def undo(client):
        options = {"idempotency_key": "undo"} if call == "refund" else {}
        return getattr(client, call)(client.stock(user), "o1", **options)

    if call == "refund":
        assert application.confirm(user, "o1")
    raw.delete(*raw.scan_iter(f"*shop:{user}:credit*", count=10_000))
    with pytest.raises(
        redislock.ConfigurationError, match=r"deleted.*create the account.*allow_eviction=yes"
    ):
        undo(application)
    application.create(user)
    with redislock.Client(f"{server.url}?allow_eviction=yes", **PATTERNS) as client:
        assert undo(client).status == "ok"
    assert (application.balance(user), application.stock(user).level()) == (balance, 10)


def test_known_limit_other_prefix_is_not_noticed_for_a_quota_inside_a_tuple(application, server, user):
    free = application.quota(user, 5, None)
    assert application.move({(free, user): -7}, idempotency_key="o2")
    with redislock.Client(server.url, prefix="other", **PATTERNS) as script:
        assert script.refund(user, "o2", idempotency_key="undo").status == "ok"
    assert (application.balance(user), free.peek().remaining) == (70, 0)


def test_reservation_can_be_confirmed_if_only_one_stored_result_is_lost(application, raw, user):
    assert raw.delete(application.keys(user)["once"] + "o1") == 1
    assert application.confirm(application.stock(user), "o1")
    assert application.balance(user) == 70


def test_refund_needs_allow_eviction_if_one_stored_result_is_lost(application, server, raw, user):
    assert application.confirm(user, "o1")
    assert raw.delete(application.keys(user)["once"] + "o1") == 1
    with pytest.raises(redislock.ConfigurationError, match="allow_eviction"):
        application.refund(application.stock(user), "o1", idempotency_key="undo")
    with (
        redislock.Client(server.url, allow_eviction=True, stock_key=PATTERNS["stock_key"]) as script,
        pytest.raises(redislock.ConfigurationError, match="balance_key"),
    ):
        script.refund(script.stock(user), "o1", idempotency_key="undo")
    with redislock.Client(server.url, allow_eviction=True, **PATTERNS) as client:
        assert client.refund(client.stock(user), "o1", idempotency_key="undo").status == "ok"
    assert application.balance(user) == 100


# --- keys of other programs

REPLACEMENTS = {
    "init": lambda client, name: client.init(name, 5),
    "delete": lambda client, name: client.delete(name),
    "set stock": lambda client, name: client.stock(name).set(5),
    "delete stock": lambda client, name: client.stock(name).delete(),
}


@pytest.mark.parametrize("call", REPLACEMENTS)
def test_key_of_a_pattern_is_replaced_only_if_it_is_a_string(server, raw, user, call):
    key = f"stock:{user}" if "stock" in call else f"shop:{user}:credit"
    raw.hset(key, "email", "ann@example.com")
    with redislock.Client(server.url, **PATTERNS) as client:
        with pytest.raises(redislock.CorruptBalanceError, match=key):
            REPLACEMENTS[call](client, user)
        assert raw.hgetall(key) == {"email": "ann@example.com"}
        raw.set(key, "100.0")
        assert REPLACEMENTS[call](client, user)
    assert raw.get(key) == (None if "delete" in call else "5")


@pytest.mark.parametrize(
    ("options", "stream"),
    [
        ({}, "redislock:changes"),
        ({"balance_key": "{user}"}, "redislock:changes"),
        ({"balance_key": "{user}", "prefix": "shop"}, "shop:changes"),
        ({"balance_key": "shop:{user}", "prefix": "shop"}, "shop:changes"),
        ({"balance_key": "shop:user:{user}", "prefix": "shop"}, "shop:changes"),
        ({"balance_key": "{user}:{7}"}, "redislock:changes"),
    ],
)
def test_accounts_omit_exactly_the_keys_of_the_stream(own_server, own_raw, options, stream):
    for key in (stream, f"{stream}:{{7}}"):
        own_raw.xadd(key, {"at": 0})
    for key in (f"{stream}:status", f"{stream}:database"):
        own_raw.hset(key, "id", 1)
    names = ["ann", "changes", "changes:status", "changes2", f"{stream}2", f"{stream}:other", "other:changes"]
    with redislock.Client(own_server.url, **options) as client:
        names = [name for name in names if not own_raw.exists(client.keys(name)["balance"])]
        for name in names:
            client.create(name)
        assert sorted(client.accounts()) == sorted(names)


# --- the marks of load tests


@pytest.fixture
def load_test(server):
    with redislock.Client(server.url) as client:
        client._accounts.join_load_test()
        yield client


def mark_of(user):
    return f"redislock:{{{user}}}:load-test"


def create_again(client, user):
    client._run(redislock._core.Probe(client._options).command(["DEL", client.keys(user)["balance"]]))
    assert client.create(user).created


@pytest.mark.parametrize(
    ("call", "keeps_mark"),
    [
        (lambda client, user: client.init(user, 1), False),
        (lambda client, user: client.delete(user), False),
        (create_again, False),
        (lambda client, user: client.create(user), True),
        (lambda client, user: client.withdraw(user, 1), True),
    ],
)
def test_other_clients_remove_the_mark(load_test, blocking_client, raw, user, call, keeps_mark):
    for _ in range(2):
        load_test.init(user, 100)
        assert raw.exists(mark_of(user))
    call(blocking_client, user)
    assert raw.exists(mark_of(user)) == keeps_mark


@pytest.mark.parametrize(
    ("call", "keeps_mark"),
    [
        (lambda stock: stock.set(1), False),
        (lambda stock: stock.delete(), False),
        (lambda stock: stock.create(1), True),
        (lambda stock: stock.add(1, "delivery"), True),
    ],
    ids=["set", "delete", "create", "add"],
)
def test_stock_has_its_own_mark(load_test, blocking_client, raw, user, call, keeps_mark):
    load_test.stock(user).set(100)
    assert not raw.exists(mark_of(user))
    load_test.init(user, 100)
    call(blocking_client.stock(user))
    assert raw.exists(f"redislock:{{{user}}}:stock:load-test") == keeps_mark
    assert raw.exists(mark_of(user))


def test_mark_ends_with_its_account(load_test, raw, user):
    load_test.create(user, expires_at=dt.datetime.now(dt.UTC) + dt.timedelta(hours=1))
    assert 0 < raw.ttl(mark_of(user)) <= 3600
    load_test.delete(user)
    assert not raw.exists(mark_of(user))
