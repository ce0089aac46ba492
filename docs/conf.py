"""Settings of Sphinx, which builds the documentation's site: sphinx-build -W docs build/site"""

import importlib.metadata
import os
import re
import subprocess
import sys
from pathlib import Path

from sphinx.application import Sphinx

project = "redislock"
copyright = "2026 redislock contributors"  # noqa: A001 - the name of the setting
(_command,) = importlib.metadata.entry_points(group="console_scripts", name=project)
version = release = _command.dist.version  # the distribution may have another name
extensions = [
    "myst_parser",
    "sphinx.ext.autodoc",
    "sphinx.ext.napoleon",
    "sphinx_copybutton",
    "sphinxcontrib.mermaid",
]
root_doc = "index"
exclude_patterns = ["reference/calls.md"]  # for readers on GitHub; it repeats the site's reference
html_theme = "furo"
html_title = project
myst_heading_anchors = 4  # links to headings, as on GitHub
myst_fence_as_directive = ["mermaid"]
smartquotes = False  # they would change the names of options, such as --json
suppress_warnings = ["ref.python"]  # redislock and redislock.asyncio have classes with the same names
default_role = "py:obj"  # names in docstrings become links if the reference has them
autodoc_default_options = {
    "members": True,
    "member-order": "groupwise",
    "inherited-members": "BaseException,FastHttpUser,RestMixin,User,object,str,tuple",  # except from these
}
autodoc_typehints_format = "short"
maximum_signature_line_length = 100
python_use_unqualified_type_names = True
# Sphinx has already imported the modules that Locust would patch.
os.environ["LOCUST_SKIP_MONKEY_PATCH"] = "1"

HERE = Path(__file__).parent


def write_commands() -> None:
    """Write the page about all commands, which is not committed."""
    arguments = f"-m typer redislock._commands utils docs --name {project} --title Commands".split()
    page = subprocess.run([sys.executable, *arguments], check=True, capture_output=True, text=True).stdout
    page = re.sub(
        r"^Examples:\n((?:  .+\n)+)", r"**Examples**:\n\n```console\n\1```\n", page, flags=re.MULTILINE
    )
    (HERE / "reference" / "commands.md").write_text(page, encoding="utf-8")


def link_repository(app: Sphinx, docname: str, source: list[str]) -> None:
    """Replace links to files that are not in the site: they lead to GitHub, or else to a copy.

    A link like `lock.py#redislock.Lock` leads to the entry in the reference, which shows the same docstring.
    """
    folder, top = Path(app.env.doc2path(docname)).parent, HERE.parent
    name = os.environ.get("GITHUB_REPOSITORY")

    def link(found: re.Match[str]) -> str:
        if found[1].endswith(".py") and found[2]:
            return f"]({found[2]})"
        target = (folder / found[1]).resolve()
        if target.is_relative_to(HERE) and target.relative_to(HERE).as_posix() not in exclude_patterns:
            return found[0]
        if not name:
            return f"](path:{found[1]})"
        return f"](https://github.com/{name}/blob/main/{target.relative_to(top)}{found[2] or ''})"

    source[0] = re.sub(r"\]\(([^):#]+)(#[^)]*)?\)", link, source[0])


def setup(app: Sphinx) -> None:
    write_commands()
    app.connect("source-read", link_repository)
