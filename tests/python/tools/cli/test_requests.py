"""The commands that show or refund the requests of an application: `balance`, `outcome` and `refund`."""

import json

import pytest
from shared.processes.command_line import FAULT, OK, REFUSED, USAGE, error_message

import redislock

UNDO = ("--idempotency-key", "undo")
PATTERNS = {"--balance-key": "shop:{user}:credit", "--stock-key": "stock:{sku}"}
WITH_PATTERNS = [f"{option}={pattern}" for option, pattern in PATTERNS.items()]


@pytest.fixture
def application(server, user):
    """A client. The account `user` has 100."""
    with redislock.Client(server.url) as client:
        client.init(user, 100)
        yield client


@pytest.fixture
def shop(server, user):
    """A client with its own patterns of keys. The account `user` has 100, and the stock `user` has 10."""
    patterns = {"balance_key": PATTERNS["--balance-key"], "stock_key": PATTERNS["--stock-key"]}
    with redislock.Client(server.url, **patterns) as client:
        client.create(user, 100)
        client.stock(user).create(10)
        yield client


def check(result, code, beginning):
    assert (result.exit_code, result.stdout[: len(beginning)]) == (code, beginning)


def test_balance_shows_open_reservations(cli, application, user):
    application.reserve(user, 30, "r-1", hold=600)
    application.reserve(user, 5, "r-2", hold=60)
    balance, title, *lines = cli("balance", "USER").stdout.splitlines()
    assert balance == "65"
    assert title.split() == ["reserved", "expires", "in", "request", "id"]
    assert [(line.split()[0], line.split()[-1]) for line in lines] == [("5", "r-2"), ("30", "r-1")]
    found = json.loads(cli("balance", "USER", "--json").stdout)
    assert (found["balance"], found["reserved"]) == (65, 35)
    expires_in = {each["request_id"]: each["expires_in"] for each in found["reservations"]}
    assert 0 < expires_in["r-2"] <= 60 < expires_in["r-1"] <= 600


def test_balance_and_reserved_money_come_from_one_moment(cli, application, user, monkeypatch):
    read = redislock.Client.reservations

    def reserve_and_read(client, name):
        application.reserve(user, 30, "meanwhile")
        return read(client, name)

    monkeypatch.setattr(redislock.Client, "reservations", reserve_and_read)
    found = json.loads(cli("balance", "USER", "--json").stdout)
    assert (found["balance"], found["reserved"]) == (70, 30)


def test_outcome_follows_a_reservation(cli, application, user):
    outcome = ("outcome", "USER", "r-1")
    application.reserve(user, 30, "r-1")
    check(cli(*outcome), OK, f"ok: r-1 has reserved 30 of {user} for another ")
    check(cli("refund", "USER", "r-1", *UNDO), REFUSED, f"missing: r-1 of {user} is reserved")
    application.cancel(user, "r-1")
    check(cli(*outcome), REFUSED, "missing: r-1 is cancelled")
    application.reserve(user, 30, "r-1").confirm(12)
    charged = f"r-1 changed the balance of {user} by -12 to 88"
    check(cli(*outcome), OK, f"ok: {charged}\n")
    check(cli("refund", "USER", "r-1", *UNDO), OK, f"ok: {user} got 12 back (")
    check(cli(*outcome), REFUSED, f"refunded: {charged}; 12 refunded")


def test_refunded_withdrawal_is_not_charged_again(cli, application):
    withdraw = ("withdraw", "USER", "30", "--idempotency-key", "order-1")
    cli(*withdraw)
    cli("refund", "USER", "order-1", *UNDO)
    check(cli(*withdraw), REFUSED, "refunded: the request was charged earlier")


def test_refund(cli, application, user):
    application.init(f"{user}-bob", 5)
    application.move({user: -30, f"{user}-bob": -5}, idempotency_key="m")
    for amount in ([], ["10"]):
        assert "--idempotency-key" in error_message(cli("refund", "USER", "m", *amount), USAGE)
    application.delete(f"{user}-bob")
    for arguments, code, expected in [
        *[("m 10 --idempotency-key a --memo broken", OK, f"ok: {user} got 10 back (")] * 2,
        ("m 21 --idempotency-key b", REFUSED, f"insufficient: less is left of what {user} has paid"),
        (
            "m --idempotency-key undo",
            REFUSED,
            f"partial: {user} got 20 back; {user}-bob no longer exists to get 5",
        ),
        ("m --idempotency-key c", REFUSED, "insufficient: m was refunded completely before"),
        ("other --idempotency-key undo", REFUSED, f"missing: other of {user} is unknown or too old"),
    ]:
        check(cli("refund", "USER", *arguments.split()), code, expected)
    assert cli("balance", "USER").stdout == "100\n"
    assert "broken" in cli("history", "USER").stdout


