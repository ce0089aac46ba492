"""Locks in IPython, where an event loop runs all cells, each in a task of its own."""

import pytest
from shared.processes import programs

pytest.importorskip("IPython")

RUN_CELLS = """
import asyncio, sys
from IPython.core.interactiveshell import InteractiveShell

async def run(cells):
    shell = InteractiveShell.instance()
    for cell in cells:
        result = await asyncio.create_task(shell.run_cell_async(cell, transformed_cell=cell))
        result.raise_error()

asyncio.run(run(sys.argv[1:]))
"""


@pytest.fixture
def run_cells(server, tmp_path):
    """Run the cells of a notebook. Warnings are errors."""

    def run(*cells):
        first = f"import asyncio, redislock, redislock.asyncio; url = {server.url!r}"
        programs.run_python(
            RUN_CELLS, first, *cells, IPYTHONDIR=tmp_path, PYTHONWARNINGS="error::RuntimeWarning"
        )

    return run


@pytest.mark.timing
def test_asyncio_lock_is_held_until_another_cell_releases_it(run_cells, name):
    run_cells(
        f"client, name = redislock.asyncio.Client(url), {name!r}",
        """
locks = [
    client.lock(name, lease=0.3),
    client.lock(f"{name}-reentrant", lease=0.3, reentrant=True),
    client.semaphore(f"{name}-semaphore", 1, lease=0.3),
    client.rw_lock(f"{name}-read", lease=0.3).read(),
    client.rw_lock(f"{name}-write", lease=0.3).write(),
    client.multi_lock([f"{name}-a", f"{name}-b"], lease=0.3),
]
""",
        "for each in locks: assert await each.acquire()",
        "await asyncio.wait_for(locks[1].acquire(), 5); await locks[1].release()",
        "await asyncio.sleep(0.7)",
        "for each in locks: assert await each.owned(), each",
        "for each in locks: await each.release()",
        "await client.aclose()",
    )


@pytest.mark.ci
def test_tasks_of_a_cell_exclude_each_other_with_a_reentrant_lock(run_cells, name):
    run_cells(
        f"client, name = redislock.asyncio.Client(url), {name!r}",
        """
lock, inside = client.lock(name, reentrant=True), []
async def work():
    async with lock, lock:
        inside.append(1)
        assert len(inside) == 1
        await asyncio.sleep(0.01)
        inside.pop()
""",
        "await asyncio.gather(*(work() for _ in range(5)))",
        "await client.aclose()",
    )


def test_blocking_client_does_not_warn_of_the_event_loop(run_cells, name):
    run_cells(
        f"client = redislock.Client(url); lock = client.lock({name!r})",
        "with lock: pass",
        "await asyncio.sleep(0); lock.acquire()",
        "lock.release(); client.close()",
    )
