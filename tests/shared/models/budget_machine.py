"""Makes the same calls on a client and on `BudgetModel`, and compares them. `budget_steps` chooses them."""

import functools
from datetime import UTC, date, datetime, timedelta

import pytest
from shared.clients.adapters import call
from shared.models.balance_model import HISTORY_LIMIT, kind_of, members, needs_load, owner
from shared.models.budget_model import BudgetModel
from shared.models.request_model import UNKNOWN

from redislock import ReservationError

HOUR = 3600
START = datetime(2035, 1, 10, 3, 10, tzinfo=UTC).timestamp()
# All jumps of the clock are multiples of 6 hours, but holds, lifetimes and the time until midnight are not.
# So the duration of the calls changes no result.
JUMPS = [6 * HOUR, 6 * HOUR, 24 * HOUR, 240 * HOUR]
HOLDS = [HOUR, 25 * HOUR, 1003 * HOUR]
LIFETIMES = [None, None, -HOUR, 2 * HOUR, 26 * HOUR, 1000 * HOUR]
SHORT_HOLD = 0.001  # expires before the next call
BUYERS = ["ann", "bob"]


class Machine:
    """One sequence of calls. All names begin with `tag`. `floor` is the option of the client."""

    def __init__(self, client, tag, floor, set_clock, choose, cases):
        self.client, self.floor, self.set_clock, self.choose = client, floor, set_clock, choose
        self.pick = choose.choice
        self.model = BudgetModel(START, cases)
        self.calls = []
        self.repeatable = []  # the requests that were sent
        self.blocks = []  # new reservations, each with its request in the model
        self.accounts = [f"{tag}:{each}" for each in "abc"]
        self.stocks = [client.client.stock(f"{tag}:{each}") for each in "ab"]
        self.holders = self.accounts + self.stocks

    def pass_time(self, seconds=None):
        """The next call is the first to notice it."""
        self.model.advance(seconds or self.pick(JUMPS))
        self.set_clock(self.model.now)
        self.calls.append(f"hour {(self.model.now - START) / HOUR:.2f}")

    # ---- Comparisons

    def compare(self, method, function, budget, *arguments, **options):
        """Make a call whose arguments are the same for the model."""
        expect = functools.partial(getattr(self.model, method), budget, *arguments, **options)
        self.send(method, call(function, budget, *arguments, **options), budget, expect)

    def send(self, method, planned, budget, expect, name=None):
        """Make a call, and compare it with the result of `expect`. `name` is the id of its request."""
        _, arguments, options = planned
        self.calls.append((method, budget, arguments, options))
        named = list(budget) if isinstance(budget, dict) else [budget]
        stored = dict(self.model.requests)
        try:
            expected = expect()
        except ValueError as error:
            with pytest.raises(ValueError, match=r".") as caught:
                self.client.run(planned)
            assert caught.type is type(error), (caught.value, error)  # noqa: PT017
            self.model.cases[f"{method} {type(error).__name__}"] += 1
        else:
            returned = self.client.run(planned)
            result = getattr(returned, "result", returned)  # of a reservation
            compare_results(result, expected, named)
            if method == "reserve" and result and not result.replayed:
                self.blocks.append((returned, self.model.find(budget, name)))
            elif method == "reserve":  # no block runs after a refusal or for a repetition
                self.model.count(
                    "a block for a repetition of an open reservation", result.state == "reserved"
                )
                with pytest.raises(ReservationError):
                    self.client.run(call(getattr(returned, "__aenter__", None) or returned.__enter__))
            if result.status == "missing" and result.refused_by:  # this refusal is never stored
                self.model.requests = stored
            self.model.cases[f"{method} {result.status}{' again' * result.replayed}"] += 1
        if options.get("hold") == SHORT_HOLD:
            self.pass_time(30)  # more than the real time that has passed since the clock was last set
        elif self.choose.random() < 0.7:  # otherwise, another change is the first to see the result
            request = self.model.find(budget, name)
            budgets = [*named, *(each.name for each in (request.budgets if request else []))]
            self.check(
                {each for budget in budgets for each in members(budget)}, [(owner(self.pick(budgets)), name)]
            )

    def check(self, names, requests):
        """Read accounts, stocks and quotas, and requests by their budgets and ids."""
        client, model = self.client, self.model
        for budget, name in requests:
            if isinstance(name, str):
                found, expected = client.outcome(budget, name), model.outcome(budget, name)
                assert (found is None) == (expected is None), (budget, name, found, expected)
                if found is not None:
                    compare_results(found, expected, [budget])
        for each in names:
            if each not in self.holders:
                found = client.run(call(each.peek))
                assert (found.status, found.remaining, found.used) == model.acquire(each, 1, count=False), (
                    each
                )
                continue
            reservations = client.reservations(each)  # first, so that it finds the expired ones
            assert reservations.balance == client.balance(each) == model.balances.get(each), each
            found, expected = client.expires_at(each), model.expirations.get(each)
            # memory:// converts between two clocks, and the process can be paused between reading them.
            assert found == expected or abs((found - expected).total_seconds()) < 10, (each, found, expected)
            reserved = [(request.name, source.reserved) for request, source in model.find_reserved(each)]
            assert sorted((r.request_id, r.amount) for r in reservations.open) == sorted(reserved), each
            # The history of an account that expires begins with an entry of 0.
            history = [
                (e.amount, e.balance, e.action, e.idempotency_key, e.memo)
                for e in client.history(each)
                if e.amount
            ]
            assert history == model.histories[each][:HISTORY_LIMIT], (each, history, model.histories[each])

    # ---- Arguments

    def make_quota(self, kind=None):
        """Return a quota or a limit. The same one gets different limits."""
        limit, (stock, other) = self.pick([3, 6, 12, 12]), self.stocks
        quota = functools.partial(self.client.client.quota, stock.name, limit)
        makers = {
            "day": lambda: quota(per="day"),
            "month": lambda: quota(per="month", start=self.pick([None, None, date(2026, 1, 17)])),
            "window": lambda: quota(per=self.pick([timedelta(hours=17), None])),
            "loaded": lambda: quota(per=self.pick(["month", "month", "day", None]), create=False),
            "ever": lambda: self.pick([stock, stock, other]).limit(self.pick(BUYERS), limit),
            "hour": lambda: stock.limit("ann", limit, "hour"),
        }
        return makers[kind or self.pick(list(makers))]()

    def make_budget(self, last=None):
        """Return any budget, or one whose ids belong to `last`."""
        last = last or self.pick(
            [*self.accounts, self.make_quota(self.pick(["day", "month"])), self.make_quota()]
        )
        if kind_of(last) == "stock" or needs_load(last) or self.choose.random() < 0.6:
            return last
        others = [
            each for each in (*self.accounts, self.make_quota()) if each != last and not needs_load(each)
        ]
        return (*self.choose.sample(others, self.pick([0, 1, 1, 1, 2])), last)

    def make_cost(self, budget, floor=0):
        """Return a small amount, or what the budget has, or one more."""
        has = sum(self.model.can_pay(each, floor) for each in self.model.make_sources(budget))
        first, *others = (self.model.can_pay(each) for each in self.model.make_sources(budget))
        if others and self.choose.random() < 0.6:  # two members pay
            return first + 2
        return max(1, self.pick([1, 1, 1, 2, 2, 2, 3, 3, has, has, has + 1]))

    def make_amounts(self, floor):
        """Return the budgets and amounts of a request. Most are orders."""
        budgets = [self.make_budget() for _ in range(self.pick([0, 1, 1, 1, 1, 2]))]
        if not budgets or self.choose.random() < 0.6:
            budgets += self.choose.sample(self.stocks, self.pick([1, 1, 1, 2]))
            budgets += self.pick([[], [self.make_quota()], [self.make_quota()]])
        same = self.pick([None, None, 1, 2])
        amounts, names = {}, set()
        for each in budgets:
            if names.isdisjoint(members(each)) or self.choose.random() < 0.05:
                names.update(members(each))
                amounts[each] = same or self.make_cost(each, floor)
        return amounts

    def make_id(self):
        """Return a new id, or that of a recent request of any kind."""
        recent = [name for _, name in self.model.requests if isinstance(name, str)][-5:]
        return self.pick(recent) if recent and self.choose.random() < 0.15 else f"id {len(self.calls)}"

    def make_floor(self):
        """Return the argument `floor`, and the floor that applies."""
        floor = self.pick([None, None, 0, -5])
        return floor, self.floor if floor is None else floor

    def make_time(self):
        lifetime = self.pick(LIFETIMES)
        return lifetime and datetime.fromtimestamp(self.model.now + lifetime, UTC)

    def make_parts(self, request, most):
        """Return `amount` for `confirm` or `refund`: up to one more than `most` returns for a budget."""
        if request is None or self.choose.random() < 0.4:
            return None
        budgets = self.choose.sample(request.budgets, self.choose.randint(1, len(request.budgets)))
        parts = {
            each.name: max(0, most(each) + self.pick([-99, -2, -1, -1, -1, 0, 0, 1])) for each in budgets
        }
        if self.choose.random() < 0.3:
            return max(1, *parts.values())
        stranger = self.pick(self.holders)
        if self.choose.random() < 0.05 and stranger not in map(owner, parts):
            parts[stranger] = 1
        return parts

    def choose_request(self, states):
        """Return a budget, an id, and its request, which is usually recent and in one of these states."""
        requests = [each for each in dict.fromkeys(self.model.requests.values()) if each.method != "add"]
        fitting = [each for each in requests if each.state in states]
        requests = self.pick([fitting[-3:], fitting[-8:], fitting, fitting, requests[-8:]])
        if not requests or self.choose.random() < 0.03:
            return self.make_budget(), "unknown", None
        request = self.pick(requests)
        sign = self.pick([1, 1, 1, 1, -1, -1, 2])  # `refund` accepts the dict of `move`, but no other amounts
        whole = {each.name: sign * each.amount for each in request.budgets}
        return (
            self.pick([whole, self.pick(list(whole)), self.pick(list(request.amounts))]),
            request.name,
            request,
        )


def compare_results(result, expected, named):
    """`named` are the budgets of the call. They replace those of an earlier request with the same owners."""
    names = {owner(each): each for each in named}

    def rename(values):
        return {names.get(owner(each), owner(each)): value for each, value in values.items()}

    both = result, expected
    if expected.refused_by:
        assert result.status == rename(expected.refused_by).get(result.refused_by), both
    else:
        assert (result.status, result.refused_by) == (expected.status, None), both
    for field in ("state", "replayed", "created", "paid", "refunded"):
        assert getattr(result, field) == getattr(expected, field), both
    assert result.shortfalls == rename(expected.shortfalls), both
    assert abs(result.expires_in - expected.expires_in) < 100, both
    assert expected.balances is UNKNOWN or result.balances == rename(expected.balances), both
    assert expected.amounts is UNKNOWN or result.amounts == expected.amounts, both
    own = named if len(named) == 1 else [each for each in named if kind_of(each) != "limit"]
    assert result.balance == (result.balances.get(*own) if len(own) == 1 else None), both
