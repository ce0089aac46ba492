"""Random calls for accounts, stocks, quotas and tuples, which are compared with the model.

The calls depend on the state of the model, so that they often repeat earlier requests, and take exactly what
a budget has. That is why they do not come from hypothesis. REDISLOCK_SEED repeats a failed run.
"""

import collections
import contextlib
import functools
import random
from datetime import UTC, datetime

import pytest
from shared.clients.adapters import call
from shared.models.balance_model import HISTORY_LIMIT, members, owner
from shared.models.budget_machine import BUYERS, HOLDS, HOUR, SHORT_HOLD, START, Machine
from shared.models.budget_model import MAX_PARTIAL_REFUNDS
from shared.models.request_model import CHARGED
from shared.suite.matrix import LONG, choose_seed

from redislock import ReservationError

RUNS = 300 if LONG else 10  # at least; more if a case was not reached
EXTRA_RUNS = 200  # at most; the rarest cases occur in about one run of twelve
STEPS = 150
OPTIONS = {"idempotency_ttl": 10**8, "timeout": 60, "history_limit": HISTORY_LIMIT}
MEMOS = [None, None, "ann", "bob", "a b:=/;%ü"]

# How often each step is chosen.
WEIGHTS = {
    "pass_time": 3,
    "init": 9,
    "delete": 1,
    "expire": 3,
    "acquire": 2,
    "reset": 2,
    "load": 6,
    "add": 3,
    "reserve": 22,
    "move": 10,
    "withdraw": 5,
    "deposit": 2,
    "use_stock": 7,
    "repeat": 22,
    "confirm": 8,
    "cancel": 3,
    "extend": 2,
    "refund": 12,
    "confirm_late": 12,
    "settle_removed": 2,
    "refund_late": 5,
    "refund_tuple": 1,
    "reuse_id": 8,
    "end_block": 5,
    "lose_part": 3,
    "reverse": 6,
    "refund_sale": 3,
    "overrun": 3,
    "name_one_item": 1,
}
# Besides the cases that the model counts, the calls must have these results.
RESULTS = [
    *(
        f"{each} {end}"
        for each in ("withdraw", "move", "reserve", "confirm")
        for end in ("ok", "refunded again")
    ),
    *(f"{each} insufficient again" for each in ("withdraw", "move", "reserve", "confirm")),
    *(f"{each} IdempotencyMismatchError" for each in ("withdraw", "deposit", "add", "move", "reserve")),
    *(f"{each} IdempotencyMismatchError" for each in ("confirm", "cancel", "extend", "refund")),
    *(f"refund {end}" for end in ("ok again", "partial again", "insufficient", "missing", "ValueError")),
    *(
        "reserve partial again",
        "confirm partial",
        "confirm ValueError",
        "add ok again",
        "cancel ok again",
        "cancel ValueError",
        "expire missing",
    ),
]

Sent = collections.namedtuple("Sent", "send amounts name arguments")  # noqa: PYI024


def compare_with_model(connect, set_clock, name):
    """Run random calls, which differ for each `name`.

    `connect` gets options, and returns the adapter of a new client.
    """
    seed = f"{name} {choose_seed()}"
    cases = collections.Counter(dict.fromkeys(RESULTS, 0))
    for run in range(RUNS + EXTRA_RUNS):
        set_clock(START)
        options = {"floor": -2 * (run % 2), "change_stream": run % 3 == 0}
        with contextlib.closing(connect(**OPTIONS, **options)) as client:
            machine = Steps(
                client, f"{{{run}}}", options["floor"], set_clock, random.Random(f"{seed} {run}"), cases
            )
            try:
                machine.run()
                if run == 0:
                    machine.refund_often()
            except Exception as error:
                error.add_note("\n".join([f"run {run}:", *map(str, machine.calls)]))
                raise
        unreached = [case for case, count in cases.items() if not count]
        if run >= RUNS and not unreached:
            break
    assert not unreached, unreached


