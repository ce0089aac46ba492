"""docs/how-to/locks.md: the recipes are safe, and the figure is up to date."""

import contextlib
import re
import runpy
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import redis
from shared.examples.doc_snippets import snippets

TOP = Path(__file__).parents[2]
PAGE = (TOP / "docs" / "how-to" / "locks.md").read_text(encoding="utf-8")


def test_factories_in_the_table_exist():
    import redislock

    factories = re.findall(r"^\| `client\.(\w+)\(", PAGE, re.MULTILINE)
    assert factories
    assert [each for each in factories if not hasattr(redislock.Client, each)] == []


def test_figure_is_up_to_date():
    script = runpy.run_path(str(TOP / "docs" / "figures" / "make_locks.py"))
    assert script["PICTURE"].read_text(encoding="utf-8") == script["draw"]()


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
