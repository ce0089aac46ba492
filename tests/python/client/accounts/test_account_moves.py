"""Moves between accounts: names with hash tags, idempotency keys, and accounts that are named twice."""

import enum
import itertools

import pytest

import redislock
import redislock.asyncio


def test_accounts_with_the_same_hash_tag_are_in_one_slot(client, user):
    crc = pytest.importorskip("redis.crc")
    gold, gems = f"{{{user}}}:gold", f"{{{user}}}:gems"
    client.init(gold, 100)
    client.init(gems, 0)
    result = client.move({gold: -50, gems: 5}, exchange=True)
    assert (result.status, result.balances) == ("ok", {gold: 50, gems: 5})
    keys = [*client.client.keys(gold).values(), *client.client.keys(gems).values()]
    assert len({crc.key_slot(each.encode()) for each in keys}) == 1
    assert len(set(keys)) == len(keys)


def test_move_in_another_order_is_the_same_request(client, user):
    names = [f"{user}-{each}" for each in "abc"]
    for each in names:
        client.init(each, 50)
    changes = dict(zip(names, [-30, 10, 20], strict=True))
    first = client.move(changes, idempotency_key="k")
    assert (first.status, first.replayed) == ("ok", False)
    assert first.balances == dict(zip(names, [20, 60, 70], strict=True))
    for order in itertools.permutations(changes.items()):
        again = client.move(dict(order), idempotency_key="k")
        assert (again.status, again.replayed, again.balances) == ("ok", True, first.balances)
    with pytest.raises(redislock.IdempotencyMismatchError):
        client.move(changes | {names[0]: -29, names[1]: 9}, idempotency_key="k")
    for name, balance in first.balances.items():
        assert client.balance(name) == balance
        [entry] = client.history(name)
        assert (entry.amount, entry.action, entry.idempotency_key) == (changes[name], "move", "k")


def test_move_names_the_account_that_refused_it(client, user):
    team, month = f"{user}-team", f"{user}-month"
    client.init(user, 100)
    client.init(team, 5)
    result = client.move({user: -10, team: -10})
    assert (result.status, result.refused_by, result.balances) == ("insufficient", team, {user: 100, team: 5})
    result = client.move({user: -5, team: -5, month: -5})
    assert (result.status, result.refused_by, result.balances) == ("missing", month, {user: 100, team: 5})
    assert (client.balance(user), client.balance(team), client.balance(month)) == (100, 5, None)


@pytest.mark.parametrize(
    ("change", "error", "message"),
    [
        (0, ValueError, "must not be 0.* leave"),
        (1.5, TypeError, "must be an int"),
        (10**15, OverflowError, "must be at most"),
        (-(10**15), ValueError, "must be at least"),
    ],
)
def test_invalid_change_names_the_account(client, change, error, message):
    with pytest.raises(error, match=rf"^the amount of 'ann' {message}"):
        client.move({"bob": 1, "ann": change})


def test_account_that_is_named_twice_is_an_error(client):
    for changes in [{1: -3, "1": 3}, {1: -3, 2: 1, "1": 2}]:
        with pytest.raises(ValueError, match=r"account|user|twice"):
            client.move(changes)
    for source, target in [("a", "a"), (1, "1"), ("1", 1)]:
        with pytest.raises(ValueError, match=r"account|user|twice"):
            client.transfer(source, target, 1)


def test_transfer_between_equal_names_creates_no_money(client, user):
    """These names print differently, but are one key of a dict, in which only the deposit would remain."""
    member = enum.Enum("Accounts", {"own": user}, type=str).own
    client.init(user, 100)
    for source, target in [(user, member), (member, user), (1, True), (1, 1.0)]:
        with pytest.raises(ValueError, match="two accounts"):
            client.transfer(source, target, 30)
    assert client.balance(user) == 100


def test_move_in_which_nothing_pays_creates_no_money(client, user):
    buyer, seller, fees = user, user, f"{user}-fees"
    for each in (user, fees):
        client.init(each, 1000)
    sales = ({buyer: -1000, seller: 900, fees: 100}, {buyer: -1000, seller: 1000})
    for changes, exchange in itertools.product(sales, (False, True)):
        with pytest.raises(ValueError, match=r"nothing pays.* changes .*equal keys.*deposit"):
            client.move(changes, exchange=exchange, idempotency_key="sale")
    assert (client.balance(user), client.balance(fees), client.outcome(user, "sale")) == (1000, 1000, None)


