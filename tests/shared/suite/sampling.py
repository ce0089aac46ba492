"""Chooses a third of a sweep. A sweep is a test that tries each point of a cut, an interruption or a fault.

Only sweeps that are marked `ci` are sampled, and none that asserts which points it has reached.
"""

import os

from shared.suite.matrix import LONG, SEED

# Whether only a third of the tests that are marked `ci` run. The step `asan_rest` of .ci/run sets this.
SAMPLES_TESTS = os.environ.get("REDISLOCK_TEST_THIRD") == "1"
# With one offset for both, a sweep would get the same points whenever it is among the chosen tests.
_OFFSET_OF_POINTS = SEED // 3 if SAMPLES_TESTS else SEED


def is_chosen(index, offset=_OFFSET_OF_POINTS):
    """Choose the first and every third point, or all in long runs. Three offsets in a row cover all."""
    return LONG or index == 0 or index % 3 == offset % 3


def sample(points, *, keep=(), offset=_OFFSET_OF_POINTS):
    """Return the chosen points, the last one, and those in `keep`."""
    points = list(points)
    return [
        point
        for index, point in enumerate(points)
        if is_chosen(index, offset) or index == len(points) - 1 or point in keep
    ]


def left_out(items):
    """Return the slow tests that are not in this run's third."""
    slow = [item for item in items if item.get_closest_marker("ci")]
    chosen = set(sample(slow, offset=SEED))
    return [item for item in slow if item not in chosen]
