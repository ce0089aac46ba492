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

START = 10**6  # of each account whose money is checked, and the limit of the quota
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
        # These come and go, or have changes without an id. Only their keys are checked.
        self._guests = [f"{tag}guest {each}" for each in NAMES[:3]]
        self._calls = client.quota(f"{tag}calls", 50, "day")
        self._changes: dict[str, dict[str, int]] = {}
        """What a request adds to each account, by idempotency key."""
        self._reservations: dict[str, list[Any]] = {}
        """The budgets of a request, by reservation id."""
        self._repeatable: list[Callable[[Any], object]] = []
        self.acknowledged: set[str] = set()
        """The ids of the changes that the database has acknowledged."""

    def open(self) -> None:
        for user in self._users:
            self._client.init(user, START)
        self._client.init(self._coupon, START, expires_at=_after(3 * 3600), acks="database")

    def call(self, choose: random.Random, key: str, acks: Any) -> None:
        """Make one random call. `key` is a new id."""
        kinds = (self._change, self._reserve, self._settle, self._repeat, self._use_guest, self._use_quota)
        [kind] = choose.choices(kinds, weights=(5, 4, 5, 2, 4, 1))
        with contextlib.suppress(
            redislock.OutcomeUnknownError, redislock.NotReplicatedError, redislock.ConnectionError
        ):
            kind(choose, key, acks)

    def _change(self, choose: random.Random, key: str, acks: Any) -> None:
        client, amount = self._client, choose.randint(1, 9)
        user, other, third = choose.sample(self._users, 3)
        withdraw = functools.partial(client.withdraw, user, amount)
        change = functools.partial(client.change, user, lambda _: -amount)
        moves = {user: -2 * amount, other: amount, third: amount}
        call, self._changes[key] = choose.choice(
            [
                (withdraw, {user: -amount}),
                (functools.partial(withdraw, strategy="watch"), {user: -amount}),
                (functools.partial(withdraw, strategy="lock", lease=0.3), {user: -amount}),
                (change, {user: -amount}),
                (functools.partial(client.deposit, user, amount), {user: amount}),
                (functools.partial(client.transfer, user, other, amount), {user: -amount, other: amount}),
                (functools.partial(client.move, moves), moves),
            ]
        )
        self._send(key, functools.partial(call, idempotency_key=key), acks)

    def _reserve(self, choose: random.Random, key: str, acks: Any) -> None:
        user, other = choose.sample(self._users, 2)
        guest, quota = choose.choice(self._guests), self._quota
        self._reservations[key] = budgets = choose.choice(
            [[user], [user, other], [(guest, user)], [quota, (self._coupon, user)], [(quota, user)], [quota]]
        )
        self._client.reserve(dict.fromkeys(budgets, 10), key, hold=choose.choice((SHORT, 600)), acks=acks)

    def _settle(self, choose: random.Random, _key: str, acks: Any) -> None:
        age, hold = choose.randint(1, 6), choose.choice((SHORT, 900))
        action = choose.choice(("confirm", "confirm", "cancel", "extend"))
        for key, (budget, *_) in list(self._reservations.items())[-age:][:1]:
            if action == "confirm":
                amount = sum(key.encode()) % 16  # the same in each repetition; 10 were reserved
                self._send(key, functools.partial(self._client.confirm, budget, key, amount), acks)
            elif action == "cancel":
                self._client.cancel(budget, key, acks=acks)
            else:
                self._client.extend(budget, key, hold, acks=acks)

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
        calls = [
            lambda: client.init(guest, 15, acks=acks),
            lambda: client.init(guest, 25, expires_at=_after(lifetime), acks=acks),
            lambda: client.init(guest, 35, if_missing=True, expires_at=_after(lifetime), acks=acks),
            lambda: client.delete(guest, acks=acks),
            lambda: client.reserve(guest, 3, key, hold=hold, acks=acks),
            lambda: client.withdraw(guest, 2, idempotency_key=key, idempotency_ttl=1, acks=acks),
            lambda: client.deposit(guest, 4, acks=acks),
            lambda: client.balance(guest),
        ]
        choose.choice(calls)()

    def _use_quota(self, choose: random.Random, _key: str, _acks: Any) -> None:
        quota = self._calls
        choose.choice([quota.peek, quota.reset, quota.acquire, lambda: quota.adjust(quota.acquire(5), -2)])()

    def check(self) -> None:
        """Compare the balances with the stored results. No other thread may call meanwhile."""
        added: collections.Counter[Any] = collections.Counter()
        applied = set()
        for key in (*self._changes, *self._reservations):
            amounts = self._applied_change(key) if key in self._changes else self._applied_charge(key)
            if amounts is not None:
                applied.add(key)
                added.update(amounts)
        lost = self.acknowledged - applied
        assert not lost, f"acknowledged changes were lost: {sorted(lost)}"
        actual = {user: self._client.balance(user) for user in (*self._users, self._coupon)}
        actual[self._quota] = self._quota.peek().remaining
        assert actual == {each: START + added[each] for each in actual}

    def _applied_change(self, key: str) -> dict[str, int] | None:
        results = [self._client.outcome(user, key) for user in self._changes[key]]
        assert all(results) or not any(results), f"{key} was applied to only some accounts: {results}"
        return self._changes[key] if all(results) else None

    def _applied_charge(self, key: str) -> dict[Any, int] | None:
        """Cancel a reservation if it is still open. Otherwise return what it has charged, if anything."""
        budgets = self._reservations[key]
        self._client.cancel(budgets[0], key)
        found = [self._client.reservation(each, key) for each in budgets]
        states = {each and each.state for each in found}
        assert len(states) == 1, f"{key} was applied to only some budgets: {found}"
        if states != {"confirmed"}:
            return None
        return {payer: -amount for each in found for payer, amount in each.amounts.items()}


def _after(seconds: float) -> datetime:
    return datetime.now(UTC) + timedelta(seconds=seconds)
