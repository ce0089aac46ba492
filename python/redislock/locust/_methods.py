"""What the methods of a user's client mean for the consistency check and for Locust's statistics."""

from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from redislock.locust._budgets import Cause, Flow, to_flow


@dataclass(frozen=True, slots=True)
class Method:
    """The meaning of a request. The defaults are those of one that changes no total."""

    sign: int = 0
    """A total changes by the request's amount times this."""
    rise: Cause = "delivery"
    """The cause if the level of a stock rises."""
    fall: Cause = "payment"
    is_withdrawal: bool = False
    """A run fails if it has such requests, and none succeeds."""
    is_sent_in_stop: bool = False
    """Whether it is sent when the run accepts no new changes: it reads, or continues a reservation."""
    can_sell_out: bool = True
    """Whether ``insufficient`` means that a stock was sold out. For a refund, less is left to refund."""
    harmless_states: tuple[str, ...] = ()
    """If the reservation has one of these states, no status is a failure."""
    has_own_result: bool = True
    """False if it returns the result of another request."""
    status_of_none: str = "ok"

    def flows(self, amounts: Mapping[Any, int], factor: int = 1) -> dict[Flow, int]:
        """Return the changes by a request with these amounts, times `factor`, without those of quotas."""
        flows = {}
        for argument, amount in amounts.items():
            change = self.sign * amount * factor
            if flow := to_flow(argument, self.rise if change > 0 else self.fall):
                flows[flow] = change
        return flows


_LOCKS: Final = ("lock", "try_lock", "semaphore", "multi_lock", "read_lock", "write_lock")
_READS: Final = ("reservations", "history", "health", "expires_at", "quota_peek")
METHODS: Final = defaultdict(
    Method,
    deposit=Method(1),
    stock_add=Method(1, fall="loss"),
    refund=Method(1, rise="payment", can_sell_out=False),
    **dict.fromkeys(("withdraw", "stock_order", "transfer"), Method(-1, is_withdrawal=True)),
    **dict.fromkeys(("move", "change"), Method(1, is_withdrawal=True)),
    confirm=Method(-1, is_withdrawal=True, is_sent_in_stop=True),
    # Also at the end of a `with` block that has confirmed or cancelled by id.
    cancel=Method(harmless_states=("confirmed", "refunded", "cancelled"), is_sent_in_stop=True),
    extend=Method(is_sent_in_stop=True),
    outcome=Method(has_own_result=False, is_sent_in_stop=True),
    **dict.fromkeys(("balance", "stock_level"), Method(status_of_none="missing", is_sent_in_stop=True)),
    **dict.fromkeys(_READS, Method(is_sent_in_stop=True)),
    **dict.fromkeys(_LOCKS, Method(status_of_none="lock_busy")),
)
"""By the name of a request, without its strategy."""
