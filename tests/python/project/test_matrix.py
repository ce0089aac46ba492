"""The choice of test cases in shared/suite/matrix.py leaves out no API and no other parameter."""

import re
import sys
from collections import defaultdict
from pathlib import Path

import pytest
from shared.processes.programs import run

TESTS = Path(__file__).parents[2]
PYTEST = (sys.executable, "-m", "pytest", "-n0", "-p", "no:cacheprovider")


@pytest.mark.ci
def test_each_function_runs_with_three_apis_and_all_its_other_parameters():
    def collect(**variables):
        output = run([*PYTEST, "--collect-only", "-q", TESTS / "python/client/test_accounts.py"], **variables)
        functions = defaultdict(set)
        for function, case in re.findall(r"::(\w+)\[(.*)\]", output.stdout):
            functions[function].add(case)
        return functions

    def values_of(cases):
        return {value for case in cases for value in case.split("-")} - {"uvloop"}

    chosen, every = collect(REDISLOCK_LONG=None), collect(REDISLOCK_LONG=1)
    assert chosen == collect(REDISLOCK_LONG=None)
    assert 0 < 2 * sum(map(len, chosen.values())) < sum(map(len, every.values()))
    for function, cases in every.items():
        assert values_of(chosen[function]) == values_of(cases)