def test_changes_must_sum_to_zero_if_an_account_receives(shop, mugs):
    buyer, seller, quota = "ann", "ann", shop.quota("free", 50, None)
    shop.init("fees", 0)
    for changes, total in [
        ({mugs: -1, buyer: -10, seller: 9}, 9),
        ({seller: 9, buyer: -10, "fees": 1}, -9),
        ({mugs: -1, "ann": 1}, 1),
        ({quota: -1, "ann": 1}, 1),
        ({("ann", quota): -2, "fees": 1}, -1),
    ]:
        with pytest.raises(ValueError, match=rf"changes .* {total};.*equal keys.*fee.*units.*exchange=True"):
            shop.move(changes, idempotency_key="sale")
    assert (shop.balance("ann"), shop.balance("fees"), mugs.level()) == (100, 0, 10)
    assert shop.move({mugs: -1, quota: -3, "ann": -10, "fees": 10}, idempotency_key="sale")
    assert shop.move({(quota,): -10, "fees": 10})


def test_sum_of_the_largest_move_is_exact(shop):
    largest = 10**15 - 1
    changes = {f"{sign}:{number}": sign * largest for sign in (1, -1) for number in range(50)}
    assert shop.move(changes).status == "missing"
    with pytest.raises(ValueError, match="sum to -1;"):
        shop.move(changes | {"1:0": largest - 1})
    with pytest.raises(ValueError, match=f"sum to {99 * largest - 1};"):
        shop.move(dict.fromkeys(changes, largest) | {"1:0": -1})


def test_exchange_must_be_a_bool(client):
    with pytest.raises(TypeError, match=r"exchange .*True or False"):
        client.move({"ann": -1, "bob": 2}, exchange="no")


def test_transfer_between_different_names_that_print_alike(client, user):
    source, target = (enum.Enum("Accounts", {"own": user + each}, type=str).own for each in "ab")
    client.init(source, 100)
    client.init(target, 0)
    assert client.transfer(source, target, 30)
    assert (client.balance(f"{user}a"), client.balance(f"{user}b")) == (70, 30)


def test_changes_must_be_a_dict(client):
    with pytest.raises(TypeError, match=r"changes .* dict"):
        client.move([("ann", -20), ("ann", 20)])


@pytest.mark.parametrize("amount", [3, 2**31, 10**14 + 1, 10**15 - 1])
def test_refused_move_is_undone_exactly(raw, user, amount, blocking_client):
    source, target = f"{user}-a", f"{user}-b"
    for refusing in (source, target):
        blocking_client.init(source, amount)
        blocking_client.init(target, 1)
        history = blocking_client.keys(refusing)["history"]
        raw.set(history, "not a list")
        with pytest.raises(redislock.WrongTypeError):
            blocking_client.transfer(source, target, amount)
        assert (blocking_client.balance(source), blocking_client.balance(target)) == (amount, 1)
        raw.delete(history)


def test_dict_is_followed_only_by_the_id(client, user):
    for amount in (None, 5):
        with pytest.raises(TypeError, match="only the request id"):
            client.reserve({user: 10}, amount, "a")


@pytest.mark.all_apis
def test_id_after_a_dict_can_be_a_keyword(client, user):
    client.init(user, 100)
    assert client.reserve({user: 10}, request_id="a")
    assert client.reserve({user: 10}, "a").replayed
    assert client.balance(user) == 90


@pytest.mark.parametrize("client_class", [redislock.Client, redislock.asyncio.Client])
@pytest.mark.parametrize(
    ("budget", "keywords", "advice"),
    [
        ({"ann": 10}, {}, "request_id"),
        ({"ann": 10}, {"amount": 5, "request_id": "a"}, "only the request id"),
        ("ann", {"request_id": "a"}, "amount"),
        ("ann", {"amount": 5}, "request_id"),
    ],
)
def test_reserve_checks_its_arguments_before_it_connects(client_class, budget, keywords, advice):
    with pytest.raises(TypeError, match=advice):
        client_class("redis://127.0.0.1:1").reserve(budget, **keywords)
