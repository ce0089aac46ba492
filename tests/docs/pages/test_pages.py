"""The examples on all pages print what their comments say: in any order, and also the second time."""

import random
from pathlib import Path

import pytest
from shared.examples.doc_snippets import run_snippets, snippets

TOP = Path(__file__).parents[3]
TEXTS = {
    str(page.relative_to(TOP)): text
    for page in [TOP / "README.md", *TOP.glob("docs/**/*.md")]
    if snippets(text := page.read_text(encoding="utf-8"))
}


@pytest.mark.parametrize("backend", [pytest.param("server", marks=pytest.mark.ci), "memory"])
@pytest.mark.timeout(600)
def test_examples_work_twice_in_any_order(request, start_server, monkeypatch, tmp_path, backend):
    monkeypatch.chdir(tmp_path)
    if backend == "server":
        pages = list(TEXTS)
        monkeypatch.setenv("REDISLOCK_URL", start_server(port=0).url)
        monkeypatch.setenv("DATABASE_URL", request.getfixturevalue("postgres").url)
    else:
        needs_server = ("from redislock import sql", "redis.Redis.from_url(os.environ")
        pages = [page for page, text in TEXTS.items() if not any(each in text for each in needs_server)]
        monkeypatch.setenv("REDISLOCK_URL", "memory://pages")
    for page in random.sample(pages * 2, 2 * len(pages)):
        run_snippets(TEXTS[page])
