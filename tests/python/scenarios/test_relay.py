"""The relay moves orders from the outbox, a Redis stream, into a database, each of them once."""

import contextlib
import functools
import random
import signal
import sqlite3
import threading
import time

import pytest
import redis
from command_line import FAULT, invoke
from programs import finish, redislock_command, start
from sql_query import query
from waiting import in_background, wait_until

import redislock
from redislock.scenarios.relay import OutboxRelay
from redislock.scenarios.relay_tables import OrderTable
from redislock.testing import TemporaryPostgres

NEVER = threading.Event()  # is never set, so it stops no relay


@pytest.fixture(params=["sqlite", "postgresql"])
def order_table(request, tmp_path):
    if request.param == "sqlite":
        url = f"sqlite:///{tmp_path}/orders.db"
    else:
        url = request.getfixturevalue("postgres").url
    with OrderTable(url) as table:
        table.prepare()
        yield table


@pytest.fixture
def shop(server):
    with redislock.Client(server.url) as client:
        yield client


def sell(shop, sku, count, prefix=""):
    stock = shop.stock(sku)
    stock.set(count)
    for number in range(count):
        assert stock.order(1, f"{prefix or sku}-{number}", user=number % 3 or None)


@contextlib.contextmanager
def running(*relays):
    """Run each relay in a thread until the block ends."""
    stop = threading.Event()
    runs = [in_background(functools.partial(each.run, stop)) for each in relays]
    try:
        yield
    finally:
        stop.set()
        for each in runs:
            each.result(60)


def test_orders_are_moved_once_and_removed_from_the_outbox(shop, order_table, user):
    sell(shop, user, 25)
    relay = OutboxRelay(shop, user, order_table, batch=10)
    assert [relay.step() for _ in range(4)] == [10, 10, 5, 0]
    assert (relay.moved, relay.duplicates, relay.backlog()) == (25, 0, 0)
    assert order_table.count(user) == (25, 25)  # orders, units
    assert order_table.count(user, f"{user}-1") == (11, 11)  # ids that begin so: 1, and 10 to 19


def test_order_may_contain_any_text(shop, order_table, user):
    shop.stock(user).set(9)
    for number, text in enumerate(["a\0b", "\\u0000", "😀", "'\"{}"]):
        assert shop.stock(user).order(1, f"{user}-{number}{text}", user=text)
    assert OutboxRelay(shop, user, order_table).drain(NEVER, 10)
    assert order_table.count(user) == (4, 4)


def test_similar_orders_have_rows_of_their_own(shop, order_table, user):
    for sku in (f"{user}\\0", f"{user}\0"):
        shop.stock(sku).set(9)
        for order_id in (f"{user}-\0", f"{user}-\\0"):
            assert shop.stock(sku).order(1, order_id)
        assert OutboxRelay(shop, sku, order_table).drain(NEVER, 10)
        assert order_table.count(sku) == (2, 2)


def find_row(order_table, order_id):
    """Return the only row of an order."""
    columns = "sku, qty, user_id, created_at, returned_at, stream_id"
    [row] = query(order_table.url, f"SELECT {columns} FROM redislock_orders WHERE order_id = '{order_id}'")
    return row


def test_columns_of_an_order(shop, order_table, user):
    before = time.time_ns() // 1_000_000
    shop.stock(user).set(5)
    shop.stock(user).order(2, f"{user}-one", user="al\0ice 😀")
    assert OutboxRelay(shop, user, order_table).step() == 1
    sku, qty, customer, created_at, returned_at, stream_id = find_row(order_table, f"{user}-one")
    assert (sku, qty, customer, returned_at) == (user, 2, "al\\0ice 😀", None)
    assert before - 1000 <= created_at <= time.time_ns() // 1_000_000 + 1000
    assert 0 <= int(stream_id.split("-")[0]) - created_at < 1000


