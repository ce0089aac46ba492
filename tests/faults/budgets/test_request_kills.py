"""A client is killed at any moment of a request over several budgets. Afterwards, all budgets agree."""

import random
import time

import pytest
from shared.processes.programs import start_python

pytestmark = pytest.mark.gate

PROGRAM = """
import sys
import redislock
client, user = redislock.Client(sys.argv[1]), sys.argv[2]
budgets = {user: 9, client.quota(user, 10**9): 9, (user + "-free", user + "-paid"): 9}
for number in range(10**9):
    if number == 2: print("started", flush=True)  # a request was confirmed
    with client.reserve(budgets, f"{sys.argv[3]}-{number}", hold=0.5) as reservation:
        if number % 3:
            reservation.confirm(number % 12)
"""


@pytest.mark.ci
def test_all_budgets_agree_after_clients_were_killed(server, user, blocking_client):
    names = (user, f"{user}-free", f"{user}-paid")
    for each in names:
        blocking_client.init(each, 10**6)
    for run in range(20):
        with start_python(PROGRAM, server.url, user, run) as process:
            assert process.stdout.readline() == "started\n"
            time.sleep(random.uniform(0, 0.02))
            process.kill()
    time.sleep(0.6)
    single, free, paid = (10**6 - blocking_client.balance(each) for each in names)
    used = 10**9 - blocking_client.quota(user, 10**9).peek().remaining
    assert single == free + paid == used > 0
