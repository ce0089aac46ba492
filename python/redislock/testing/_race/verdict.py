"""Decides whether a run is correct: its results and data must be those of a serial order of the callers.

Tokens and timestamps differ between runs. So texts are split into words, and a word is masked unless some
serial order gives it in all its repetitions.
"""

from __future__ import annotations

import collections
import re
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from redislock.testing._race.model import Run

_BUGS: Final = (AssertionError, TypeError)
_WORD: Final = re.compile(r"(?:[\w.+/-]|(?<=\d):(?=\d\d\b))+")  # 12:30:59 is one word


def find_defect(run: Run) -> str:
    """Return why a run is wrong whatever its results are, or an empty string."""
    if run.hanging:
        return f"{' and '.join(run.hanging)} did not end within the timeout"
    for name, outcome in run.outcomes.items():
        error = outcome.value  # pytest.fail raises an error that is no Exception
        if outcome.raised and (isinstance(error, _BUGS) or not isinstance(error, Exception)):
            return f"{name} {outcome}"
    return ""


class SerialRuns:
    """The runs in which the callers do not overlap: for each order of each subset, its repetitions."""

    def __init__(self, runs: Mapping[str, Sequence[Run]]) -> None:
        self.by_order = runs
        self.all = [run for repetitions in runs.values() for run in repetitions]
        self._stable = {word for each in runs.values() for word in set.intersection(*map(_words, each))}
        self._keys = {key for each in runs.values() for key in set.intersection(*map(self._keys_of, each))}
        self._writers = {step.move.caller for run in self.all for step in run.steps if step.wrote}
        self._results = {each for run in self.all for each in self._results_of(run).items()}

    def is_left_behind(self, key: str) -> bool:
        """Return whether a serial order ends with such a key in all its repetitions."""
        return self._mask(key) in self._keys

    def has_changing_binary_data(self) -> bool:
        """Return whether the repetitions of an order differ in texts that cannot be split into words."""
        return any(
            len({tuple(text for text in _texts(run) if "\\x" in text) for run in repetitions}) > 1
            for repetitions in self.by_order.values()
        )

    def new_numbers(self, run: Run) -> set[tuple[str, str]]:
        """Return the callers and their masked results, if these contain digits and no serial run has them."""
        new = self._results_of(run).items() - self._results
        return {(name, result) for name, result in new if re.search(r"\d", str(run.outcomes[name]))}

    def unmask_constants(self, run: Run, repetition: Run) -> None:
        """Stop masking words that both runs contain, but no serial run between them: no clock gives those."""
        self._stable |= (_words(run) & _words(repetition)).difference(*map(_words, self.all))

    def explain(self, run: Run) -> bool:
        """Return whether a serial run has the same results and data.

        A writer that has crashed, or has a result such as "busy" that no serial run gives, may or may not
        have had its effect. So the serial run need not contain it.
        """
        certain = {
            name: result
            for name, result in self._results_of(run).items()
            if (name, result) in self._results or name not in self._writers
        }
        victim = run.outcomes[run.fault.move.caller] if run.fault else None
        with_expiring = not (victim and (victim.crashed or victim.raised))  # it could not clean up
        data = self._data_of(run, with_expiring=with_expiring)
        return any(
            certain.items() <= self._results_of(each).items()
            and self._data_of(each, with_expiring=with_expiring) == data
            for each in self.all
        )

    def _keys_of(self, run: Run) -> set[str]:
        return {self._mask(entry.key) for entry in run.data}

    def _results_of(self, run: Run) -> dict[str, str]:
        return {name: self._mask(str(outcome)) for name, outcome in run.outcomes.items()}

    def _data_of(self, run: Run, *, with_expiring: bool) -> collections.Counter[str]:
        """Return the masked data, without locks that are left over."""
        return collections.Counter(
            self._mask(str(entry))
            for entry in run.data
            if not entry.expires or (with_expiring and self.is_left_behind(entry.key))
        )

    def _mask(self, text: str) -> str:
        return _WORD.sub(lambda word: word[0] if word[0] in self._stable else "*", text)


def _texts(run: Run) -> list[str]:
    return [str(each) for each in (*run.outcomes.values(), *run.data)]


def _words(run: Run) -> set[str]:
    """Include the keys of locks: if `order:lock` were masked, it would look like a key `order:<token>`."""
    return set(_WORD.findall(" ".join([*_texts(run), *run.expiring_keys])))
