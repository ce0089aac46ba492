"""Start lock_worker.py and send requests to it, for the tests of `redislock locks` and `unlock`."""

import json
import sys
from pathlib import Path

from shared.processes.programs import start

LOCK_WORKER = str(Path(__file__).with_name("lock_worker.py"))


class LockWorker:
    """A process that holds locks and waits for them.

    Owners are threads ("t3"), asyncio tasks ("a7") or greenlets ("g5"). Kinds: p permit of a semaphore,
    r reader, w writer.
    """

    def __init__(self, url):
        self.program = start([sys.executable, LOCK_WORKER, url])
        self.pid = self.program.pid

    def request(self, name, owner, **options):
        self.program.stdin.write(json.dumps({"name": name, "owner": owner, **options}) + "\n")
        self.program.stdin.flush()

    def acquire(self, name, owner, **options):
        self.request(name, owner, **options)
        assert self.read_reply() == {"owner": owner, "held": True}

    def read_reply(self):
        return json.loads(self.program.stdout.readline())


def waiting(name, count):
    return lambda locks: locks[name]["waiting"] == count
