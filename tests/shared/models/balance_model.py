"""A model of what accounts, stocks and quotas have. `budget_model` adds the requests that change them.

Its methods have the names and arguments of the client's methods. It must not know how Redis stores anything.
"""

import collections
import dataclasses
import math
from datetime import UTC, datetime, timedelta

from redislock import Result

replace = Result._replace

HISTORY_LIMIT = 3  # of the compared clients


def members(budget):
    """Return the accounts, stocks and quotas of a budget, in their order."""
    return budget if isinstance(budget, tuple) else (budget,)


def owner(budget):
    """Return what an id belongs to: the budget itself, or the last member of a tuple."""
    return members(budget)[-1]


def kind_of(budget):
    """Return "account", "stock", "quota", "limit" or "tuple"."""
    return "tuple" if isinstance(budget, tuple) else getattr(budget, "kind", "account").partition(":")[0]


def needs_load(budget):
    """Whether a budget is a quota with ``create=False``."""
    return kind_of(budget) == "quota" and "create=False" in repr(budget)


def is_limit_of(stock, budget):
    return (kind_of(stock), kind_of(budget)) == ("stock", "limit") and stock.name == budget.name


def find_period(name, now):
    """Return begin and end of a quota's current period; None for others. `start` must be at most the 28th."""
    if kind_of(name) in ("account", "stock"):
        return None
    if name.per is None:
        return 0, math.inf
    if name.per != "month":
        length = {"hour": 3600, "day": 86_400}.get(name.per) or name.per.total_seconds()
        return now - now % length, now - now % length + length
    begin = datetime.fromtimestamp(now - now % 86_400, UTC)
    first = name._start.day if name._start else 1
    if begin.day < first:
        begin = begin.replace(day=1) - timedelta(days=1)
    begin = begin.replace(day=first)
    return begin.timestamp(), (begin.replace(day=28) + timedelta(days=4)).replace(day=first).timestamp()


@dataclasses.dataclass(eq=False)
class Source:
    """An account, stock or quota in a request. A quota keeps its limit and its period."""

    name: object
    period: tuple | None  # None: no quota
    reserved: int = 0
    paid: int = 0
    refunded: int = 0


