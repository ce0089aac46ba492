"""Describes a run that has failed."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Final

from redislock._servers.resp import to_text
from redislock.testing._race.model import CRASH, FAULTS, LOST_REPLY, PAUSE, Event

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from redislock.testing._race.model import Run, Step

_WHAT_HAPPENED: Final = {
    LOST_REPLY: "The reply to step {number} was lost{retry}.",
    CRASH: "{caller} crashed at step {number}, and could not finish or clean up.",
    PAUSE: "{caller} was paused at step {number} until its lock had expired, and then continued.",
}
_REMEDIES: Final = {
    LOST_REPLY: "an idempotency key that is stored in the same script or transaction as the change",
    CRASH: "one script or transaction for all writes, and an expiry for each lock",
    PAUSE: "a script that writes only if the caller still holds the lock, or a fencing token",
}
_MARKS: Final = {CRASH: "crashes", PAUSE: "is paused"}
_MAX_LINES: Final = 60


def describe(problem: str, run: Run, serial: Mapping[str, Run], faults: Collection[str]) -> str:
    """Return the message of a failure. `serial` has the runs to compare it with, `faults` the active ones."""
    shown = [each for each in run.timeline if isinstance(each, Event) or each.commands or each.move.fault]
    # Polls repeat a line.
    groups = [(line, list(group)) for line, group in itertools.groupby(shown, _line)]
    lines = [
        f"{number:>3}  {line}{' (repeated)' * (len(group) > 1)}"
        for number, (line, group) in enumerate(groups, 1)
    ]
    lines[_MAX_LINES:] = ["  ..."] * (len(lines) > _MAX_LINES)
    ends = {"this run": run} | {" then ".join(order): each for order, each in serial.items()}
    parts = [problem, "\n".join(lines), "\n".join(f"  {name}: {_end(each)}" for name, each in ends.items())]
    if fault := run.fault:
        number = next(number for number, (_, group) in enumerate(groups, 1) if fault in group)
        parts.append(_explain(run, fault, number, faults))
    return "\n\n".join(filter(None, [*parts, f'Repeat it with order="{run.order}"']))


def _line(item: Step | Event) -> str:
    if isinstance(item, Event):
        caller, text = item
    else:
        caller, fault = item.move
        words = [[_shorten(to_text(word), 24) for word in each] for each in item.commands]
        commands = " | ".join(map(" ".join, words))
        replies = " | ".join(_shorten(to_text(each), 40) for each in item.replies) or "waits"
        text = _MARKS.get(fault) or f"{_shorten(commands, 160)} -> {replies}{' (reply lost)' * bool(fault)}"
    return f"{'    ' * 'ABC'.index(caller)}{caller or '-'}  {text}"


def _end(run: Run) -> str:
    results = ", ".join(f"{name} {outcome}" for name, outcome in sorted(run.outcomes.items()))
    data = ", ".join(_shorten(str(each), 120) for each in run.data) or "no data"
    return f"{results or 'no results'}; {_shorten(data, 600)}"


def _explain(run: Run, step: Step, number: int, faults: Collection[str]) -> str:
    caller, fault = step.move
    later = run.steps[run.steps.index(step) + 1 :]
    commands = [each.commands for each in later if each.move.caller == caller]
    retry = ", and the client sent the command again" if step.commands in commands else ""
    others = [name for name in faults if FAULTS[name] != fault]
    return (
        f"{_WHAT_HAPPENED[fault].format(caller=caller, number=number, retry=retry)}\n"
        f"What usually prevents this: {_REMEDIES[fault]}.\n"
        f"To switch this fault off, pass faults={others}."
    )


def _shorten(text: str, width: int) -> str:
    text = " ".join(text.split())
    return text if len(text) <= width else f"{text[: width - 3]}..."
