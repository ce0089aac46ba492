"""The warnings of a search: the reasons why it may have missed a mistake. This module makes no runs."""

import dataclasses
import warnings
from collections.abc import Iterable, Sequence
from typing import Final

import redislock
from redislock._base.text import printable
from redislock._tools.servers.resp import to_text
from redislock.testing._race.model import Outcome, Run
from redislock.testing._race.report import shorten
from redislock.testing._race.verdict import SerialRuns

__tracebackhide__ = True  # pytest shows the report without these frames

_LEFT_PLAN: Final = "a run could not follow its order, because the callers' commands vary"
_DELETED: Final = (
    "keys that exist before the search are deleted, so a lost update can pass: {}. Create them in setup=. "
    "If the callers do not need them, delete them first, as with flushall()"
)
_NOT_COMPARED: Final = (
    "the binary values of {} differ between equal runs, so they were not compared. check= ends this warning"
)
_NUMBERS_NOT_COMPARED: Final = (
    "the numbers in {} differ between equal runs, so they were not compared, and a lost update can pass. "
    "Use constants in setup and load objects inside the callers, or pass check="
)
_RESULTS_NOT_COMPARED: Final = (
    "the results contain objects without a __repr__ ({}). All objects of such a class count as equal, so a "
    "lost update can pass, and correct code can fail. Return a value that shows the outcome, such as a "
    "response's status and its parsed JSON, or pass check="
)
_NOT_MIXED: Final = (
    "no run has mixed the requests of the callers, so a lost update can pass. Likely causes: a blocked event "
    "loop, a shared connection, or a mutex"
)
_NOT_REPEATED: Final = (
    "the requests of {} occur in one serial run, but not in an equal one, so a lost update can pass. Reset "
    "objects and caches in setup, or load objects inside the callers"
)
_NEW_RESULTS: Final = (
    'no serial order gives these results: {}. A refusal such as "busy" is harmless; any other result may be '
    "wrong. check= ends this warning"
)
_UNEXPECTED_WRITERS: Final = (
    'the callers {} have each written in one run (order="{}"), which happens in no serial order. They return '
    'None, which can hide a lost update. Return a different value for each outcome, such as "ok" and '
    '"sold out". If all callers may write, for example to acquire a lock or to fill a cache, pass check='
)
_HALF_DONE: Final = (
    'keys with an expiry can keep a part of a change: {} (order="{}"). This is harmless for a cache or a '
    "rate limit. Otherwise, use one script or transaction. check= ends this warning"
)
_EARLY_ANSWER: Final = (
    "a repetition returns too early: if it comes before {locks} has expired, {caller} {outcome}, but {wrong} "
    '(order="{order}"). If this answer ends the deliveries, the event is lost. Let the caller raise an '
    "exception while the lock is busy, or wait for it"
)
_MAX_DATA: Final = 200  # characters
_REFUSALS: Final = (
    redislock.ConcurrencyError,
    redislock.IdempotencyMismatchError,
    redislock.LockBusyError,
    redislock.ReservationError,
    redislock.StatusError,
    redislock.TimeoutError,  # of `once` and of rate limits
)


@dataclasses.dataclass
class Doubts:
    """Collects what may be wrong with the runs that have passed."""

    deleted_keys: Sequence[str] = ()
    is_unmixed: bool = False
    left_plan: bool = False
    about_fault: str = ""
    """The warning about the first run with a fault that may be wrong."""
    _new_results: dict[str, str] = dataclasses.field(default_factory=dict)
    """Values and exceptions that no serial order gives, each with the order that repeats it."""
    _about_writers: str = ""
    """The warning about the first run with unexpected writers."""

    def note_results(self, run: Run, serial: SerialRuns) -> None:
        """Look at the results of a run without a fault."""
        for name in sorted(serial.new_results(run)):
            if not is_refusal(run.outcomes[name]):
                self._new_results.setdefault(f"{name} {_summarize(run.outcomes[name])}", run.order)
        if not self._about_writers and (writers := serial.unexpected_writers(run)):
            self._about_writers = _UNEXPECTED_WRITERS.format(" and ".join(sorted(writers)), run.order)

    def note_half_done(self, run: Run, serial: SerialRuns) -> None:
        """Take a run that has passed only because its lasting keys were not compared."""
        unchanged = {text for text, _ in serial.masked_data(serial.by_order[""][-1])}
        changed = [entry for text, entry in serial.masked_data(run) if text not in unchanged]
        shown = ", ".join(str(entry) for entry in changed if serial.is_lasting(entry.key))
        shown = shorten(shown, _MAX_DATA) or "they are unchanged or deleted"
        self.about_fault = _HALF_DONE.format(shown, run.order)

    def note_early_answer(self, run: Run, *, has_check: bool) -> None:
        """Take a wrong run whose repetition has returned while the locks remained."""
        self.about_fault = _EARLY_ANSWER.format(
            locks=shorten(", ".join(sorted(map(to_text, run.locks))), _MAX_DATA),
            caller=run.repeated,
            outcome=_summarize(run.outcomes[run.repeated]),
            wrong="check fails" if has_check else "the data are wrong",
            order=run.order,
        )

    def texts(self, serial: SerialRuns, *, has_check: bool) -> list[str]:
        """Return all warnings, including those about the serial runs."""
        texts = [describe_deletion(self.deleted_keys)] if self.deleted_keys else []
        texts += [_NOT_MIXED] * self.is_unmixed + [_LEFT_PLAN] * self.left_plan
        if callers := serial.sometimes_silent():
            texts.append(_NOT_REPEATED.format(" and ".join(sorted(callers))))
        if not has_check and (names := serial.masked_numbers()):
            texts.append(_NUMBERS_NOT_COMPARED.format(", ".join(sorted(names))))
        if not has_check and (keys := serial.masked_binary_keys()):
            texts.append(_NOT_COMPARED.format(", ".join(sorted(keys))))
        if not has_check and (classes := serial.classes_without_repr()):
            texts.append(_RESULTS_NOT_COMPARED.format(", ".join(sorted(classes))))
        if shown := [f'{text} (order="{order}")' for text, order in self._new_results.items()]:
            texts.append(_NEW_RESULTS.format("; ".join(shown[:5])))
        return [*texts, *filter(None, [self._about_writers, self.about_fault])]


def describe_deletion(keys: Sequence[str]) -> str:
    """Return the warning that these keys are deleted."""
    return _DELETED.format(printable(shorten(", ".join(keys), _MAX_DATA)))


def warn(texts: Iterable[str], failure: Exception | None = None) -> None:
    """If a filter turns warnings into errors, add them as notes to the failure, or to the first of them."""
    first = failure
    for text in texts:
        try:
            warnings.warn(f"race: {printable(text)}", RuntimeWarning, stacklevel=4)
        except RuntimeWarning as error:
            if first is None:
                first = error
            else:
                first.add_note(f"\nRuntimeWarning: {error}")
    if first is not None and failure is None:
        raise first


def _summarize(outcome: Outcome) -> str:
    """Of an exception, keep only the first line. The others can contain process ids, which vary."""
    if not outcome.raised:
        return f"returns {outcome}"
    first_line, has_more, _ = str(outcome).partition("\\n")
    return first_line + "..." * bool(has_more)


def is_refusal(outcome: Outcome) -> bool:
    """Return whether a caller has returned or raised one of redislock's refusals."""
    value = outcome.value
    if isinstance(value, BaseException):
        return isinstance(value, _REFUSALS)
    if isinstance(value, redislock.Status):
        return value != redislock.Status.ok
    return type(value).__module__.partition(".")[0] == "redislock" and not value
