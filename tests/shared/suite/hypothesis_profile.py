"""Importing this module sets the defaults of all Hypothesis tests.

They have no time limits, and use the same examples in each run, except in long runs.
"""

from hypothesis import HealthCheck, settings
from shared.suite.matrix import LONG

settings.register_profile(
    "redislock",
    deadline=None,
    derandomize=not LONG,
    database=None,
    print_blob=True,
    suppress_health_check=list(HealthCheck),
)
settings.load_profile("redislock")
