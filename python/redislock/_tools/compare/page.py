"""Writes a comparison as one self-contained web page: conclusion, charts, table and settings.

The page has a light and a dark mode, works on phones and in print, has no scripts and loads no other files.
"""

from collections.abc import Iterator, Mapping, Sequence
from html import escape
from typing import Any, Final

from redislock._base.text import show_duration
from redislock._tools.compare import plots
from redislock._tools.compare.conclusion import conclude, notes
from redislock._tools.compare.metrics import CHARTS
from redislock._tools.compare.record import Results, describe_contenders, servers
from redislock._tools.compare.sweep import Cell
from redislock._tools.compare.table import columns, tables
from redislock.load._chart_styles import STYLES

_STYLE: Final = """
:root { color-scheme: light dark; --page: #ffffff; --ink: #1c1f23; --soft: #5b626b; --rule: #d9dde2;
  --good: #18713f; --bad: #b3261e; --warn: #8a5a00; }
@media (prefers-color-scheme: dark) { :root { --page: #15181c; --ink: #e8eaed; --soft: #a3abb5;
  --rule: #3a4149; --good: #6fd08f; --bad: #ff8a80; --warn: #f2c063; } }
* { box-sizing: border-box; }
body { max-width: 94rem; margin: 0 auto; padding: 1rem; background: var(--page); color: var(--ink);
  font: 16px/1.5 system-ui, sans-serif; }
h1 { font-size: 1.5rem; margin: 0 0 .25rem; } h2 { font-size: 1.15rem; margin: 2rem 0 .5rem; }
h3 { font-size: 1rem; margin: 1rem 0 .25rem; font-weight: 600; }
p { margin: .25rem 0; } .soft { color: var(--soft); }
.ok { color: var(--good); } .warn { color: var(--warn); } .lost { color: var(--bad); }
.lost, .advice { font-weight: 600; }
.charts { display: grid; grid-template-columns: repeat(auto-fit, minmax(min(100%, 18rem), 1fr)); gap: 1rem; }
figure { margin: 0; min-width: 0; } figcaption { font-size: .9rem; color: var(--soft); }
svg { display: block; width: 100%; max-width: 30rem; height: auto; }
svg text { font-family: inherit !important; }
.legend span { display: inline-block; margin-right: 1rem; }
.legend svg { display: inline-block; width: .9rem; height: .9rem; margin-right: .3rem; vertical-align: -2px; }
.scroll { overflow-x: auto; }
table { border-collapse: collapse; font-size: .9rem; font-variant-numeric: tabular-nums; }
th, td { padding: .3rem .4rem; text-align: right; white-space: nowrap; border-bottom: 1px solid var(--rule); }
th { color: var(--soft); font-weight: 600; font-size: .8rem; vertical-align: bottom; }
th:first-child, td:first-child, .left { text-align: left; }
th:first-child, td:first-child { position: sticky; left: 0; background: var(--page); }
tbody + tbody { border-top: 2px solid var(--soft); }
@media print { th, td { padding: .2rem; font-size: .5rem; } }
dl { display: grid; grid-template-columns: minmax(6rem, max-content) 1fr; gap: .2rem 1rem; margin: 0; }
dt { color: var(--soft); } dd { margin: 0; overflow-wrap: anywhere; }
"""


def page(results: Results, facts: Mapping[str, Any]) -> str:
    """Return the HTML. `facts` is the data that `--json` writes."""
    cells = results.cells
    names = list(dict.fromkeys(cell.strategy for cell in cells))
    started = facts["started"].replace("T", " ").replace("+00:00", " UTC")
    descriptions = "; ".join(server["description"] for server in servers(facts).values())
    parts = [
        (
            '<!doctype html>\n<html lang="en">\n<head>\n<meta charset="utf-8">\n'
            '<meta name="viewport" content="width=device-width, initial-scale=1">\n'
            f"<title>redislock compare: {escape(', '.join(results.strategies))}</title>\n"
            f"<style>{_STYLE}{_colours(names)}</style>\n</head>\n<body>\n<h1>redislock compare</h1>\n"
        ),
        f'<p class="soft">{escape(started)}, {escape(descriptions)}</p>\n',
        *_conclusion(results),
        *_charts(cells),
        *_tables(cells),
        *_notes(cells),
        *_settings(facts),
        "</body>\n</html>\n",
    ]
    return "".join(parts)


def _colours(names: Sequence[str]) -> str:
    """Return the rules that give each strategy its colour, in light and dark mode."""
    light = " ".join(f"--{name}: {STYLES[name].colour};" for name in names)
    dark = " ".join(f"--{name}: {STYLES[name].dark_colour};" for name in names)
    return f":root {{ {light} }}\n@media (prefers-color-scheme: dark) {{ :root {{ {dark} }} }}\n"


def _conclusion(results: Results) -> Iterator[str]:
    yield "<h2>Conclusion</h2>\n"
    if results.interrupted:
        yield '<p class="warn">Ended early: these are the results so far.</p>\n'
    if results.error:
        yield f'<p class="lost">{escape(str(results.error))}</p>\n'
    for sentence, is_warning in conclude(results):
        yield f'<p class="{"lost" if is_warning else "advice"}">{escape(sentence)}</p>\n'