# Each list is a batch: 0 is the order, 1 its return.
ARRIVALS = {
    "the order first": [[0], [1]],
    "the return first": [[1], [0]],
    "together": [[0, 1]],
    "together, the return first": [[1, 0]],
    "several times": [[1], [0], [1], [0, 1], [0]],
}


@pytest.mark.parametrize("batches", ARRIVALS.values(), ids=ARRIVALS)
def test_returned_order_is_marked_however_its_entries_arrive(shop, order_table, user, batches):
    stock = shop.stock(user)
    stock.set(5)
    assert stock.order(2, f"{user}-one", user="ann")
    assert stock.take_back(f"{user}-one")
    relay = OutboxRelay(shop, user, order_table)
    entries = relay._read()
    for batch in batches:
        sent = [entries[each] for each in batch]
        assert relay.log(sent) == sent
    assert (relay.moved, relay.duplicates, relay.rejected) == (2, sum(map(len, batches)) - 2, 0)
    times = [each[5] for each in entries]
    assert find_row(order_table, f"{user}-one") == (user, 2, "ann", *times, entries[0][0])
    assert order_table.count(user) == (0, 0)


def test_order_of_a_cart_has_one_row_per_item(shop, order_table, user):
    items = {f"{user}-tee": 2, f"{user}-cap": 1}
    relays = {sku: OutboxRelay(shop, sku, order_table) for sku in items}
    for sku in items:
        shop.stock(sku).set(9)
    cart = shop.cart(items, f"{user}-one")
    assert cart.order()
    for sku, qty in items.items():
        assert relays[sku].drain(NEVER, 10)
        assert order_table.count(sku) == (1, qty)
    assert cart.take_back()
    for sku in items:
        assert relays[sku].drain(NEVER, 10)
        assert (relays[sku].moved, relays[sku].rejected, order_table.count(sku)) == (2, 0, (0, 0))


def test_unacknowledged_orders_are_moved_again_and_stored_once(shop, order_table, user):
    sell(shop, user, 7)

    class FailingRelay(OutboxRelay):
        def clear(self, entries):
            raise redislock.ConnectionError("cut")

    with pytest.raises(redislock.ConnectionError):
        FailingRelay(shop, user, order_table).step()
    assert order_table.count(user) == (7, 7)
    second_relay = OutboxRelay(shop, user, order_table, idle=0.0)
    assert second_relay.drain(NEVER, 10)
    assert (second_relay.moved, second_relay.duplicates) == (0, 7)
    assert order_table.count(user) == (7, 7)


def test_orders_of_another_relay_are_taken_over_after_the_idle_time(shop, order_table, user):
    sell(shop, user, 3)

    class FailingRelay(OutboxRelay):
        def log(self, entries):
            raise redislock.ConnectionError("cut")

    with pytest.raises(redislock.ConnectionError):
        FailingRelay(shop, user, order_table).step()
    assert not OutboxRelay(shop, user, order_table, idle=60.0).drain(NEVER, 0.1)
    assert OutboxRelay(shop, user, order_table, idle=0.1).drain(NEVER, 10)
    assert order_table.count(user) == (3, 3)


def test_several_relays_share_the_work(shop, order_table, user):
    sell(shop, user, 60)
    for number in range(0, 60, 3):
        assert shop.stock(user).take_back(f"{user}-{number}")
    relays = [OutboxRelay(shop, user, order_table, batch=4) for _ in range(3)]
    with running(*relays):
        wait_until(lambda: not relays[0].backlog())
    assert order_table.count(user) == (40, 40)
    assert sum(each.moved for each in relays) == 80


def test_relay_that_cannot_reach_the_database_leaves_the_orders_to_others(shop, order_table, user):
    class DisconnectedTable:
        is_valid = staticmethod(OrderTable.is_valid)

        def add(self, orders):
            raise redislock.ConnectionError("no route")

    sell(shop, user, 20)
    disconnected = OutboxRelay(shop, user, DisconnectedTable(), idle=0.2)
    with pytest.raises(redislock.ConnectionError):
        disconnected.step()
    with running(disconnected):
        assert OutboxRelay(shop, user, order_table, idle=60.0).drain(NEVER, 10)
    assert order_table.count(user) == (20, 20)


