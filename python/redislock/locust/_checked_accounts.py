"""Creates the accounts of a run, and checks their balances at the end.

Only one process does this: the master, or the only process if there is no master.
"""

from __future__ import annotations

import dataclasses
import logging
import time
from typing import TYPE_CHECKING, Final, Protocol

import redislock
from redislock import Client, CorruptBalanceError, WrongTypeError
from redislock.load._consistency import AccountRecord, Consistency, check_account, combine
from redislock.locust._places import Place
from redislock.locust._workload import DEFAULT_BALANCE

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable
    from contextlib import AbstractContextManager

    from redislock.locust._outcomes import Totals


logger = logging.getLogger("redislock.locust")

_MAX_READS: Final = 20  # of a balance that may still change
_PAUSE: Final = 0.05  # seconds before each read, if a cancelled withdrawal may still be applied


class Balances(Protocol):
    """What the check needs of a client. Of a `redislock.Client`, it also reads reservations and histories."""

    def create(self, user: str, balance: int) -> object:
        """Create an account. If it exists, leave it as it is."""

    def init(self, user: str, balance: int) -> object:
        """Set a balance."""

    def balance(self, user: str) -> int | None:
        """Return a balance, or None if the account does not exist."""


@dataclasses.dataclass(frozen=True)
class AccountSet:
    """The accounts of the user class `owner`, and a function that creates its client."""

    owner: str
    accounts: dict[str, int | None]
    make_client: Callable[[], AbstractContextManager[Balances]]
    history_limit: int
    floor: int = 0
    """The lowest balance that the client allows."""


@dataclasses.dataclass
class _Account:
    """One account, and all classes whose users can change it."""

    user: str
    start: int
    is_new: bool
    owners: list[AccountSet]
    account_set: AccountSet
    floor: int
    had_reservations: bool


class CheckedAccounts:
    """The accounts that one run creates and checks."""

    def __init__(self) -> None:
        self._accounts: dict[tuple[str, str], _Account] = {}
        self.error = ""
        """Why an account could not be created; empty if there was no error."""
        self.places: dict[str, Place] = {}
        """The place of each class whose users can change these accounts."""
        self.skipped: list[str] = []
        """The accounts that `check` could not check."""

    @property
    def is_open(self) -> bool:
        """Whether there are accounts to check."""
        return bool(self._accounts)

    def start_of(self, user: str) -> int:
        """Return the initial balance of an account; 0 if it is unknown."""
        return max((account.start for account in self._accounts.values() if account.user == user), default=0)

    def open(self, account_sets: Iterable[AccountSet]) -> None:
        """Create the accounts. If several classes use the same account, it is created once."""
        account_sets = list(account_sets)
        declaring = [account_set for account_set in account_sets if account_set.accounts]
        places = (
            {account_set.owner: _place_of(account_set) for account_set in account_sets} if declaring else {}
        )
        for account_set in declaring:
            place = places[account_set.owner]
            owners = [other for other in account_sets if place.same_in_process(places[other.owner])]
            self.places |= {other.owner: places[other.owner] for other in owners}
            with account_set.make_client() as client:
                for user in account_set.accounts:
                    try:
                        self._create(client, account_set, user, owners)
                    except redislock.Error as error:
                        self.error = f"could not create the account {user}: {error}"
                        logger.error("%s", self.error)  # noqa: TRY400 - a traceback would not help

    def check(self, totals: Totals) -> Consistency | None:
        """Compare the balances with the withdrawn amounts. Return None if there is nothing to check.

        Raises `redislock.Error` if the balances cannot be read.
        """
        findings = []
        for account in self._accounts.values():
            money = totals.money((account_set.owner for account_set in account.owners), account.user)
            if money.reset:
                logger.warning(
                    "the account %s was reset or changed by an unknown amount; not checked", account.user
                )
                self.skipped.append(account.user)
                continue
            record = AccountRecord(
                user=account.user,
                start=account.start,
                ok=money.ok,
                unknown=money.unknown,
                unknown_count=money.unknown_count,
                deposits=money.deposits,
                floor=min(money.floor, account.floor),
            )
            limit = account.account_set.history_limit if account.is_new else None
            if money.reservations or account.had_reservations:
                limit = 0  # they change the balance, but are not in the history
            if len({account_set.history_limit for account_set in account.owners}) > 1:
                limit = 0  # one class removes or omits entries that another one expects
            with account.account_set.make_client() as client:
                findings.append(check_account(_complete(record, client, limit)))
        return combine(findings) if findings else None

    def _create(self, client: Balances, account_set: AccountSet, user: str, owners: list[AccountSet]) -> None:
        key = (owners[0].owner, user)  # the same for all classes with this place
        if key in self._accounts:
            return
        balance = account_set.accounts[user]
        if balance is None:
            client.create(user, DEFAULT_BALANCE)
            start = _read_money(client, user) or 0
        else:
            client.init(user, balance)
            start = balance
        self._accounts[key] = _Account(
            user=user,
            start=start,
            is_new=balance is not None,
            owners=owners,
            account_set=account_set,
            floor=min(start, *(owner.floor for owner in owners)),  # a debt may be older than the run
            had_reservations=_read_reserved(client, user) > 0,
        )


def _place_of(account_set: AccountSet) -> Place:
    with account_set.make_client() as client:
        return Place.of(client)


def _complete(record: AccountRecord, client: Balances, history_limit: int | None) -> AccountRecord:
    """Add balance and history. Read them repeatedly while a cancelled withdrawal may still be applied.

    If the account existed before the run, the sum of its history cannot be checked: the limit is None.
    """
    try:
        end = _read_money(client, record.user)
        for _ in range(_MAX_READS if record.unknown_count else 0):
            time.sleep(_PAUSE)
            before, end = end, _read_money(client, record.user)
            if before == end:
                break
        entries = client.history(record.user) if isinstance(client, Client) else []
    except (CorruptBalanceError, WrongTypeError) as error:
        return dataclasses.replace(record, unreadable=str(error))
    limit = len(entries) if history_limit is None else history_limit
    return dataclasses.replace(record, end=end, entries=entries, history_limit=limit)


def _read_reserved(client: Balances, user: str) -> int:
    return client.reservations(user).reserved if isinstance(client, Client) else 0


def _read_money(client: Balances, user: str) -> int | None:
    """Return the balance plus the money in open reservations."""
    reserved = _read_reserved(client, user)
    balance = None
    for _ in range(_MAX_READS):
        balance = client.balance(user)
        before, reserved = reserved, _read_reserved(client, user)
        if before == reserved:
            break
        # A reservation has expired, and `balance` may include its money: read it again.
    return None if balance is None else balance + reserved
