"""Callers and relays that work while Redis loses data again and again.

There are two kinds of rounds. In one, several callers continue during the loss. In the other, one caller
records the real keys after each call, and the restored server must have exactly those that were recorded at
the database's position.
"""

from __future__ import annotations

import contextlib
import itertools
import json
import random
import re
import threading
import time
from concurrent.futures import Future
from typing import TYPE_CHECKING, Any, NamedTuple

from shared.recovery.losing_servers import connect
from shared.recovery.recovery_bank import Bank
from shared.recovery.relay_steps import agree
from shared.timing.waiting import in_background, wait_until

import redislock
from redislock._recovery.entries import to_position
from redislock._recovery.errors import RefusedError
from redislock._recovery.relay import Relay
from redislock._recovery.switching import enable

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from shared.recovery.losing_servers import Sentinels, Servers

# Reads all strings and sorted sets at one moment. It does not use the layout, which could lack some.
READ_KEYS = """
local stream, hash, keys = KEYS[1], KEYS[2], {}
for _, key in ipairs(redis.call('KEYS', '*')) do
  local kind = redis.call('TYPE', key).ok
  local content = kind == 'string' and redis.call('GET', key)
               or kind == 'zset' and table.concat(redis.call('ZRANGE', key, 0, -1, 'WITHSCORES'), '|')
  if content then keys[key] = {content = content, expires = redis.call('PEXPIRETIME', key)} end
end
local last = redis.call('XREVRANGE', stream, '+', '-', 'COUNT', 1)[1]
return cjson.encode({
  keys = keys, guard = redis.call('HGET', hash, 'guard') or '',
  last = last and last[1] or string.match(redis.call('HGET', hash, 'copied') or ':0-0', ':(.*)'),
  server = string.match(redis.call('INFO', 'replication'), 'master_replid:(%x+)'),
})
"""
LOCK = re.compile(r":lock(:\w+)?$")  # locks are not restored


class Record(NamedTuple):
    """The real keys after an entry."""

    token: str
    position: str
    keys: dict[str, dict[str, Any]]

    def keys_after(self, seconds: float) -> dict[str, dict[str, Any]]:
        """Return the keys that have not expired at this time."""
        return {name: key for name, key in self.keys.items() if not 0 <= key["expires"] <= 1000 * seconds}


class CrashError(BaseException):
    """Ends a relay in the middle of its work, like `kill -9`."""


class Relays:
    """Two relays. Each can crash or freeze before and after each access to Redis or the database."""

    def __init__(self, make: Callable[..., contextlib.AbstractContextManager[Relay]], seed: int) -> None:
        self._make = make
        self._stop = threading.Event()
        self.may_work = threading.Event()
        self.may_work.set()
        self._threads = [in_background(lambda n=n: self._run(random.Random(f"{seed} {n}"))) for n in range(2)]

    def check(self) -> None:
        """Raise the error that has ended a relay."""
        for each in self._threads:
            if each.done():
                each.result()

    def close(self) -> None:
        self._stop.set()
        self.may_work.set()
        for each in self._threads:
            each.result(60)

    def _run(self, choose: random.Random) -> None:
        while not self._stop.is_set():
            with contextlib.suppress(CrashError), self._make(batch=choose.choice((2, 7, 5000))) as relay:
                database = relay.tables.database
                relay.stream.call = _with_faults(relay.stream.call, choose)
                database.read = _with_faults(database.read, choose)
                database.upsert = _with_faults(database.upsert, choose)  # inside a transaction
                relay.step = _without_refusals(relay.step)
                relay.run(self._stop, self.may_work.wait)


def _with_faults(function: Callable[..., Any], choose: random.Random) -> Callable[..., Any]:
    def fault() -> None:
        chance = choose.random()
        if chance < 0.002:
            raise CrashError
        if chance > 0.997:
            time.sleep(choose.uniform(0, 0.3))  # long enough for a whole recovery by the other relay

    def call(*arguments: Any, **options: Any) -> Any:
        fault()
        result = function(*arguments, **options)
        fault()
        return result

    return call


def _without_refusals(step: Callable[[], bool]) -> Callable[[], bool]:
    def call() -> bool:
        try:
            return step()
        except RefusedError as error:
            raise AssertionError("no loss in this test needs an operator") from error

    return call


