"""Keeps the imports of redislock's own modules eager under ``-X lazy_imports=all``.

Their order and time matter. Modules register hooks for forks and for the exit when they are imported. And
locks are released in signal handlers, in forked children and while Python ends, where an import can fail.
"""

import importlib
import sys

# Modules with imports of their own that calls need while Python ends, to log a loss or to store a result.
_USED_AT_THE_END = ("base64", "contextlib", "json", "logging", "threading", "weakref")


def keep_own_imports_eager() -> None:
    """Add a filter for lazy imports. For all other modules, the program's own filter still decides."""
    previous = sys.get_lazy_imports_filter()

    def may_be_lazy(importer: str | None, name: str, names: tuple[str, ...] | None) -> bool:
        if importer is not None and importer.partition(".")[0] == "redislock":
            return False
        return previous is None or previous(importer, name, names)

    sys.set_lazy_imports_filter(may_be_lazy)
    for module in map(importlib.import_module, _USED_AT_THE_END):
        for name in dir(module):
            getattr(module, name)  # resolves a lazy import; the program may have loaded the module earlier
