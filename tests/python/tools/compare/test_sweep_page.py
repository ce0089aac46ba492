"""The HTML page and the charts of a sweep."""

import html.parser
import json
import re
import shutil
import sys
import xml.etree.ElementTree as ET
from typing import NamedTuple

import pytest
from shared.processes.command_line import OK, error_message, invoke
from shared.processes.programs import run

from redislock._tools.compare import plots, sweep
from redislock._tools.compare.metrics import METRICS

GRID = ["--users", "1,8,16,32", "--strategies", "lua,lock,watch", "--balance", "100000"]
QUICK = ["--count", "64", "--warmup", "0"]
BROWSERS = ("chromium", "chromium-browser", "google-chrome")
# Headless, without any network requests.
FLAGS = [
    "--headless", "--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", "--hide-scrollbars",
    "--disable-background-networking", "--disable-component-update", "--disable-sync",
]  # fmt: skip

# Opens the page in a frame of the given width, and writes the measured layout into the document.
PROBE = """<iframe width="WIDTH" height="2000"></iframe><script>{
const frame = document.currentScript.previousElementSibling;
frame.srcdoc = PAGE;
frame.onload = () => {
  const page = frame.contentDocument, box = each => each.getBoundingClientRect();
  const overlap = (a, b) => a.left < b.right - 1 && b.left < a.right - 1
    && a.top < b.bottom - 1 && b.top < a.bottom - 1;
  const overlaps = [...page.querySelectorAll("svg")].flatMap(svg => {
    const texts = [...svg.querySelectorAll("text")];
    return texts.flatMap((one, i) => texts.slice(i + 1).filter(other => overlap(box(one), box(other)))
      .map(other => one.textContent + " / " + other.textContent));
  });
  const outside = [...page.querySelectorAll("svg text, svg use")].filter(each => {
    const svg = box(each.ownerSVGElement), own = box(each);
    return own.left < svg.left - 1 || own.right > svg.right + 1 || own.top < svg.top - 1
      || own.bottom > svg.bottom + 1;
  }).map(each => each.outerHTML);
  const scroll = page.querySelector(".scroll");
  const style = each => page.defaultView.getComputedStyle(each);
  const layout = {
    width: page.documentElement.clientWidth, scroll: page.documentElement.scrollWidth,
    charts: [...page.querySelectorAll("figure svg")].map(each => [box(each).width, box(each).height]),
    page: style(page.body).backgroundColor, ink: style(page.body).color,
    lines: ["lua", "lock", "watch"]
      .map(name => style(page.querySelector(`figure [style*="--${name}"]`)).stroke),
    table: [scroll.clientWidth, scroll.scrollWidth],
    checks: [...page.querySelectorAll("tbody td:nth-child(2)")]
      .map(each => [each.textContent, box(each).right <= box(scroll).right]),
    texts: [...page.querySelectorAll("svg text")].map(each => style(each).fill),
    overlaps, outside, smallest: Math.min(...[...page.querySelectorAll("p, td, dd")]
      .map(each => parseFloat(style(each).fontSize))),
  };
  const out = document.createElement("pre");
  out.className = "layout"; out.textContent = JSON.stringify(layout);
  document.body.append(out);
};
}</script>"""


@pytest.fixture(scope="module")
def page(server, tmp_path_factory):
    """The page of one sweep, for all tests."""
    out = tmp_path_factory.mktemp("page") / "<script>.html"  # the page shows the command line
    command = ["compare", "--url", server.url, *QUICK, *GRID, "--repeat", "2", "--html", str(out)]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sys, "argv", ["redislock", *command])
        result = invoke(*command)
    assert result.exit_code == OK, result.output
    return out


@pytest.fixture(scope="module")
def page_without_sweep(server, tmp_path_factory):
    """The page of a comparison of all strategies, whose charts have bars instead of lines."""
    out = tmp_path_factory.mktemp("page") / "out.html"
    assert invoke("compare", "--url", server.url, *QUICK, "--html", out).exit_code == OK
    return out


@pytest.fixture(scope="module")
def browser():
    """The path of a browser."""
    path = next(filter(None, map(shutil.which, BROWSERS)), None)
    if path is None:
        pytest.skip(f"no browser: none of {', '.join(BROWSERS)} is on PATH (Debian: apt install chromium)")
    return path


# --- content


def test_page_is_small_valid_and_self_contained(page):
    text = page.read_text(encoding="utf-8")
    assert len(text.encode()) < 1_000_000
    assert "<script" not in text
    assert "&lt;script&gt;" in text
    assert not re.search(r'(?:src|href)=(?!"#)|url\((?!#)|@import|https?:', text)
    ids = re.findall(r' id="(.*?)"', text)
    assert len(ids) == len(set(ids))
    open_tags = []

    class Tags(html.parser.HTMLParser):
        def handle_starttag(self, tag, attrs):
            if tag not in ("meta", "br"):
                open_tags.append(tag)

        def handle_endtag(self, tag):
            assert open_tags.pop() == tag

        def handle_startendtag(self, tag, attrs):
            pass

    Tags().feed(text)
    assert open_tags == []


