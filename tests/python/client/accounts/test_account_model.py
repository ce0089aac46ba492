"""Accounts compared with a model in Python, on sequences of calls that hypothesis generates.

account_machine and reservation_machine in shared.models contain the calls. tests/faults also changes the
clock.
"""

import collections
import itertools

import pytest
from hypothesis.stateful import invariant
from shared.models.account_machine import OPTIONS, AccountMachine, compare_with_model
from shared.models.reservation_machine import ReservationMachine

import redislock
from redislock._tools.relay.entries import parse_entry

CORRECT_STRATEGIES = ["lua", "lock", "watch"]


@pytest.mark.parametrize(
    ("backend", "floor"), [pytest.param("server", 0, marks=pytest.mark.ci), ("memory", -7)]
)
def test_accounts_behave_like_the_model(request, backend, floor, user):
    url = request.getfixturevalue("server").url if backend == "server" else "memory://"
    strategies = [*CORRECT_STRATEGIES, "naive"]
    numbers = itertools.count()
    with redislock.Client(url, floor=floor, **OPTIONS) as client:
        compare_with_model(
            lambda: ReservationMachine(client, f"{user}-{next(numbers)}", strategies, floor), examples=25
        )


@pytest.mark.ci
def test_accounts_in_postgresql_behave_like_the_model(postgres, user):
    from redislock import sql

    floor = -7
    numbers = itertools.count()
    with sql.connect(postgres.url, floor=floor, **OPTIONS) as client:
        compare_with_model(
            lambda: AccountMachine(client, f"{user}-{next(numbers)}", client.strategies, floor), examples=10
        )


class StreamMachine(ReservationMachine):
    """Also reads the change stream: the changes since the last `init` add up to the money of the account."""

    def __init__(self, client, prefix, raw, stream):
        super().__init__(client, prefix, CORRECT_STRATEGIES)
        self.raw = raw
        self.stream = stream
        self.last_id = "0"
        self.sums = collections.Counter()
        raw.delete(stream)

    @invariant()
    def changes_add_up(self):
        script = "return redis.call('XRANGE', KEYS[1], ARGV[1], '+')"  # redis-py would return a dict
        for entry_id, fields in self.raw.eval(script, 1, self.stream, f"({self.last_id}"):
            self.last_id = entry_id
            entry = parse_entry(entry_id, [each.encode().decode("latin-1") for each in fields])
            for each in entry.changes:
                user = each["user"].encode("latin-1").decode()
                if entry.fields["strategy"] in ("init", "delete"):
                    self.sums[user] = 0
                self.sums[user] += int(each["amount"])
        for user, account in self.accounts.items():
            assert self.sums[self.full_name(user)] == (account.money or 0)


@pytest.mark.ci
def test_change_stream_contains_every_change(server, raw, user):
    numbers = itertools.count()
    with redislock.Client(server.url, prefix=user, change_stream=True, **OPTIONS) as client:
        compare_with_model(
            lambda: StreamMachine(client, f"{user}-{next(numbers)}", raw, f"{user}:changes"), examples=15
        )
