"""A program creates an event loop for each job, and never closes it."""

from shared.processes import programs

DROPPED_LOOPS = """
    import asyncio, gc, os, sys, redislock.asyncio
    url, name = sys.argv[1:]
    client = redislock.asyncio.Client(url, timeout=60)

    async def job():
        async with client.lock(name, on_lost=print):
            assert await client.deposit(name, 1)
        await client.once(name, ttl=60).run(lambda: asyncio.sleep(0))

    def open_after(jobs):
        for _ in range(jobs): asyncio.new_event_loop().run_until_complete(job())
        gc.collect()
        return len(os.listdir("/dev/fd")), client.stats().connections

    kept = asyncio.new_event_loop()
    kept.run_until_complete(client.init(name, 0))
    lock = client.lock(f"{name}-kept", lease=60)
    held = kept.run_until_complete(lock.acquire())
    at_first = open_after(2)
    assert at_first[1] == 1, at_first
    assert open_after(30) == at_first
    assert kept.run_until_complete(client.balance(name)) == 32
    kept.run_until_complete(held.release())
    assert client.stats().reconnects == 0
"""


def test_loops_that_are_dropped_without_closing_leave_nothing_open(server, user):
    programs.run_python(DROPPED_LOOPS, server.url, user, PYTHONWARNINGS="ignore::ResourceWarning")
