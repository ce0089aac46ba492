"""Adds psycopg's binary package to the extra `sql`, except on free-threaded Python, for which there is none.

Without this package, psycopg uses the system's libpq. A requirement in pyproject.toml cannot express this,
because no environment marker tells whether Python is free-threaded. scikit-build-core calls this function.

There is no hook `dynamic_wheel`, because the sdist would then need metadata version 2.6, which twine refuses
with packaging 26.2. So an sdist lists the requirements of the Python that made it. pip computes them again.
"""

import sysconfig


def dynamic_metadata(_settings: object, _project: object) -> dict[str, object]:
    """Return what is added to the table [project]."""
    free_threaded = sysconfig.get_config_var("Py_GIL_DISABLED")
    return {"optional-dependencies": {"sql": [] if free_threaded else ["psycopg[binary]"]}}
