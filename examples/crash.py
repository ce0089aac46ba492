"""Moves 1,000 credits from ann to bob, five at a time, and kills Redis meanwhile.

The argument is the process id of `redislock serve`. Recovery must be switched on, and a relay must run:
docs/how-to/recovery.md shows how.
"""

import os
import signal
import sys
import time
import uuid

from redislock import Client

COUNT, AMOUNT = 200, 5
run = uuid.uuid4()
with Client(recovery=True, acks="database", timeout=60) as client:
    client.init("ann", COUNT * AMOUNT)
    client.init("bob", 0)
    longest = 0.0
    for number in range(COUNT):
        if number == COUNT // 2:
            os.kill(int(sys.argv[1]), signal.SIGKILL)
        started = time.monotonic()
        client.transfer("ann", "bob", AMOUNT, idempotency_key=f"{run}-{number}")
        longest = max(longest, time.monotonic() - started)
    print(f"ann has {client.balance('ann')}, bob has {client.balance('bob')}")
    print(f"the longest transfer took {longest:.1f} s")