@pytest.mark.ci
def test_sale_continues_while_the_database_is_down_until_the_backlog_is_full(shop, user):
    with (
        TemporaryPostgres(config={"synchronous_commit": "on"}) as database,
        OrderTable(database.url, timeout=1.0) as order_table,
    ):
        order_table.prepare()
        relay = OutboxRelay(shop, user, order_table)
        with running(relay):
            database.kill()
            stock = shop.stock(user, backlog=5)
            stock.set(10)
            results = [stock.order(1, f"{user}-{number}") for number in range(7)]
            assert [str(each.status) for each in results] == ["ok"] * 5 + ["retry_later"] * 2
            assert results[-1].reason == "backlog"
            wait_until(lambda: relay.error)
            assert relay.backlog() == 5
            database.start()
            wait_until(lambda: not relay.backlog())
            assert stock.order(1, f"{user}-9")
        assert relay.drain(NEVER, 10)
        assert order_table.count(user) == (6, 6)
        assert stock.level() == 4


def test_missing_tables_end_the_relay(shop, tmp_path, user):
    sqlite3.connect(tmp_path / "orders.db").close()
    sell(shop, user, 1)
    with OrderTable(f"sqlite:///{tmp_path}/orders.db") as order_table:
        with pytest.raises(redislock.SchemaError, match="no tables"):
            OutboxRelay(shop, user, order_table).run(NEVER)
        order_table.prepare()
        assert OutboxRelay(shop, user, order_table, idle=0.0).drain(NEVER, 10)


INVALID_ENTRIES = [
    {"order_id": "bad", "sku": "x", "qty": "abc", "at": "5"},
    {"order_id": "bad", "sku": "x", "qty": "0", "at": "5"},
    {"order_id": "bad", "sku": "x", "qty": str(-(2**63)), "at": "5"},
    {"order_id": "bad", "sku": "x", "qty": "1", "at": "-5"},
    {"order_id": "bad", "sku": "x", "qty": "1"},
    {"order_id": "bad", "sku": "x", "qty": str(2**70), "at": "5"},
    {"order_id": "", "sku": "x", "qty": "1", "at": "5"},
    {"something": "else"},
]


def test_invalid_entries_do_not_stop_the_relay(shop, raw, order_table, user):
    key = f"redislock:{{{user}}}:outbox"
    for each in INVALID_ENTRIES:
        raw.xadd(key, each)
    sell(shop, user, 5)
    relay = OutboxRelay(shop, user, order_table)
    assert relay.drain(NEVER, 10)
    assert (relay.moved, relay.duplicates, relay.rejected) == (5, 0, len(INVALID_ENTRIES))
    assert order_table.count(user) == (5, 5)
    refused = [fields for _, fields in raw.xrange(f"{key}:refused")]
    assert [
        {name: each[name] for name in entry} for each, entry in zip(refused, INVALID_ENTRIES, strict=True)
    ] == INVALID_ENTRIES
    assert all(each["why"] == "not a valid order" and each["stream_id"] for each in refused)


def test_invalid_entry_with_many_fields_does_not_stop_the_relay(shop, raw, order_table, user):
    key = f"redislock:{{{user}}}:outbox"
    fields = {str(number): str(number + 1) for number in range(0, 20_000, 2)}
    stream_id = raw.xadd(key, fields)
    sell(shop, user, 5)
    relay = OutboxRelay(shop, user, order_table)
    assert relay.drain(NEVER, 10), relay.error
    assert (relay.moved, relay.rejected, order_table.count(user)) == (5, 1, (5, 5))
    moved = {}
    for _, part in raw.xrange(f"{key}:refused"):  # a script cannot add so many fields at once
        assert (part.pop("stream_id"), part.pop("why")) == (stream_id, "not a valid order")
        moved |= part
    assert moved == fields


