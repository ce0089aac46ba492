"""`refund` with a dict, for a move whose changes sum to zero: the payers get what the receivers return."""

import pytest
from shared.clients.adapters import call

import redislock

SALE = {"ann": -100, "bob": 90, "fees": 10}
HALF = {"ann": 50, "bob": 45, "fees": 5}
MAX_AMOUNT = 10**15 - 1
MAX_BALANCE = 2**53 - 1


@pytest.fixture
def balances(shop):
    """Create the receivers. Return a function that reads the balances of the accounts in `SALE`."""
    shop.init("bob", 0)
    shop.init("fees", 0)
    return lambda: [shop.balance(name) for name in SALE]


@pytest.fixture
def refund(shop, balances):
    """Make the sale. Return a function that refunds a part of it."""
    assert shop.move(SALE, idempotency_key="sale")
    return lambda amount, key="r": shop.refund("ann", "sale", amount, idempotency_key=key)


def test_part_is_refunded_once_and_a_complete_refund_returns_the_rest(shop, refund, balances):
    for replayed in (False, True):
        part = refund(HALF)
        assert (part.state, part.replayed) == ("confirmed", replayed)
        assert (part.amounts, balances()) == ({"ann": 50, "bob": -45, "fees": -5}, [50, 45, 5])
    with pytest.raises(redislock.IdempotencyMismatchError):
        refund({"ann": 50, "bob": 50})
    assert refund({"ann": 20, "bob": 20}, "the fee is kept")
    assert shop.outcome("fees", "sale").refunded == {"ann": 70, "bob": 65, "fees": 5}
    assert shop.refund("ann", "sale", idempotency_key="undo").amounts == {"ann": 30, "bob": -25, "fees": -5}
    assert (refund(HALF).replayed, refund(HALF, "late").status) == (True, "insufficient")
    assert (shop.move(SALE, idempotency_key="sale").status, balances()) == ("refunded", [100, 0, 0])


@pytest.mark.parametrize(
    "amount", [{"ann": 50}, {"bob": 45}, {"ann": 50, "bob": 45}, {"ann": 49, "bob": 45, "fees": 5}]
)
def test_payers_must_get_what_receivers_return(refund, balances, amount):
    with pytest.raises(ValueError, match="payers must get what the receivers return"):
        refund(amount)
    assert balances() == [0, 90, 10]


def test_amounts_have_no_signs_and_a_number_does_not_fit(refund, balances):
    for amount in ({"ann": 50, "bob": -45, "fees": -5}, {"bob": 5, "fees": -5}, 10):
        with pytest.raises(ValueError, match="amount"):
            refund(amount)
    assert balances() == [0, 90, 10]


def test_nobody_returns_more_than_is_left_of_its_share(shop, refund, balances):
    assert shop.deposit("fees", 100)
    assert refund({"ann": 6, "fees": 6}, "first")
    refused = refund(HALF)
    assert (refused.status, refused.refused_by, balances()) == ("insufficient", "fees", [6, 90, 104])
    assert refund({"ann": 94, "bob": 90, "fees": 4}).state == "refunded"


def test_numbers_and_dicts_count_together(shop, balances):
    assert shop.transfer("ann", "bob", 30, idempotency_key="t")
    assert shop.refund("ann", "t", 20, idempotency_key="a")
    assert shop.refund("ann", "t", {"ann": 20, "bob": 20}, idempotency_key="a").replayed
    assert shop.refund("ann", "t", {"ann": 11, "bob": 11}, idempotency_key="b").status == "insufficient"
    assert shop.refund("ann", "t", {"ann": 10, "bob": 10}, idempotency_key="b").state == "refunded"
    assert balances() == [100, 0, 0]


def test_concurrent_parts_never_exceed_the_sale(client, user):
    sale = {f"{user}-{name}": change for name, change in SALE.items()}
    half = {f"{user}-{name}": amount for name, amount in HALF.items()}
    for name in sale:
        client.init(name, 1_000)
    assert client.move(sale, idempotency_key="sale")
    calls = [[call("refund", sale, "sale", half, idempotency_key=key)] for key in range(6)]
    assert sum(map(bool, client.run_concurrently(calls))) == 2
    assert [client.balance(name) for name in sale] == [1_000] * 3


@pytest.mark.parametrize(
    ("name", "balance", "status"),
    [
        ("ann", None, "missing"),
        ("fees", None, "missing"),
        ("fees", 4, "insufficient"),
        ("ann", MAX_BALANCE - 49, "overflow"),
    ],
)
def test_refusal_changes_nothing_and_is_not_stored(shop, refund, balances, name, balance, status):
    usual = shop.balance(name)
    shop.delete(name)
    if balance is not None:
        shop.init(name, min(balance, MAX_AMOUNT))
        while (rest := balance - shop.balance(name)) > 0:
            assert shop.deposit(name, min(rest, MAX_AMOUNT))
    before = balances()
    assert (refund(HALF).status, balances()) == (status, before)
    shop.init(name, usual)
    assert (refund(HALF).replayed, balances()) == (False, [50, 45, 5])


def test_deleted_account_without_a_part_does_not_refuse(shop, refund, balances):
    shop.delete("fees")
    assert (refund({"ann": 50, "bob": 50}).status, balances()) == ("ok", [50, 40, None])


def test_tuples_count_but_stocks_and_other_quotas_do_not(shop, balances, mugs):
    free, sales, limit = shop.quota("free", 30, None), shop.quota("sales", 5, None), mugs.limit("ann", 4)
    sale = {(free, "ann"): -100, "bob": 90, "fees": 10, mugs: -2, limit: -2, sales: -1}
    assert shop.move(sale, idempotency_key="sale")
    part = {(free, "ann"): 80, "bob": 72, "fees": 8, mugs: 1, sales: 1}
    refunded = shop.refund("bob", "sale", part, idempotency_key="r")
    assert refunded.amounts == {free: 10, "ann": 70, "bob": -72, "fees": -8, mugs: 1, limit: 1, sales: 1}
    with pytest.raises(ValueError, match="payers must get"):
        shop.refund("bob", "sale", {mugs: 1, "bob": 1}, idempotency_key="s")


def test_dict_is_refused_unless_the_accounts_of_the_request_sum_to_zero(shop, balances, mugs):
    assert shop.deposit("bob", 5, idempotency_key="deposit")
    assert shop.move({mugs: -5, "bob": 5}, exchange=True, idempotency_key="stock")
    assert shop.move({shop.quota("free", 5, None): -5, "bob": 5}, exchange=True, idempotency_key="quota")
    for request in ("deposit", "stock", "quota"):
        with pytest.raises(ValueError, match="do not sum to zero"):
            shop.refund("bob", request, {"bob": 0}, idempotency_key="r")


def test_sums_beyond_the_precision_of_lua_are_exact(shop):
    payers, receivers = ([f"{side}{number}" for number in range(20)] for side in "pr")
    for name in (*payers, *receivers):
        shop.init(name, 0)
    sale = dict.fromkeys(payers, -MAX_AMOUNT) | dict.fromkeys(receivers, MAX_AMOUNT)
    assert shop.move(sale, idempotency_key="sale", floor=-MAX_AMOUNT)
    whole = dict.fromkeys(sale, MAX_AMOUNT)
    for name in sale:
        with pytest.raises(ValueError, match="payers must get"):
            shop.refund(sale, "sale", whole | {name: MAX_AMOUNT - 1}, idempotency_key="r")
    assert shop.refund(sale, "sale", whole, idempotency_key="r").state == "refunded"
