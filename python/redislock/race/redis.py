"""Runs several withdrawals on Redis in one fixed interleaving, one round trip at a time.

Each withdrawal belongs to one *buyer*. It is a normal withdrawal of the native core, on a real server or
``memory://``, but stops before every round trip. The buyers continue in turn, so with the naive strategy all
of them read the balance before the first one writes. The account has a key prefix with a random part, and is
deleted afterwards.
"""

from __future__ import annotations

import secrets
import time
from typing import TYPE_CHECKING, Final

import redislock
from redislock import Client, Error, _core
from redislock._base.limits import MAX_BALANCE
from redislock._base.options import environment_prefix
from redislock._base.strategies import ON_REDIS, or_list
from redislock.load.settings import check_integer
from redislock.race.model import HISTORY_LIMIT, USER, Race, logger, name_buyers
from redislock.race.redis_steps import StepDescriber
from redislock.race.runner import Runner
from redislock.race.steps import Step

if TYPE_CHECKING:
    from collections.abc import Callable

__all__ = ["run"]

_SIGNAL_INTERVAL: Final = 0.05  # seconds between two checks for Ctrl-C
_CLOSE_TIMEOUT: Final = 1.0  # seconds for locks to be released after an interruption
_LOCK_WAIT: Final = 3600.0  # seconds; long, because buyers are stopped most of the time
_LOCK_LEASE: Final = 300.0  # seconds; long enough for the attempts of all other buyers


def run(
    url: str | None = None,
    *,
    strategy: str = "naive",
    balance: int = 5,
    amount: int = 1,
    buyers: int = 2,
    prefix: str | None = None,
    timeout: float = 5.0,
    on_interrupted: Callable[[Race], object] | None = None,
) -> Race:
    """Run several withdrawals from one account, one round trip at a time, always in the same order.

    The buyers take turns: the first round trip of each, then the second, until all have finished.

    Args:
        url: the Redis server. Default: that of `Client`.
        strategy: the strategy of all withdrawals.
        balance: initial balance.
        amount: amount that each buyer withdraws.
        buyers: number of buyers, at most 26.
        prefix: key prefix, to which a random part is added.
        timeout: for each round trip, in seconds.
        on_interrupted: called with the race so far if Ctrl-C or an error ends it early, before the exception
            is raised.

    Raises:
        ValueError, TypeError, OverflowError: for a wrong argument, before anything is sent.
        redislock.Error: if the server cannot be used.
    """
    check_integer(balance, "balance", 0, MAX_BALANCE)
    if strategy not in ON_REDIS:
        raise ValueError(f"strategy must be one of {or_list(ON_REDIS)}, not {strategy!r}")
    race = Race(strategy, balance, amount, name_buyers(buyers))
    base = environment_prefix() if prefix is None else prefix
    working_prefix = f"{base}:race-{secrets.token_hex(6)}"
    with Client(url, prefix=working_prefix, timeout=timeout) as client:
        stepper = _core.Stepper(
            client._options,  # noqa: SLF001 - each memory:// server without a name belongs to one such object
            prefix=working_prefix,
            account=USER,
            strategy=strategy,
            buyers=buyers,
            amount=amount,
            history_limit=HISTORY_LIMIT,
            max_retries=buyers,  # enough, because one buyer's EXEC succeeds in each round
            lock_wait=_LOCK_WAIT,
            lock_lease=_LOCK_LEASE,
        )
        try:
            client.init(USER, balance)
            return _Runner(client, stepper, race, timeout).run(on_interrupted)
        finally:
            try:
                stepper.close(_CLOSE_TIMEOUT)
            finally:
                _delete_account(client, working_prefix)


class _Runner(Runner):
    """Makes the round trips of the buyers with a native stepper."""

    def __init__(self, client: Client, stepper: _core.Stepper, race: Race, timeout: float) -> None:
        super().__init__(client, USER, race, timeout)
        self._stepper = stepper
        self._describer = StepDescriber(race.strategy, client.keys(USER), race.amount)

    def close(self) -> None:
        """Stop the buyers, so that they send nothing more. Keep the results of those that have finished."""
        for buyer, name in enumerate(self._race.buyers):
            outcome = self._stepper.outcome(buyer)
            if isinstance(outcome, redislock.Result):
                self._results[name] = outcome
        self._stepper.close(_CLOSE_TIMEOUT)
        self._timeout = _CLOSE_TIMEOUT  # of the reads that follow

    def _step(self, buyer: int) -> Step:
        name = self._race.buyers[buyer]
        before = self._steps[-1].seen if self._steps else self._race.balance
        self._settle(buyer)
        request = self._stepper.next(buyer)
        if request is not None and request["commands"][0][0] == "EXISTS":
            # `watch` first finds the server of the account. This is not a step of the withdrawal.
            self._stepper.release(buyer)
            self._settle(buyer)
            request = self._stepper.next(buyer)
        changes = request is not None and self._describer.can_change_balance(request)
        self._withdrawing = [name] if changes else []
        self._stepper.release(buyer)
        self._settle(buyer)
        outcome = self._stepper.outcome(buyer)
        if isinstance(outcome, BaseException):
            raise outcome
        if outcome is not None:
            self._results[name] = outcome
        exchange = self._stepper.last(buyer)
        if exchange["failure"] is not None:  # otherwise the buyer would continue on a new connection
            raise exchange["failure"]
        after = self._client.balance(USER)
        text = self._describer.describe(name, exchange, before, after)
        pairs = list(zip(exchange["commands"], exchange["replies"], strict=True))
        return Step(
            number=len(self._steps) + 1,
            racer=name,
            text=text,
            commands=tuple(self._describer.command(command, exchange["script"]) for command, _ in pairs),
            replies=tuple(self._describer.reply(command, reply) for command, reply in pairs),
            seen=after,
            status="" if outcome is None else str(outcome.status),
        )

    def _settle(self, buyer: int) -> None:
        """Wait until the buyer stops before its next round trip, or has finished."""
        deadline = time.monotonic() + self._timeout
        while not self._stepper.settle(buyer, _SIGNAL_INTERVAL):
            if time.monotonic() > deadline:
                raise redislock.TimeoutError(
                    f"buyer {self._race.buyers[buyer]} got no reply from {self._client.url} "
                    f"within {self._timeout:g} s"
                )


def _delete_account(client: Client, prefix: str) -> None:
    """Delete the account. After a first Ctrl-C this is completed; a second one is raised immediately."""
    try:
        try:
            client.delete(USER)
        except (KeyboardInterrupt, SystemExit):
            client.delete(USER)
            raise
    except Error as error:
        logger.warning("could not delete the keys that begin with %s: %s", prefix, error)
