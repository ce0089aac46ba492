"""A model of one account: what a client should return, in a few lines of Python."""

import dataclasses

MAX_AMOUNT = 10**15 - 1
MAX_BALANCE = 2**53 - 1
# The scripts format numbers differently from 2**31 on, and Lua's own format has only 14 digits.
EDGE_AMOUNTS = [2**31 - 1, 2**31, 2**31 + 1, 10**14 - 1, 10**14, 10**14 + 1, MAX_AMOUNT - 1, MAX_AMOUNT]
# The short path accepts 15 digits. Lua's numbers are doubles, which are not exact above 2**53.
EDGE_BALANCES = [*EDGE_AMOUNTS, 10**15, 10**15 + 1, MAX_BALANCE - MAX_AMOUNT, MAX_BALANCE - 1, MAX_BALANCE]
HISTORY_LIMIT = 4  # of the compared clients


@dataclasses.dataclass
class Reservation:
    """A reservation of money, also after its end."""

    amount: int
    expires_at: float
    floor: int
    state: str = "reserved"
    confirmation: tuple | None = None  # the amount that was to be charged, and the result
    charged: int = 0  # after a confirmation
    had_expired: bool = False  # when it was cancelled


class Account:
    """One account. Reserved money belongs to it until a confirmation charges it."""

    def __init__(self):
        self.money = None  # the balance and all open reservations; None: there is no such account
        self.reservations = {}  # the latest reservation with each id
        self.amounts = {}  # that were to be reserved, by id
        self.history = []
        self.records = {}  # request and result, by idempotency key

    @property
    def open_reservations(self):
        """The open reservations by id."""
        return {name: each for name, each in self.reservations.items() if each.state == "reserved"}

    @property
    def balance(self):
        """The available money, or None."""
        if self.money is None:
            return None
        return self.money - sum(each.amount for each in self.open_reservations.values())

    def reset(self, balance):
        """Set the balance or, with None, delete the account. The money of reservations does not return."""
        for each in self.open_reservations.values():
            each.state = "expired"
        self.money, self.history = balance, []

    def expire(self, now):
        """End the reservations that have expired at this time."""
        for each in self.open_reservations.values():
            if each.expires_at <= now:
                each.state = "expired"

    def reopen(self, request_id, now):
        """Continue an expired reservation: the clock was set back before its money was returned."""
        reservation = self.reservations[request_id]
        assert (reservation.state, reservation.expires_at > now) == ("expired", True)
        reservation.state = "reserved"

    def decide(self, change, floor):
        """Return the status of a request to change the balance."""
        if self.money is None:
            return "missing"
        if change < 0 and self.balance + change < floor:
            return "insufficient"
        return "overflow" if self.balance + change > MAX_BALANCE else "ok"

    def lacks_room(self, change):
        """Whether a deposit would leave no room for reserved money that returns, which is not specified."""
        return bool(self.money is not None and self.open_reservations and self.money + change > MAX_BALANCE)

    def log(self, change, balance, strategy, key):
        """Add an entry to the history."""
        self.history = [(change, balance, strategy, key), *self.history][:HISTORY_LIMIT]
