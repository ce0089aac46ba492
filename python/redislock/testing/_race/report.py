"""Describes a run that has failed."""

from __future__ import annotations

import collections
import functools
import itertools
import os
import re
from typing import TYPE_CHECKING, Final

from redislock._servers.resp import to_text
from redislock.testing._race.model import CRASH, FAULTS, LOST_REPLY, PAUSE, SQL, Event

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence

    from redislock._servers.resp import Command
    from redislock.testing._race.model import Entry, Run, Step
    from redislock.testing._race.verdict import SerialRuns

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
_SQL_REMEDIES: Final = {
    LOST_REPLY: "a unique request id that is inserted in the same transaction as the change",
    CRASH: "one transaction for all writes, which must all go to the same server",
}
_MARKS: Final = {CRASH: "crashes", PAUSE: "is paused"}
_MAX_LINES: Final = 60
_MAX_ENTRY: Final = 250  # characters
_MAX_DATA: Final = 600


def describe(
    problem: str, run: Run, ends: str, faults: Collection[str], scripts: Mapping[bytes, bytes]
) -> str:
    """Return the message of a failure. `ends` is from `describe_ends`; `faults` are the active ones."""
    shown = [each for each in run.timeline if isinstance(each, Event) or each.commands or each.move.fault]
    # Polls repeat a line.
    line_of = functools.partial(_line, run=run, scripts=scripts)
    groups = [(line, list(group)) for line, group in itertools.groupby(shown, line_of)]
    lines = [
        f"{number:>3}  {line}{' (repeated)' * (len(group) > 1)}"
        for number, (line, group) in enumerate(groups, 1)
    ]
    lines[_MAX_LINES:] = ["  ..."] * (len(lines) > _MAX_LINES)
    parts = [problem, "\n".join(lines), ends]
    if (fault := run.fault) and not run.unstopped:
        number = next(number for number, (_, group) in enumerate(groups, 1) if fault in group)
        parts.append(_explain(run, fault, number, faults))
    return "\n\n".join(filter(None, [*parts, f'Repeat it with order="{run.order}"']))


def describe_ends(run: Run, serial: SerialRuns, orders: Mapping[str, Run], *, shows_orders: bool) -> str:
    """Return the results and data of a run, and of serial orders. Of long data, show only what differs."""
    ends = {"this run": run} | {" then ".join(order): each for order, each in orders.items()}
    lengths = [[len(str(entry)) + 2 for entry in each.data] for each in ends.values()]
    if not orders or all(sum(each) <= _MAX_DATA and max(each, default=0) <= _MAX_ENTRY for each in lengths):
        shown = ends if shows_orders else {"this run": run}
        return "\n".join(_end(name, each, list(map(str, each.data))) for name, each in shown.items())
    own = serial.masked_data(run)
    others = {name: serial.masked_data(each) for name, each in ends.items() if each is not run}
    nearest = min(others, key=lambda name: len(_only_in(own, others[name]) + _only_in(others[name], own)))
    return "\n".join(
        [
            "  The data are long. This is only what differs from the nearest serial order:",
            _end("this run", run, _only_in(own, others[nearest])),
            _end(nearest, ends[nearest], _only_in(others[nearest], own)),
        ]
    )


def _only_in(data: Sequence[tuple[str, Entry]], other: Sequence[tuple[str, Entry]]) -> list[str]:
    """Return the entries that the other data lack. A long one begins shortly before its first difference."""
    left, found = collections.Counter(text for text, _ in other), []
    for text, entry in data:
        left[text] -= 1
        if left[text] < 0:
            common = [len(os.path.commonprefix([text, each])) for each, _ in other]  # noqa: RUF071 - no paths
            start = max(common, default=0) - _MAX_ENTRY // 3
            is_cut = len(str(entry)) > _MAX_ENTRY and start > len(entry.key)
            rest = text.partition("\0")[0][max(text.rfind(" ", 0, start), start - _MAX_ENTRY // 10) :]
            found.append(f"{entry.key} = ...{rest}" if is_cut else str(entry))
    return found or ["no other data"]


def _end(name: str, run: Run, entries: Sequence[str]) -> str:
    results = ", ".join(f"{name} {outcome}" for name, outcome in sorted(run.outcomes.items()))
    data = ", ".join(_shorten(each, _MAX_ENTRY) for each in entries) or "no data"
    return f"  {name}: {results or 'no results'}; {_shorten(data, _MAX_DATA)}"


def _line(item: Step | Event, run: Run, scripts: Mapping[bytes, bytes]) -> str:
    if isinstance(item, Event):
        caller, text = item
        text = text or f"{'' if run.outcomes[caller].raised else 'returns '}{run.outcomes[caller]}"
    else:
        caller, fault = item.move
        commands = _shorten(" | ".join(_command(each, scripts) for each in item.commands), 160)
        is_transaction = bool(item.commands) and item.commands[-1][0].upper() == b"EXEC"
        shown = [to_text(each) for each in (item.replies[-1:] if is_transaction else item.replies)]
        replies = " | ".join(_shorten(each, 40 if len(shown) > 1 else 80) for each in shown or ["waits"])
        text = _MARKS.get(fault) or f"{commands}{replies and ' -> '}{replies}{' (reply lost)' * bool(fault)}"
    return f"{'    ' * 'ABC'.index(caller)}{caller or '-'}  {text}"


def _command(command: Command, scripts: Mapping[bytes, bytes]) -> str:
    name, *words = map(to_text, command)
    if command[0] == SQL:  # an ORM casts all parameters, and names all columns
        text = re.sub(r"::[A-Z]+\b", "", words[0])
        return re.sub(r"(?s)^(\s*SELECT )(?:(?!\bFROM\b).){50,}(\sFROM\b)", r"\1...\2", text)
    if name.upper().startswith("EVAL") and words:
        first_line, *more = to_text(scripts.get(command[1].lower(), command[1])).strip().splitlines() or [""]
        name, words = f'{name} "{_shorten(first_line, 60)}{" ..." * bool(more)}"', words[1:]
    return " ".join([name, *(_shorten(each, 24) for each in words)])


def _explain(run: Run, step: Step, number: int, faults: Collection[str]) -> str:
    caller, fault = step.move
    later = run.steps[run.steps.index(step) + 1 :]
    commands = [each.commands for each in later if each.move.caller == caller]
    retry = ", and the client sent the command again" if step.commands in commands else ""
    has_sql = any(command[0] == SQL for each in run.steps for command in each.commands)
    remedies = _REMEDIES | _SQL_REMEDIES if has_sql else _REMEDIES
    others = [name for name in faults if FAULTS[name] != fault]
    return (
        f"{_WHAT_HAPPENED[fault].format(caller=caller, number=number, retry=retry)}\n"
        f"What usually prevents this: {remedies[fault]}.\n"
        f"To switch this fault off, pass faults={others}."
    )


def _shorten(text: str, width: int) -> str:
    text = " ".join(text.split())
    return text if len(text) <= width else f"{text[: width - 3]}..."
