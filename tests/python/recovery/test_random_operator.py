"""An operator runs random commands without --force between losses, often with the wrong server or database.

Nothing depends on time, so the seed repeats a failure.
"""

import collections
import contextlib
import random

import pytest
import redis
from shared.processes.command_line import OK, invoke
from shared.recovery.relay_steps import HASH, contents, go_back
from shared.servers.sql_query import query
from shared.suite.matrix import LONG

import redislock
from redislock._recovery.errors import RefusedError
from redislock._servers.redis import TemporaryServer

DOWN = "postgresql://shop@127.0.0.1:1/shop"
COMMANDS = ("enable", "disable", "relay", "relay", "relay", "redis", "database")


def keeps(old, new):
    return all(key in new and int(new[key]) >= int(value) for key, value in old.items())


class System:
    """Two servers and two databases. The first of each is used most often."""

    def __init__(self, stack, servers, databases, make_relay, choose):
        self.choose, self.databases, self.make_relay = choose, databases, make_relay
        self.raw = {
            each.url: stack.enter_context(redis.Redis.from_url(each.url, decode_responses=True))
            for each in servers
        }
        self.snapshots = {url: [{}] for url in self.raw}
        self.stale = set()  # databases whose copy lacks changes, as the operator was told
        self.cases = collections.Counter()
        for each in databases:
            make_relay(database=each).tables.state()  # creates the tables

    def pick(self, first_and_second):
        return list(first_and_second)[self.choose.random() < 0.15]

    def balances(self, url):
        raw = self.raw[url]
        return {key: raw.get(key) for key in raw.keys("*:balance")}

    @staticmethod
    def copy(database):
        """Return the balances in the copy, if it is complete."""
        is_complete = query(database, "SELECT 1 FROM redislock_relay_state WHERE complete != ''")
        rows = query(database, "SELECT name, value FROM redislock_redis_keys WHERE value IS NOT NULL")
        return {
            name.decode(): value.decode()
            for name, value in rows
            if is_complete and name.endswith(b":balance")
        }

    def deposit(self):
        """Balances only grow, unless changes are lost. A client has recovery if Redis has."""
        url, name = self.pick(self.raw), self.choose.choice("abcdefgh")
        guard = self.raw[url].hget(HASH, "guard")
        if guard.startswith("open") if guard else self.choose.random() < 0.3:
            with redislock.Client(url, recovery=bool(guard), timeout=30) as client:
                client.init(name, 0, if_missing=True)
                assert client.deposit(name, 1)

    def lose(self):
        url = self.pick(self.raw)
        self.snapshots[url].append(contents(self.raw[url]))
        if self.choose.random() < 0.5:
            go_back(self.raw[url], self.choose.choice([{}, *self.snapshots[url][-3:]]))

    def operate(self):
        url, database, command = self.pick(self.raw), self.pick(self.databases), self.choose.choice(COMMANDS)
        balances, copy = self.balances(url), self.copy(database)
        is_down = command == "disable" and self.choose.random() < 0.3
        has_succeeded, output = self.run(command, url, DOWN if is_down else database)
        print(command, url[-12:], database[-8:], output)  # noqa: T201 - shown if the test fails
        self.cases[command, has_succeeded] += 1
        new_copy = self.copy(database)
        # Balances only grow, so a smaller one means that a change is lost.
        assert keeps(copy, new_copy), "the copy has lost a change without --force"
        if database in self.stale or command in ("enable", "disable", "redis"):
            assert self.balances(url) == balances, "Redis was restored"
        if command == "database" and has_succeeded:
            assert "warning: All accounts on Redis will be deleted" in output
            assert self.balances(url) == balances, "Redis has changed without --force"
        if command == "redis" and has_succeeded:
            assert new_copy == balances
            self.stale.discard(database)
        elif not is_down and (" is stale" in output or (command == "disable" and has_succeeded)):
            self.stale.add(database)

    def run(self, command, url, database):
        """Return whether the command has succeeded, and its output."""
        moved = self.choose.random() < 0.3
        if command == "relay":
            relay = self.make_relay(url, database, moved=moved)
            try:
                for _ in range(self.choose.choice((1, 3, 100, 100))):  # a restore can stop halfway
                    if not relay.step():
                        break
            except RefusedError as error:
                return False, str(error)
            return True, ""
        arguments = ["recovery", command]
        if command in ("redis", "database"):
            arguments = ["reconcile", "--trust", command, "--yes", *["--moved"] * moved]
        result = invoke(*arguments, "--url", url, "--database", database, "--timeout", 30)
        assert isinstance(result.exception, SystemExit | None), result.exception
        return result.exit_code == OK, result.output


@pytest.mark.ci
@pytest.mark.parametrize("seed", range(100 if LONG else 3))
def test_no_copy_is_lost_silently_and_no_stale_copy_is_restored(own_server, make_relay, database, seed):
    with contextlib.ExitStack() as stack:
        servers = [own_server, stack.enter_context(TemporaryServer())]
        system = System(stack, servers, [database, f"{database}2"], make_relay, random.Random(seed))
        with redislock.Client(own_server.url) as client:
            client.init("a", 1)
        invoke("recovery", "enable", "--url", own_server.url, "--database", database, code=OK)
        for _ in range(250):
            system.choose.choices([system.deposit, system.lose, system.operate], [5, 1, 4])[0]()
    assert all(system.cases[each, True] for each in ("relay", "disable"))
