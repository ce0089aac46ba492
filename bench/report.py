"""Save results, and write the tables of README and docs.

The tables are between two comments: `<!-- bench: FIGURES BENCHMARKS -->` and `<!-- bench end -->`.

- With one figure, each benchmark is a row, and each client of the largest benchmark is a column. If calls
  of a strategy gave up, its rate also shows their share.
- With several figures, separated by commas, each client is a row. The first benchmark is the title.
  `asyncio/redislock` selects one client of a benchmark. `asyncio/` gives this layout to one figure, too.
- With the word `conditions` instead of figures, the text says how the benchmarks were measured.
  `differences` says only what differs from the first benchmark. `variation` says how much the rounds of all
  benchmarks have varied.

A cell shows the median of the rounds. All benchmarks of a table must belong to one group, whose results must
come from one commit.
"""

import dataclasses
import json
import re
import statistics
import subprocess
import sys
from pathlib import Path
from typing import Any, Final

from bench.figures import FIGURES, show, two_digits
from bench.job import Sample
from bench.rows import GROUPS, OF_STRATEGIES, ROWS

TOP: Final = Path(__file__).parents[1]
RESULTS: Final = Path(__file__).with_name("results.json")
_PARTS: Final = re.compile(r"[:;.] |, (?!\d{4}-)")  # of the conditions; the date belongs to the commit


def _figures_of(runs: list[Sample]) -> list[str]:
    """Return the figures that all rounds have. With a rate of 0, there is no CPU time per call."""
    return [figure for figure in FIGURES if all(figure in run for run in runs)]


def describe(title: str, samples: dict[str, list[Sample]]) -> str:
    """Return the medians of each client, and the median of the ratios to the first one in each round."""
    lines, first = [title], next(iter(samples.values()), [])
    for name, runs in samples.items():
        lines.append(f"  {name}")
        for figure in _figures_of(runs):
            ratios = [
                run[figure] / base[figure] for run, base in zip(runs, first, strict=True) if base.get(figure)
            ]
            ratio = f"{statistics.median(ratios):.3f}" if ratios else "-"
            value = show(figure, statistics.median(run[figure] for run in runs))
            lines.append(f"    {FIGURES[figure].title:<20} {value:>12} {ratio:>8}")
    return "\n".join(lines)


def load() -> dict[str, Any]:
    """Return the saved results by the names of the benchmarks. Exit if a group has several commits."""
    results = _read()
    for group in GROUPS.values():
        _check_commits({name: results[name]["commit"] for name in group if name in results})
    return results


def _check_commits(commits: dict[str, str]) -> None:
    if len(set(commits.values())) > 1:
        groups = {
            commit: [name for name in commits if commits[name] == commit] for commit in commits.values()
        }
        listing = "".join(f"\n  {commit}: {' '.join(names)}" for commit, names in groups.items())
        sys.exit(f"the results come from different commits; measure their group again:{listing}")


def _read() -> dict[str, Any]:
    results: dict[str, Any] = json.loads(RESULTS.read_text(encoding="utf-8"))
    return results


def current_commit() -> str:
    """Return the commit of this clone. Exit if code that is measured has changed since."""

    def git(*arguments: str) -> str:
        return subprocess.check_output(["git", *arguments], cwd=TOP, text=True).strip()

    if changed := git("status", "--porcelain", "src", "python", "cmake", "bench/*.py"):
        sys.exit(f"commit these changes and install them before you save results:\n{changed}")
    return git("rev-parse", "--short=10", "HEAD")


def save(name: str, commit: str, conditions: str, samples: dict[str, list[Sample]]) -> None:
    """Replace the saved result of a benchmark. Each figure has one value for each round."""
    clients = {
        client: {figure: [float(f"{run[figure]:.4g}") for run in runs] for figure in _figures_of(runs)}
        for client, runs in samples.items()
    }
    write({**_read(), name: {"commit": commit, "conditions": conditions, "clients": clients}})


def write(results: dict[str, Any]) -> None:
    """Save all results, with each client on one line."""
    text = json.dumps({name: results[name] for name in ROWS if name in results}, indent=1, ensure_ascii=False)
    text = re.sub(r"\{[^{}]+\}", lambda match: " ".join(match[0].split()), text)
    RESULTS.write_text(f"{text}\n", encoding="utf-8")


