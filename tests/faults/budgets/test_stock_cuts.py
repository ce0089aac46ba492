"""Requests or replies of orders and refunds are lost. The client repeats them. Each counts once."""

import functools
import itertools
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

import pytest
import redis
from shared.clients.balance_changes import HOLD, wait_for_six_digits
from shared.servers.server_version import require_permission_check, rule_against
from shared.timing.waiting import in_background, wait_until

from redislock import OutcomeUnknownError, PermissionDeniedError, ServerError

pytestmark = pytest.mark.gate

STRATEGIES = ["lua", "lock", "watch"]
START = 500_000  # of stock, account and limit; so all replies have the same length

unique = itertools.count()


class Counts(NamedTuple):
    """What a stock and a buyer with the same name have, or how this changes."""

    level: int = 0
    balance: int = 0
    limit: int = 0  # what is left
    reserved: int = 0  # units

    def plus(self, other):
        return Counts(*map(sum, zip(self, other, strict=True)))


def read_counts(client, user):
    stock = client.stock(user)
    left = stock.limit(user, START).peek().remaining
    return Counts(stock.level(), client.balance(user), left, client.reservations(stock).reserved)


def fill(client, user):
    client.stock(user).set(START)
    client.init(user, START)


def budgets_of(client, user):
    stock = client.stock(user)
    return {stock: 2, stock.limit(user, START): 2, user: 9}


# These get a client, the name of stock and buyer, and an id.


def order(client, user, name, **options):
    return client.stock(user).order(1, name, user=user, **options)


def reserve(client, user, name):
    return client.reserve(budgets_of(client, user), name, hold=HOLD).result


def settle(method, client, user, name, **options):
    return getattr(client, method)(budgets_of(client, user), name, **options)


def confirm_less(client, user, name):
    return client.confirm(budgets_of(client, user), name, {client.stock(user): 1, user: 4})


def buy(client, user, name):
    return reserve(client, user, name) and settle("confirm", client, user, name)


def refund_part(client, user, name):
    """This needs two round trips, because it names only one budget."""
    return client.refund(user, name, {client.stock(user): 1, user: 4}, idempotency_key="return")


def sell_back(client, user, name):
    """Take units, and add to the account."""
    return client.move({client.stock(user): -2, user: 2}, exchange=True, idempotency_key=name)


def reverse(client, user, name):
    return client.refund(user, name, idempotency_key="return")


def add(client, user, name):
    return client.stock(user).add(1, name)


class Operation(NamedTuple):
    call: Callable
    effect: Counts
    state: str | None  # of the id afterwards
    prepare: Callable | None = None


OPERATIONS = {
    **{
        f"order {each}": Operation(functools.partial(order, strategy=each), Counts(-1), "confirmed")
        for each in STRATEGIES
    },
    "order limit": Operation(functools.partial(order, limit=START), Counts(-1, limit=-1), "confirmed"),
    "reserve": Operation(reserve, Counts(-2, -9, -2, 2), "reserved"),
    "confirm": Operation(confirm_less, Counts(1, 5, 1, -2), "confirmed", reserve),
    "cancel": Operation(functools.partial(settle, "cancel"), Counts(2, 9, 2, -2), "cancelled", reserve),
    "refund all": Operation(
        functools.partial(settle, "refund", idempotency_key="undo"), Counts(2, 9, 2), "refunded", buy
    ),
    "refund part": Operation(refund_part, Counts(1, 4, 1), "confirmed", buy),
    "reversal": Operation(reverse, Counts(2, -2), "refunded", sell_back),
    "add": Operation(add, Counts(1), None),
}
each_operation = pytest.mark.parametrize("operation", OPERATIONS.values(), ids=OPERATIONS)


def prepare(client, direct, user, operation):
    """Return an id to which the operation can be applied. Open the connections of `client` that it needs."""
    name = f"o{next(unique):07}"
    assert operation.prepare is None or operation.prepare(direct, user, name)
    client.balance("nobody")
    if operation is OPERATIONS["order watch"]:
        client.withdraw_watch("nobody", 1)
    return name


def count_bytes(proxy, client, direct, user, operation):
    """Count the bytes of an operation of `client`, which is prepared with `direct`."""
    fill(direct, user)
    for _ in range(2):  # the first call loads the script
        name = prepare(client, direct, user, operation)
        wait_for_six_digits()
        sizes = proxy.count_bytes(functools.partial(operation.call, client, user, name))
    return sizes


@pytest.mark.ci
@pytest.mark.parametrize("direction", ["request", "reply"])
@each_operation
def test_change_counts_once_after_any_cut(operation, direction, proxy, connect, server, raw, user):
    client, direct = connect(proxy.url), connect(server.url)
    length = count_bytes(proxy, client, direct, user, operation)[direction]
    assert length > 10
    stock = direct.stock(user)
    for position in proxy.cut_positions(direction, length, sampled=True):
        name = prepare(client, direct, user, operation)
        expected = read_counts(direct, user).plus(operation.effect)
        proxy.cut(direction, position, "rst" if position % 2 else "fin")
        result = operation.call(client, user, name)  # does not raise: the server recognizes the id
        message = f"{direction} cut at byte {position}"
        assert not proxy.cut_pending, message
        assert read_counts(direct, user) == expected, message
        assert (result.status, result.balances[stock]) == ("ok", expected.level), message
        assert not (operation.state == "reserved" and result.replayed), message
        assert getattr(direct.outcome(stock, name), "state", None) == operation.state, message
        entries = [each for each in direct.history(stock, 3) if each.idempotency_key == name]
        assert len(entries) == (operation.prepare in (buy, sell_back)) + (
            operation.state not in ("reserved", "cancelled")
        )
    wait_until(lambda: not raw.exists(direct.keys(stock)["lock"]))


