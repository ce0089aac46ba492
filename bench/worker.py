"""Run one job in a process of its own, and print the sample as one line of JSON."""

import importlib
import json
import os
import sys

from bench.job import Job, Sample


def _run(job: Job) -> Sample:
    if job.kind == "gevent":
        from gevent import monkey

        monkey.patch_all()
    from bench import loops

    module = importlib.import_module(f"bench.{job.module}")
    sample: Sample
    if job.kind == "asyncio":
        return loops.run_asyncio(module.cooperative, module.is_ok, job)
    if job.kind in ("sync", "threads", "gevent"):
        with module.blocking(job) as make_call:
            sample = getattr(loops, f"run_{job.kind}")(make_call, module.is_ok, job)
            return sample
    sample = getattr(module, f"run_{job.kind}")(job)
    return sample


if __name__ == "__main__":
    job = Job(**json.loads(sys.argv[1]))
    if job.core is not None:
        os.sched_setaffinity(0, {job.core})  # inherited by threads and processes started later
    print(json.dumps(_run(job)))