def test_amount_of_a_refund_is_not_taken_for_its_idempotency_key(cli, application, user):
    """Typer 0.19 made a second argument of the option, and so refunded all 30."""
    application.withdraw(user, 30, idempotency_key="order-1042")
    cli("refund", "USER", "order-1042", "2", code=USAGE)
    assert application.balance(user) == 70
    cli("refund", "USER", "order-1042", "2", *UNDO, code=OK)
    assert application.balance(user) == 72


@pytest.mark.parametrize(
    ("part", "balance"), [("--idempotency-key undo", 100), ("10 --idempotency-key return-1", 80)]
)
def test_refund_can_be_repeated_after_an_unknown_outcome(cli, application, user, monkeypatch, part, balance):
    refund = redislock.Client.refund

    def lose_reply(*arguments, **options):
        refund(*arguments, **options)
        raise redislock.OutcomeUnknownError("the reply was lost")

    application.withdraw(user, 30, idempotency_key="order-1")
    command = ("refund", "USER", "order-1", *part.split())
    with monkeypatch.context() as patch:
        patch.setattr(redislock.Client, "refund", lose_reply)
        error_message(cli(*command), FAULT)
    result = cli(*command, code=OK)
    assert "stored result" in result.stdout
    assert application.balance(user) == balance


def test_refund_of_a_transfer(cli, application, user):
    seller = f"{user}-bob"
    application.init(seller, 0)
    application.transfer(user, seller, 30, idempotency_key="m")
    part = cli("refund", "USER", "m", "10", "--idempotency-key", "a")
    check(part, OK, f"ok: {user} got 10 back, {seller} paid 10 back (")
    application.withdraw(seller, 1)
    check(cli("refund", "USER", "m", *UNDO), REFUSED, f"insufficient: {seller} has too little to pay back")
    application.delete(seller)
    check(cli("refund", "USER", "m", *UNDO), REFUSED, f"missing: {seller} no longer exists")


def test_refund_of_an_order(cli, application, user):
    stock = application.stock(user)
    stock.set(10)
    stock.order(2, "o1")
    refund = ("refund", "SKU", "o1", "--stock")
    check(cli(*refund, "1", "--idempotency-key", "r1"), OK, f"ok: stock of {user} got 1 back")
    found = cli("outcome", "SKU", "o1", "--stock").stdout
    assert found == f"ok: o1 changed the balance of stock of {user} by -2 to 8; 1 refunded\n"
    assert cli(*refund, *UNDO).exit_code == OK
    assert (stock.level(), application.balance(user)) == (10, 100)


def test_refund_of_one_item_does_not_restock_the_others(cli, application, user):
    caps, tees = application.stock(user), application.stock(f"{user}-tee")
    for each in (caps, tees):
        each.set(10)
    assert application.move({caps: -1, tees: -1}, idempotency_key="order")
    assert application.move({caps: -1, tees: -1, user: 1}, exchange=True, idempotency_key="sale")
    one = ("1", "--stock", "--idempotency-key", "r1")
    check(cli("refund", "SKU", "order", *one), OK, f"ok: stock of {user} got 1 back (")
    assert "several stocks" in error_message(cli("refund", "SKU", "sale", *one), USAGE)
    assert (caps.level(), tees.level(), application.balance(user)) == (9, 8, 101)


@pytest.mark.parametrize("amount", [[], ["1"]], ids=["all", "part"])
@pytest.mark.parametrize(
    ("kind", "given", "forgotten"),
    [(["--stock"], "--stock-key", "--balance-key"), ([], "--balance-key", "--stock-key")],
)
def test_refund_without_one_pattern_changes_nothing(cli, shop, user, amount, kind, given, forgotten):
    stock = shop.stock(user)
    assert shop.reserve({stock: 2, user: 30}, "order").confirm()
    incomplete = ("refund", user, "order", *amount, *kind, *UNDO, given, PATTERNS[given])
    message = error_message(cli(*incomplete), REFUSED)
    assert forgotten in message
    assert given not in message
    assert json.loads(cli(*incomplete, "--json", code=REFUSED).stdout)["status"] == "missing"
    assert (stock.level(), shop.balance(user)) == (8, 70)

    cli("refund", user, "order", *kind, *UNDO, *WITH_PATTERNS, code=OK)
    assert (stock.level(), shop.balance(user)) == (10, 100)


def test_refund_does_not_pay_another_account_with_the_same_name(cli, shop, application, user):
    assert shop.move({shop.stock(user): -2, user: -30}, idempotency_key="order")
    cli("refund", "SKU", "order", "--stock", "--stock-key", PATTERNS["--stock-key"], *UNDO, code=REFUSED)
    assert (application.balance(user), shop.balance(user)) == (100, 70)


@pytest.mark.parametrize("kind", [[], ["--stock"]], ids=["account", "stock"])
def test_refund_of_an_order_with_a_tuple_a_quota_and_a_limit(cli, shop, user, kind):
    stock, bonus = shop.stock(user), f"{user}-bonus"
    shop.create(bonus, 20)
    order = {stock: 2, (bonus, user): 30, stock.limit(user, 2): 2, shop.quota(user, 1, None): 1}
    assert shop.reserve(order, "order").confirm()
    cli("refund", user, "order", *kind, *UNDO, *WITH_PATTERNS, code=OK)
    assert (stock.level(), shop.balance(bonus), shop.balance(user)) == (10, 20, 100)
    assert shop.reserve(order, "next order")