def test_page_contains_results_charts_and_settings(page, server):
    text = page.read_text(encoding="utf-8")
    assert text.count("<svg") == 4 + 3  # charts, and markers of the legend
    assert text.count("<tr>") == 1 + 4 * 3  # the header, and each strategy for each number of users
    for chart in re.findall(r"<figure>.*?</figure>", text, re.DOTALL):
        assert all(f"stroke: var(--{name})" in chart for name in ("lua", "lock", "watch"))
    for words in (
        '<td>lua</td><td class="left ok">passed</td>',
        "Conclusion",
        "Use ",
        "No money was lost",
        "withdrawals per second",
        "attempts per withdrawal",
    ):
        assert words in text
    assert server.url in text
    assert "<dt>users</dt><dd>1, 8, 16, 32</dd>" in text
    assert "<dd>hot</dd>" not in text


def test_page_names_the_limits_of_a_withdrawal_and_no_duration_for_a_count(page):
    text = page.read_text(encoding="utf-8")
    assert "<dt>max_retries</dt><dd>20</dd>" in text
    assert "<dt>lock_wait</dt><dd>1 s</dd>" in text
    assert "<dt>count</dt><dd>64</dd>" in text
    assert "<dt>duration</dt>" not in text


@pytest.mark.ci
def test_page_of_an_open_loop_says_why_it_recommends_nothing(compare, tmp_path):
    page = tmp_path / "out.html"
    arguments = ["--strategies", "lua,lock", "--rate", "200", "--duration", "0.1", "--html", page]
    output = compare(*arguments, count=None, REDISLOCK_MAX_RETRIES="7").stdout
    text = page.read_text(encoding="utf-8")
    for each in output, text:
        assert re.search("no recommendation, because .*--rate", each)
    assert "<dt>duration</dt><dd>100 ms</dd>" in text
    assert "<dt>max_retries</dt><dd>7</dd>" in text


@pytest.mark.ci
@pytest.mark.parametrize("strategies", ["atomic", "lua,atomic"])
@pytest.mark.parametrize(
    ("name", "durability"), [("sqlite", "journal_mode wal"), ("postgresql", "fsync off")]
)
def test_each_server_has_its_own_version_and_durability(
    compare, request, tmp_path, strategies, name, durability
):
    pytest.importorskip("redislock.sql")
    url = f"sqlite:///{tmp_path}/a&b.db" if name == "sqlite" else request.getfixturevalue("postgres").url
    files = {kind: tmp_path / f"{kind}.svg" for kind in ("json", "html", "plot")}
    outputs = (f"--{kind}={file}" for kind, file in files.items())
    terminal = compare("--strategies", strategies, "--sql-url", url, "--users", "2", *outputs, count=8).stdout
    facts, text, chart = (file.read_text(encoding="utf-8") for file in files.values())
    database, with_redis = json.loads(facts)["database"], "lua" in strategies
    assert database["description"] in terminal
    assert html.escape(database["description"]) in text
    rows = dict(re.findall("<dt>(.*)</dt><dd>(.*)</dd>", text))
    assert rows["database"].startswith(f"{name} {database['version']}, primary; {durability}")
    assert rows["database"].endswith("for a query")
    assert f"{name} {database['version']}" in chart
    assert text.count("append-only file") == text.count("PING") == with_redis
    assert bool(json.loads(facts)["server"]["persistence"]) == with_redis


# --- in a browser (luminance and contrast as WCAG defines them)


def luminance(colour):
    parts = [int(each) / 255 for each in re.findall(r"\d+", colour)[:3]]
    linear = [each / 12.92 if each <= 0.04045 else ((each + 0.055) / 1.055) ** 2.4 for each in parts]
    return 0.2126 * linear[0] + 0.7152 * linear[1] + 0.0722 * linear[2]


def contrast(one, other):
    light, dark = sorted((luminance(one), luminance(other)), reverse=True)
    return (light + 0.05) / (dark + 0.05)


@pytest.mark.ci
@pytest.mark.parametrize(("scheme", "width"), [("dark", 360), ("light", 1280)])
def test_pages_are_readable_in_a_browser(page, page_without_sweep, browser, tmp_path, scheme, width):
    texts = (json.dumps(each.read_text("utf-8")).replace("</", "<\\/") for each in (page, page_without_sweep))
    frames = "".join(PROBE.replace("WIDTH", str(width)).replace("PAGE", each) for each in texts)
    probe = tmp_path / "probe.html"
    probe.write_text(f'<!doctype html><meta charset="utf-8"><body>{frames}', encoding="utf-8")
    scheme_option = f"--blink-settings=preferredColorScheme={0 if scheme == 'dark' else 1}"
    window = f"--window-size={max(width, 800)},2000"
    options = [scheme_option, window, f"--user-data-dir={tmp_path / 'profile'}", "--virtual-time-budget=5000"]
    result = run([browser, *FLAGS, *options, "--dump-dom", probe.as_uri()])
    layouts = re.findall(r'<pre class="layout">(.*?)</pre>', result.stdout, re.DOTALL)
    assert len(layouts) == 2, result.stderr
    for each in layouts:
        check_layout(json.loads(html.unescape(each)), scheme, width)


