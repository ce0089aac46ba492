"""A process that pays with the program of docs/production.md, and holds locks. It never closes a client.

It reads commands from its standard input, and prints one line for each event. Any exception except a
`redislock.Error` ends the process.
"""

import contextlib
import itertools
import os
import queue
import sys
import threading
import time
import traceback

import redislock

ACCOUNT, PRICE = "bob", 3
LEASE = 1  # seconds


class Payer:
    def __init__(self, name, program):
        self._name, self._program = name, program
        self._programs = []  # one for each URL, with its own client
        self._threads = []
        self._stopped = threading.Event()
        self._numbers = itertools.count()
        self._pending = queue.SimpleQueue()  # orders that must be repeated
        self._output = threading.Lock()

    def connect(self, url):
        """Add a client. The earlier ones keep calling their servers."""
        os.environ["REDISLOCK_URL"] = url
        names = {}
        exec(self._program, names)
        self._programs.append(names)
        self._start_threads(names)

    def pause(self):
        self._stopped.set()
        while self._threads:
            self._threads.pop().join()

    def resume(self):
        self._stopped.clear()
        for names in self._programs:
            self._start_threads(names)

    def settle(self):
        """Stop, and repeat the pending orders with the newest client until all are paid."""
        self.pause()
        with self._reporting_errors():
            self._programs[-1]["open_account"](ACCOUNT)  # must keep the balance
        while not self._pending.empty():
            with self._reporting_errors():
                self._pay(self._programs[-1]["charge"])

    def report(self, event, detail=""):
        with self._output:
            print(event, detail, flush=True)  # noqa: T201 - the test reads this

    def _start_threads(self, names):
        lock_name = f"order:{self._name}-{len(self._threads)}"
        for work in (lambda: self._pay(names["charge"]), lambda: self._hold(names["client"], lock_name)):
            self._threads.append(threading.Thread(target=self._repeat, args=[work], daemon=True))
            self._threads[-1].start()

    def _repeat(self, work):
        while not self._stopped.wait(0.03):
            with self._reporting_errors():
                work()

    @contextlib.contextmanager
    def _reporting_errors(self):
        try:
            yield
        except redislock.Error as error:
            self.report("error", repr(error))
            time.sleep(0.05)
        except BaseException:  # noqa: BLE001 - the test notices the end of the process
            traceback.print_exc()
            os._exit(1)

    def _pay(self, charge):
        try:
            order = self._pending.get_nowait()
        except queue.Empty:
            order = f"{self._name}-{next(self._numbers)}"
            self.report("ordered", order)
        try:
            assert charge(ACCOUNT, PRICE, order)
        except redislock.Error:
            self._pending.put(order)
            raise
        self.report("paid", order)

    def _hold(self, client, name):
        with client.lock(name, lease=LEASE, wait=LEASE):
            interrupted = self._stopped.wait(1.5 * LEASE)
        if not interrupted:
            self.report("renewed", self._name)


def main():
    payer = Payer(*sys.argv[1:])
    for line in sys.stdin:
        command, *arguments = line.split()
        getattr(payer, command)(*arguments)
        payer.report("done")
