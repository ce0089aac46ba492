"""A user's own `bank` for `check_strategy` and `check_bank`."""

import threading


class Bank:
    """Balances in memory, for callables without a client."""

    def __init__(self):
        self.balances = {}
        self.lock = threading.Lock()

    def init(self, user, balance):
        self.balances[user] = balance

    def balance(self, user):
        return self.balances[user]

    def withdraw(self, user, amount):
        with self.lock:
            if self.balances[user] < amount:
                return False
            self.balances[user] -= amount
            return True
