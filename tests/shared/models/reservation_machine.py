"""What exists only on Redis, added to `AccountMachine`: reservations, moves, rules and jumps of the clock."""

import functools
import operator
import time

import pytest
from hypothesis import strategies as st
from hypothesis.stateful import precondition, rule
from shared.models.account_machine import AccountMachine, amounts, floors, keys, users
from shared.models.account_model import Reservation

import redislock

RULES = {  # for `Client.change`
    "fee": lambda balance: -max(5, balance // 100),
    "interest": lambda balance: abs(balance) // 10 + 1,
}

ids = st.sampled_from(["r", "s", "r s"])  # other names than the keys; `budget_model` covers shared ones

# Seconds. No sum of jumps is equal to a hold, so it is always clear whether a reservation has expired.
HOLDS = [1250.0, 3250.0]
JUMPS = [500, 1500, 4000, -500, -1500, -4000]
FARTHEST_JUMP = 500_000  # from the real time
SHORT_HOLD = 0.001  # expires before the next call


class ReservationMachine(AccountMachine):
    """Makes the same calls on a client and on the model.

    `set_clock` sets the server's clock. Its argument is the difference to the real time in seconds.
    """

    def __init__(self, client, prefix, strategies, floor=0, set_clock=None):
        super().__init__(client, prefix, strategies, floor)
        self.set_clock = set_clock
        self.now = 0
        if set_clock is not None:
            set_clock(0)

    def compare(self, user):
        super().compare(user)
        account = self.account(user)
        found, expected = self.client.reservations(self.full_name(user)), account.open_reservations
        assert {each.request_id: each.amount for each in found.open} == {
            name: r.amount for name, r in expected.items()
        }
        for each in found.open:
            assert abs(each.expires_in - (expected[each.request_id].expires_at - self.now)) < 100
        self.compare_reservations(user)
        assert found.balance == account.balance
        assert (account.balance or 0) + found.reserved == (account.money or 0)

    def compare_reservations(self, user):
        """Check each reservation, also those that have ended. This changes nothing on the server."""
        for name, each in self.account(user).reservations.items():
            found = self.client.outcome(self.full_name(user), name)
            assert found.state == each.state
            amount = each.charged if each.state == "confirmed" else each.amount
            assert found.amounts == {self.full_name(user): amount}
            assert bool(found.expires_in) == (each.state == "reserved")

    @precondition(lambda self: self.set_clock is not None)
    @rule(seconds=st.sampled_from(JUMPS))
    def change_clock(self, seconds):
        self.now = max(-FARTHEST_JUMP, min(FARTHEST_JUMP, self.now + seconds))
        self.set_clock(self.now)
        for user, account in self.accounts.items():
            account.expire(self.now)
            for each in self.client.reservations(self.full_name(user)).open:
                if account.reservations[each.request_id].state == "expired":
                    account.reopen(each.request_id, self.now)
            self.compare_reservations(user)

    # ---- Moves and rules

    @rule(
        changes=st.dictionaries(users, amounts | amounts.map(operator.neg), min_size=2, max_size=3),
        key=keys,
        repeat=st.booleans(),
        floor=floors,
    )
    def move(self, changes, key, repeat, floor):
        key = key and f"{key}: {sorted(changes)}"
        if repeat and key in self.moves:
            changes = dict(reversed(self.moves[key][0].items()))  # the order of the accounts does not matter
        named = {self.full_name(user): change for user, change in changes.items()}
        if min(changes.values()) > 0:
            with pytest.raises(ValueError, match="nothing pays"):
                self.client.move(named, idempotency_key=key, floor=floor)
            return
        exchange = max(changes.values()) > 0 and sum(changes.values()) != 0
        if exchange:
            with pytest.raises(ValueError, match="sum to zero"):
                self.client.move(named, idempotency_key=key, floor=floor)
        self.change_several(
            changes,
            key,
            self.floor_of(floor),
            lambda key: self.client.move(named, exchange=exchange, idempotency_key=key, floor=floor),
        )

    @rule(
        user=users,
        name=st.sampled_from(list(RULES)),
        strategy=st.sampled_from(["watch", "lock"]),
        key=keys,
        floor=floors,
    )
    def change_by_rule(self, user, name, strategy, key, floor):
        account, full_name = self.account(user), self.full_name(user)
        if account.money is not None and account.lacks_room(RULES[name](account.balance)):
            return
        seen = []

        def apply_rule(found):
            assert found.user == full_name
            seen.append(found.balance)
            return RULES[name](found.balance)

        def get_change():
            assert seen[-1] == account.balance
            return RULES[name](seen[-1])

        key = key and f"rule {key}"  # what a rule returns is not a part of the request
        options = {"strategy": strategy, "idempotency_key": key, "floor": floor}
        call = functools.partial(self.client.change, full_name, apply_rule, **options)
        self.change(user, "rule", get_change, strategy, key, self.floor_of(floor), call)

    # ---- Reservations

    def find(self, user, request_id):
        """Return account, reservation (or None) and the reservation's state (or None)."""
        account = self.account(user)
        reservation = account.reservations.get(request_id)
        return account, reservation, reservation and reservation.state

    @staticmethod
    def check_missing(account, result, state):
        assert result.status == "missing"
        assert result.state == state or (account.money is None and result.state is None)

    @rule(
        user=users,
        request_id=ids,
        amount=amounts,
        hold=st.sampled_from([*HOLDS, SHORT_HOLD]),
        floor=floors,
        repeat=st.booleans(),
    )
    def reserve(self, user, request_id, amount, hold, floor, repeat):
        account, reservation, state = self.find(user, request_id)
        succeeded = state in ("reserved", "confirmed")
        if repeat or not succeeded:
            # Every attempt to reserve has the same amount.
            amount = account.amounts.setdefault(request_id, amount)
        call = functools.partial(
            self.client.reserve, self.full_name(user), amount, request_id, hold=hold, floor=floor
        )
        if not succeeded:
            self.reserve_once(account, request_id, amount, hold, self.floor_of(floor), call)
        elif amount == reservation.amount:
            result = call().result
            status = reservation.confirmation[1][0] if state == "confirmed" else "ok"
            assert (result.status, result.state, result.replayed) == (status, state, True)
        else:
            with pytest.raises(redislock.IdempotencyMismatchError):
                call()
        if hold != SHORT_HOLD:  # otherwise the next call has to return the money
            self.compare(user)

    def reserve_once(self, account, request_id, amount, hold, floor, call):
        reservation = call()
        result = reservation.result
        status = account.decide(-amount, floor)
        assert (result.status, bool(reservation), result.replayed) == (status, status == "ok", False)
        if status == "ok":
            assert result.state == "reserved"
            expires_at = self.now if hold == SHORT_HOLD else self.now + hold
            account.reservations[request_id] = Reservation(amount, expires_at, floor)
        assert result.balance == account.balance
        if status == "ok" and hold == SHORT_HOLD:
            time.sleep(0.003)  # the server counts in whole milliseconds
            account.expire(self.now)

    @rule(user=users, request_id=ids, amount=st.none() | amounts, repeat=st.booleans())
    def confirm(self, user, request_id, amount, repeat):
        account, reservation, state = self.find(user, request_id)
        if state == "confirmed" and (repeat or amount is None):
            confirmed = reservation.confirmation[0]
            amount = None if confirmed == reservation.amount else confirmed
        call = functools.partial(self.client.confirm, self.full_name(user), request_id, amount)
        if state in (None, "cancelled") or (account.money is None and state != "confirmed"):
            result = call()
            self.check_missing(account, result, state)
            assert result.refused_by == (None if state in (None, "cancelled") else self.full_name(user))
        elif state != "confirmed":
            self.confirm_once(user, request_id, amount, call)
        elif (amount or reservation.amount) == reservation.confirmation[0]:
            result = call()
            assert (result.status, result.balance, result.shortfall) == reservation.confirmation[1]
            assert (result.state, result.replayed) == ("confirmed", True)
        else:
            with pytest.raises(redislock.IdempotencyMismatchError):
                call()
        self.compare(user)

    def confirm_once(self, user, request_id, amount, call):
        """Charge what is reserved, and more only as long as the balance is above the floor."""
        account, reservation, state = self.find(user, request_id)
        amount = amount or reservation.amount
        reserved = reservation.amount if state == "reserved" else 0
        charged = min(amount, reserved + max(0, account.balance - reservation.floor))
        shortfall = amount - charged
        status = "partial" if shortfall else "ok"
        result = call()
        assert (result.status, result.state, result.replayed) == (status, "confirmed", False)
        assert result.shortfall == shortfall
        reservation.state = "confirmed"
        reservation.confirmation = amount, (status, result.balance, shortfall)
        reservation.charged = charged
        account.money -= charged
        assert result.balance == account.balance
        newest = self.client.history(self.full_name(user), 1)
        if charged or (newest and newest[0].amount == 0):  # the history may omit a charge of nothing
            account.log(-charged, result.balance, "confirm", request_id)

    @rule(user=users, request_id=ids)
    def cancel(self, user, request_id):
        account, reservation, state = self.find(user, request_id)
        result = self.client.cancel(self.full_name(user), request_id)
        if state == "expired" or (state == "cancelled" and reservation.had_expired):
            reservation.state, reservation.had_expired = "cancelled", True
            assert (result.status, result.state, result.replayed) == ("missing", "expired", False)
        elif state in ("reserved", "cancelled"):
            reservation.state = "cancelled"
            assert (result.status, result.state, result.replayed) == ("ok", "cancelled", state == "cancelled")
            if state == "reserved":
                assert result.balance == account.balance
        else:
            self.check_missing(account, result, state)
        self.compare(user)

    @rule(user=users, request_id=ids, hold=st.sampled_from(HOLDS))
    def extend(self, user, request_id, hold):
        account, reservation, state = self.find(user, request_id)
        result = self.client.extend(self.full_name(user), request_id, hold)
        if state == "reserved":
            reservation.expires_at = max(reservation.expires_at, self.now + hold)
            assert (result.status, result.state) == ("ok", "reserved")
        else:
            self.check_missing(account, result, state)
        self.compare(user)