@pytest.mark.ci
@pytest.mark.parametrize("batch", [1, 500])
def test_entry_that_is_too_large_for_a_reply_does_not_stop_the_relay(start_server, tmp_path, batch):
    server = start_server()
    with (
        redislock.Client(server.url) as shop,
        OrderTable(f"sqlite:///{tmp_path}/orders.db") as order_table,
        redis.Redis(unix_socket_path=str(server.socket)) as raw,
    ):
        order_table.prepare()
        sell(shop, "lamp", 3)
        raw.xadd("redislock:{lamp}:outbox", {"order_id": "x", "large": b"x" * (65 << 20)})
        sell(shop, "lamp", 3, prefix="second")
        relay = OutboxRelay(shop, "lamp", order_table, batch=batch, idle=0.1)
        assert relay.drain(NEVER, 20), relay.error
        assert (relay.rejected, order_table.count("lamp")) == (1, (6, 6))
        [(_, refused)] = raw.xrange("redislock:{lamp}:outbox:refused")
        assert (refused[b"why"], len(refused[b"large"])) == (b"too large", 65 << 20)


def test_invalid_entry_that_cannot_be_moved_does_not_stop_the_relay(shop, raw, order_table, user):
    refused_key = f"redislock:{{{user}}}:outbox:refused"
    raw.xadd(f"redislock:{{{user}}}:outbox", {"order_id": "bad"})
    raw.set(refused_key, "not a stream")
    sell(shop, user, 5)
    relay = OutboxRelay(shop, user, order_table, batch=2)
    wait_until(lambda: relay.drain(NEVER, 0.05) or (relay.backlog() == 1 and relay.error))
    assert "WRONGTYPE" in relay.error
    assert (relay.rejected, relay.backlog(), order_table.count(user)) == (0, 1, (5, 5))
    raw.delete(refused_key)
    assert relay.drain(NEVER, 10)
    assert (relay.rejected, relay.error, raw.xlen(refused_key)) == (1, "", 1)


@pytest.mark.ci
def test_order_that_the_database_refuses_does_not_stop_the_relay(shop, raw, postgres, user):
    # PostgreSQL cannot index such a long id, unless it can compress it.
    long_id = "".join(random.Random(1).choices("abcdefghijklmnopqrstuvwxyz0123456789", k=5000))
    sell(shop, user, 20)
    raw.xadd(f"redislock:{{{user}}}:outbox", {"order_id": long_id, "sku": user, "qty": "1", "at": "5"})
    sell(shop, user, 20, prefix=f"{user}-second")
    with OrderTable(postgres.url) as order_table:
        relay = OutboxRelay(shop, user, order_table, idle=0.2)
        wait_until(lambda: relay.drain(NEVER, 0.05) or (relay.backlog() == 1 and relay.error))
        assert "index row" in relay.error
        assert (relay.backlog(), order_table.count(user)) == (1, (40, 40))


def test_many_refused_orders_do_not_stop_the_relay(shop, order_table, user):
    class StrictTable:
        is_valid = staticmethod(OrderTable.is_valid)
        find_conflicts = order_table.find_conflicts

        def add(self, orders):
            if any("refused" in each[1] for each in orders):
                raise redislock.ServerError("violates a constraint")
            return order_table.add(orders)

    sell(shop, user, 14, prefix=f"{user}-refused")
    sell(shop, user, 200)
    relay = OutboxRelay(shop, user, StrictTable(), idle=0.01)
    with running(relay):
        wait_until(lambda: shop.stock(user).backlog() == 14)
    assert order_table.count(user) == (200, 200)


