"""Accounts, quotas and tuples of them compared with a model, on calls that hypothesis generates."""

import contextlib
import itertools
import struct
import time
from datetime import UTC, date, datetime
from pathlib import Path

import pytest
import redis
from budget_model import UNKNOWN, BudgetModel, members, owner
from client_adapters import ADAPTERS, call
from clocks import FROM_FILE, Clock, compile_shim, needs_shims
from hypothesis import Phase, settings
from hypothesis import strategies as st
from hypothesis.stateful import (
    RuleBasedStateMachine,
    initialize,
    precondition,
    rule,
    run_state_machine_as_test,
)
from matrix import LONG
from programs import run_python
from waiting import wait_until

from redislock._servers.cluster import TemporaryCluster
from redislock._servers.redis import ServerProgram, TemporaryServer, find_server

pytestmark = [*needs_shims, pytest.mark.timeout(3600 if LONG else 120)]

HOUR = 3600
START = datetime(2035, 1, 10, 3, tzinfo=UTC).timestamp()
# All jumps of the clock are multiples of 6 hours, but holds, lifetimes and the time until midnight are not.
# So the duration of the calls changes no result.
JUMPS = [6 * HOUR, 24 * HOUR, 24 * HOUR, 240 * HOUR]
HOLDS = [HOUR, 25 * HOUR, 25 * HOUR, 1003 * HOUR]
LIFETIMES = [None, None, None, -HOUR, 2 * HOUR, 26 * HOUR]
SHORT_HOLD = 0.001  # expires before the next call
OPTIONS = {"idempotency_ttl": 10**8, "timeout": 60}
LIMITS = [20, 20, 20, 5, 30]
STARTS = [None, None, None, date(2026, 1, 17)]
MANY = 10**6  # a limit that no usage reaches

BUDGETS = [
    *("a", "b", "c", "day", "month"),
    *(("a",), ("b", "a"), ("month", "a"), ("c", "day", "a"), ("a", "b"), ("month", "b"), ("day", "month")),
]


def drop_repeated(amounts):
    """Leave out budgets that share an account or quota with another one."""
    names, found = set(), {}
    for budget, amount in amounts.items():
        if names.isdisjoint(members(budget)):
            names.update(members(budget))
            found[budget] = amount
    return found


accounts = st.sampled_from("abc")
quotas = st.sampled_from(["day", "month"])
budgets = st.sampled_from(BUDGETS)
ids = st.sampled_from(["r", "s"])
costs = st.integers(1, 12)
prices = st.integers(0, 15)
charges = st.none() | prices | st.lists(prices, min_size=1, max_size=3)
balances = st.integers(0, 40)
holds = st.sampled_from([*HOLDS, SHORT_HOLD])
floors = st.sampled_from([0, 0, -5])
terms = st.tuples(st.sampled_from(LIMITS), st.sampled_from(STARTS))
requests = st.dictionaries(budgets, costs, min_size=1, max_size=3)
requests = st.one_of(*[requests.map(drop_repeated)] * 5, requests)
choices = st.integers(0, 19)  # among earlier requests and similar budgets; 19 means none of them


def has_requests(machine):
    """Whether there is something to confirm, cancel, extend or adjust."""
    return bool(machine.model.requests)


