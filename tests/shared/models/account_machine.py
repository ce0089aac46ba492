"""Accounts compared with their model, on sequences of calls that hypothesis generates.

Every balance has to be exact after every call, so no unit is lost or created. This module contains the calls
that exist on Redis and in SQL databases; `reservation_machine` adds the others.
"""

import functools

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, rule, run_state_machine_as_test
from shared.models.account_model import (
    EDGE_AMOUNTS,
    EDGE_BALANCES,
    HISTORY_LIMIT,
    MAX_AMOUNT,
    MAX_BALANCE,
    Account,
)
from shared.suite.matrix import LONG

import redislock

OPTIONS = {
    "history_limit": HISTORY_LIMIT,
    "idempotency_ttl": 10**7,  # no record expires if the clock jumps
    "timeout": 60,  # the model knows no timeouts, and a virtual machine can be paused for seconds
}

users = st.sampled_from(["alice", "alice", "alice", "bob", "bob", "{alice}", "%7Balice%7D"])
amounts = st.integers(1, 20) | st.sampled_from([*range(1, 31), *EDGE_AMOUNTS]) | st.integers(1, MAX_AMOUNT)
balances = st.sampled_from([0, 10, 50, 100, *EDGE_BALANCES]) | amounts | st.integers(1, MAX_BALANCE)
floors = st.sampled_from([None, None, None, 0, -5, -50, -MAX_AMOUNT])
names = st.sampled_from(["a", "b", "a b"])  # of requests
keys = st.none() | names


def compare_with_model(make_machine, examples):
    """Run the machines that a function creates. REDISLOCK_LONG=1 runs five times as many examples."""
    run_state_machine_as_test(
        make_machine,
        settings=settings(max_examples=5 * examples if LONG else examples, stateful_step_count=40),
    )


