"""A small plan for the tests of the bank."""

from redislock.demos.bank._plan import Batch, Plan, PlannedUser

EXPECTED_BALANCES = {"1": 1500, "2": 1250, "3": 1000}
# The same balances with fewer operations, because conflicts need CPU time.
SMALL = Plan(
    (
        PlannedUser("1", 1000, (Batch(10, 100),), (Batch(10, 50),), (Batch(5, 20, to="2"),)),
        PlannedUser("2", 1000, (Batch(5, 200),), (Batch(5, 150),), (Batch(5, 20, to="3"),)),
        PlannedUser("3", 1000, (Batch(20, 10),), (Batch(10, 20),), (Batch(5, 20, to="1"),)),
    )
)