class BudgetMachine(RuleBasedStateMachine):
    """Makes the same calls on a client and on the model. All names begin with `prefix`."""

    def __init__(self, client, prefix, set_clock):
        super().__init__()
        self.client = client
        self.prefix = prefix
        self.set_clock = set_clock
        self.model = BudgetModel(START)
        self.quotas = {}
        self.requested = {}  # the latest amounts, by method, owner and id
        set_clock(START)

    def name(self, budget, terms=(MANY, None)):
        """Return a budget as the client expects it."""
        if isinstance(budget, tuple):
            return tuple(self.name(each, terms) for each in budget)
        if budget in ("day", "month"):
            if (budget, terms) not in self.quotas:
                limit, start = terms
                quota = self.client.client.quota(f"{self.prefix}:a", limit, per=budget, start=start)
                self.quotas[budget, terms] = quota
            return self.quotas[budget, terms]
        return f"{self.prefix}:{budget}"

    def name_all(self, amounts, terms=(MANY, None)):
        return {self.name(each, terms): amount for each, amount in amounts.items()}

    def compare(self):
        """Check all balances, reservations and requests."""
        for account in map(self.name, "abc"):
            assert self.client.balance(account) == self.model.balances.get(account)
            found = sorted((each.id, each.amount) for each in self.client.reservations(account))
            expected = self.model.find_reserved(account)
            assert found == sorted((request.name, source.reserved) for request, source in expected)
        for each, start in (("day", None), ("month", None), ("month", STARTS[-1])):
            quota = self.name(each, (MANY, start))
            remaining = self.client.run(call(quota.peek)).remaining
            assert remaining == self.model.acquire(quota, 1, count=False)[1]
        for budget, request_id in self.model.requests:
            found = self.client.reservation(budget, request_id)
            state, amounts, expires_in = self.model.reservation(budget, request_id)
            assert (found.state, found.amounts) == (state, amounts)
            assert abs(found.expires_in - expires_in) < 100

    def call(self, method, budget, *arguments, request=None, **options):
        """Make a request and compare its result."""
        request = request or call(method, budget, *arguments, **options)
        try:
            expected = getattr(self.model, method)(budget, *arguments, **options)
        except ValueError as error:
            expected = error
        if isinstance(expected, ValueError):
            with pytest.raises(ValueError, match=r".") as caught:
                self.client.run(request)
            assert caught.type is type(expected)
            return None
        result = self.client.run(request)
        result = getattr(result, "result", result)  # of a reservation
        names = {owner(each): each for each in (budget if isinstance(budget, dict) else [budget])}

        def rename(values):
            return {names.get(owner(each), owner(each)): value for each, value in values.items()}

        assert result.replayed == expected.replayed
        assert result.state == expected.state
        if expected.refused_by:
            assert result.status == rename(expected.refused_by)[result.refused_by]
        else:
            assert (result.status, result.refused_by) == (expected.status, None)
        if expected.balances is not UNKNOWN:
            assert result.balances == rename(expected.balances)
        assert result.amounts == expected.amounts
        assert result.shortfalls == rename(expected.shortfalls)
        return result

    # ---- Time

    @rule(seconds=st.sampled_from(JUMPS))
    def pass_time(self, seconds):
        """The next call is the first to notice it."""
        self.model.advance(seconds)
        self.set_clock(self.model.now)

    # ---- Accounts

    @initialize(balances=st.tuples(balances, balances, balances))
    def open_accounts(self, balances):
        for account, balance in zip("abc", balances, strict=True):
            self.init(account, balance, if_missing=False, lifetime=None)

    @rule(account=accounts, balance=balances, if_missing=st.booleans(), lifetime=st.sampled_from(LIFETIMES))
    def init(self, account, balance, if_missing, lifetime):
        expires_at = None if lifetime is None else datetime.fromtimestamp(self.model.now + lifetime, UTC)
        self.change("init", account, balance, if_missing=if_missing, expires_at=expires_at)

    @rule(account=accounts, new_balance=st.none() | balances)
    def delete(self, account, new_balance):
        self.change("delete", account)
        if new_balance is not None:  # otherwise, most accounts would be missing
            self.change("init", account, new_balance)

    @rule(account=accounts, amount=costs, floor=st.none() | floors)
    def deposit_or_withdraw(self, account, amount, floor):
        if floor is None:
            self.change("deposit", account, amount)
        else:
            self.change("withdraw", account, amount, floor=floor)

    def change(self, method, account, *arguments, **options):
        result = getattr(self.client, method)(self.name(account), *arguments, **options)
        expected = getattr(self.model, method)(self.name(account), *arguments, **options)
        assert (result.status, result.balance) == expected
        self.compare()

    # ---- Quotas

    @rule(quota=quotas, cost=costs, terms=terms, count=st.booleans())
    def acquire(self, quota, cost, terms, count):
        quota = self.name(quota, terms)
        result = self.client.run(call(quota.acquire if count else quota.peek, cost))
        assert (result.allowed, result.remaining) == self.model.acquire(quota, cost, count=count)
        self.compare()

    @rule(quota=quotas, terms=terms)
    def reset(self, quota, terms):
        quota = self.name(quota, terms)
        self.client.run(call(quota.reset))
        self.model.reset(quota)
        self.compare()

    @precondition(has_requests)
    @rule(quota=quotas, name=ids, change=st.integers(-9, 5), once=st.booleans(), choice=choices)
    def adjust(self, quota, name, change, once, choice):
        charged = [
            (each, name)
            for each, (_, _, name) in itertools.product(("day", "month"), self.requested)
            if self.model.find_charged(self.name(each), name)
        ]
        if choice < 19 and charged:
            quota, name = charged[choice % len(charged)]
        quota = self.name(quota)
        found = self.model.find_charged(quota, name)
        if len(found) > 1 or not all(each.paid for each in found):
            return  # two requests have the same id, or the quota has paid nothing
        key = f"{name} {change}" if once else None
        request = call(quota.adjust, name, change, idempotency_key=key)
        try:
            expected = self.model.adjust(quota, name, change, idempotency_key=key)
        except LookupError:
            with pytest.raises(LookupError, match="no request"):
                self.client.run(request)
        else:
            assert self.client.run(request) is expected
        self.compare()

    # ---- Requests

    def repeat(self, method, amounts, name, choice):
        """Return the amounts of an earlier request with this name, perhaps with other tuples."""
        earlier = self.requested.get((method, owner(next(iter(amounts))), name))
        if choice % 2 and earlier:
            similar = {each: [other for other in BUDGETS if owner(other) == owner(each)] for each in earlier}
            amounts = {similar[each][choice % len(similar[each])]: earlier[each] for each in earlier}
        self.requested |= {(method, owner(each), name): amounts for each in amounts}
        return amounts

    def choose(self, budget, name, terms, choice):
        """Return one budget or all budgets of an earlier request, its id, and what the id belongs to."""
        earlier = [key[1:] for key in self.requested if (self.name(key[1]), key[2]) in self.model.requests]
        if choice == 19 or not earlier:
            return self.name(budget, terms), name, []
        found, name = earlier[-1 - choice % len(earlier)]
        owners = list(self.model.requests[self.name(found), name].amounts)
        amounts = self.name_all(self.requested["reserve", found, name], terms)
        if choice % 3 == 1 and set(map(owner, amounts)) == set(owners):
            return amounts, name, owners
        return self.name(budget if owner(budget) == found else found, terms), name, owners

    @rule(amounts=requests, name=ids, hold=holds, floor=floors, terms=terms, choice=choices)
    def reserve(self, amounts, name, hold, floor, terms, choice):
        named = self.name_all(self.repeat("reserve", amounts, name, choice), terms)
        request = None
        if len(named) == 1:  # needs no dict
            request = call("reserve", *next(iter(named.items())), name, hold=hold, floor=floor)
        self.call("reserve", named, name, hold=hold, floor=floor, request=request)
        if hold == SHORT_HOLD:
            self.pass_time(60)  # more than the real time that has passed since the clock was last set
        else:
            self.compare()

    @precondition(has_requests)
    @rule(budget=budgets, name=ids, price=charges, terms=terms, choice=choices)
    def confirm(self, budget, name, price, terms, choice):
        budget, name, owners = self.choose(budget, name, terms, choice)
        if isinstance(price, list):  # the last name may be wrong
            price = dict(zip([*owners, self.name("c")], price, strict=False))
        self.call("confirm", budget, name, price)
        self.compare()

    @precondition(has_requests)
    @rule(budget=budgets, name=ids, terms=terms, choice=choices)
    def cancel(self, budget, name, terms, choice):
        budget, name, _ = self.choose(budget, name, terms, choice)
        self.call("cancel", budget, name)
        self.compare()

    @precondition(has_requests)
    @rule(budget=budgets, name=ids, hold=holds.filter(lambda hold: hold > 1), terms=terms, choice=choices)
    def extend(self, budget, name, hold, terms, choice):
        budget, name, _ = self.choose(budget, name, terms, choice)
        self.call("extend", budget, name, hold)
        self.compare()

    @rule(
        amounts=requests,
        deposits=st.sets(accounts | accounts | budgets, max_size=2),
        key=st.none() | ids.map("move {}".format),
        floor=floors,
        terms=terms,
        choice=choices,
    )
    def move(self, amounts, deposits, key, floor, terms, choice):
        changes = {each: amount if each in deposits else -amount for each, amount in amounts.items()}
        named = self.name_all(self.repeat("move", changes, key, choice), terms)
        stored = dict(self.model.moves)
        result = self.call("move", named, idempotency_key=key, floor=floor)
        if result is not None and result.status == "missing":  # this result is not stored
            self.model.moves = stored
        self.compare()


