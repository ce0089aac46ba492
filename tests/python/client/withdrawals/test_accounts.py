"""Operations on accounts, in every API, on every backend and with every strategy."""

import time

import pytest
from shared.clients.adapters import on_server
from shared.models.account_model import EDGE_AMOUNTS, EDGE_BALANCES, MAX_AMOUNT, MAX_BALANCE

import redislock

STRATEGIES = ["lua", "lock", "watch", "naive"]
with_strategies = pytest.mark.parametrize("strategy", STRATEGIES)

with_deposits = pytest.mark.parametrize("deposit", ["deposit", "deposit_naive"])


# ---- Withdrawing


@with_strategies
def test_withdraw(client, strategy, user, user_has_100):
    result = client.withdraw_by(strategy, user, 3)
    assert result
    assert (result.status, result.balance, result.attempts) == ("ok", 97, 1)
    assert not result.replayed
    assert 0 < result.elapsed < 5
    assert client.balance(user) == 97


@with_strategies
def test_withdraw_with_the_strategy_as_argument(client, strategy, user, user_has_100):
    assert client.withdraw(user, 3, strategy=strategy).balance == 97
    assert client.history(user)[0].action == strategy


@with_strategies
def test_withdraw_does_not_overdraw(client, strategy, user):
    client.init(user, 5)
    result = client.withdraw_by(strategy, user, 6)
    assert (result.status, result.balance, bool(result)) == ("insufficient", 5, False)
    assert client.withdraw_by(strategy, user, 5).balance == 0
    assert client.withdraw_by(strategy, user, 1).status == "insufficient"
    assert client.balance(user) == 0
    assert len(client.history(user)) == 1


@with_strategies
def test_withdraw_from_a_missing_account(client, strategy, user):
    result = client.withdraw_by(strategy, user, 1)
    assert (result.status, result.balance) == ("missing", None)
    assert client.balance(user) is None
    assert client.history(user) == []


# ---- Exact integers


@with_strategies
def test_large_balances_are_exact(shop, strategy, user):
    for balance in EDGE_BALANCES:
        assert shop.init(user, balance).balance == balance
        assert shop.balance(user) == balance
        result = shop.withdraw(user, 1, strategy=strategy)
        assert result.balance == balance - 1
        assert shop.balance(user) == balance - 1
        assert shop.history(user)[0].balance == balance - 1


@with_strategies
def test_large_amounts_are_exact(shop, strategy, user):
    for amount in EDGE_AMOUNTS:
        shop.init(user, amount - 1)
        assert shop.withdraw(user, amount, strategy=strategy).status == "insufficient"
        shop.init(user, amount)
        assert shop.withdraw(user, amount, strategy=strategy).balance == 0
        assert shop.history(user)[0].amount == -amount


@with_deposits
def test_large_deposits_are_exact(shop, deposit, user):
    for amount in EDGE_AMOUNTS:
        shop.init(user, 0)
        result = getattr(shop, deposit)(user, amount)
        assert (result.status, result.balance) == ("ok", amount)
        assert shop.balance(user) == amount
        assert shop.history(user)[0].amount == amount


def test_balance_beyond_the_limits_is_refused(client, user):
    assert client.init(user, -MAX_BALANCE).balance == -MAX_BALANCE
    for balance, error in [(MAX_BALANCE + 1, OverflowError), (-MAX_BALANCE - 1, ValueError)]:
        with pytest.raises(error, match="balance"):
            client.init(user, balance)
    assert client.deposit(user, 1).balance == 1 - MAX_BALANCE


# ---- Depositing


@with_deposits
def test_deposit(client, deposit, user):
    client.init(user, 1)
    result = getattr(client, deposit)(user, 2)
    assert (result.status, result.balance) == ("ok", 3)
    assert client.balance(user) == 3


@with_deposits
def test_deposit_to_a_missing_account(client, deposit, user):
    assert getattr(client, deposit)(user, 2).status == "missing"
    assert client.balance(user) is None


