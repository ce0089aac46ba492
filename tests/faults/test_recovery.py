"""Redis loses its data again and again, while clients change accounts and relays crash or freeze.

There are 50 losses, or 2,000 with REDISLOCK_LONG=1. REDISLOCK_SEED=n repeats the calls and losses of a failed
test; the timing of the threads can differ.
"""

import contextlib

import pytest
from shared.recovery.losing_servers import Cluster, OneServer, Sentinels
from shared.recovery.recovery_load import Run
from shared.suite.matrix import LONG, choose_seed

import redislock._recovery.tables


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
    # With small pages, relays crash in the middle of a restore, and of a sorted set.
    monkeypatch.setattr(redislock._recovery.tables, "KEYS_PER_PAGE", 50)
    monkeypatch.setattr(redislock._recovery.tables, "MEMBERS_PER_PAGE", 6)
    with contextlib.ExitStack() as stack:
        run = Run(stack, servers(stack), database, choose_seed())
        run.lose(losses)
    assert run.compared > 0


@pytest.mark.ci
@pytest.mark.parametrize("repetition", range(10 if LONG else 1))
def test_client_on_the_old_master_loses_nothing_that_the_database_has_acknowledged(repetition, tmp_path):
    """After SENTINEL FAILOVER, the old master still takes changes. No relay may need an operator."""
    with contextlib.ExitStack() as stack:
        servers = Sentinels(stack)
        run = Run(stack, servers, f"sqlite:///{tmp_path}/copy.db", choose_seed())
        for number in range(3 if LONG else 1):
            run.leave_client_behind(servers, number)
        run.check()