def compare_with_model(client, prefix, set_clock, *, shrink=False):
    """Run random calls."""
    numbers = itertools.count()
    run_state_machine_as_test(
        lambda: BudgetMachine(client, f"{{{prefix}-{next(numbers)}}}", set_clock),
        settings=settings(
            max_examples=2000 if LONG else 40,
            stateful_step_count=30,
            phases=[Phase.generate, *([Phase.shrink] if shrink else [])],  # with a server, this takes minutes
        ),
    )


def read_clock(node):
    seconds, micros = node.time()
    return seconds + micros / 1e6


@pytest.mark.ci
@pytest.mark.parametrize(
    "api_and_backend", list(itertools.product(["threads", "asyncio"], ["server", "cluster"])), ids="-".join
)
def test_budgets_behave_like_the_model(api_and_backend, tmp_path, user):
    api, backend = api_and_backend
    clock = Clock(tmp_path)
    program = ServerProgram(clock.wrap(find_server().path))
    if backend == "server":
        servers = TemporaryServer(port=0, program=program)
    else:  # no node may believe that others have failed when the clock jumps
        servers = TemporaryCluster(program=program, config={"cluster-node-timeout": 10**12})
    with contextlib.ExitStack() as stack:
        stack.enter_context(servers)
        nodes = getattr(servers, "nodes", [servers])
        nodes = [stack.enter_context(redis.Redis.from_url(each.url)) for each in nodes]

        def set_clock(seconds):
            offset = seconds - time.time()
            clock.set(offset)
            for node in nodes:  # Valkey reads its clock up to 1 ms later
                wait_until(lambda node=node: abs(read_clock(node) - time.time() - offset) < 0.5)

        client = ADAPTERS[api](servers.url, **OPTIONS)
        stack.callback(client.close)
        compare_with_model(client, user, set_clock)


