"""Run recipes that move money as they run in production: killed, repeated, and repeated much later."""

import ast
import itertools
import os
import signal
import uuid
import warnings
from pathlib import Path

from shared.examples.doc_snippets import snippets

import redislock
from redislock._client.base import BaseClient

DAY = 86_400
LONGEST_HOLD = 600  # seconds, of the `with` blocks on all pages
TOP = Path(__file__).parents[3]


def statements(text):
    """Return the statements of a page's snippets, without those inside other statements."""
    return [ast.get_source_segment(code, each) for code in snippets(text) for each in ast.parse(code).body]


def section(page, first, last=None):
    """Return the statements of a page from one text up to another, or to the end."""
    text = (TOP / page).read_text(encoding="utf-8")
    return statements(text[text.index(first) : last and text.index(last)])


def pass_time(raw, seconds):
    """Let stored results and reservations end earlier by this time."""
    for key in raw.keys("*:once:*"):
        raw.pexpire(key, raw.pttl(key) - seconds * 1000)
    for key in raw.keys("*:reservations"):
        for member in raw.zrange(key, 0, -1):
            raw.zincrby(key, -seconds * 1000, member)


class Recipes:
    """Runs code with clients of an empty server. `raw` is a redis-py client of this server."""

    def __init__(self, raw, monkeypatch):
        self.raw, self.names, self.clients = raw, {}, []
        self._calls, self._last_call, self._ids = 0, None, itertools.count()
        set_waiter = BaseClient._set_waiter

        def count_calls(client, waiter):
            def run(*arguments):
                result = waiter.run(*arguments)
                self.count_call()
                return result

            set_waiter(client, waiter)
            client._run = run
            self.clients.append(client)

        monkeypatch.setattr(BaseClient, "_set_waiter", count_calls)
        monkeypatch.setattr(uuid, "uuid4", lambda: uuid.UUID(int=next(self._ids)))

    def count_call(self):
        """Note the end of a call, for `kill_after`. Tests call this for other servers than Redis."""
        self._calls += 1
        if self._calls == self._last_call:
            os.kill(os.getpid(), signal.SIGKILL)

    def calls_of(self, function):
        """Call a function, and return the number of its calls to servers."""
        self._calls = 0
        function()
        return self._calls

    def run(self, code):
        """Run a statement. Statements share their names."""
        exec(code, self.names)

    def check(self, code):
        """Run a statement. Before, check that it has the same effect if it is disturbed.

        If its process is killed after any call, it has changed all budgets or none, once its reservations
        have expired. If the user then repeats it, or sends it twice, the effect is that of a single run.
        """
        saved, before, first_id = self._save(), self.totals(), next(self._ids) + 1

        def attempt():
            self._calls, self._ids = 0, itertools.count(first_id)  # a repetition has the same ids
            try:
                exec(code, dict(self.names))
            except redislock.ReservationError as error:
                if error.result.state == "reserved":  # by the killed process, so repeat it after `hold`
                    self.pass_time(LONGEST_HOLD + 1)
                    self._ids = itertools.count(first_id)
                    exec(code, dict(self.names))
                elif error.result.state != "confirmed":
                    raise

        attempt()
        calls, totals, balances = self._calls, self.totals(), self.balances()
        if self._save() != saved:
            attempt()
            assert self.balances() == balances, f"sent twice: {code}"
            for call in range(1, calls + 1):
                self._restore(saved)
                self.kill_after(call, attempt)
                assert self.totals() in (before, totals), f"killed after call {call}: {code}"
                attempt()
                assert self.balances() == balances, f"repeated after call {call}: {code}"
            self._restore(saved)
        self._ids = itertools.count(first_id)
        self.run(code)

    def kill_after(self, call, function):
        """Call a function in a child process, which is killed after this number of calls to the server."""
        with warnings.catch_warnings(action="ignore", category=DeprecationWarning):  # other threads may run
            child = os.fork()
        if not child:
            try:
                self._calls, self._last_call = 0, call
                function()
            finally:
                os._exit(1)
        _, status = os.waitpid(child, 0)
        assert os.waitstatus_to_exitcode(status) == -signal.SIGKILL, f"there is no call {call}"

    def pass_time(self, seconds):
        pass_time(self.raw, seconds)

    def balances(self):
        """Return the balances of all accounts, stocks and quotas by their keys, unless they are 0."""
        keys = self.raw.keys("redislock:*")
        values = zip(keys, self.raw.mget(keys), strict=True) if keys else ()
        return {key: int(each) for key, each in values if each and each.lstrip(b"-").isdigit() and int(each)}

    def totals(self):
        """Return `balances` as they will be after all reservations have expired."""
        totals = self.balances()
        for key in self.raw.keys("*:reservations"):
            owner = key.removesuffix(b":reservations")
            owner += b"" if self.raw.exists(owner) else b":balance"
            for member in self.raw.zrange(key, 0, -1):
                amount, *_ = member.replace(b"@", b" ").split()
                totals[owner] = totals.get(owner, 0) + int(amount)
        return {key: total for key, total in totals.items() if total}

    def _save(self):
        """Return the value of each key."""
        keys = self.raw.keys()
        with self.raw.pipeline() as pipeline:
            for key in keys:
                pipeline.dump(key)
            return dict(zip(keys, pipeline.execute(), strict=True))

    def _restore(self, saved):
        ttls = {key: max(0, self.raw.pttl(key)) for key in saved}
        with self.raw.pipeline() as pipeline:
            pipeline.flushall()
            for key, value in saved.items():
                pipeline.restore(key, ttls[key], value)
            pipeline.execute()