@pytest.mark.ci
@pytest.mark.parametrize("direction", ["request", "reply"])
def test_expire_changes_all_keys_or_none_after_any_cut(direction, proxy, connect, server, raw, user):
    client, direct = connect(proxy.url), connect(server.url)
    fill(direct, user)
    assert reserve(direct, user, "open")
    keys = [direct.keys(user)[each] for each in ("balance", "history", "reservations")]
    at = datetime.now(UTC).replace(microsecond=0) + timedelta(days=1)
    client.expire(user, at)  # loads the script
    length = proxy.count_bytes(lambda: client.expire(user, at))[direction]
    for position in proxy.cut_positions(direction, length, sampled=True):
        direct.expire(user, None)
        client.balance("nobody")
        proxy.cut(direction, position, "rst" if position % 2 else "fin")
        with pytest.raises(OutcomeUnknownError):  # a repetition could overwrite another caller's time
            client.expire(user, at)
        is_applied = direction == "reply"
        assert direct.expires_at(user) == (at if is_applied else None), position
        assert [raw.ttl(each) > 0 for each in keys] == [is_applied] * len(keys), position
    assert read_counts(direct, user) == Counts(START - 2, START - 9, START - 2, 2)


def send_twice(proxy, call):
    """Hold a request back, and disconnect its client. Return the future of the call, which repeats it."""
    proxy.hold("request", new_connections=False)
    before = proxy.received["request"]
    future = in_background(call)
    proxy.wait_for_bytes("request", before)
    proxy.disconnect_clients()
    return future


def deliver_first_request(proxy, admin):
    """Forward what was held back, and wait until the server has read it."""
    proxy.release()
    proxy.cut_all()
    wait_until(lambda: not [each for each in admin.client_list() if each["user"] == "shop"])


@pytest.fixture
def admin(module_server):
    with redis.Redis.from_url(module_server.url) as connection:
        yield connection


@pytest.fixture
def make_clients(module_server, admin, make_proxy, connect):
    """Make a proxy, a client behind it whose ACL has this rule, and a direct one with all permissions."""

    def make(rule):
        admin.execute_command(
            "ACL", "SETUSER", "shop", "reset", "on", ">x", "~*", "&*", "+@all", *rule.split()
        )
        proxy = make_proxy(module_server)
        return proxy, connect(proxy.url, username="shop", password="x"), connect(module_server.url)

    return make


@each_operation
def test_request_arrives_after_its_repetition(operation, make_clients, admin, user):
    proxy, client, direct = make_clients(rule_against("client|kill"))  # otherwise it would not arrive
    count_bytes(proxy, client, direct, user, operation)
    name = prepare(client, direct, user, operation)
    expected = read_counts(direct, user).plus(operation.effect)
    assert send_twice(proxy, lambda: operation.call(client, user, name)).result(30).status == "ok"
    deliver_first_request(proxy, admin)
    assert read_counts(direct, user) == expected


@pytest.mark.parametrize("may_kill", [True, False], ids=["killed", "not killed"])
@pytest.mark.parametrize("kind", ["order lua", "order limit", "reserve"])
def test_repeated_order_is_refused_only_if_the_first_cannot_arrive(kind, may_kill, make_clients, admin, user):
    proxy, client, direct = make_clients("+client|kill" if may_kill else rule_against("client|kill"))
    operation, stock = OPERATIONS[kind], direct.stock(user)
    count_bytes(proxy, client, direct, user, operation)
    stock.set(0)
    future = send_twice(proxy, lambda: operation.call(client, user, "late"))
    if may_kill:
        assert (future.result(30).status, future.result().refused_by) == ("insufficient", stock)
    else:
        with pytest.raises(OutcomeUnknownError, match="insufficient"):
            future.result(30)
    stock.add(5, "delivery")
    deliver_first_request(proxy, admin)
    assert stock.level() == (5 if may_kill else 5 + operation.effect.level)
    assert bool(direct.outcome(stock, "late")) != may_kill


def test_repeated_reversal_is_refused_only_if_the_first_cannot_arrive(make_clients, admin, user):
    proxy, client, direct = make_clients(rule_against("client|kill"))
    direct.init(user, 0)
    for name in ("loads the script", "late"):
        direct.deposit(user, 5, idempotency_key=name)
    assert client.refund(user, "loads the script", idempotency_key="undo")
    assert direct.withdraw(user, 1)
    with pytest.raises(OutcomeUnknownError, match="insufficient"):
        send_twice(proxy, lambda: client.refund(user, "late", idempotency_key="undo")).result(30)
    direct.deposit(user, 1)
    deliver_first_request(proxy, admin)
    assert direct.balance(user) == 0