def test_relay_without_permission_to_create_the_group_ends(server, shop, raw, order_table, user):
    sell(shop, user, 1)
    raw.execute_command("ACL", "SETUSER", user, "on", ">secret", "~*", "+@all", "-xgroup")
    with redislock.Client(server.url, username=user, password="secret") as client:
        relay = OutboxRelay(client, user, order_table)
        with pytest.raises(redislock.PermissionDeniedError):
            relay.step()


def test_full_server_does_not_stop_the_relay(start_server, tmp_path):
    server = start_server(config={"maxmemory-policy": "noeviction"})
    with (
        redislock.Client(server.url) as shop,
        OrderTable(f"sqlite:///{tmp_path}/orders.db") as order_table,
        redis.Redis(unix_socket_path=str(server.socket)) as raw,
    ):
        order_table.prepare()
        raw.xadd("redislock:{lamp}:outbox", {"order_id": "bad"})
        sell(shop, "lamp", 5)
        raw.config_set("maxmemory", 1)
        with pytest.raises(redis.exceptions.OutOfMemoryError):
            raw.set("x", 1)
        relay = OutboxRelay(shop, "lamp", order_table)
        assert relay.drain(NEVER, 10), relay.error
        assert (relay.rejected, order_table.count("lamp")) == (1, (5, 5))


@pytest.mark.parametrize("batch", [1, 500])
def test_different_order_with_the_same_id_and_item_is_refused(shop, raw, order_table, user, batch):
    key = f"redislock:{{{user}}}:outbox"
    sell(shop, user, 2)
    raw.xadd(key, {"order_id": f"{user}-0", "sku": user, "qty": "3", "user": "", "at": "5"})
    relay = OutboxRelay(shop, user, order_table, batch=batch)
    assert relay.drain(NEVER, 10)
    assert (relay.moved, relay.rejected, relay.duplicates, order_table.count(user)) == (2, 1, 0, (2, 2))
    [(_, refused)] = raw.xrange(f"{key}:refused")
    assert (refused["order_id"], refused["qty"]) == (f"{user}-0", "3")
    assert "another order" in refused["why"]


@pytest.mark.parametrize("batch", [1, 500])
@pytest.mark.parametrize("other", [("bob", 1), ("ann", 7)], ids=["another customer", "another quantity"])
def test_return_of_a_refused_order_marks_no_other_order(shop, raw, order_table, user, batch, other):
    customer, qty = other
    for name, change in [("ann", 1), (customer, qty), (customer, -qty)]:
        fields = {"order_id": f"{user}-0", "sku": user, "qty": change, "user": name, "at": "5"}
        raw.xadd(f"redislock:{{{user}}}:outbox", fields)
    relay = OutboxRelay(shop, user, order_table, batch=batch)
    assert relay.drain(NEVER, 10)
    assert (relay.moved, relay.rejected, relay.duplicates, order_table.count(user)) == (1, 2, 0, (1, 1))


def test_order_does_not_complete_the_return_of_another_one(shop, raw, order_table, user):
    key = f"redislock:{{{user}}}:outbox"
    for name, qty in [("ann", -1), ("bob", 7), ("ann", 1)]:
        fields = {"order_id": f"{user}-0", "sku": user, "qty": qty, "user": name, "at": "5"}
        raw.xadd(key, fields)
    relay = OutboxRelay(shop, user, order_table, batch=1)
    assert relay.drain(NEVER, 10)
    assert (relay.moved, relay.rejected, relay.duplicates) == (2, 1, 0)
    assert [fields["user"] for _, fields in raw.xrange(f"{key}:refused")] == ["bob"]


def test_deleted_but_unacknowledged_orders_are_skipped(shop, raw, order_table, user):
    sell(shop, user, 3)
    relay = OutboxRelay(shop, user, order_table)
    entries = relay._read()
    assert relay.log(entries) == entries
    raw.xdel(f"redislock:{{{user}}}:outbox", *[each[0] for each in entries])  # the relay dies before XACK
    second_relay = OutboxRelay(shop, user, order_table, idle=0.0)
    assert second_relay.drain(NEVER, 10)
    assert (second_relay.moved, second_relay.duplicates, order_table.count(user)) == (0, 0, (3, 3))