class BalanceModel:
    """Accounts, stocks and quotas. What is said of accounts also applies to stocks."""

    def __init__(self, now, cases):
        self.now = now  # seconds since 1970
        self.cases = cases
        self.balances = {}  # without reserved amounts, by account
        self.expirations = {}  # by account
        self.histories = collections.defaultdict(list)  # newest first, by account
        self.used = collections.Counter()  # with reserved amounts, by quota and period
        self.loaded = set()  # quotas with `create=False` and their periods
        self.requests = {}  # by owner and id

    def count(self, case, is_reached):
        """Count a case that random calls must reach."""
        self.cases[case] += bool(is_reached)

    @property
    def open_requests(self):
        """The requests with reserved amounts."""
        return [each for each in set(self.requests.values()) if any(one.reserved for one in each.sources)]

    def advance(self, seconds):
        """Let time pass. Amounts return at the end of `hold`, accounts expire, and requests are forgotten."""
        self.now += seconds
        for request in self.open_requests:
            if request.expires_at <= self.now:
                self.give_back(request)
                request.state = "expired"
        for account, expires_at in list(self.expirations.items()):
            if expires_at.timestamp() <= self.now:  # what is reserved can still be charged
                self.remove(account)
        self.requests = {key: each for key, each in self.requests.items() if each.kept_until > self.now}

    def make_sources(self, budget):
        """Return the members of a budget. Quotas are in their current periods."""
        return [Source(each, find_period(each, self.now)) for each in members(budget)]

    def exists(self, source):
        """Whether an account exists, or the period of a quota has begun and is not over."""
        if needs_load(source.name) and (source.name, source.period) not in self.loaded:
            return False
        return source.name in self.balances if source.period is None else self.now < max(source.period)

    def can_pay(self, source, floor=0):
        """Return how much an account or quota can pay now."""
        if not self.exists(source):
            return 0
        if source.period is None:
            return max(0, self.balances[source.name] - floor)
        return max(0, source.name.limit - self.used[source.name, source.period])

    def credit(self, source, amount):
        """Add to the balance of an account if it exists, or lower the usage of a quota, at most to 0."""
        if source.period is not None:
            used = self.used[source.name, source.period]
            self.count("a reservation returns after a refund has lowered the usage", amount > used)
            self.used[source.name, source.period] = max(0, used - amount)
        elif source.name in self.balances:
            self.balances[source.name] += amount

    def refund_source(self, source, amount):
        """Return what an account or quota gets."""
        self.count("a refund after the period", amount and source.period and not self.exists(source))
        if not self.exists(source):
            return 0
        if source.period is not None:
            self.count("a refund after a reset", amount > self.used[source.name, source.period])
            amount = min(amount, self.used[source.name, source.period])
        self.credit(source, amount)
        return amount

    def log(self, changes, action, request_id, memo):
        """Add entries to the histories of accounts."""
        for name, change in changes.items():
            if change and name in self.balances:
                self.histories[name].insert(0, (change, self.balances[name], action, request_id, memo))

    def give_back(self, request):
        """Return what is reserved."""
        for source in request.sources:
            self.credit(source, source.reserved)
            source.reserved = 0

    def find_reserved(self, name, period=None):
        """Return what is reserved in an account or quota, with the requests."""
        return [
            (request, source)
            for request in self.open_requests
            for source in request.sources
            if source.reserved and (source.name, source.period) == (name, period)
        ]

    def clear(self, name, period=None):
        """Remove an account, or the usage of a quota. What is reserved there does not return."""
        self.remove(name)
        self.used.pop((name, period), None)
        for request, source in self.find_reserved(name, period):
            source.reserved = 0
            has_other_parts = any(each.reserved for each in request.sources)
            self.count("an order loses one of its parts", request.is_order and has_other_parts)
            if request.is_order or not has_other_parts:
                request.state = "expired"

    def remove(self, account):
        for each in (self.balances, self.expirations, self.histories):
            each.pop(account, None)

    def report(self, account, **fields):
        """Return the result of a call for one account."""
        if account not in self.balances:
            return Result("missing", refused_by={account: "missing"})
        return Result("ok", balances={account: self.balances[account]}, **fields)

    # ---- Accounts and stocks

    def create(self, account, balance=0, *, expires_at=None):
        is_expired = expires_at is not None and expires_at.timestamp() <= self.now
        keeps = account in self.balances and not is_expired
        self.count("create keeps reservations", keeps and self.find_reserved(account))
        return self.report(account) if keeps else self.init(account, balance, expires_at=expires_at)

    def init(self, account, balance, *, expires_at=None):
        if expires_at is not None and expires_at.timestamp() <= self.now:
            return Result("missing", refused_by={account: "missing"})
        created = account not in self.balances
        self.count("set discards reservations", kind_of(account) == "stock" and self.find_reserved(account))
        self.clear(account)
        self.balances[account] = balance
        if expires_at is not None:
            self.expirations[account] = expires_at
        return self.report(account, created=created)

    def expire(self, account, at):
        result = self.report(account)
        self.count("expire with reservations", result and self.find_reserved(account))
        self.count("expire removes an expiry", self.expirations.pop(account, None) and at is None)
        if result and at is not None:
            self.expirations[account] = at
            self.advance(0)
        return result

    def delete(self, account):
        """For a stock, this is `Stock.delete`. Limits whose periods are over do not exist any more."""
        result = replace(self.report(account), balances={})
        limits = [
            (name, period)
            for name, period in self.used
            if is_limit_of(account, name) and self.now < max(period)
        ]
        self.count("delete removes limits", any(self.used[each] for each in limits))
        for name, period in [(account, None), *limits]:
            self.clear(name, period)
        return result

    # ---- Quotas

    def acquire(self, quota, cost, *, count=True):
        """Return the status, what is left, and the usage."""
        [source] = self.make_sources(quota)
        self.count("a quota is missing", not self.exists(source))
        if not self.exists(source):
            return "missing", 0, 0
        allowed = cost <= self.can_pay(source)
        if allowed and count:
            self.credit(source, -cost)
        return "ok" if allowed else "insufficient", self.can_pay(source), self.used[quota, source.period]

    def load(self, quota, used, at):
        """Return whether the present period was created."""
        period = find_period(quota, self.now)
        is_other, exists = find_period(quota, at.timestamp()) != period, (quota, period) in self.loaded
        self.count("load for another period", is_other and not exists)
        self.count("load for a period that exists", exists and not is_other)
        if is_other or exists:
            return False
        self.loaded.add((quota, period))
        self.used[quota, period] = used
        return True

    def reset(self, quota):
        """Set the usage in this period to 0, and end what is reserved."""
        self.clear(quota, find_period(quota, self.now))
        self.loaded.add((quota, find_period(quota, self.now)))
