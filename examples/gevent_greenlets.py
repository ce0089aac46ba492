"""Greenlets withdraw from one account with WATCH, and retry after conflicts.

    pip install gevent

This works with and without monkey patching. Connects to REDISLOCK_URL, else to localhost:6379, where
`redislock serve` starts a server.
"""

import gevent

from redislock import Client

with Client(max_retries=1000) as client:
    client.init("alice", 1000)
    greenlets = [gevent.spawn(client.withdraw_watch, "alice", 3) for _ in range(64)]
    gevent.joinall(greenlets, raise_error=True)

    results = [greenlet.value for greenlet in greenlets]
    attempts = sum(result.attempts for result in results)
    print(f"{sum(map(bool, results))} withdrawals in {attempts} attempts")
    print(f"alice has {client.balance('alice')}")