def test_command_reports_invalid_entries(shop, raw, server, tmp_path, user):
    raw.xadd(f"redislock:{{{user}}}:outbox", {"order_id": "bad"})
    sell(shop, user, 2)
    result = invoke("relay", user, "--database", f"sqlite:///{tmp_path}/o.db", "--url", server.url, "--once")
    assert result.exit_code == 1
    assert "total: 2 moved, 1 invalid" in result.stdout
    assert f"redislock:{{{user}}}:outbox:refused" in result.stderr


def test_deleted_consumer_group_is_created_again(shop, raw, order_table, user):
    relay = OutboxRelay(shop, user, order_table)
    sell(shop, user, 2)
    assert relay.step() == 2
    raw.delete(shop.stock(user).keys()["outbox"])
    sell(shop, user, 2, prefix=f"{user}-second")
    assert relay.drain(NEVER, 10)
    assert order_table.count(user) == (4, 4)


def test_relay_needs_no_commands_that_redis_5_lacks(start_server, tmp_path, user):
    server = start_server(config={"rename-command": ['HELLO ""', 'XAUTOCLAIM ""']})
    with (
        redislock.Client(server.url) as shop,
        OrderTable(f"sqlite:///{tmp_path}/orders.db") as order_table,
    ):
        order_table.prepare()
        sell(shop, user, 5)
        relay = OutboxRelay(shop, user, order_table, batch=2)
        assert relay.drain(NEVER, 10)
        assert (relay.moved, order_table.count(user)) == (5, (5, 5))


def add_entries(raw, user, count, fields):
    """Add entries to the outbox in one script. In `fields`, "#" stands for the number of the entry."""
    raw.eval(
        "for number = 1, ARGV[1] do "
        "  local fields = {} "
        "  for i = 2, #ARGV do fields[i - 1] = string.gsub(ARGV[i], '#', number) end "
        "  redis.call('XADD', KEYS[1], '*', unpack(fields)) "
        "end",
        1,
        f"redislock:{{{user}}}:outbox",
        count,
        *fields,
    )


@pytest.mark.ci
def test_batch_may_be_larger_than_a_reply(shop, raw, order_table, user):
    fields = ["order_id", f"{user}-#", "sku", user, "qty", 1, "user", "", "at", 5]
    add_entries(raw, user, 90_000, fields)
    relay = OutboxRelay(shop, user, order_table, batch=100_000)
    assert relay.drain(NEVER, 30), relay.error
    assert order_table.count(user) == (90_000, 90_000)


@pytest.mark.ci
def test_batch_becomes_smaller_if_its_entries_are_large(shop, raw, order_table, user):
    fields = ["order_id", f"{user}-#", "sku", user, "qty", 1, "at", 5, *range(900)]
    add_entries(raw, user, 1500, fields)  # a reply may have 2**20 elements
    relay = OutboxRelay(shop, user, order_table, batch=5000)
    assert relay.drain(NEVER, 30), relay.error
    assert order_table.count(user) == (1500, 1500)


# --- the consumer group


def consumers(raw, user):
    return [each["name"] for each in raw.xinfo_consumers(f"redislock:{{{user}}}:outbox", "relay")]


def test_relay_deletes_its_consumer_and_those_of_dead_relays(shop, raw, order_table, user):
    sell(shop, user, 6)
    dead_relays = [OutboxRelay(shop, user, order_table, batch=2) for _ in range(2)]
    assert [len(each._read()) for each in dead_relays] == [2, 2]
    assert len(consumers(raw, user)) == 2
    relay = OutboxRelay(shop, user, order_table, idle=0.0)
    assert relay.step() == 6
    assert len(consumers(raw, user)) == 1
    relay.close()
    assert consumers(raw, user) == []
    assert order_table.count(user) == (6, 6)