def check_layout(layout, scheme, width):
    assert layout["scroll"] <= layout["width"]  # only the table scrolls horizontally
    assert all(is_visible for _, is_visible in layout["checks"])  # without scrolling
    shown, full = layout["table"]
    assert shown >= full or width < 1280
    assert len(layout["charts"]) == 4
    for chart_width, chart_height in layout["charts"]:
        assert 250 <= chart_width <= layout["width"]
        assert 0.3 < chart_height / chart_width < 0.8
    assert layout["overlaps"] == []
    assert layout["outside"] == []
    assert layout["smallest"] >= 14  # font size in pixels
    assert (luminance(layout["page"]) < 0.05) == (scheme == "dark")
    # WCAG requires a contrast of 7 for text (level AAA) and 3 for graphics.
    assert contrast(layout["page"], layout["ink"]) > 7
    for each in (*layout["lines"], *layout["texts"]):
        assert contrast(layout["page"], each) > 3


# --- charts


@pytest.mark.ci
def test_bar_charts_show_the_share_that_gave_up(compare, tmp_path):
    page, plot = tmp_path / "out.html", tmp_path / "out.svg"
    arguments = ["--strategies", "lua,watch", "--max-retries", "0", "--html", page, "--plot", plot]
    results = json.loads(compare(*arguments, "--json", "-").stdout)["strategies"]
    share = results["watch"]["metrics"]["gave_up"]
    assert share > 0
    metric = METRICS["gave_up"]
    number = metric.unit.column([share])(share)
    on_page = rf"<figcaption>{re.escape(metric.label)}</figcaption>(.*?)</figure>"
    [chart] = re.findall(on_page, page.read_text(encoding="utf-8"), re.DOTALL)
    assert f">{number}</text>" in chart
    # The file has outlines of letters, and each text as a comment.
    charts = plot.read_text(encoding="utf-8").split('<g id="axes_')
    [chart] = [each for each in charts if f"<!-- {metric.label} -->" in each]
    assert f"<!-- {number} -->" in chart


@pytest.mark.ci
@pytest.mark.parametrize(
    ("grid", "suffix"),
    [
        (["--users", "1,4", "--accounts", "1,2"], "png"),
        (["--accounts", "1,2", "--rtt", "0,1ms", "--repeat", "2"], "svg"),
        (["--users", "4"], "svg"),
    ],
)
def test_plot_is_written(compare, tmp_path, grid, suffix):
    out = tmp_path / f"chart.{suffix}"
    compare(*grid, "--strategies", "lua,naive", "--plot", out, count=20)
    data = out.read_bytes()
    if suffix == "png":
        assert data.startswith(b"\x89PNG")
        assert len(data) > 20_000
    else:
        assert ET.fromstring(data).tag == "{http://www.w3.org/2000/svg}svg"


@pytest.mark.ci
def test_plot_with_a_strategy_that_never_succeeded(tmp_path):
    class FakeCell(NamedTuple):
        point: sweep.GridPoint
        strategy: str
        rate: float
        lost: int = 0

        def value(self, metric):
            return self.rate if metric == "throughput" else None

        def spread(self, metric):
            return (0.0, self.rate) if metric == "throughput" else None

    few, many = sweep.GridPoint(users=1), sweep.GridPoint(users=4)
    cells = [FakeCell(few, "lua", 9000.0), FakeCell(many, "lua", 20.0), FakeCell(many, "lock", 0.0)]
    plots.draw(cells, tmp_path / "chart.png")  # matplotlib warns if the layout does not fit
    assert ">-</text>" in plots.as_svg(cells[1:], None, METRICS["p99"])


@pytest.mark.ci
@pytest.mark.parametrize(
    ("metric", "values", "scale"),
    [
        ("throughput", [170_000.0, 11_000.0, None], "linear"),
        ("throughput", [170_000.0, 450.0, None], "log"),  # a linear scale would hide the slow one
        ("throughput", [0.0, 0.0], "linear"),
        ("p99", [0.2, 0.001], "log"),
        ("p99", [None], "linear"),
        ("conflicts", [0.0, 20.0, 0.1], "linear"),
    ],
)
def test_scale_depends_on_the_range_of_values(metric, values, scale):
    from matplotlib.figure import Figure

    axes = Figure().subplots()
    axes.plot([each or 1.0 for each in values])
    plots._scale(axes, METRICS[metric], values)
    assert axes.get_yscale() == scale
    assert ("logarithmic" in axes.get_ylabel()) == (scale == "log")


@pytest.mark.parametrize("option", ["--html", "--plot"])
def test_missing_matplotlib_is_named_before_any_load(monkeypatch, tmp_path, option):
    monkeypatch.setitem(sys.modules, "matplotlib", None)
    result = invoke("compare", "--url", "redis://127.0.0.1:1", option, tmp_path / "x.svg")
    assert re.search(rf"{option}.*pip install 'redislock\[plots\]'", error_message(result))
