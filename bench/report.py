"""Save results, and write the tables of README and docs.

The tables are between two comments: `<!-- bench: FIGURES BENCHMARKS -->` and `<!-- bench end -->`.

- With one figure, each benchmark is a row, and each client of the first benchmark is a column. A row can
  have another figure: `server_cpu:server`. If calls of a strategy gave up, its cell also has their share.
- With several figures, separated by commas, each client is a row. The first benchmark is the title.
  `asyncio/redislock` selects one client of a benchmark.
- With the word `conditions` instead of figures, the text says how the benchmarks were measured.

All results about strategies must come from one commit, and so must all others, so that the tables cannot
contradict each other.
"""

from __future__ import annotations

import json
import re
import statistics
import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from bench.rows import OF_STRATEGIES, ROWS

if TYPE_CHECKING:
    from bench.job import Sample

TOP: Final = Path(__file__).parents[1]
RESULTS: Final = Path(__file__).with_name("results.json")
FIGURES: Final = {
    "rate": ("per second", 1, ""),
    "cpu": ("client CPU time", 1, " µs"),
    "server_cpu": ("server CPU time", 1, " µs"),
    "mean": ("mean latency", 1e3, " ms"),
    "p50": ("median latency", 1e3, " ms"),
    "p99": ("p99 latency", 1e3, " ms"),
    "service_p99": ("p99 since start", 1e3, " ms"),
    "gave_up": ("gave up", 100, "%"),
    "attempts": ("attempts", 1, ""),
    "round_trips": ("round trips", 1, ""),
    "commands": ("commands", 1, ""),
    "lost": ("money lost", 100, "%"),
    "wait": ("calls wait", 1, " s"),
    "limit": ("at most per second", 1, ""),
    "memory": ("memory", 1, " bytes"),
    "keys": ("keys", 1, ""),
}
"""Title, factor and unit of each figure. Attempts, times and the like are per successful call.

`gave_up` is a share of all calls, `lost` a share of the money that was paid out.
"""


def show(figure: str, value: float) -> str:
    """Return the value with three significant digits and its unit."""
    _, factor, unit = FIGURES[figure]
    return f"{float(f'{value * factor:.3g}'):,.10g}{unit}"


def describe(title: str, samples: dict[str, list[Sample]]) -> str:
    """Return the medians of each client, and the median of the ratios to the first one in each round."""
    lines, first = [title], next(iter(samples.values()), [])
    for name, runs in samples.items():
        lines.append(f"  {name}")
        for figure in filter(runs[0].__contains__, FIGURES):
            ratios = [
                run[figure] / base[figure] for run, base in zip(runs, first, strict=True) if base.get(figure)
            ]
            ratio = f"{statistics.median(ratios):.3f}" if ratios else "-"
            value = show(figure, statistics.median(run[figure] for run in runs))
            lines.append(f"    {FIGURES[figure][0]:<20} {value:>12} {ratio:>8}")
    return "\n".join(lines)


def quartiles(values: list[float]) -> list[float]:
    """Return the quartiles with five significant digits: three numbers, or one if there was only one run."""
    cuts = statistics.quantiles(values, n=4, method="inclusive") if len(values) > 1 else values
    return [float(f"{each:.5g}") for each in cuts]


def median(cuts: list[float]) -> float:
    """Return the median from the result of `quartiles`."""
    return cuts[len(cuts) // 2]


def load() -> dict[str, Any]:
    """Return the saved results by the names of the benchmarks. Exit if they come from different commits."""
    results = _read()
    _check_commits({name: each["commit"] for name, each in results.items() if name in OF_STRATEGIES})
    _check_commits({name: each["commit"] for name, each in results.items() if name not in OF_STRATEGIES})
    return results


def _check_commits(commits: dict[str, str]) -> None:
    if len(set(commits.values())) > 1:
        groups = {
            commit: [name for name in commits if commits[name] == commit] for commit in commits.values()
        }
        listing = "".join(f"\n  {commit}: {' '.join(names)}" for commit, names in groups.items())
        sys.exit(f"the results come from different commits; measure the older ones again:{listing}")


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
    """Replace the saved result of a benchmark."""
    clients = {
        client: {figure: quartiles([run[figure] for run in runs]) for figure in FIGURES if figure in runs[0]}
        for client, runs in samples.items()
    }
    write({**_read(), name: {"commit": commit, "conditions": conditions, "clients": clients}})


def write(results: dict[str, Any]) -> None:
    """Save all results, with each client on one line."""
    text = json.dumps({name: results[name] for name in ROWS if name in results}, indent=1, ensure_ascii=False)
    text = re.sub(r"\{[^{}]+\}", lambda match: " ".join(match[0].split()), text)
    RESULTS.write_text(f"{text}\n", encoding="utf-8")


def table(figures: list[str], names: list[str]) -> str:
    """Return a Markdown table, as described above."""
    results = load()
    if figures == ["conditions"]:
        return "\n\n".join(
            dict.fromkeys("Commit {commit}, {conditions}".format(**results[each]) for each in names)
        )

    def cells(benchmark: str, client: str, *figures: str) -> list[str]:
        """Return the medians of a client, and - for figures that were not measured."""
        values = results[benchmark]["clients"].get(client, {})
        return [show(each, median(values[each])) if each in values else "-" for each in figures]

    def cell_with_share(benchmark: str, client: str, figure: str) -> str:
        value, share = cells(benchmark, client, figure, "gave_up")
        return f"{value} ({share} gave up)" if benchmark in OF_STRATEGIES and share != "0%" else value

    titles = [FIGURES[each][0] for each in figures]
    if len(figures) == 1:
        columns = list(results[names[0]]["clients"])
        head = [*titles, *columns]
        lines = []
        for name in names:
            own, _, benchmark = name.rpartition(":")
            figure = own or figures[0]
            lines.append(
                [ROWS[benchmark].title, *(cell_with_share(benchmark, each, figure) for each in columns)]
            )
    else:
        head = [ROWS[names[0].partition("/")[0]].title, *titles]
        lines = []
        for name in names:
            benchmark, _, only = name.partition("/")
            clients = [only] if only else [each.name for each in ROWS[benchmark].clients]
            measured = [each for each in clients if each in results[benchmark]["clients"]]
            lines += ([each, *cells(benchmark, each, *figures)] for each in measured)
    rule = ["---", *["---:"] * (len(head) - 1)]
    return "\n".join(f"| {' | '.join(line)} |" for line in (head, rule, *lines))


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
