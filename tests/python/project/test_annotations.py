"""Editors, `help()` and frameworks read the annotations of public classes and functions at run time."""

import pytest
from shared.processes.programs import run_python, skip_without

# Prints each name whose annotations cannot be evaluated. In a program, because Locust patches its process.
FIND_FAILURES = """
import importlib, inspect, sys, typing

def with_methods(public):
    yield public
    for name, member in inspect.getmembers_static(public) if inspect.isclass(public) else ():
        method = getattr(member, "fget", None) or getattr(member, "__func__", member)
        is_public = not name.startswith("_") or name.endswith("__")
        if is_public and inspect.isfunction(method) and method.__module__.startswith("redislock"):
            yield method

for module in map(importlib.import_module, sys.argv[1:]):
    for public in (getattr(module, name) for name in module.__all__):
        if inspect.isclass(public) or inspect.isfunction(public):
            for annotated in with_methods(public):
                if inspect.isfunction(annotated):  # a class has the signature of its `__init__`
                    inspect.signature(annotated)
                try:
                    typing.get_type_hints(annotated)
                except NameError:
                    print(annotated.__qualname__)
"""

IN_A_CYCLE = {"Reservation.__init__", "Stock.__init__"}  # they take the client that has created them


def test_annotations_of_the_clients_can_be_evaluated():
    assert set(run_python(FIND_FAILURES, "redislock", "redislock.asyncio").split()) == IN_A_CYCLE


@pytest.mark.ci
def test_annotations_of_the_other_modules_can_be_evaluated():
    for package in ("locust", "opentelemetry", "sqlalchemy"):
        skip_without(package)
    modules = ("locust", "demos.bank", "load", "otel", "sql", "sql.asyncio", "testing")
    failures = run_python(FIND_FAILURES, *(f"redislock.{module}" for module in modules)).split()
    # psycopg is optional for `redislock.testing`. `ServiceUser` inherits an annotation from Locust.
    assert set(failures) <= {"RacePostgres.connect", "ServiceUser"}