@with_deposits
def test_deposit_does_not_overflow(shop, deposit, user):
    for balance, amount, status in [
        (MAX_BALANCE, 1, "overflow"),
        (MAX_BALANCE, MAX_AMOUNT, "overflow"),
        (MAX_BALANCE - MAX_AMOUNT + 1, MAX_AMOUNT, "overflow"),
        (MAX_BALANCE - 1, 1, "ok"),
        (MAX_BALANCE - MAX_AMOUNT, MAX_AMOUNT, "ok"),
    ]:
        shop.init(user, balance)
        result = getattr(shop, deposit)(user, amount)
        assert result.status == status
        new_balance = balance + amount if status == "ok" else balance
        assert result.balance == new_balance
        assert shop.balance(user) == new_balance


# ---- Init and delete


def test_init_sets_the_balance_and_clears_the_history(client, user):
    assert client.init(user, 10).status == "ok"
    client.withdraw_lua(user, 1)
    result = client.init(user, 0)
    assert (result.status, result.balance) == ("ok", 0)
    assert client.balance(user) == 0
    assert client.history(user) == []


def test_accounts_and_stocks_are_created_empty_by_default(client, user):
    for result in (client.create(user), client.make("stock", user).create()):
        assert (result.status, result.balance, result.created) == ("ok", 0, True)


def test_create_keeps_an_existing_account(client, user):
    assert client.create(user, 10).balance == 10
    client.withdraw_lua(user, 1)
    result = client.create(user, 50)
    assert (result.status, result.balance) == ("ok", 9)
    assert client.balance(user) == 9
    assert len(client.history(user)) == 1


def test_delete_removes_balance_and_history(client, user):
    assert client.delete(user).status == "missing"
    client.init(user, 10)
    client.withdraw_lua(user, 1)
    result = client.delete(user)
    assert (result.status, result.balance) == ("ok", None)
    assert client.balance(user) is None
    assert client.history(user) == []
    assert client.delete(user).status == "missing"


# ---- History


def test_history_lists_all_changes_newest_first(client, user, user_has_100):
    start = time.time()
    client.withdraw_lua(user, 1, idempotency_key="k 1")
    client.withdraw_lock(user, 2)
    client.withdraw_watch(user, 3, idempotency_key="k{3}\r\n")
    client.deposit(user, 4, idempotency_key="k4")
    client.withdraw_naive(user, 5)
    client.deposit_naive(user, 6)
    entries = client.history(user)
    assert [(e.amount, e.balance, e.action, e.idempotency_key) for e in entries] == [
        (6, 99, "deposit_naive", None),
        (-5, 93, "naive", None),
        (4, 98, "deposit", "k4"),
        (-3, 94, "watch", "k{3}\r\n"),
        (-2, 97, "lock", None),
        (-1, 99, "lua", "k 1"),
    ]
    times = [e.time.timestamp() for e in reversed(entries)]
    assert times == sorted(times)
    assert start - 1 < times[0] <= times[-1] < time.time() + 1


def test_history_with_a_limit(client, user, user_has_10):
    for _ in range(4):
        client.withdraw_lua(user, 1)
    assert [e.balance for e in client.history(user, 2)] == [6, 7]
    assert [e.balance for e in client.history(user, limit=100)] == [6, 7, 8, 9]
    assert client.history(user, 0) == []


@with_strategies
@pytest.mark.parametrize("limit", [0, 1, 3])
def test_history_limit_of_the_client(make_client, client, strategy, limit, user):
    limited = make_client(history_limit=limit)
    limited.init(user, 10)
    for balance in range(9, 4, -1):
        assert limited.withdraw_by(strategy, user, 1).balance == balance
    assert [e.balance for e in client.history(user)] == [5, 6, 7][:limit]
    limited.deposit(user, 2)
    limited.deposit_naive(user, 3)
    assert [e.amount for e in client.history(user)] == [3, 2, -1][:limit]


def test_lower_history_limit_shortens_the_history_at_the_next_move(make_client, client, user, user_has_100):
    for _ in range(5):
        assert client.withdraw(user, 1)
    assert make_client(history_limit=2).move({user: -1})
    assert [e.balance for e in client.history(user)] == [94, 95]


# ---- Users and keys


def test_integer_users_equal_their_digits(client, user):
    number = abs(hash(user))
    client.init(number, 5)
    assert client.balance(str(number)) == 5
    assert client.withdraw_watch(str(number), 1).balance == 4
    assert client.balance(number) == 4


