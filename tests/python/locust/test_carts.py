"""locust/carts.py, the load test for the carts of shop.md."""

import pytest
from shared.locust.locust_runs import in_one_and_two_processes, needs_locust, run_locust

import redislock

pytestmark = [pytest.mark.gate, needs_locust, pytest.mark.ci, pytest.mark.usefixtures("locust_processes")]

USERS = 8


@in_one_and_two_processes
def test_carts_are_checked_and_keep_the_limit(own_server, own_raw, processes):
    url = f"{own_server.url}?change_stream=yes"
    run = run_locust(
        *processes, file="carts.py", users=USERS, until={"names": 5, "requests": 500}, REDISLOCK_URL=url
    )
    assert (run.check, run.failures) == ("passed", {})
    assert run.requests.keys() == {"reserve", "reserve (insufficient)", "confirm", "cancel", "refund"}
    with redislock.Client(own_server.url) as client:
        taken = sum(100_000 - client.stock(f"carts-seat-{category}").level() for category in range(1, 6))
        spent = sum(100_000 - client.balance(f"carts-credit-{number}") for number in range(100))
    assert 0 < taken <= 4 * USERS
    assert spent == 300 * taken // 2
    assert b"stream" not in set(map(own_raw.type, own_raw.keys()))
