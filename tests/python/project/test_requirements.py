"""Each lower bound in pyproject.toml is tested. Those of the extras are, by a step of .ci/run."""

import re
import tomllib
from pathlib import Path

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from packaging.version import Version

TOP = Path(__file__).parents[3]


def test_tests_and_tools_require_the_pinned_minor_versions():
    settings = tomllib.loads((TOP / "pyproject.toml").read_text(encoding="utf-8"))
    pins = dict(
        re.findall(r"^(\S+)==(\S+)", (TOP / "constraints.txt").read_text(encoding="utf-8"), re.MULTILINE)
    )
    lists = [
        settings["build-system"]["requires"],
        settings["project"]["optional-dependencies"]["test"],
        *settings["dependency-groups"].values(),
    ]
    requirements = [Requirement(line) for lines in lists for line in lines if isinstance(line, str)]
    outdated = {
        str(requirement): pin
        for requirement in requirements
        if (pin := pins.get(canonicalize_name(requirement.name)))
        and not any(
            Version(bound.version).release[:2] == Version(pin).release[:2] for bound in requirement.specifier
        )
    }
    assert not outdated, f"raise these bounds to the minor versions of their pins: {outdated}"
