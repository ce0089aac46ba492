"""A later version may store records that this one does not understand. Calls then change nothing."""

import re

import pytest
import redis
from shared.servers.all_keys import read_all
from shared.timing.waiting import wait_until

import redislock

# Each call reads the record of the id "k", for the account "ann" or the stock "tee".
CALLS = {
    "withdraw_lua": lambda shop: shop.withdraw_lua("ann", 3, idempotency_key="k"),
    "withdraw_lock": lambda shop: shop.withdraw_lock("ann", 3, idempotency_key="k"),
    "withdraw_watch": lambda shop: shop.withdraw_watch("ann", 3, idempotency_key="k"),
    "deposit": lambda shop: shop.deposit("ann", 3, idempotency_key="k"),
    "change_watch": lambda shop: shop.change("ann", lambda _: -3, idempotency_key="k"),
    "change_lock": lambda shop: shop.change("ann", lambda _: -3, strategy="lock", idempotency_key="k"),
    "transfer": lambda shop: shop.transfer("ann", "bob", 3, idempotency_key="k"),
    "move": lambda shop: shop.move({"bob": -3, "ann": 3}, idempotency_key="k"),
    "reserve": lambda shop: shop.reserve("ann", 3, "k"),
    "reserve_tuple": lambda shop: shop.reserve(("bob", "ann"), 3, "k"),
    "confirm": lambda shop: shop.confirm("ann", "k"),
    "cancel": lambda shop: shop.cancel("ann", "k"),
    "extend": lambda shop: shop.extend("ann", "k", 9000),
    "refund": lambda shop: shop.refund("ann", "k", idempotency_key="undo"),
    "refund_part": lambda shop: shop.refund("ann", "k", 1, idempotency_key="r"),
    "outcome": lambda shop: shop.outcome("ann", "k"),
    "order": lambda shop: shop.stock("tee").order(3, request_id="k"),
    "order_with_limit": lambda shop: shop.stock("tee").order(3, request_id="k", user="ann", limit=5),
    "reserve_stock": lambda shop: shop.stock("tee").reserve(3, "k"),
    "add": lambda shop: shop.stock("tee").add(3, "k"),
}
RECORDS = {
    "change": "status=ok operation=change budgets=ann requested=-3 balances=97 amounts=-3",
    "reserve": "status=ok state=reserved operation=reserve budgets=ann floors=0 requested=3 reserved=3",
}


def with_unknown(field, record):
    return re.sub(rf"\b{field}=\w+ ", "", record) + f" {field}=later"


@pytest.fixture
def raw(module_server):
    with redis.Redis.from_url(module_server.url, decode_responses=True) as client:
        client.flushall()
        yield client


@pytest.fixture(params=[False, True], ids=["plain", "change_stream"])
def shop(request, module_server, raw):
    with redislock.Client(module_server.url, change_stream=request.param, lock_lease=600, timeout=30) as shop:
        shop.init("ann", 100)
        shop.init("bob", 100)
        shop.stock("tee").set(100)
        yield shop


def check_refusal(raw, call, key):
    def contents():  # `change` acquires its lock before it reads, and the lock's fencing token stays
        return {name: value for name, value, _ttl in read_all(raw) if not name.endswith(":fence")}

    before = contents()
    with pytest.raises(redislock.WrongTypeError, match=key):
        call()
    wait_until(lambda: contents() == before)  # a lock can be released after the call has returned


@pytest.mark.parametrize("name", CALLS)
def test_call_refuses_a_record_with_an_unknown_value(shop, raw, name):
    keys = ["redislock:{ann}:once:k", "redislock:{tee}:stock:once:k", "redislock:{tee}:stock:delivery:k"]
    raw.zadd(shop.keys("ann")["reservations"], {"3 k": 10**14, "5 expired": 1})
    for record in RECORDS.values():
        for field in ("operation", "state", "status"):
            raw.mset(dict.fromkeys(keys, with_unknown(field, record)))
            check_refusal(raw, lambda: CALLS[name](shop), "|".join(map(re.escape, keys)))


@pytest.mark.parametrize("account", ["ann", "bob"])
def test_record_of_each_budget_is_checked(shop, raw, account):
    amounts = {"ann": 3, "bob": 3}
    assert shop.reserve(amounts, "k")
    key = shop.keys(account)["once"] + "k"
    raw.set(key, with_unknown("state", raw.get(key)))
    check_refusal(raw, lambda: shop.reserve(amounts, "k"), re.escape(key))
    for named in amounts:
        check_refusal(raw, lambda named=named: shop.confirm(named, "k"), re.escape(key))


def test_unknown_field_is_ignored(shop, raw):
    assert shop.reserve("ann", 3, "k")
    raw.append(shop.keys("ann")["once"] + "k", " later=yes")
    assert shop.reserve("ann", 3, "k").replayed
    assert shop.confirm("ann", "k").balance == 97


def test_reservation_is_listed_and_expires_without_its_record_being_read(shop, raw):
    assert shop.reserve("ann", 3, "k")
    keys = shop.keys("ann")
    record = with_unknown("state", raw.get(keys["once"] + "k"))
    raw.set(keys["once"] + "k", record)
    assert shop.reservations("ann").reserved == 3
    raw.zadd(keys["reservations"], {"3 k": 1})
    assert shop.withdraw("ann", 1).balance == 99
    assert raw.get(keys["once"] + "k") == record