class AccountMachine(RuleBasedStateMachine):
    """Makes the same calls on a client and on the model.

    `client` is a blocking client with `OPTIONS`, and `floor` its option. The names of all accounts begin with
    `prefix`. The strategies can include "naive", because there is only one caller.
    """

    def __init__(self, client, prefix, strategies, floor=0):
        super().__init__()
        self.client = client
        self.prefix = prefix
        self.strategies = strategies
        self.floor = floor
        self.accounts = {}
        self.moves = {}  # changes and result, by idempotency key

    def account(self, user):
        return self.accounts.setdefault(user, Account())

    def full_name(self, user):
        return f"{self.prefix}-{user}"

    def floor_of(self, floor):
        return self.floor if floor is None else floor

    def compare(self, user):
        """Check that the account is as in the model."""
        account, name = self.account(user), self.full_name(user)
        assert self.client.balance(name) == account.balance
        entries = [(e.amount, e.balance, e.action, e.idempotency_key) for e in self.client.history(name)]
        moves = ("move", "transfer")
        assert [(*e[:2], "move", None) if e[2] in moves else e for e in entries] == account.history

    # ---- Creating and deleting accounts

    def open_account(self, user, balance, method="init"):
        account = self.account(user)
        created = account.money is None
        if created or method == "init":
            account.reset(balance)
        result = getattr(self.client, method)(self.full_name(user), balance)
        assert (result.status, result.created) == ("ok", created)
        assert result.balance == account.balance
        self.compare(user)

    @initialize(balance=balances)
    def open_accounts(self, balance):
        for user in ("alice", "bob"):
            self.open_account(user, balance)

    @rule(user=users, balance=balances, method=st.sampled_from(["init", "create"]))
    def init(self, user, balance, method):
        self.open_account(user, balance, method)

    @rule(user=users, new_balance=st.none() | balances)
    def delete(self, user, new_balance):
        account = self.account(user)
        status = "missing" if account.money is None else "ok"
        account.reset(None)
        assert self.client.delete(self.full_name(user)).status == status
        self.compare(user)
        if new_balance is not None:  # otherwise, most accounts would be missing
            self.open_account(user, new_balance)

    # ---- Changes of one balance

    def change(self, user, request, get_change, strategy, key, floor, call):
        """Make a call that changes a balance, and compare its result with the model.

        `request` is what must be the same if the idempotency key is used again. `get_change` returns the
        change of the balance, after the call.
        """
        account = self.account(user)
        recorded = account.records.get(key)
        if recorded is None:
            self.change_once(account, request, get_change, strategy, key, floor, call)
        elif recorded[0] == request:
            result = call()
            assert (result.status, result.balance, result.replayed) == (*recorded[1], True)
        else:
            with pytest.raises(redislock.IdempotencyMismatchError):
                call()
        self.compare(user)

    @staticmethod
    def change_once(account, request, get_change, strategy, key, floor, call):
        result = call()
        change = 0 if account.money is None else get_change()
        status = account.decide(change, floor)
        assert (result.status, result.replayed) == (status, False)
        assert not result.created
        assert result.attempts <= 1
        if status == "missing":
            assert result.balance is None
            return
        if status == "ok":
            account.money += change
        assert result.balance == account.balance
        if status == "ok":
            account.log(change, result.balance, strategy, key)
        if key is not None:
            account.records[key] = request, (status, result.balance)

    def choose_amount(self, user, amount, key, repeat):
        """Return the amount of the first request with the key if it is to be repeated, otherwise `amount`."""
        recorded = self.account(user).records.get(key)
        return recorded[0][1] if repeat and recorded is not None else amount

    @rule(user=users, amount=amounts, key=keys, repeat=st.booleans())
    def deposit(self, user, amount, key, repeat):
        amount = self.choose_amount(user, amount, key, repeat)
        if self.account(user).lacks_room(amount):
            return
        call = functools.partial(self.client.deposit, self.full_name(user), amount, idempotency_key=key)
        self.change(user, ("deposit", amount), lambda: amount, "deposit", key, 0, call)

    @rule(user=users, amount=amounts)
    def deposit_naive(self, user, amount):
        if "naive" not in self.strategies or self.account(user).lacks_room(amount):
            return
        call = functools.partial(self.client.deposit_naive, self.full_name(user), amount)
        self.change(user, ("deposit", amount), lambda: amount, "deposit_naive", None, 0, call)

    @rule(user=users, amount=amounts, key=keys, repeat=st.booleans(), floor=floors, choice=st.integers(0, 59))
    def withdraw(self, user, amount, key, repeat, floor, choice):
        strategy = self.strategies[choice % len(self.strategies)]
        if strategy == "naive":
            key = None
        amount = self.choose_amount(user, amount, key, repeat)
        call = functools.partial(
            self.client.withdraw,
            self.full_name(user),
            amount,
            strategy=strategy,
            idempotency_key=key,
            floor=floor,
        )
        request = ("withdraw", amount)
        self.change(user, request, lambda: -amount, strategy, key, self.floor_of(floor), call)

    @rule(user=users, key=names)
    def outcome(self, user, key):
        result = self.client.outcome(self.full_name(user), key)
        recorded = self.account(user).records.get(key)
        if recorded is None:
            assert result is None
        else:
            assert (result.status, result.balance, result.replayed) == (*recorded[1], True)

    @rule(user=users, limit=st.integers(0, 6))
    def history(self, user, limit):
        entries = self.client.history(self.full_name(user), limit)
        assert [e.balance for e in entries] == [e[1] for e in self.account(user).history[:limit]]

    # ---- Changes of several balances

    def change_several(self, changes, key, floor, call):
        """Make a call that changes several balances, and compare its result with the model.

        `changes` contains the changes by user. The argument of `call` is the idempotency key.
        """
        if any(self.account(user).lacks_room(change) for user, change in changes.items()):
            return
        recorded = self.moves.get(key)
        if recorded is None:
            self.change_several_once(changes, key, floor, call)
        elif recorded[0] == changes:
            result = call(key)
            assert result.replayed
            assert (result.status, result.balances, result.refused_by) == recorded[1]
        else:
            with pytest.raises(redislock.IdempotencyMismatchError):
                call(key)
        for user in changes:
            self.compare(user)

    def change_several_once(self, changes, key, floor, call):
        accounts = {self.full_name(user): (self.account(user), change) for user, change in changes.items()}
        statuses = {name: account.decide(change, floor) for name, (account, change) in accounts.items()}
        if "missing" in statuses.values():
            key = None  # this result is not stored
        result = call(key)
        assert not result.replayed
        if set(statuses.values()) == {"ok"}:
            assert (result.status, result.refused_by, set(result.balances)) == ("ok", None, set(accounts))
            for account, change in accounts.values():
                account.money += change
        else:  # any account that has a reason can be the one that refuses
            assert result.status == statuses[result.refused_by] != "ok"
            assert set(result.balances) == {name for name, status in statuses.items() if status != "missing"}
        for name, balance in result.balances.items():
            account, change = accounts[name]
            assert balance == account.balance
            if result:
                account.log(change, balance, "move", None)
        if key is not None:
            self.moves[key] = changes, (result.status, result.balances, result.refused_by)

    @rule(
        pair=st.lists(users, min_size=2, max_size=2, unique=True),
        amount=amounts,
        key=keys,
        repeat=st.booleans(),
    )
    def transfer(self, pair, amount, key, repeat):
        source, target = pair
        key = key and f"{key}: {source} to {target}"  # so that a key always belongs to the same accounts
        if repeat and key in self.moves:
            amount = self.moves[key][0][target]
        self.change_several(
            {source: -amount, target: amount},
            key,
            self.floor,
            lambda key: self.client.transfer(
                self.full_name(source), self.full_name(target), amount, idempotency_key=key
            ),
        )