# ---- charts


def _charts(cells: Sequence[Cell]) -> Iterator[str]:
    if not cells:
        return
    dimension, charts = plots.panels(cells)
    lost_money = {cell.strategy for cell in cells if cell.lost}
    yield "<h2>Charts</h2>\n"
    if dimension is not None:
        names = dict.fromkeys(cell.strategy for cell in cells)
        yield f'<p class="legend">{"".join(_legend(name, name in lost_money) for name in names)}</p>\n'
    for title, chosen in charts.items():
        yield f"<h3>{escape(title)}</h3>\n" if title else ""
        yield '<div class="charts">\n'
        for metric in CHARTS:
            yield f"<figure><figcaption>{metric.label}</figcaption>"
            yield f"{plots.as_svg(chosen, dimension, metric)}</figure>\n"
        yield "</div>\n"


def _legend(name: str, has_loss: bool) -> str:
    marker = f'<path style="fill: var(--{name})" d="{STYLES[name].marker_path}"/>'
    loss = ' <b class="lost">lost money</b>' if has_loss else ""
    return f'<span><svg viewBox="-6 -6 12 12" aria-hidden="true">{marker}</svg>{escape(name)}{loss}</span>'


# ---- tables


def _tables(cells: Sequence[Cell]) -> Iterator[str]:
    if cells:
        yield "<h2>Results</h2>\n"
    for title, rows in tables(cells).items():
        yield f"<h3>{escape(title)}</h3>\n"
        yield from _table(rows)


def _table(cells: Sequence[Cell]) -> Iterator[str]:
    numbers = list(columns(cells))
    yield '<div class="scroll"><table>\n<thead><tr>'
    yield '<th>strategy</th><th class="left">consistency<br>check</th>'
    yield "".join(f"<th>{heading}</th>" for heading, _ in numbers).replace("\n", "<br>")
    yield "</tr></thead>\n<tbody>\n"
    for row, cell in enumerate(cells):
        if row and cell.point != cells[row - 1].point:
            yield "</tbody>\n<tbody>\n"
        mark = " <span class='warn'>!</span>" if cell.refused_statuses() else ""
        check = cell.report.consistency
        yield f"<tr><td>{escape(cell.strategy)}{mark}</td>"
        yield f'<td class="left {"ok" if check.passed else "lost"}">{escape(check.summary)}</td>'
        yield f"{''.join(f'<td>{escape(texts[row])}</td>' for _, texts in numbers)}</tr>\n"
    yield "</tbody></table></div>\n"


def _notes(cells: Sequence[Cell]) -> Iterator[str]:
    texts = [escape(text) for text, _ in notes(cells)]
    if texts:
        yield "<h2>Notes</h2>\n" + "".join(f"<p>{text}</p>\n" for text in texts)


# ---- settings


def _settings(facts: Mapping[str, Any]) -> Iterator[str]:
    cpu, versions = facts["cpu"], facts["versions"]
    shown = {
        "command": " ".join(facts["command"]),
        **{name: _describe_server(server, facts) for name, server in servers(facts).items()},
        "machine": f"{cpu['model'] or cpu['machine']}, {cpu['usable']} cores",
        "versions": ", ".join(f"{name} {versions[name]}" for name in ("redislock", "hiredis", "python")),
        **{name: _text(value, name) for name, value in facts["settings"].items() if value is not None},
        "seed": str(facts["seed"]),
    }
    if shown["keys"] == "hot":  # there is no choice of accounts
        del shown["keys"]
    if "count" in shown:  # it replaces the duration
        del shown["duration"]
    rows = "".join(f"<dt>{escape(name)}</dt><dd>{escape(text)}</dd>\n" for name, text in shown.items())
    yield f"<h2>Settings</h2>\n<dl>\n{rows}</dl>\n"


def _describe_server(server: Mapping[str, Any], facts: Mapping[str, Any]) -> str:
    """Return the version, the durability and the round trip of the Redis server or of the database."""
    if persistence := server.get("persistence"):
        aof = f"on, appendfsync {persistence['appendfsync'] or 'unknown'}" if persistence["aof"] else "off"
        save = "unknown" if persistence["save"] is None else persistence["save"] or "off"
        durability = f"append-only file {aof}, save {save}"
        round_trip = f"{show_duration(facts['round_trip'])} for a PING"
    else:
        durability = ", ".join(f"{name} {value}" for name, value in server["details"].items() if value)
        round_trip = f"{show_duration(server['round_trip'])} for a query"
    name = f"{server['name']} {server['version']}, {server['role'] or 'no role'}"
    return f"{name}; {durability or 'durability unknown'}; {round_trip}"


def _text(value: object, name: str) -> str:
    if isinstance(value, list):
        return ", ".join(_text(part, name) for part in value)
    if isinstance(value, float):  # all settings with fractions are durations, except for the rate
        return f"{value:,g} per second" if name == "rate" else show_duration(value)
    if isinstance(value, int):
        return describe_contenders(value) if name == "max_contenders" else f"{value:,}"
    return str(value)