def test_closed_relay_leaves_its_orders_to_others(shop, order_table, user):
    sell(shop, user, 3)
    relay = OutboxRelay(shop, user, order_table)
    assert len(relay._read()) == 3
    relay.close()
    assert OutboxRelay(shop, user, order_table, idle=60.0).drain(NEVER, 10)
    assert order_table.count(user) == (3, 3)


# What an administrator, or another program, can do with orders that a relay has read.
INTERVENTIONS = {
    "delete the consumer": lambda raw, key, name, _: raw.xgroup_delconsumer(key, "relay", name),
    "acknowledge the orders": lambda raw, key, _, ids: raw.xack(key, "relay", *ids),
    "delete the group": lambda raw, key, *_: raw.xgroup_destroy(key, "relay"),
    "create the group again": lambda raw, key, *_: (
        raw.xgroup_destroy(key, "relay"),
        raw.xgroup_create(key, "relay", "$"),
    ),
}


@pytest.mark.parametrize("intervention", INTERVENTIONS)
def test_no_order_is_lost_with_the_consumer_group(shop, raw, order_table, user, intervention):
    sell(shop, user, 4)
    dead_relay, relay = (OutboxRelay(shop, user, order_table, batch=3, idle=60.0) for _ in range(2))
    ids = [each[0] for each in dead_relay._read()]
    [name] = consumers(raw, user)
    INTERVENTIONS[intervention](raw, f"redislock:{{{user}}}:outbox", name, ids)
    assert relay.drain(NEVER, 10)
    assert order_table.count(user) == (4, 4)


def test_running_relay_finds_orders_that_were_left_behind(shop, raw, order_table, user):
    relay = OutboxRelay(shop, user, order_table, idle=0.1)
    relay.step()  # creates the consumer group
    with running(relay):
        sell(shop, user, 5)
        raw.xgroup_setid(f"redislock:{{{user}}}:outbox", "relay", "$")
        wait_until(lambda: not relay.backlog())
    assert order_table.count(user) == (5, 5)


# --- `redislock relay`


def test_command_with_once(shop, raw, server, tmp_path, user):
    sell(shop, user, 12)
    database = f"sqlite:///{tmp_path}/orders.db"
    result = invoke("relay", user, "--url", server.url, "--database", database, "--once")
    assert result.exit_code == 0, result.output
    assert result.stdout.splitlines()[-1] == "total: 12 moved"
    assert consumers(raw, user) == []
    with OrderTable(database) as order_table:
        assert order_table.count(user) == (12, 12)


def test_command_moves_changes_of_accounts(server, raw, tmp_path, user):
    with redislock.Client(server.url, prefix=user, change_stream=True) as client:
        client.init(user, 5)
    database = f"sqlite:///{tmp_path}/bank.db"
    result = invoke(
        "relay", "--accounts", "--url", server.url, "--prefix", user, "--database", database, "--once"
    )
    assert result.exit_code == 0, result.output
    assert result.stdout.splitlines()[-1] == "total: 1 moved"
    assert query(database, "SELECT account, amount FROM redislock_account_changes") == [(user, 5)]


@pytest.mark.ci
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_exit_code_is_3_while_orders_cannot_be_moved(shop, raw, server, tmp_path, user, number):
    arguments = ["relay", user, "--url", server.url, "--database", f"sqlite:///{tmp_path}/orders.db"]
    program = start(redislock_command(*arguments, "--timeout", "1"))
    program.stdout.readline()
    with contextlib.closing(sqlite3.connect(tmp_path / "orders.db", isolation_level=None)) as database:
        database.execute("BEGIN IMMEDIATE")  # nobody else can write
        sell(shop, user, 5)
        error = program.stderr.readline()
        assert "locked" in error
        program.send_signal(number)
        result = finish(program, FAULT)
    assert (result.stdout, result.stderr) == ("total: 0 moved\n", error)
    assert consumers(raw, user) == []