@dataclasses.dataclass
class _Cell:
    figure: str
    measured: dict[str, list[float]]
    """All figures of the client. Empty if the benchmark does not have this client."""
    shows_gave_up: bool = False

    def __str__(self) -> str:
        if self.figure not in self.measured:
            return "-"
        text = show(self.figure, statistics.median(self.measured[self.figure]))
        if self.shows_gave_up and (share := statistics.median(self.measured["gave_up"])):
            text += f" ({show('gave_up', share)} gave up)"
        return text


def _markdown(head: list[str], rows: dict[str, list[_Cell]]) -> str:
    lines = [head, ["---", *["---:"] * (len(head) - 1)]]
    lines += ([title, *map(str, cells)] for title, cells in rows.items())
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def _describe_variation() -> str:
    """Return how far the rounds of each saved timing are apart."""
    factors = [
        max(rounds) / min(rounds)
        for result in load().values()
        for client in result["clients"].values()
        for figure, rounds in client.items()
        if FIGURES[figure].is_timing and min(rounds)  # in a crowd, a rate can be 0
    ]
    deciles = statistics.quantiles(factors, n=10)
    half, most = two_digits(deciles[4]), two_digits(deciles[8])
    return (
        f"In half of the timings, the highest round was at most {half} times the lowest; in nine of ten, "
        f"at most {most} times."
    )


def _conditions(results: list[dict[str, Any]]) -> str:
    """Say how the results were measured. Commits with the same conditions share a paragraph."""
    commits: dict[str, list[str]] = {}
    for result in results:
        commits.setdefault(result["conditions"], []).append(result["commit"])
    return "\n\n".join(
        f"Commit {' or '.join(dict.fromkeys(hashes))}, {conditions}" for conditions, hashes in commits.items()
    )


def _differences(usual: dict[str, Any], other: dict[str, Any]) -> str:
    """Return those conditions of a result that the usual one does not have."""
    known, parts = (_PARTS.split(_conditions([each]).removesuffix(".")) for each in (usual, other))
    differing = [f"{part}." for part in parts if part not in known]
    return " ".join(["Conditions:", *differing]) if differing else ""


def table(figures: list[str], names: list[str]) -> str:
    """Return a Markdown table, as described above."""
    if figures == ["variation"]:
        return _describe_variation()
    results = load()
    benchmarks = [name.partition("/")[0] for name in names]
    if missing := [benchmark for benchmark in benchmarks if benchmark not in results]:
        sys.exit(f"there are no results of {', '.join(missing)}; measure their group with --save")
    if figures == ["conditions"]:
        return _conditions([results[name] for name in names])
    if figures == ["differences"]:
        return _differences(*(results[name] for name in names))
    if not any(group.keys() >= set(benchmarks) for group in GROUPS.values()):
        sys.exit(f"{', '.join(benchmarks)} do not take turns; put them into one group or separate tables")
    titles, rows = [FIGURES[figure].title for figure in figures], {}
    if len(figures) == 1 and "/" not in names[0]:
        columns = max((list(results[name]["clients"]) for name in names), key=len)
        for name in names:
            clients = results[name]["clients"]
            shows_gave_up = name in OF_STRATEGIES and figures == ["rate"]
            cells = [_Cell(figures[0], clients.get(column, {}), shows_gave_up) for column in columns]
            rows[ROWS[name].title] = cells
        return _markdown([*titles, *columns], rows)
    for name in names:
        benchmark, _, only = name.partition("/")
        clients = results[benchmark]["clients"]
        for client in [only] if only else clients:
            rows[client] = [_Cell(figure, clients[client]) for figure in figures]
    return _markdown([ROWS[benchmarks[0]].title, *titles], rows)


def render(page: str) -> str:
    """Return the text of a page with current tables."""

    def replace(match: re.Match[str]) -> str:
        figures, *names = match[2].split()
        return f"{match[1]}\n{table(figures.split(','), names)}\n{match[3]}"

    return re.sub(r"(<!-- bench: (.*?) -->)\n.*?(<!-- bench end -->)", replace, page, flags=re.DOTALL)


def update_pages() -> None:
    """Write the tables of README and docs."""
    for page in (TOP / "README.md", *TOP.glob("docs/**/*.md")):
        page.write_text(render(page.read_text(encoding="utf-8")), encoding="utf-8")
