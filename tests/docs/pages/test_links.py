"""Links lead to existing pages and sections: in the docs, and in error messages, docstrings and comments.

Code names a section as `page.md#anchor`, or as `"Title" in page.md`. Such a title is a heading, or the bold
beginning of a paragraph or list item.

A page names a docstring as `lock.py#redislock.Lock`. On the site, such a link leads to the reference.
"""

import ast
import re
from pathlib import Path

import pytest

TOP = Path(__file__).parents[3]
PAGES = sorted([*TOP.glob("*.md"), *TOP.glob("docs/**/*.md"), TOP / "deploy" / "README.md"])
CODE_SUFFIXES = {".py", ".pyi", ".cpp", ".hpp", ".lua", ".js", ".html", ".txt"}
TITLE = r"""["']([^"']+)["']"""
LINK_IN_CODE = re.compile(
    rf"(?P<titles>(?:{TITLE}(?:,| and) )*{TITLE} in )?(?P<path>[\w/-]+\.md)\b(?:#(?P<anchor>[\w-]+))?"
)


def read(path):
    return path.read_text(encoding="utf-8")


def to_anchor(title):
    return re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-")


def anchors(page):
    without_code = re.sub(r"(?ms)^```.*?^```$", "", read(page))
    return {to_anchor(title) for title in re.findall(r"(?m)^#+ (.+)$", without_code)}


def bold_beginnings(page):
    return {to_anchor(title) for title in re.findall(r"(?m)^(?:- )?\*\*(.+?)\*\*", read(page))}


def join_lines(code):
    """Join the parts of long strings, and the lines of comments and docstrings."""
    code = re.sub(r'"\n\s*f?"', "", code).replace('\\"', '"')
    return re.sub(r"\s*\n\s*(?:#|//+|--)?\s*", " ", code)


def leads_to(link, page):
    if not page.as_posix().endswith(f"/{link['path']}"):
        return False
    if link["anchor"] and link["anchor"] not in anchors(page):
        return False
    titles = {to_anchor(title) for title in re.findall(TITLE, link["titles"] or "")}
    return titles <= anchors(page) | bold_beginnings(page)


def broken_links(code):
    links = LINK_IN_CODE.finditer(join_lines(code)) if ".md" in code else []
    return [link[0] for link in links if not any(leads_to(link, page) for page in PAGES)]


def links_in_page(page):
    """Yield the file and the anchor of each link within the repository."""
    for target in re.findall(r"\]\(([^)]+)\)", read(page)):
        if "://" not in target:
            path, _, anchor = target.partition("#")
            yield (page.parent / path).resolve() if path else page, anchor


def documented_names(module):
    definitions = (ast.ClassDef, ast.FunctionDef, ast.AsyncFunctionDef)
    nodes = ast.parse(read(module)).body
    return {node.name for node in nodes if isinstance(node, definitions) and ast.get_docstring(node)}


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(TOP)))
def test_links_in_pages_have_a_target(page):
    for target, anchor in links_in_page(page):
        assert target.exists()
        if anchor and target.suffix == ".py":
            assert anchor.rpartition(".")[2] in documented_names(target), target
        elif anchor:
            assert anchor in anchors(target), target


def test_no_link_leads_to_a_page_that_needs_sphinx():
    """In a clone, such a page only lists names. `asyncio.md` has its own text."""
    generated = {page.name: page.resolve() for page in PAGES if re.search(r"(?m)^\.\. auto", read(page))}
    del generated["asyncio.md"]
    assert {"load.md", "testing.md"} <= set(generated)
    links = [(page, target) for page in PAGES for target, _ in links_in_page(page)]
    found = [f"{page}: {target.name}" for page, target in links if target in generated.values()]
    assert found == [], "link to the source instead, as in lock.py#redislock.Lock"


@pytest.mark.parametrize("folder", ["src", "python", "examples", "locust", "bench"])
def test_links_in_code_have_a_target(folder):
    files = [path for path in (TOP / folder).rglob("*") if path.suffix in CODE_SUFFIXES]
    assert files
    assert [f"{path}: {link}" for path in files for link in broken_links(read(path))] == []


@pytest.mark.parametrize(
    ("code", "existing"),
    [
        ("# See docs/{}/architecture.md.", "explanation"),
        ("# See architecture.md#{}.", "fork"),
        ('-- See "{}" in\n--    architecture.md.', "Fork"),
        ('// rules "{}" and "store\n// last" in architecture.md', "native guard"),
        ('"see \'{}\' in "\n    "docs/explanation/architecture.md"', "Fork"),
    ],
)
def test_a_broken_link_in_code_is_found(code, existing):
    assert not broken_links(code.format(existing))
    assert broken_links(code.format("gone"))
