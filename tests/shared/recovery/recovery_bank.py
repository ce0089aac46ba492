"""Random calls of all kinds, and the check that each of them has counted once or not at all."""

from __future__ import annotations

import collections
import contextlib
import functools
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any

import redislock

if TYPE_CHECKING:
    import random
    from collections.abc import Callable

START = 10**6  # of each budget whose balance is checked
NAMES = ("ann", "b o\r\nb\0", "ü€😀%41", "*?[x]\\\"'", "a,b;c@d~1~2", "}{x}:balance", "~" * 1000)
SHORT = 0.03  # seconds; what lasts this long expires during the test


class Bank:
    """Remembers the requests of all callers. Several threads can call it."""

    def __init__(self, client: redislock.Client, tag: str) -> None:
        self._client = client
        self._users = [tag + each for each in NAMES]
        self._coupon = f"{tag}coupon"  # expires after the test
        self._quota = client.quota(
            f"{tag}to kens~", START, start=datetime.now(UTC).date() - timedelta(days=2)
        )
        self._stock = client.stock(f"{tag}tick et~")
        self._limit = self._stock.limit("b:o b", START)
        # These come and go, or have changes without an id. Only their keys are checked.
        self._guests = [f"{tag}guest {each}" for each in NAMES[:3]]
        self._sample = client.stock(f"{tag}sample")
        self._calls = client.quota(f"{tag}calls", 50, "day")
        self._loaded = client.quota(f"{tag}calls", 50, timedelta(seconds=2), create=False)
        self._prepaid = client.quota(f"{tag}calls", 50, None, create=False)
        self._debtor = f"{tag}debtor"
        self._changes: dict[str, dict[Any, int]] = {}
        """What a request adds to each budget, by idempotency key."""
        self._deliveries: dict[str, int] = {}
        self._charges: list[tuple[str, Any]] = []
        """The id and a budget of requests that may be refunded."""
        self._refunds: dict[str, Callable[[], redislock.Result]] = {}
        """The refunds that the database has acknowledged."""
        self._reservations: dict[str, list[Any]] = {}
        """The budgets of a request, by reservation id."""
        self._repeatable: list[Callable[[Any], object]] = []
        self.acknowledged: set[str] = set()
        """The ids of the changes that the database has acknowledged."""

    def open(self) -> None:
        for user in (*self._users, self._stock):
            self._client.init(user, START)
        self._client.init(self._coupon, START, expires_at=_after(3 * 3600), acks="database")

    def call(self, choose: random.Random, key: str, acks: Any) -> None:
        """Make one random call. `key` is a new id."""
        weights = {self._change: 6, self._reserve: 4, self._settle: 5, self._refund: 4, self._repeat: 2}
        weights |= {self._deliver: 1, self._use_guest: 4, self._use_sample: 3, self._use_quota: 2}
        weights |= {self._use_debtor: 1, self._refund_quota: 1}
        [kind] = choose.choices(list(weights), list(weights.values()))
        with contextlib.suppress(
            redislock.OutcomeUnknownError, redislock.NotReplicatedError, redislock.ConnectionError
        ):
            kind(choose, key, acks)

    def transfer(self, client: redislock.Client, choose: random.Random, key: str) -> None:
        """Make a transfer with another client, and wait for the database. Raises the errors of the call."""
        user, other = choose.sample(self._users, 2)
        self._changes[key] = {user: -3, other: 3}
        if client.transfer(user, other, 3, idempotency_key=key, acks="database"):
            self.acknowledged.add(key)

    def _change(self, choose: random.Random, key: str, acks: Any) -> None:
        client, amount = self._client, choose.randint(1, 9)
        user, other, third = choose.sample(self._users, 3)
        withdraw = functools.partial(client.withdraw, user, amount)
        change = functools.partial(client.change, user, lambda _: -amount)
        moves = {user: -2 * amount, other: amount, third: amount}
        order = {self._stock: -amount, self._limit: -amount, user: -9}
        take = functools.partial(
            client.withdraw, self._stock, amount, strategy=choose.choice(("lua", "watch"))
        )
        call, self._changes[key] = choose.choice(
            [
                (withdraw, {user: -amount}),
                (functools.partial(withdraw, strategy="watch"), {user: -amount}),
                (functools.partial(withdraw, strategy="lock", lease=0.3), {user: -amount}),
                (change, {user: -amount}),
                (functools.partial(client.deposit, user, amount), {user: amount}),
                (functools.partial(client.transfer, user, other, amount), {user: -amount, other: amount}),
                (functools.partial(client.move, moves), moves),
                (functools.partial(client.move, order), order),
                (take, {self._stock: -amount}),
            ]
        )
        self._charges.append((key, next(iter(self._changes[key]))))
        self._send(key, functools.partial(call, idempotency_key=key, memo=key), acks)

    def _deliver(self, choose: random.Random, key: str, acks: Any) -> None:
        self._deliveries[key] = qty = choose.choice((-3, 5))
        self._send(key, functools.partial(self._stock.add, qty, key), acks)

    def _reserve(self, choose: random.Random, key: str, acks: Any) -> None:
        user, other = choose.sample(self._users, 2)
        guest, quota = choose.choice(self._guests), self._quota
        orders = [[self._stock], [self._stock, self._limit, user], [self._stock, (quota, user)]]
        others = [
            [user],
            [user, other],
            [(guest, user)],
            [quota, (self._coupon, user)],
            [(quota, user)],
            [quota],
        ]
        self._reservations[key] = budgets = choose.choice(orders + others)
        self._client.reserve(dict.fromkeys(budgets, 10), key, hold=choose.choice((SHORT, 600)), acks=acks)

    def _settle(self, choose: random.Random, _key: str, acks: Any) -> None:
        age, hold = choose.randint(1, 6), choose.choice((SHORT, 900))
        action = choose.choice(("confirm", "confirm", "cancel", "extend"))
        for key, (budget, *_) in list(self._reservations.items())[-age:][:1]:
            if action == "confirm":
                amount = sum(key.encode()) % (
                    11 if budget == self._stock else 16
                )  # always the same; 10 were reserved
                self._charges.append((key, budget))
                floor = None if budget == self._stock else choose.choice((None, -5))
                self._send(
                    key, functools.partial(self._client.confirm, budget, key, amount, floor=floor), acks
                )
            elif action == "cancel":
                self._client.cancel(budget, key, acks=acks)
            else:
                self._client.extend(budget, key, hold, acks=acks)

    def _refund(self, choose: random.Random, key: str, acks: Any) -> None:
        for charge, budget in self._charges[-choose.randint(1, 4) :][:1]:
            amount, name = choose.choice((({budget: 1}, key), ({budget: 2}, key), (None, None), (None, key)))
            changes = self._changes.get(charge, {budget: -1}).values()
            if amount and max(changes) > 0:  # a deposit or transfer needs a number, and changes of one size
                amount = amount[budget] if len(set(map(abs, changes))) == 1 else None
            refund = functools.partial(self._client.refund, budget, charge, amount, idempotency_key=name)

            def send(acks: Any, refund: Callable[..., redislock.Result] = refund) -> None:
                if refund(acks=acks) and acks:
                    self._refunds[key] = refund

            self._repeatable.append(send)
            send(acks)

    def _send(self, key: str, call: Callable[..., Any], acks: Any) -> None:
        def send(acks: Any) -> None:
            if call(acks=acks).status == "ok" and acks:
                self.acknowledged.add(key)

        self._repeatable.append(send)
        send(acks)

    def _repeat(self, choose: random.Random, _key: str, acks: Any) -> None:
        """Send an earlier request again, as after a lost reply."""
        for send in self._repeatable[-choose.randint(1, 20) :][:1]:
            send(acks)

    def _use_guest(self, choose: random.Random, key: str, acks: Any) -> None:
        client, guest = self._client, choose.choice(self._guests)
        lifetime, hold = choose.choices((SHORT, 10 * SHORT, 600), k=2)

        def withdraw_with_short_record() -> None:
            # A call ends after half of its idempotency_ttl, and a recovery can take longer.
            with contextlib.suppress(redislock.TimeoutError):
                client.withdraw(guest, 2, idempotency_key=key, idempotency_ttl=1, acks=acks)

        calls = [
            lambda: client.init(guest, 15, acks=acks),
            lambda: client.init(guest, 25, expires_at=_after(lifetime), acks=acks),
            lambda: client.init(guest, 35, if_missing=True, expires_at=_after(lifetime), acks=acks),
            lambda: client.delete(guest, acks=acks),
            lambda: client.reserve(guest, 3, key, hold=hold, acks=acks),
            withdraw_with_short_record,
            lambda: client.deposit(guest, 4, acks=acks),
            lambda: client.balance(guest),
            lambda: client.expire(guest, _after(lifetime), acks=acks),
            lambda: client.expire(guest, choose.choice((None, None, _after(-1))), acks=acks),
        ]
        choose.choice(calls)()

    def _use_sample(self, choose: random.Random, key: str, acks: Any) -> None:
        client, stock = self._client, self._sample
        limit = stock.limit(choose.choice(NAMES[:3]), 4, choose.choice((None, "hour")))
        stock.set(9, if_missing=True, acks=acks)
        hold = choose.choice((SHORT / 30, 600))
        reserve = functools.partial(client.reserve, {stock: 2, limit: 2}, key, hold=hold, acks=acks)
        if choose.random() < 0.3:
            reserve = functools.partial(stock.reserve, 2, key, user=NAMES[1], hold=hold, acks=acks)
        reservation = reserve()
        calls = [
            lambda: reservation.__exit__(None, None, None) if choose.random() < 0.5 else None,
            lambda: stock.set(choose.choice((1, 9)), acks=acks),
            reserve,
            lambda: client.cancel(stock, key, acks=acks) if choose.random() < 0.3 else None,
            lambda: stock.delete(acks=acks),
            lambda: client.confirm(stock, key, acks=acks),
            lambda: client.refund(stock, key, acks=acks),
        ]
        for each in calls:
            if choose.random() < 0.5:
                each()

    def _use_quota(self, choose: random.Random, _key: str, _acks: Any) -> None:
        quota = choose.choice((self._calls, self._loaded))
        if quota is self._loaded:
            quota.load(choose.choice((0, 7)), at=datetime.now(UTC))
        choose.choice([quota.peek, quota.reset, quota.acquire])()

    def _refund_quota(self, choose: random.Random, key: str, acks: Any) -> None:
        """Refund more than a quota has used since its reset, while a reservation is open."""
        client, quota = self._client, choose.choice((self._calls, self._loaded, self._prepaid))
        client.move({quota: -5}, idempotency_key=f"{key} earlier", acks=acks)
        quota.reset()
        client.reserve(quota, 3, key, hold=choose.choice((SHORT, 600)), acks=acks)
        client.refund(quota, f"{key} earlier", acks=acks)
        if choose.random() < 0.7:
            choose.choice((client.confirm, client.cancel))(quota, key, acks=acks)

    def _use_debtor(self, choose: random.Random, key: str, acks: Any) -> None:
        """Charge more than an account has, and refund its deposit. Only here, floors refuse anything."""
        client, debtor = self._client, self._debtor
        client.init(debtor, 0, acks=acks)
        client.deposit(debtor, 5, idempotency_key=f"{key} deposit", acks=acks)
        client.reserve(debtor, 5, key, hold=600, acks=acks)
        client.confirm(debtor, key, 9, floor=choose.choice((None, -2, -20)), acks=acks)
        client.reserve(debtor, 5, key, hold=600, acks=acks)
        client.refund(debtor, f"{key} deposit", floor=choose.choice((None, -20)), acks=acks)

    def check(self) -> None:
        """Compare the balances with the stored results. No other thread may call meanwhile."""
        added: collections.Counter[Any] = collections.Counter()
        applied = set()
        for key in (*self._changes, *self._reservations):
            if (amounts := self._find_change(key)) is not None:
                applied.add(key)
                added.update(amounts)
        for key, qty in self._deliveries.items():  # a repetition adds those that were lost
            added[self._stock] += qty
            if self._stock.add(qty, key).replayed:
                applied.add(key)
        applied |= {key for key, refund in self._refunds.items() if refund().replayed}
        lost = (self.acknowledged | set(self._refunds)) - applied
        assert not lost, f"acknowledged changes were lost: {sorted(lost)}"
        actual = {each: self._client.balance(each) for each in (*self._users, self._coupon, self._stock)}
        actual |= {each: each.peek().remaining for each in (self._quota, self._limit)}
        assert actual == {each: START + added[each] for each in actual}

    def _find_change(self, key: str) -> dict[Any, int] | None:
        """Cancel a reservation if it is still open. Return what a request has changed, if anything."""
        budgets = list(self._changes.get(key) or self._reservations[key])
        if key in self._reservations:
            self._client.cancel(budgets[0], key)
        found = [self._client.outcome(each, key) for each in budgets]
        ends = [each if each is None else (each.state, each.refunded) for each in found]
        assert ends == ends[:1] * len(ends), f"{key} was applied to only some budgets: {found}"
        result = found.pop()
        if result is None or result.state not in ("confirmed", "refunded"):
            return None
        changes = self._changes.get(key) or {payer: -amount for payer, amount in result.paid.items()}
        return {
            each: change + result.refunded[each] * (-1 if change > 0 else 1)
            for each, change in changes.items()
        }


def _after(seconds: float) -> datetime:
    return datetime.now(UTC) + timedelta(seconds=seconds)