@pytest.mark.parametrize("end", ["expired", "deleted"])
def test_refund_returns_the_stock_if_the_account_no_longer_exists(cli, shop, raw, user, end):
    stock = shop.stock(user)
    assert shop.reserve({stock: 2, user: 30}, "order").confirm()
    if end == "expired":
        assert raw.pexpireat(shop.keys(user)["balance"], 1)
    else:
        assert shop.delete(user)
    result = cli("refund", "SKU", "order", "--stock", *UNDO, *WITH_PATTERNS)
    check(result, REFUSED, f"partial: stock of {user} got 2 back; {user} no longer exists to get 30")
    assert (stock.level(), shop.balance(user)) == (10, None)


def test_refund_returns_the_money_if_the_stock_was_deleted(cli, shop, user):
    stock = shop.stock(user)
    assert shop.reserve({stock: 2, user: 30}, "order").confirm()
    stock.delete()
    check(cli("refund", "USER", "order", *UNDO, *WITH_PATTERNS), REFUSED, f"partial: {user} got 30 back; ")
    assert (stock.level(), shop.balance(user)) == (None, 100)


# --- tuples


@pytest.fixture
def own(application, user):
    """A tuple: a coupon with 40, and the account `user` with 100."""
    application.init(f"{user}-promo", 40)
    return f"{user}-promo", user


def name_of(members):
    return f"the tuple ({', '.join(map(str, members))})"


@pytest.mark.parametrize("amount", [30, 50], ids=["the first member pays", "both pay"])
def test_outcome_has_the_sums_of_a_tuple(cli, application, own, amount):
    outcome = ("outcome", "USER", "s1")
    reservation = application.reserve(own, amount, "s1", hold=600)
    check(cli(*outcome), OK, f"ok: s1 has reserved {amount} of {name_of(own)} for another ")
    reservation.confirm()
    charged = f"ok: s1 changed the balance of {name_of(own)} by -{amount} to {140 - amount}"
    check(cli(*outcome), OK, f"{charged}\n")
    cli("refund", "USER", "s1", "20", *UNDO, code=OK)
    check(cli(*outcome), OK, f"{charged}; 20 refunded\n")


def test_outcome_tells_a_tuple_from_the_other_budgets(cli, application, user):
    members, seller = (application.quota(user, 40, None), user), f"{user}-bob"
    application.init(seller, 0)
    assert application.move({members: -50, seller: 50}, idempotency_key="m")
    check(cli("outcome", "USER", "m"), OK, f"ok: m changed the balance of {name_of(members)} by -50 to 90\n")
    check(cli("outcome", seller, "m"), OK, f"ok: m changed the balance of {seller} by +50 to 50\n")


def test_outcome_of_a_refused_tuple(cli, application, own):
    assert not application.move({own: -141}, idempotency_key="m")
    expected = f"insufficient: m changed nothing; the balance of {name_of(own)} was 140\n"
    check(cli("outcome", "USER", "m"), REFUSED, expected)


@pytest.mark.parametrize("command", [["outcome"], ["refund", *UNDO]], ids=["outcome", "refund"])
def test_first_member_of_a_tuple_gets_the_advice_to_name_the_last(cli, application, own, command):
    assert application.move({own: -30}, idempotency_key="m")
    assert "name its last member" in cli(*command, own[0], "m", code=REFUSED).output


@pytest.mark.parametrize("named", ["USER", "USER-bob"])
@pytest.mark.parametrize(("other", "status"), [(-5, "partial"), (30, "missing")], ids=["charge", "transfer"])
def test_refund_does_not_guess_which_member_has_ended(cli, application, user, own, named, other, status):
    application.init(f"{user}-bob", 5)
    assert application.move({own: -30, f"{user}-bob": other}, idempotency_key="m")
    application.delete(own[0])
    text = cli("refund", named, "m", *UNDO, code=REFUSED).stdout
    assert text.startswith(status)
    assert f"a member of {name_of(own)} no longer exists" in text


def test_refused_refund_does_not_blame_the_last_member(cli, application, own):
    assert application.move({own: -30}, idempotency_key="m")
    too_much = cli("refund", "USER", "m", "31", *UNDO)
    check(too_much, REFUSED, f"insufficient: less is left of what {name_of(own)} has paid")
    application.init(own[0], 2**53 - 1)
    check(cli("refund", "USER", "m", *UNDO), REFUSED, "overflow: a balance would exceed")


def test_refund_of_a_refused_request_does_not_call_it_unknown(cli, application, own):
    assert not application.move({own: -141}, idempotency_key="m")
    check(cli("refund", "USER", "m", *UNDO), REFUSED, f"missing: m of {own[-1]} was refused")