@pytest.mark.timing
@each_operation
def test_missing_reply_is_unknown_and_the_operation_can_be_repeated(operation, proxy, connect, server, user):
    client, direct = connect(proxy.url, timeout=0.2), connect(server.url)
    size = count_bytes(proxy, client, direct, user, operation)["reply"]
    name = prepare(client, direct, user, operation)
    before = read_counts(direct, user)
    expected = before.plus(operation.effect)
    proxy.hold_after("reply", size - 6)  # holds back the end of the reply
    with pytest.raises(OutcomeUnknownError):
        operation.call(client, user, name)
    proxy.release()
    reserves = operation.state == "reserved"
    if reserves:
        wait_until(lambda: read_counts(direct, user) == before)  # the client cancels the reservation
    else:
        assert read_counts(direct, user) == expected, "the operation was applied"
    again = operation.call(direct, user, name)
    assert (again.status, again.replayed) == ("ok", not reserves)
    assert read_counts(direct, user) == expected


@pytest.mark.parametrize("kind", ["order watch", "confirm", "refund all"])
def test_server_dies_between_request_and_reply(kind, start_server, make_proxy, connect, user):
    server = start_server(port=0, config={"appendonly": "yes", "appendfsync": "always"})
    proxy, operation = make_proxy(server), OPERATIONS[kind]
    client = connect(proxy.url, timeout=20)
    size = count_bytes(proxy, client, client, user, operation)["reply"]
    name = prepare(client, client, user, operation)
    expected = read_counts(client, user).plus(operation.effect)
    proxy.hold_after("reply", size - 6)
    call = in_background(lambda: operation.call(client, user, name))
    wait_until(lambda: not proxy.cut_pending)
    server.kill()
    proxy.release()
    server.start()
    assert call.result(15).status == "ok"
    assert read_counts(client, user) == expected


def test_order_with_a_lost_lock_sells_nothing(proxy, connect, raw, user):
    client = connect(proxy.url, lock_lease=60)
    stock = client.stock(user)
    stock.set(10)
    assert stock.order(1, "first", strategy="lock")
    proxy.hold("reply")
    call = in_background(lambda: stock.order(1, "second", strategy="lock"))
    wait_until(lambda: raw.delete(client.keys(stock)["lock"]))  # as at the end of its lease
    proxy.release()
    assert (call.result(10).status, stock.level()) == ("lock_lost", 9)


# --- the server refuses a command in the middle of an operation

FORBIDDEN = {
    "order lua": "incrby lpush set",
    "order lock": "decrby,incrby lpush set",  # the ledger replaces a refused commit
    "order watch": "decrby lpush set",
    "order limit": "incrby lpush set",
    "reserve": "zadd incrby set",
    "confirm": "zrem incrby lpush set zscore get",
    "cancel": "zrem incrby set zscore get",
    "refund part": "incrby lpush set get",
    "reversal": "incrby lpush set get",
    "add": "incrby lpush set get",
}


@pytest.mark.parametrize("kind", FORBIDDEN)
def test_forbidden_command_changes_nothing(kind, make_clients, admin, user):
    require_permission_check()

    def read_keys():
        return {each: admin.dump(each) for each in admin.keys(f"*{{{user}}}*")}

    for command in FORBIDDEN[kind].split():
        _, restricted, owner = make_clients(" ".join(f"-{each}" for each in command.split(",")))
        operation = OPERATIONS[kind]
        fill(owner, user)
        assert buy(owner, user, f"before {command}")
        name = prepare(owner, owner, user, operation)
        before = read_keys()
        with pytest.raises(PermissionDeniedError):
            operation.call(restricted, user, name)
        wait_until(lambda: not admin.exists(owner.keys(owner.stock(user))["lock"]))  # noqa: B023
        assert read_keys() == before, command
        result = operation.call(owner, user, name)
        assert (result.status, result.replayed) == ("ok", False), command


def test_full_server_refuses_orders_but_returns_expired_reservations(own_server, connect, user, own_raw):
    client = connect(own_server.url)
    stock = client.stock(user)
    stock.set(10)
    assert stock.reserve(1, "kept")
    assert stock.reserve(3, "expires", hold=0.001)
    wait_until(lambda: client.outcome(stock, "expires").state == "expired")
    with stock.reserve(1, "left"):
        pass
    own_raw.config_set("maxmemory", 1)
    assert client.cancel(stock, "left"), "this still ends the order for good"
    assert stock.level() == 9, "expired reservations are returned nevertheless"
    for strategy in STRATEGIES:
        with pytest.raises(ServerError, match="OOM"):
            stock.order(1, "more", strategy=strategy)
    assert stock.level() == 9
    own_raw.config_set("maxmemory", 0)
    assert stock.reserve(1, "left").result.state == "cancelled"
    assert client.confirm(stock, "kept")
    assert [stock.order(3, each, strategy=each).balance for each in STRATEGIES] == [6, 3, 0]
    assert stock.order(1, "last").status == "insufficient"