@pytest.mark.ci
@pytest.mark.parametrize("api", ["threads", "asyncio"] if LONG else ["threads"])
def test_budgets_in_memory_behave_like_the_model(api, tmp_path):
    # The lifetime of keys in memory depends on the monotonic clock, so this changes all clocks of a process.
    shim = compile_shim(tmp_path, FROM_FILE, clock="clock")
    offset = tmp_path / "offset"
    offset.write_bytes(bytes(8))
    program = f"""
        import hypothesis_profile, test_budget_model
        test_budget_model.run_in_memory({api!r}, {str(offset)!r})
    """
    run_python(program, LD_PRELOAD=shim, CLOCK_OFFSET_FILE=offset, PYTHONPATH=Path(__file__).parent)


def run_in_memory(api, offset):
    """Compare `memory://` with the model. `offset` is the file with the offset of all clocks."""
    shift = 0

    def set_clock(seconds):
        nonlocal shift
        shift += seconds - time.time()
        with Path(offset).open("r+b") as file:
            file.write(struct.pack("q", round(shift * 1e9)))
        assert abs(time.time() - seconds) < 100, "the clock cannot be set"

    client = ADAPTERS[api]("memory://", **OPTIONS)
    compare_with_model(client, "user", set_clock, shrink=True)
    client.close()
