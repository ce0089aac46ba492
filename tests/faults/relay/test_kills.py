"""Orders reach the database exactly once, although the relay, the database or Redis is killed.

Customers order from four threads and repeat each order under its id until they get a reply. A relay process
copies the sold orders to the database, after some orders that were returned. One of the three is killed at a
seeded point and restarted. At the end, stock and orders must add up, and the database must contain exactly
the orders that succeeded.
"""

import functools
import random
import time

import pytest
from shared.processes import programs
from shared.servers.sql_query import query
from shared.suite.matrix import LONG
from shared.timing.waiting import in_background, wait_until

pytest.importorskip("psycopg")

import redislock
import redislock.testing
from redislock._tools.relay.relay import Relay
from redislock.testing import TemporaryPostgres

pytestmark = pytest.mark.gate

STOCK, ORDERS, RETURNED = 60, 72, 5
SEEDS = 20 if LONG else 6  # three seeds in a row kill each process once

# A relay that kills itself when it reaches the step `point` for the `count`th time.
PROGRAM = """
import os, signal, sys, threading
import redislock
from redislock._tools.relay.relay import Relay

url, database, sku, batch, point, count = sys.argv[1:]
reached = []

def kill_at(step):
    reached.append(step)
    if step == point and reached.count(step) == int(count):
        os.kill(os.getpid(), signal.SIGKILL)

with redislock.Client(url, prefix=sku) as client, Relay(client, database, batch=int(batch)) as relay:
    insert, trim = relay.database.insert, relay.stream.trim
    relay.database.insert = lambda *given: (kill_at("read"), insert(*given), kill_at("committed"))
    relay.stream.trim = lambda *given: (trim(*given), kill_at("cleared"))[0]
    print("ready", flush=True)
    relay.run(threading.Event())
"""


@pytest.fixture(scope="module")
def redis_server():
    with redislock.testing.TemporaryServer(config={"appendonly": "yes", "appendfsync": "always"}) as running:
        yield running


@pytest.fixture(scope="module")
def database():
    # With this setting, a killed server loses no commit. Only a power failure would require fsync, too.
    with TemporaryPostgres(config={"synchronous_commit": "on"}) as running:
        yield running


class Customers:
    """Orders from several threads; each order is repeated under its id until a reply arrives."""

    def __init__(self, url, sku):
        self.replies = {}
        self._url, self._sku = url, sku
        self._jobs = [in_background(lambda first=first: self._run(first)) for first in range(4)]

    def _run(self, first):
        with redislock.Client(self._url, prefix=self._sku, change_stream=True, timeout=2.0) as client:
            for number in range(first, ORDERS, 4):
                order_id = f"{self._sku}-{number}"
                self.replies[order_id] = wait_until(
                    functools.partial(self._try, client.stock(self._sku), order_id)
                )

    @staticmethod
    def _try(stock, order_id):
        time.sleep(0.001)
        try:
            return str(stock.order(1, order_id).status)
        except redislock.ConnectionError, redislock.OutcomeUnknownError, redislock.TimeoutError:
            return None

    def finish(self):
        for each in self._jobs:
            each.result(30)
        return self.replies


def start_relay(*arguments):
    process = programs.start_python(PROGRAM, *arguments, stderr=None)
    assert process.stdout.readline() == "ready\n"
    return process


@pytest.mark.ci
@pytest.mark.parametrize("seed", range(SEEDS))
def test_stock_and_orders_add_up(seed, redis_server, database, tmp_path):
    rng = random.Random(seed)
    victim = ("relay", "redis", "database")[seed % 3]
    sku = f"kill-{seed}"
    # SQLite runs inside the relay process, so there is no database to kill.
    use_sqlite = victim != "database" and rng.random() < 0.5
    database_url = f"sqlite:///{tmp_path}/orders.db" if use_sqlite else database.url
    with (
        redislock.Client(redis_server.url, prefix=sku, change_stream=True, timeout=10.0) as client,
        Relay(client, database_url) as final_relay,
    ):
        stock = client.stock(sku)
        stock.set(STOCK)
        for number in range(RETURNED):
            assert stock.order(1, f"{sku}-returned-{number}")
            assert client.refund(stock, f"{sku}-returned-{number}", idempotency_key="undo")
        point = rng.choice(["read", "committed", "cleared"]) if victim == "relay" else "never"
        batch = rng.randint(1, 8)
        relay = start_relay(redis_server.url, database_url, sku, batch, point, rng.randint(1, 5))
        customers = Customers(redis_server.url, sku)
        if victim == "relay":
            relay.wait(30)  # it kills itself
        else:
            count = rng.randint(1, STOCK - 10)
            wait_until(lambda: len(customers.replies) >= count)
            time.sleep(rng.uniform(0, 0.003))
            server = redis_server if victim == "redis" else database
            server.kill()
            time.sleep(rng.uniform(0, 0.05))
            server.start()
        start_relay(redis_server.url, database_url, sku, batch, "never", 0)
        replies = customers.finish()
        assert final_relay.drain(20), final_relay.error
        assert stock.level() == 0
    assert set(replies.values()) == {"ok", "insufficient"}
    sold = [(order_id, 1, 0) for order_id, status in replies.items() if status == "ok"]
    returned = [(f"{sku}-returned-{number}", 1, 1) for number in range(RETURNED)]
    rows = query(
        database_url, f"SELECT order_id, qty, returned_qty FROM redislock_orders WHERE sku = '{sku}'"
    )
    assert (len(sold), sorted(rows)) == (STOCK, sorted(sold + returned))
