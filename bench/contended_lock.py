"""Several processes wait for one lock, and each of them holds it for a millisecond.

The lock protects a counter in shared memory, which each holder reads before and writes after its millisecond.
If two processes held the lock at the same time, the counter would be too low.
"""

import mmap
import multiprocessing
import statistics
import time
from typing import Any, Final

from bench import lock_clients
from bench.job import Job, Sample

HOLD_TIME: Final = 0.001


def _acquire_repeatedly(job: Job, counter: memoryview, barrier: Any, sender: Any) -> None:
    """Send the number of all acquisitions, and how long the measured ones had to wait."""
    acquired, waits = 0, []
    with lock_clients.lock_maker(job) as make_lock:
        lock = make_lock("bench:lock")
        lock.acquire()  # opens the connection and loads scripts
        lock.release()
        barrier.wait()
        begin = time.monotonic() + job.warmup
        while (requested_at := time.monotonic()) < begin + job.duration:
            lock.acquire()
            waited = time.monotonic() - requested_at
            count = counter[0]
            time.sleep(HOLD_TIME)
            counter[0] = count + 1
            lock.release()
            acquired += 1
            if requested_at + waited >= begin:  # the longest waits can begin during the warm-up
                waits.append(waited)
    sender.send((acquired, waits))


def run_turns(job: Job) -> Sample:
    """As many processes as users, each with its own client."""
    counter = memoryview(mmap.mmap(-1, mmap.PAGESIZE)).cast("Q")
    context = multiprocessing.get_context("fork")  # safe, because no client is connected
    barrier = context.Barrier(job.users, timeout=60)
    pipes = [context.Pipe(duplex=False) for _ in range(job.users)]
    for _, sender in pipes:
        context.Process(target=_acquire_repeatedly, args=(job, counter, barrier, sender)).start()
        sender.close()  # so that `recv` fails if the process ends without a result
    results = [receiver.recv() for receiver, _ in pipes]
    acquired = sum(count for count, _ in results)
    if counter[0] != acquired:
        raise RuntimeError(
            f"{acquired} acquisitions, but the counter is {counter[0]}: two processes held the lock at once"
        )
    waits = [wait for _, process_waits in results for wait in process_waits]
    return {"rate": len(waits) / job.duration, "p50": statistics.median(waits), "longest": max(waits)}
