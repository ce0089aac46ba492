"""docs/how-to/locks.md: the recipes are safe, and the figure is up to date."""

import asyncio
import contextlib
import re
import runpy
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from uuid import uuid4

import pytest
import redis
import redis.asyncio
from shared.examples.doc_snippets import snippets
from shared.timing.waiting import wait_until

import redislock
import redislock.asyncio

TOP = Path(__file__).parents[3]
PAGE = (TOP / "docs" / "how-to" / "locks.md").read_text(encoding="utf-8")


def test_factories_in_the_table_exist():
    factories = re.findall(r"^\| `client\.(\w+)\(", PAGE, re.MULTILINE)
    assert factories
    assert [each for each in factories if not hasattr(redislock.Client, each)] == []


def test_figure_is_up_to_date():
    script = runpy.run_path(str(TOP / "docs" / "figures" / "make_locks.py"))
    assert script["PICTURE"].read_text(encoding="utf-8") == script["draw"]()


def test_discarded_lock_stays_held_with_the_quoted_warning(redislock_client, caplog):
    (warning,) = re.findall(r'The warning "(.+?)"', PAGE)
    assert redislock_client.try_lock("report")
    wait_until(lambda: warning in caplog.text)
    assert redislock_client.try_lock("report") is None


def test_timeout_around_gather_leaves_a_lock_held(redislock_server, redislock_client):
    async def main():
        async with redislock.asyncio.Client(redislock_server.url) as client:
            a, b = client.lock("a"), client.lock("b")
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(asyncio.gather(a.acquire(), b.acquire()), 1)
            assert await a.locked()

    with redislock_client.lock("b"):
        asyncio.run(main())


def test_lock_of_redis_py_excludes_the_calls_in_the_table(redislock_server, redislock_client):
    async def main():
        r = redis.asyncio.Redis.from_url(redislock_server.url)
        async with r, redislock.asyncio.Client.from_redis(r) as client:
            async with r.lock("report", timeout=10):
                assert await client.lock("report").acquire(wait=0) is None
            async with client.lock("report", lease=10):
                assert not await r.lock("report").acquire(blocking=False)

    asyncio.run(main())


class PausingDatabase:
    """A database whose callers pause before they write the stock level."""

    def __init__(self, db, pause):
        self.db, self.pause, self.written = db, pause, 0

    def __enter__(self):
        return self.db.__enter__()

    def __exit__(self, *error):
        return self.db.__exit__(*error)

    def execute(self, sql, values):
        writes = "SET items" in sql
        if writes:
            self.pause()
        cursor = self.db.execute(sql, values)
        self.written += writes and cursor.rowcount
        return cursor


def test_payment_without_an_order_charges_no_card(redislock_client):
    (snippet,) = snippets(PAGE.split("\n### Payment\n")[1].split("\n### ")[0])
    names = {"client": redislock_client, "uuid4": uuid4}
    exec(snippet, names)
    for missing in (None, None, ""):  # the second call must not get a stored result
        with pytest.raises(ValueError, match="order"):
            names["charge"](missing, 500)
    assert names["charged"] == [990]


def test_inventory_loses_no_update_if_a_holder_is_paused_past_its_lease(redislock_server, redislock_client):
    """A reads and pauses, B reads and pauses, A writes, B writes."""
    (snippet,) = snippets(PAGE.split("\n### Inventory\n")[1].split("\n### ")[0])
    names = {"client": redislock_client}
    exec(snippet, names)
    a_has_read, b_has_read = threading.Event(), threading.Event()

    def pause():
        if a_has_read.is_set():
            b_has_read.set()
            a.exception(60)  # B waits until A has ended
        else:
            with redis.Redis.from_url(redislock_server.url) as raw:
                assert raw.delete("stock:lamp")  # as if its lease had ended
            a_has_read.set()
            assert b_has_read.wait(60)

    with contextlib.closing(names["db"]) as db, ThreadPoolExecutor() as pool:
        db.execute("UPDATE stock SET items = 3")
        names["db"] = paused = PausingDatabase(db, pause)
        a = pool.submit(names["sell"], "lamp", 1)
        assert a_has_read.wait(60)
        b = pool.submit(names["sell"], "lamp", 1)
        assert (a.result(), b.result()) == ("lost the lock", "2 left")
        assert paused.written == 1
        assert db.execute("SELECT items FROM stock").fetchone() == (2,)
