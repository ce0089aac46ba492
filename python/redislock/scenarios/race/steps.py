"""The steps of a race as records and as text, for the command `redislock race`."""

from __future__ import annotations

import dataclasses
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

__all__ = ["NO_REPLY", "Step", "StepText", "describe_steps", "show_balance"]

NO_REPLY: Final = "reply lost"
"""`StepText.reply` of a step whose reply did not arrive."""


class StepText(NamedTuple):
    """Describes a step."""

    action: str
    """What the racer did."""
    request: str = ""
    """The abbreviated request."""
    reply: str = ""
    """The abbreviated reply."""
    prevented: str = ""
    """How the strategy prevented a lost update in this step; usually empty."""
    lost: str = ""
    """Which update was lost in this step; usually empty."""

    @property
    def notes(self) -> list[str]:
        """What was lost or prevented, if anything."""
        return ["LOST: " + self.lost] * bool(self.lost) + ["SAVED: " + self.prevented] * bool(self.prevented)


@dataclasses.dataclass(frozen=True)
class Step:
    """One turn of one buyer: on Redis a round trip, on PostgreSQL the statements around a read or a write."""

    number: int
    racer: str
    """The name: ``A``, ``B``, ..."""
    text: StepText
    seen: int | None
    """The balance that another client saw after the step."""
    commands: tuple[str, ...]
    """All commands that were sent together."""
    replies: tuple[str, ...]
    status: str
    """The buyer's final status if this was its last step, else empty."""

    @property
    def state(self) -> str:
        """The balance and the commands."""
        return f"balance {show_balance(self.seen)}  [{' | '.join(self.commands)}]"


def describe_steps(steps: Sequence[Step]) -> Iterator[str]:
    """Yield a line for each step, and one for each update that was lost or saved."""
    width = max((len(each.text.action) for each in steps), default=0)
    for each in steps:
        yield f"{each.number:>2}  {each.racer}: {each.text.action:<{width}}  {each.state}".rstrip()
        yield from (f"    {note}" for note in each.text.notes)


def show_balance(balance: int | None) -> str:
    """Return a balance as text."""
    return "missing" if balance is None else f"{balance:,}"
