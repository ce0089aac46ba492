"""Text for PostgreSQL, which cannot contain NUL."""

from __future__ import annotations

import re
from typing import Final

_NUL_OR_SIMILAR: Final = re.compile(r"(\\*)([\0]|(?<=\\)0)")


def without_nul(text: str) -> str:
    """Replace NUL with a backslash and 0.

    So that different texts remain different, all backslashes directly before NUL or 0 are doubled.
    """
    return _NUL_OR_SIMILAR.sub(lambda found: found[1] * 2 + found[2].replace("\0", "\\0"), text)
