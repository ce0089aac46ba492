"""Redis loses its data again and again, while clients change accounts and relays crash or freeze.

There are 50 losses, or 2,000 with REDISLOCK_LONG=1. REDISLOCK_SEED=n repeats the calls and losses of a failed
test; the timing of the threads can differ.
"""

import contextlib
import os
import random

import pytest
from losing_servers import Cluster, OneServer, Sentinels
from matrix import LONG
from recovery_load import Run

import redislock.recovery.tables


@pytest.mark.ci
@pytest.mark.parametrize("repetition", range(40 if LONG else 1))
@pytest.mark.parametrize(
    ("servers", "database", "losses"),
    [
        (OneServer, "sqlite", 18),
        (OneServer, "postgresql", 18),
        (Sentinels, "sqlite", 6),
        (Cluster, "sqlite", 8),
    ],
    indirect=["database"],
)
def test_accounts_are_right_after_every_loss(servers, database, losses, repetition, monkeypatch):
    """No change counts twice or in part, and none is lost that the database has acknowledged."""
    seed = int(os.environ.get("REDISLOCK_SEED") or random.SystemRandom().randrange(10**9))
    print(f"REDISLOCK_SEED={seed}")  # noqa: T201 - to repeat a failed run
    # With small pages, relays crash in the middle of a restore, and of a sorted set.
    monkeypatch.setattr(redislock.recovery.tables, "KEYS_PER_PAGE", 50)
    monkeypatch.setattr(redislock.recovery.tables, "MEMBERS_PER_PAGE", 6)
    with contextlib.ExitStack() as stack:
        run = Run(stack, servers(stack), database, seed)
        run.lose(losses)
    assert run.compared > 0