NAMES = ["a b", "jörg", "日本", "a:b", "{a}", "a}b{", "100%", "%7B", "a\r\nb", "a\0b", "🙂", "x" * 500]


@with_strategies
def test_user_names_may_contain_any_characters(client, strategy, user):
    for name in (user + each for each in NAMES):
        client.init(name, 7)
        assert client.withdraw_by(strategy, name, 2).balance == 5
        assert client.balance(name) == 5
        assert [e.balance for e in client.history(name)] == [5]


SIMILAR_NAMES = ["a", "a{", "a%7B", "a%257B", "a}", "a%", "a%25", "a:b"]
SIMILAR_NAMES += ["{a}:b", "[{a}:b]", "{a}:b]", "{a:b}", "%7Ba}:b", "{a}%3Ab", "{a}", "[{a}]"]  # hash tags


def test_similar_user_names_are_different_accounts(client, user):
    names = [each.replace("a", user) for each in SIMILAR_NAMES]
    for balance, name in enumerate(names, 1):
        client.init(name, balance)
        client.withdraw_lua(name, 1)
    assert [client.balance(each) for each in names] == list(range(len(names)))
    assert [len(client.history(each)) for each in names] == [1] * len(names)


def test_keys_with_a_prefix(make_client, user):
    client = make_client(prefix="shop")
    assert client.client.keys(user) == {
        "balance": f"shop:{{{user}}}:balance",
        "history": f"shop:{{{user}}}:history",
        "lock": f"shop:{{{user}}}:lock",
        "once": f"shop:{{{user}}}:once:",
        "reservations": f"shop:{{{user}}}:reservations",
    }
    assert make_client(prefix="").client.keys(7)["balance"] == "{7}:balance"


@on_server
def test_keys_returns_the_stored_keys(client, user, raw):
    keys = client.client.keys(user)
    client.init(user, 10)
    client.withdraw_lock(user, 1, idempotency_key="k")
    assert raw.get(keys["balance"]) == "9"
    assert raw.llen(keys["history"]) == 1
    assert raw.get(keys["once"] + "k") == (
        f"status=ok operation=change budgets={user} requested=-1 balances=9 amounts=-1"
    )
    assert not raw.exists(keys["lock"])


def test_accounts_with_different_prefixes_are_independent(make_client, user):
    one, other = make_client(prefix="one"), make_client(prefix="other")
    one.init(user, 1)
    assert other.balance(user) is None


# ---- balance_key


@with_strategies
@on_server
def test_balance_key_uses_existing_balances(make_client, strategy, user, raw):
    client = make_client(balance_key="acct:{user}:bal")
    raw.set(f"acct:{user}:bal", "50")
    assert client.balance(user) == 50
    assert client.withdraw_by(strategy, user, 8).balance == 42
    assert raw.get(f"acct:{user}:bal") == "42"
    assert [e.balance for e in client.history(user)] == [42]


@pytest.mark.parametrize("template", ["acct:{user}:bal", "{user}", "acct:{{user}}", "{shop}:{user}"])
def test_all_operations_with_balance_key(make_client, template, user):
    client = make_client(balance_key=template)
    client.init(user, 10)
    for strategy in STRATEGIES:
        client.withdraw_by(strategy, user, 1)
    client.deposit(user, 4, idempotency_key="k")
    assert client.outcome(user, "k").balance == 10
    assert len(client.history(user)) == 5
    assert client.client.keys(user)["balance"] == template.replace("{user}", user)


def test_balance_key_restricts_the_characters_of_user_names(make_client):
    client = make_client(balance_key="acct:{user}:bal")
    for name in ["a{b", "a}b", "a\rb", "a\nb", "a\0b"]:
        with pytest.raises(ValueError, match="user"):
            client.balance(name)


# ---- Timeouts


@on_server
def test_timeout_of_a_call(make_client, client, user):
    client.init(user, 1)
    with pytest.raises(redislock.TimeoutError, match="timed out after 1e-09 s"):
        make_client().withdraw_lua(user, 1, timeout=1e-9)  # expires before a connection is made
    assert client.balance(user, timeout=5) == 1
