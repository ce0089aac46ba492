"""Run the Python snippets of documentation pages."""

import contextlib
import io
import re
import signal
from pathlib import Path

from redislock._client import default

# Snippets with these words are pytest files, web applications, files that begin with their name ("# a.py"),
# cells of a notebook, and so on. They have their own tests.
OTHER_PROGRAMS = re.compile(
    r"^def test_|^import gevent|FastAPI|RedisLockUser|^# \S+\.py$|^(\w.*)?\bawait ", re.MULTILINE
)


def snippets(text):
    """Return the Python snippets of a page that can be run one after the other."""
    found = re.findall(r"^```python\n(.*?)^```$", text, re.MULTILINE | re.DOTALL)
    return [each for each in found if not OTHER_PROGRAMS.search(each)]


def last_snippet(page, language="python"):
    """Return the last snippet of a how-to guide."""
    text = (Path(__file__).parents[3] / "docs" / "how-to" / page).read_text("utf-8")
    return re.findall(rf"(?ms)^```{language}\n(.*?)^```$", text)[-1]


def run_snippets(text):
    """Run a page's snippets, and check that each prints what its comments promise.

    They share their names, as in a notebook. But a snippet that imports `Client` starts a new program.
    """
    names, output = {}, io.StringIO()
    sigterm_handler = signal.getsignal(signal.SIGTERM)
    try:
        for snippet in snippets(text):
            if "import Client" in snippet:
                _end_program(names)
            output = io.StringIO()
            with contextlib.redirect_stdout(output):
                exec(snippet, names)
            expected = re.findall(r"^ *print\(.*\)  # (.+)$", snippet, re.MULTILINE)
            assert output.getvalue().splitlines() == expected
    except Exception as error:
        error.add_note(f"{snippet}has printed:\n{output.getvalue()}")
        raise
    finally:
        signal.signal(signal.SIGTERM, sigterm_handler)
        _end_program(names)


def _end_program(names):
    for each in {"client", "db", "bank", "r"} & set(names):
        names[each].close()
    if "server" in names:
        names["server"].stop()
    names.clear()
    if default._client is not None:  # the next program may use another server
        default._client.close()
        default._client = None