class Steps(Machine):
    """Each name in `WEIGHTS` is a method."""

    def run(self):
        for holder in self.holders:
            self.compare("init", "init", holder, 12)
        for step in self.choose.choices(list(WEIGHTS), WEIGHTS.values(), k=STEPS):
            getattr(self, step)()
        self.check([*self.holders, *{quota for quota, _ in self.model.used}], list(self.model.requests))

    # ---- Steps without an id

    def init(self):
        poor = [each for each in self.holders if self.model.balances.get(each, 0) < 2]
        holder, balance = (
            self.pick(self.pick([poor, poor, []]) or self.holders),
            self.pick([0, 2, 5, 12, 20, 20]),
        )
        method, of_stock = ("create", "create") if self.choose.random() < 0.2 else ("init", "set")
        if holder in self.stocks and self.choose.random() < 0.8:
            self.compare(method, getattr(type(holder), of_stock), holder, balance)
        else:
            self.compare(method, method, holder, balance, expires_at=self.pick([None, self.make_time()]))

    def delete(self, holder=None):
        holder = holder or self.pick(self.holders)
        self.compare("delete", type(holder).delete if holder in self.stocks else "delete", holder)

    def expire(self, holder=None):
        holder = holder or self.pick([*self.holders, *list(self.model.expirations) * 5])
        self.compare("expire", "expire", holder, self.make_time())

    def acquire(self, quota=None, cost=None):
        quota, count = quota or self.make_quota(), bool(cost) or self.choose.random() < 0.7
        cost = cost or self.make_cost(quota)
        self.calls.append(("acquire", quota, cost, count))
        found = self.client.run(call(quota.acquire if count else quota.peek, cost))
        assert (found.status, found.remaining, found.used) == self.model.acquire(quota, cost, count=count)
        assert bool(found) == (found.status == "ok")

    def load(self):
        quota, used = self.make_quota("loaded"), self.pick([0, 0, 1, 2, 13])
        at = datetime.fromtimestamp(self.model.now + self.pick([0, 0, 0, -5, -900, 900]) * HOUR, UTC)
        self.calls.append(("load", quota, used, at))
        assert self.client.run(call(quota.load, used, at=at)) == self.model.load(quota, used, at)

    def reset(self, quota=None):
        quota = quota or self.make_quota()
        self.calls.append(("reset", quota))
        self.client.run(call(quota.reset))
        self.model.reset(quota)

    # ---- New requests. A repetition chooses memo, buyer, strategy, hold and the members of tuples again.

    def start(self, send, amounts, name, *arguments):
        self.repeatable.append(Sent(send, amounts, name, arguments))
        send(amounts, name, *arguments)

    def repeat(self):
        ended = {
            each.name
            for each in self.model.requests.values()
            if each.state in (None, "refunded") or each.is_cancelled_for_good
        }
        after_end = [each for each in self.repeatable if each.name in ended]
        if earlier := self.pick([self.repeatable[-6:], self.repeatable, after_end, after_end]):
            kind = self.pick(list(dict.fromkeys(each.send for each in earlier)))  # all equally often
            earlier = [each for each in earlier if each.send == kind]
            send, amounts, name, arguments = self.pick(earlier)
            if self.choose.random() < 0.2:
                amounts = {each: 2 * amount for each, amount in amounts.items()}
            elif send in (self.send_reserve, self.send_move) and self.choose.random() < 0.3:
                amounts = {self.make_budget(owner(each)): amounts[each] for each in reversed(amounts)}
            send(amounts, name, *arguments)

    def reserve(self):
        floors = self.make_floor()
        self.start(self.send_reserve, self.make_amounts(floors[1]), self.make_id(), *floors)

    def send_reserve(self, amounts, name, floor, real_floor):
        options = {"hold": self.pick([*HOLDS, SHORT_HOLD]), "memo": self.pick(MEMOS)}
        arguments = next(iter(amounts.items())) if len(amounts) == 1 else [amounts]
        expect = functools.partial(self.model.reserve, amounts, name, floor=real_floor, **options)
        self.send("reserve", call("reserve", *arguments, name, floor=floor, **options), amounts, expect, name)

    def move(self):
        floors = self.make_floor()
        changes = {
            each: amount if self.choose.random() < (0.2 if each in self.holders else 0.01) else -amount
            for each, amount in self.make_amounts(floors[1]).items()
        }
        self.start(self.send_move, changes, self.pick([None, *[self.make_id()] * 5]), *floors)

    def send_move(self, changes, name, floor, real_floor):
        exchange = self.pick([True, True, False])
        self.change(
            "move", "move", changes, name, ("move", changes), real_floor, floor=floor, exchange=exchange
        )

    def withdraw(self):
        holder, floors = self.pick(self.holders), self.make_floor()
        changes = {holder: -self.make_cost(holder, floors[1])}
        self.start(self.send_withdrawal, changes, self.pick([None, *[self.make_id()] * 5]), *floors)

    def send_withdrawal(self, changes, name, floor, real_floor):
        [(holder, change)], strategy = changes.items(), self.pick(["lua", "lua", "lock", "watch"])
        arguments = "withdraw", holder, -change
        self.change(
            "withdraw", strategy, changes, name, arguments, real_floor, floor=floor, strategy=strategy
        )

    def reuse_id(self):
        """Use the id of any request in another way."""
        budget, name, request = self.choose_request([None, "reserved", "expired", "cancelled", *CHARGED])
        amounts = {each: abs(amount) for each, amount in request.amounts.items()} if request else {}
        for holder in [each for each in self.holders if each in amounts][:1]:
            calls = [
                lambda one: self.send_withdrawal({one: -amounts[one]}, name, 0, 0),
                lambda one: self.send_deposit({one: amounts[one]}, name),
                lambda _: self.send_move({each: -amount for each, amount in amounts.items()}, name, 0, 0),
                lambda _: self.send_reserve(amounts, name, 0, 0),
                lambda _: self.settle("cancel", budget, name),
                lambda _: self.settle("extend", budget, name, HOUR),
            ]
            self.pick(calls)(holder)

    def deposit(self):
        self.start(self.send_deposit, {self.pick(self.holders): self.pick([1, 2, 9])}, self.make_id())

    def send_deposit(self, changes, name):
        self.change("deposit", "deposit", changes, name, ("deposit", *next(iter(changes.items()))), 0)

    def change(self, method, action, changes, name, arguments, real_floor, **options):
        memo, ttl = self.pick(MEMOS), self.pick([None, None, 26 * HOUR]) if name else None
        planned = call(*arguments, idempotency_key=name, memo=memo, idempotency_ttl=ttl, **options)
        expect = functools.partial(
            self.model.change, method, changes, name, action=action, floor=real_floor, memo=memo, ttl=ttl
        )
        if method == "move":
            expect = functools.partial(expect, exchange=options["exchange"])
        self.send(method, planned, changes, expect, name)

    def add(self):
        self.start(self.send_add, {self.pick(self.stocks): self.pick([-9, -1, 1, 5, 9])}, self.make_id())

    def send_add(self, changes, name):
        [(stock, change)], memo = changes.items(), self.pick(MEMOS)
        expect = functools.partial(self.model.change, "add", changes, name, action="add", memo=memo)
        self.send("add", call(stock.add, change, name, memo=memo), changes, expect, name)

    def use_stock(self):
        stock, user = self.pick(self.stocks), self.pick([None, *BUYERS])
        limit = user and self.pick([None, 3, 6])
        amounts = {stock: self.make_cost(stock.limit(user, limit) if limit else stock)}
        self.start(self.send_order, amounts, self.make_id(), self.pick(["order", "reserve"]), user, limit)

    def send_order(self, amounts, name, method, user, limit):
        """Call `order` or `reserve` of a stock."""
        [(stock, qty)] = amounts.items()
        if self.choose.random() < 0.5:
            user = self.pick(BUYERS if limit else [None, *BUYERS])
        amounts = dict.fromkeys([stock, stock.limit(user, limit)] if limit else [stock], qty)
        memo = self.pick(MEMOS)
        if method == "reserve":
            options = {"hold": self.pick([*HOLDS, SHORT_HOLD])}
            expect = functools.partial(self.model.reserve, amounts, name, **options)
        else:  # "naive" would remove an expiry
            others = ["lock", "watch", "lua" if stock in self.model.expirations else "naive"]
            options = {"strategy": "lua" if limit else self.pick(["lua", "lua", *others])}
            kind, action = ("move", "move") if limit else ("withdraw", options["strategy"])
            expect = functools.partial(
                self.model.change, kind, dict.fromkeys(amounts, -qty), name, action=action
            )
        planned = call(getattr(stock, method), qty, name, user=user, limit=limit, memo=memo, **options)
        self.send(method, planned, amounts, functools.partial(expect, memo=memo, user=user), name)

    # ---- Earlier requests

    def settle(self, method, budget, name, *arguments, **options):
        planned = call(method, budget, name, *arguments, **options)
        if method == "refund" and options.get("floor") is None:
            options["floor"] = self.floor
        expect = functools.partial(getattr(self.model, method), budget, name, *arguments, **options)
        self.send(method, planned, budget, expect, name)

    def confirm(self, chosen=None):
        budget, name, request = chosen or self.choose_request(["reserved", "expired"])
        amount = self.make_parts(request, lambda each: each.amount + self.pick([0, 0, 0, 0, 5]))
        self.start(self.send_settlement, {}, name, "confirm", budget, request, amount, {})

    def refund(self, chosen=None):
        budget, name, request = chosen or self.choose_request(
            self.pick([["confirmed"], ["confirmed"], CHARGED])
        )
        amount = self.make_parts(request, lambda each: each.left)
        keys = [None] + ["undo"] * (1 if amount is not None else 30) + ["k", "l", "m", "n /;="] * 4
        self.start(
            self.send_settlement,
            {},
            name,
            "refund",
            budget,
            request,
            amount,
            {"idempotency_key": self.pick(keys)},
        )

    def send_settlement(self, _, name, method, budget, request, amount, options):
        found = {self.model.find(each, name) for each in (budget if isinstance(budget, dict) else [budget])}
        if found <= {request, None}:  # otherwise, another request has this id now
            floor = self.pick([None] * 8 + [0, -9])
            self.settle(method, budget, name, amount, floor=floor, memo=self.pick(MEMOS), **options)

    def cancel(self):
        budget, name, _ = self.choose_request(["reserved", "expired", "cancelled"])
        for _ in range(self.pick([1, 2])):
            self.settle("cancel", budget, name)

    def extend(self):
        budget, name, _ = self.choose_request(["reserved"])
        self.settle("extend", budget, name, self.pick(HOLDS))

    # ---- Steps with several calls, for cases that single random calls seldom reach

    def refund_often(self):
        """Reach the limit of partial refunds. The whole rest can still be refunded, but only once."""
        account, *_ = self.accounts
        self.compare("init", "init", account, 1)
        self.send_withdrawal({account: -1}, "often", None, self.floor)
        for key in range(MAX_PARTIAL_REFUNDS + 1):
            self.settle("refund", account, "often", {account: 0}, idempotency_key=key)
        for key in ("rest", "rest", "another"):
            self.settle("refund", account, "often", idempotency_key=key)

    def confirm_late(self):
        """Confirm after a budget has been left with just enough, or with too little."""
        *_, request = chosen = self.choose_request(["reserved", "expired"])
        if request:
            if request.state == "reserved" and request.expires_at < self.model.now + 30 * HOUR:
                self.pass_time(self.pick([6 * HOUR, 30 * HOUR]))
            others = [each for each in request.budgets if each.name not in self.stocks]
            budget = self.pick(self.pick([others, others, []]) or request.budgets)
            left = budget.amount - self.pick([0, 1, 1])
            for source in budget.sources:
                if source.period is None:
                    self.compare("init", "init", source.name, left + budget.floor)
                    left = 0
                elif (cost := self.model.can_pay(source) - left) > 0:
                    self.acquire(source.name, cost)
            self.confirm(chosen)
            for source in budget.sources:  # otherwise, most requests would be refused
                if source.period is None:
                    self.compare("init", "init", source.name, 12)
                else:
                    self.reset(source.name)

    def settle_removed(self):
        """Confirm or cancel after the only account or stock was deleted, or has expired."""
        holder, name = self.pick(self.holders), f"removed {len(self.calls)}"
        self.send_reserve({holder: 1}, name, None, self.floor)
        if self.pick([True, False, False]):
            self.delete(holder)
        else:
            self.compare("expire", "expire", holder, datetime.fromtimestamp(START - HOUR, UTC))
        self.settle(self.pick(["confirm", "confirm", "confirm", "cancel"]), holder, name)
        self.compare("init", "init", holder, 12)

    def refund_tuple(self):
        """Charge two members of a tuple, and refund in parts."""
        budget = tuple(
            self.choose.sample([*self.accounts, self.make_quota(self.pick(["day", "ever", "hour"]))], 2)
        )
        name, cost = f"tuple {len(self.calls)}", self.make_cost(budget)
        self.start(self.send_move, {budget: -cost}, name, None, self.floor)
        for key in "xy":
            self.settle("refund", budget, name, self.pick([1, 2, 3]), idempotency_key=key)

    def refund_late(self):
        """Refund after an account was removed, or a quota was reset and used again."""
        *_, request = chosen = self.choose_request(["confirmed"])
        if request:
            name = self.pick(request.sources).name
            if name in self.holders:
                self.pick([self.delete, self.expire])(name)
            else:
                self.reset(name)
                self.send_reserve({name: 1}, self.make_id(), None, self.floor)
            self.refund(chosen)
            if name in self.holders:
                self.compare("create", "create", name, 12)

    def end_block(self):
        """End the block of a reservation. Then use its id again, perhaps after `cancel` or `confirm`."""
        if not self.blocks:
            return
        reservation, request = self.blocks.pop(self.pick([-1, -1, 0]))
        self.calls.append(("end_block", request.name))
        self.client.run(
            call(getattr(reservation, "__exit__", None) or reservation.__aexit__, None, None, None)
        )
        if self.model.end_block(request):
            with pytest.raises(ReservationError, match="must enclose"):
                self.client.run(call(reservation.confirm))
        if method := self.pick([None, "cancel", "confirm"]):
            self.settle(method, self.pick(list(request.amounts)), request.name)
        self.reserve_again(request)

    def reserve_again(self, request):
        self.send_reserve(
            {each.name: each.amount for each in request.budgets}, request.name, None, self.floor
        )

    def lose_part(self):
        """Discard one part of an order."""
        name, (first, second) = f"parts {len(self.calls)}", self.choose.sample(self.stocks, 2)
        amounts = {first: 1, self.pick([second, self.make_budget()]): 1}
        self.send_reserve(amounts, name, None, self.floor)
        self.compare("init", "init", first, self.pick([0, 12, 12]))
        if self.pick([True, False]):
            self.settle(self.pick(["confirm", "cancel"]), first, name)
        self.settle("extend", first, name, HOUR)
        if self.pick([True, False]):  # a tuple can have other members now
            amounts = {self.make_budget(owner(each)): 1 for each in amounts}
        self.send_reserve(amounts, name, None, self.floor)
        self.compare("init", "init", first, 12)

    def name_one_item(self):
        """Try to cancel and to refund one of two items with the same quantity."""
        name, stock = f"items {len(self.calls)}", self.pick(self.stocks)
        self.send_reserve(dict.fromkeys(self.stocks, 1), name, None, self.floor)
        self.settle("cancel", {stock: 1}, name)
        self.settle("confirm", stock, name)
        for amount in (1, {stock: 1}, 1):
            self.settle("refund", stock, name, amount, idempotency_key="x")

    def overrun(self):
        """Charge more than an account has."""
        name, budget = f"overrun {len(self.calls)}", self.make_budget(self.pick(self.accounts))
        self.send_reserve({budget: 1}, name, 0, 0)
        price = self.make_cost(budget) + self.pick([3, 30])
        for _ in range(2):
            self.settle("confirm", budget, name, price, floor=self.pick([None, -4, -40]))
        self.send_reserve({budget: 1}, name, 0, 0)
        self.compare("init", "init", owner(budget), 12)

    def reverse(self):
        """Refund a deposit or a move, after an account has spent its money or was removed."""
        name, receiver = f"reversal {len(self.calls)}", self.pick(self.accounts)
        changes = {receiver: 3}
        if self.pick([True, False, False]):
            self.start(self.send_deposit, changes, name)
        else:
            changes = {
                self.pick([*self.stocks, *[self.make_budget()] * 4]): self.pick([-3, -3, -1])
            } | changes
            self.start(self.send_move, changes, name, None, self.floor)
        holder = self.pick([each for budget in changes for each in members(budget) if each in self.holders])
        self.pick(
            [self.delete, *[lambda each: self.compare("init", "init", each, self.pick([0, 2, 3]))] * 3]
        )(holder)
        for key in ("x", "x", "y", "undo"):
            amount = None if key == "undo" else self.pick([None, 1, 2, 2, {receiver: 1}])
            self.settle("refund", receiver, name, amount, idempotency_key=key, floor=self.pick([None, 0, -1]))
        self.compare("init", "init", holder, 12)

    def refund_sale(self):
        """Refund a sale with a fee in parts, perhaps after an account was emptied or deleted."""
        name, (buyer, seller, fees) = f"sale {len(self.calls)}", self.choose.sample(self.accounts, 3)
        quota = self.make_quota("day")
        payer, other = self.pick([(buyer, quota), (buyer, self.pick(self.stocks)), ((quota, buyer), None)])
        self.compare("init", "init", buyer, 12)
        changes = {payer: self.pick([-6, -6, -6, -7]), seller: 4, fees: 2} | ({other: -2} if other else {})
        self.start(self.send_move, changes, name, None, self.floor)
        holder = self.pick([buyer, seller, fees])
        if self.pick([True, False, False]):
            self.pick([self.delete, lambda account: self.compare("init", "init", account, 0)])(holder)
        for key in "xxyz":
            parts = {seller: self.pick([0, 1, 2, 2]), fees: self.pick([0, 1, 1, 2])}
            parts[payer] = max(0, sum(parts.values()) + self.pick([0] * 6 + [-1, 1]))
            parts |= {other: 1} if other and self.pick([True, False]) else {}
            for _ in range(self.pick([1, 1, 2])):
                self.settle("refund", seller, name, parts, idempotency_key=key, floor=self.pick([None, -1]))
        if self.pick([True, False]):
            self.settle("refund", seller, name, idempotency_key="undo")
        self.compare("init", "init", holder, 12)
