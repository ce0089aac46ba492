"""Sixteen threads with one client withdraw from one account until it is empty.

Connects to REDISLOCK_URL, else to localhost:6379, where `redislock serve` starts a server.
"""

from concurrent.futures import ThreadPoolExecutor

from redislock import Client

with Client() as client, ThreadPoolExecutor(16) as threads:
    client.init("alice", 1000)
    results = list(threads.map(lambda _: client.withdraw("alice", 3), range(400)))

    paid = sum(map(bool, results))  # a result is true if its status is ok
    print(f"{paid} paid, {len(results) - paid} refused")
    print(f"alice has {client.balance('alice')}")
    for entry in client.history("alice", limit=2):
        print(f"{entry.action}: {entry.amount:+}, balance {entry.balance}")
