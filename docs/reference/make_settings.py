"""Write the table in settings.md from the documentation of the options in the source.

python docs/reference/make_settings.py
"""

import ast
import inspect
import re
from pathlib import Path
from typing import Final

from redislock._base import options

PAGE: Final = Path(__file__).with_name("settings.md")
MARKERS: Final = re.compile(r"(?<=<!-- settings -->\n).*?(?=<!-- settings end -->)", re.DOTALL)
IN_URL: Final = (
    *options.CONNECTION_OPTIONS,
    "prefix",
    *options.KEY_PATTERNS,
    "change_stream",
    "history_limit",
    "idempotency_ttl",
)


def documented() -> dict[str, str]:
    """Return the docstring of each option: in a class, it follows the annotation."""
    [body] = ast.parse(inspect.getsource(options.ClientOptions)).body
    assert isinstance(body, ast.ClassDef)
    return {
        ast.unparse(option.target): " ".join(ast.literal_eval(text.value).split())
        for option, text in zip(body.body, body.body[1:], strict=False)
        if isinstance(option, ast.AnnAssign) and isinstance(text, ast.Expr)
    }


def rows():
    yield "keyword", "in the URL", "environment variable or default", "meaning"
    yield "---", "---", "---", "---"
    for name, text in documented().items():
        meaning, _, default = text.partition("Default: ")
        yield (
            f"`{name}`",
            "yes" if name in IN_URL else "no",
            default.removesuffix("."),
            meaning.strip(),
        )


def render(page: str) -> str:
    """Return the page with the current table."""
    table = "".join(f"| {' | '.join(row)} |\n" for row in rows())
    return MARKERS.sub(lambda _: table.replace("``", "`"), page)


if __name__ == "__main__":
    PAGE.write_text(render(PAGE.read_text(encoding="utf-8")), encoding="utf-8")
