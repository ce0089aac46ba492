"""Steps of `budget_steps` that make several calls, to reach a case that single random calls seldom reach."""

from datetime import UTC, datetime

import pytest
from balance_model import members, owner
from budget_machine import HOUR, START
from client_adapters import call
from refund_model import MAX_REFUND_KEYS

from redislock import ReservationError


class RareSteps:
    """A part of `budget_steps.Steps`, whose methods it calls."""

    def refund_often(self):
        """Use all keys of a charge. A refund without a key does not count, and is possible afterwards."""
        account, *_ = self.accounts
        self.compare("init", "init", account, 1)
        self.send_withdrawal({account: -1}, "often", None, self.floor)
        for key in range(MAX_REFUND_KEYS + 1):
            self.settle("refund", account, "often", {account: 0}, idempotency_key=key)
        self.settle("refund", account, "often")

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
                self.compare("init", "init", name, 12, if_missing=True)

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
        for key in ("x", "x", "y", None):
            amount = key and self.pick([None, 1, 2, 2, {receiver: 1}])
            self.settle("refund", receiver, name, amount, idempotency_key=key, floor=self.pick([None, 0, -1]))
        self.compare("init", "init", holder, 12)
