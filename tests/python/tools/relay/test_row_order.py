"""After a clock was ahead, the rows between a loss and its rebuild sort before older ones.

A second `|` in the steps only lets some milliseconds pass.
"""

import pytest
from shared.relay.rebuilds import plan
from shared.relay.relay_steps import execute, on_both_databases

HOUR = 3_600_000


def set_times_ahead(database):
    """The clock was still ahead when the rows with the greatest ids were written."""
    execute(
        database,
        f"UPDATE redislock_account_changes SET at = at + {HOUR} "
        f"WHERE CAST(substr(entry_id, 1, 16) AS bigint) > at + {HOUR // 2}",
    )


@pytest.mark.parametrize("times_are_ahead", [False, True])
@pytest.mark.parametrize(
    "steps",
    [
        "init 1000; |; backup; ahead; withdraw 60; init 2000; loss; |; deposit 230",
        "init 1000; |; backup; ahead; init 2000; loss; |; deposit 230",
        "|; ahead; create 500; loss; |; create 0; deposit 230",
        "init 1000; |; backup; ahead; withdraw 60; loss; |; init 700",
        "init 1000; |; ahead; delete; loss; |; create 5",
        "init 1000; |; ahead; expire; loss; |; create 5",
    ],
)
def test_total_that_depends_on_the_order_is_left_to_a_person(
    history, bank, database, rebuild, audit, steps, times_are_ahead
):
    before_loss = history(steps)
    if times_are_ahead:
        set_times_ahead(database)
    balance = bank.balance("ann")
    assert plan(bank.url, database, before_loss)["accounts"][0]["planned"]["state"] == "unknown"
    assert rebuild(before_loss) == {"ann": "by_hand"}
    assert bank.balance("ann") == balance
    assert audit() != []

    history("|; init 77; deposit 1")
    assert audit() == []
    history("|; loss")
    assert rebuild(before_loss) == {"ann": "init"}
    assert bank.balance("ann") == 78


@on_both_databases
@pytest.mark.parametrize(
    "steps",
    [
        "init 1000; backup; ahead; withdraw 60; |; loss; deposit 230",
        "init 1000; ahead; withdraw 60; |; loss; create 0; deposit 230",
    ],
)
def test_amounts_are_added_in_any_order(history, bank, rebuild, audit, steps):
    before_loss = history(steps)
    assert rebuild(before_loss) == {"ann": "init"}
    assert bank.balance("ann") == 1170
    assert audit() == []
    assert rebuild(before_loss) == {}


def test_account_that_agrees_with_its_rows_is_kept(history, database, rebuild):
    before_loss = history("|; create 5; ahead; deposit 1")
    set_times_ahead(database)
    assert rebuild(before_loss) == {}
