"""The built site: all links lead somewhere, and the search shows what readers need first."""

import dataclasses
import re
import runpy
import sys
from html.parser import HTMLParser
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import unquote, urlencode, urlsplit

import pytest
from shared.processes.browser import open_browser
from shared.processes.programs import start
from shared.timing.waiting import wait_until

import redislock.asyncio

pytestmark = [pytest.mark.ci, pytest.mark.timeout(900)]

TOP = Path(__file__).parents[3]
ON_GITHUB = "https://github.com/owner/name/blob/main/"


@dataclasses.dataclass
class Page(HTMLParser):
    """The links and anchors of a page, and its text without code."""

    links: list[str] = dataclasses.field(default_factory=list)
    anchors: set[str] = dataclasses.field(default_factory=set)
    text: str = ""
    _code_depth: int = 0

    def __post_init__(self):
        super().__init__()

    def handle_starttag(self, tag, attrs):
        self.links += [value for name, value in attrs if name in {"href", "src"}]
        self.anchors |= {value for name, value in attrs if name == "id"}
        self._code_depth += tag in {"code", "pre", "script"}

    def handle_endtag(self, tag):
        self._code_depth -= tag in {"code", "pre", "script"}

    def handle_data(self, data):
        if not self._code_depth:
            self.text += data


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    """The folder of the site, as it is built in a clone. Warnings of Sphinx are errors."""
    pytest.importorskip("myst_parser", reason="run pip install --group docs")
    folder = tmp_path_factory.mktemp("site")
    command = [sys.executable, "-m", "sphinx", "-q", "-W", "--keep-going", TOP / "docs", folder]
    sphinx = start(command, GITHUB_REPOSITORY=None)
    _, warnings = sphinx.communicate()  # it can take longer than `run` allows
    assert sphinx.returncode == 0, warnings
    return folder


@pytest.fixture(scope="module")
def pages(site):
    result = {path: Page() for path in site.rglob("*.html")}
    for path, page in result.items():
        page.feed(path.read_text(encoding="utf-8"))
    assert site / "tutorial.html" in result
    return result


@pytest.fixture(scope="module")
def browser(tmp_path_factory):
    with open_browser(tmp_path_factory.mktemp("profile")) as driver:
        yield driver


def test_no_link_is_shown_as_markdown(pages):
    assert [each for page in pages.values() for each in re.findall(r"\]\([^\s)]+\)", page.text)] == []


def test_links_have_a_target(site, pages):
    def has_target(path, link):
        url = urlsplit(link)
        if url.scheme:
            return url.scheme in {"http", "https"}
        target = (path.parent / unquote(url.path)).resolve() if url.path else path
        if url.fragment and target in pages:
            return unquote(url.fragment) in pages[target].anchors
        return target.is_relative_to(site) and target.is_file()

    links = [(path, link) for path, page in pages.items() for link in page.links]
    assert [f"{path.name}: {link}" for path, link in links if not has_target(path, link)] == []


def test_link_to_a_docstring_leads_to_its_entry_in_the_reference(site, pages):
    assert "../reference/testing.html#redislock.testing.Race" in pages[site / "how-to" / "races.html"].links
    assert "client.html#redislock.Client" in pages[site / "reference" / "asyncio.html"].links


@pytest.mark.usefixtures("site")
def test_links_that_leave_the_site_lead_to_files_on_github(monkeypatch):
    """A build on GitHub differs only in these links."""
    monkeypatch.setenv("GITHUB_REPOSITORY", "owner/name")
    monkeypatch.setenv("LOCUST_SKIP_MONKEY_PATCH", "1")  # conf.py sets it; this removes it after the test
    link_repository = runpy.run_path(str(TOP / "docs" / "conf.py"))["link_repository"]
    app = SimpleNamespace(env=SimpleNamespace(doc2path=Path))
    on_github = []
    for page in (TOP / "docs").rglob("*.md"):
        source = [page.read_text(encoding="utf-8")]
        link_repository(app, page, source)
        for link in re.findall(r"\]\(([^)#]+)", source[0]):
            if link.startswith(ON_GITHUB):
                on_github.append(link.removeprefix(ON_GITHUB))
            elif urlsplit(link).scheme not in {"http", "https"}:
                assert (page.parent / link).resolve().is_relative_to(TOP / "docs"), link
                assert (page.parent / link).is_file(), link
    assert "docs/reference/calls.md" in on_github
    assert [each for each in on_github if not (TOP / each).is_file()] == []


@pytest.mark.parametrize(
    ("words", "page"),
    [
        ("production", "production.html"),
        ("LLM", "how-to/metering.html"),
        ("Stripe", "how-to/payments.html"),
        ("subscription", "how-to/payments.html"),
        ("payout", "how-to/payments.html"),
        ("marketplace", "how-to/payments.html"),
        ("chargeback", "how-to/payments.html"),
        ("monthly fee", "how-to/payments.html"),
        ("rollover", "how-to/metering.html"),
        ("zero amount", "how-to/payments.html"),
    ],
)
def test_search_shows_the_page_among_the_first_three_results(site, browser, words, page):
    browser.get(f"{(site / 'search.html').as_uri()}?{urlencode({'q': words})}")
    # The summary gets its text after the last result.
    wait_until(lambda: any(each.text for each in browser.find_elements("css selector", ".search-summary")))
    results = browser.find_elements("css selector", "#search-results li > a")[:3]
    assert page in [urlsplit(each.get_dom_attribute("href")).path for each in results]


def test_list_of_calls_is_not_a_page(site, pages):
    """It repeats the reference, so the search would find everything twice."""
    assert site / "reference" / "calls.html" not in pages


@pytest.mark.parametrize("name", redislock.asyncio.__all__)
def test_each_member_of_an_asyncio_class_has_one_entry(site, pages, name):
    """The entry is that of the blocking class, if it has this member. The asyncio class links to it."""
    anchors = {anchor for page in pages.values() for anchor in page.anchors}
    members = [each for each in dir(getattr(redislock.asyncio, name)) if not each.startswith("_")]
    for member in members:
        entries = {f"redislock.{name}.{member}", f"redislock.asyncio.{name}.{member}"}
        assert len(entries & anchors) == 1, member
    page = pages[site / "reference" / "asyncio.html"]
    assert f"redislock.asyncio.{name}" in page.anchors
    assert any(link.endswith(f"#redislock.{name}") for link in page.links)


def test_copyright_is_that_of_the_licence(site, pages):
    holder = re.search(r"Copyright \(c\) (.+)", (TOP / "LICENSE").read_text(encoding="utf-8"))[1]
    assert f"Copyright © {holder}" in pages[site / "index.html"].text


def test_summaries_of_commands_are_complete(site, pages):
    assert re.findall(r".*\w\.\.\.$", pages[site / "reference" / "commands.html"].text, re.MULTILINE) == []
