"""A process that acquires locks and holds them until it is killed.

Each line of its standard input is a JSON object with the arguments of `acquire`. After each
attempt, it prints a JSON object: {"owner": ..., "held": true or false}.
"""

import json
import sys
import threading

from redislock import _core
from redislock._base.options import make_options
from redislock._base.waiters import BlockingWaiter

options = make_options(sys.argv[1], {"timeout": 30.0})
waiter = BlockingWaiter(options, "thread")
locks = _core.Locks(options)
held_locks = []


def acquire(name, owner, *, kind="m", lease=60.0, wait=0.0, limit=1, client_name="", detect=True):
    """Acquire a lock for an owner. JSON has no bytes, so `name` is decoded from Latin-1."""
    token = _core.make_token(owner, client_name)
    name = name.encode("latin-1")
    held = waiter.run(locks.acquire([name], kind, token, lease, wait, limit=limit, detect=detect))
    held_locks.append(held)
    sys.stdout.write(json.dumps({"owner": owner, "held": held is not None}) + "\n")
    sys.stdout.flush()


for line in sys.stdin:
    request = json.loads(line)
    if request.get("wait"):
        threading.Thread(target=acquire, kwargs=request, daemon=True).start()
    else:
        acquire(**request)