class Run:
    """Switches recovery on, and starts the relays. `stack` stops them."""

    def __init__(self, stack: contextlib.ExitStack, servers: Servers, database: str, seed: int) -> None:
        self._servers, self._database, self._seed = servers, database, seed
        self._choose = random.Random(seed)
        self.compared = 0
        """How often a restored server was compared with a record."""
        options: Any = {"change_stream": servers.tag or True, "recovery": True, "timeout": 30}
        client = stack.enter_context(redislock.Client(servers.url, **options))
        self._observer = stack.enter_context(self._make_relay())  # only reads while the others work
        enable(self._observer, new=True)
        self._relays = stack.enter_context(contextlib.closing(Relays(self._make_relay, seed)))
        self.bank = Bank(client, servers.tag)
        self.bank.open()
        servers.save()

    @contextlib.contextmanager
    def _make_relay(self, **options: Any) -> Iterator[Relay]:
        tag = self._servers.tag
        with (
            redislock.Client(self._servers.url, change_stream=tag or True, timeout=30) as client,
            Relay(client, self._database, stream=tag or None, timeout=30, **options) as relay,
        ):
            yield relay

    def lose(self, count: int) -> None:
        """Lose data `count` times, in each way about equally often. Then check the money."""
        losses = list(itertools.islice(itertools.cycle(self._servers.losses), count))
        self._choose.shuffle(losses)
        for number in itertools.count():
            if not losses:
                break
            together = 2 if number % 5 == 4 else 1  # the second loss interrupts the recovery
            now, losses = losses[:together], losses[together:]
            print(f"round {number}: {now}")  # noqa: T201 - shown if the test fails
            (self._lose_during_calls if number % 3 == 1 else self._lose_and_compare)(number, now)
        self.check()

    def check(self) -> None:
        """Check the money, stop the relays, and compare Redis with the copy."""
        self.bank.check()
        self._relays.close()
        assert agree(self._observer)

    def leave_client_behind(self, servers: Sentinels, number: int) -> None:
        """Fail over while a client stays on the old master, also after that has become a replica."""
        stop, unconfirmed = threading.Event(), []

        def stay(caller: int, timeout: float) -> None:
            choose = random.Random(f"{self._seed} {number} {caller}")
            with redislock.Client(url, change_stream=True, recovery=True, timeout=timeout) as client:
                for call in itertools.count():
                    try:
                        self.bank.transfer(client, choose, f"{number}-behind-{caller}-{call}")
                    except redislock.NotReplicatedError as error:
                        unconfirmed.append(error)
                    except (redislock.OutcomeUnknownError, redislock.TimeoutError, redislock.ConnectionError):
                        pass
                    if stop.wait(0.002 + call / 2000):
                        return

        def call_new_master() -> None:
            choose = random.Random(f"{self._seed} {number}")
            for call in range(20):  # the database gets positions beyond those of the old master
                self.bank.call(choose, f"{number}-{call}", "database")

        url, token = servers.master.url, wait_until(self._record).token
        acknowledged = len(self.bank.acknowledged)
        # The caller with the long timeout still waits when its server gets the data of the new master.
        callers = [in_background(lambda each=each: stay(*each)) for each in enumerate((0.2, 0.2, 3))]
        try:
            wait_until(lambda: len(self.bank.acknowledged) > acknowledged or any(map(Future.done, callers)))
            with servers.two_masters():
                wait_until(lambda: self._record(other_than=token))
                unconfirmed.clear()
                wait_until(lambda: unconfirmed or any(map(Future.done, callers)))  # the old master still pays
                call_new_master()
        finally:
            stop.set()
            for each in callers:
                each.result(60)

    def _apply(self, losses: list[str]) -> None:
        for loss in losses:
            self._servers.lose(loss)
            self._relays.may_work.set()
            time.sleep(self._choose.uniform(0, 0.04))

    def _lose_during_calls(self, number: int, losses: list[str]) -> None:
        stop = threading.Event()

        def work(caller: int, acks: Any) -> None:
            choose = random.Random(f"{self._seed} {number} {caller}")
            for call in itertools.count():
                self.bank.call(choose, f"{number}-{caller}-{call}", acks)
                if stop.wait(0.002 + call / 2000):  # a slow failover must not cause thousands of keys
                    return

        every_acks = ("database", "database", None)
        acknowledged = len(self.bank.acknowledged)
        callers = [in_background(lambda each=each: work(*each)) for each in enumerate(every_acks)]
        try:
            wait_until(lambda: len(self.bank.acknowledged) > acknowledged or any(map(Future.done, callers)))
            self._servers.save()
            time.sleep(self._choose.uniform(0, 0.05))
            self._apply(losses)
            wait_until(self._record)
        finally:
            stop.set()
            for each in callers:
                each.result(60)

    def _lose_and_compare(self, number: int, losses: list[str]) -> None:
        choose = random.Random(f"{self._seed} {number}")
        last = wait_until(self._record)
        records, calls = {last.position: last}, 12
        save_at, pause_at = choose.randrange(2 * calls), choose.randrange(calls + 3)
        for call in range(calls):
            if call == save_at:
                self._servers.save()
            if call == pause_at:  # the database lacks the remaining calls
                self._relays.may_work.clear()
            acks = choose.choice(("database", None, None)) if call < pause_at else None
            self.bank.call(choose, f"{number} ü,{call}", acks)
            last = wait_until(self._record)
            records[last.position] = last
        self._apply(losses)
        restored = wait_until(lambda: self._record(other_than=last.token))
        tables = self._observer.tables
        position = tables.epoch_ends(tables.state())[last.token]
        # There is no record if the database ends before this round, or between two entries of one call.
        if expected := records.get(position):
            now = time.time() + 0.01
            assert restored.keys_after(now) == expected.keys_after(now)
            self.compared += 1

    def _record(self, other_than: str = "") -> Record | None:
        """Return the real keys, or None until clients can use the master in the database's epoch."""
        self._relays.check()
        stream, token = self._observer.stream, self._observer.tables.state().token
        with connect(self._servers.master) as raw:
            guard = raw.hget(stream.hash, "guard") or ""
            if token == other_than or not guard.startswith(f"open:{token}:"):
                time.sleep(0.01)
                return None
            found = json.loads(raw.eval(READ_KEYS, 2, stream.key, stream.hash))
        if found["guard"] != f"open:{token}:{found['server']}":
            return None
        keys = {name: key for name, key in found["keys"].items() if not LOCK.search(name)}
        return Record(token, to_position(found["last"]), keys)
