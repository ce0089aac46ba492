"""Adds psycopg's binary package to the extra `sql`, except on free-threaded Python, for which there is none.

Without this package, psycopg uses the system's libpq. A requirement in pyproject.toml cannot express this,
because no environment marker tells whether Python is free-threaded. scikit-build-core calls these functions.
"""

import sysconfig


def dynamic_metadata(_settings: object, _project: object) -> dict[str, object]:
    """Return what is added to the table [project]."""
    free_threaded = sysconfig.get_config_var("Py_GIL_DISABLED")
    return {"optional-dependencies": {"sql": [] if free_threaded else ["psycopg[binary]"]}}


def dynamic_wheel(_settings: object) -> dict[str, bool]:
    """Declare in an sdist that a wheel may have other requirements."""
    return {"optional-dependencies": True}
