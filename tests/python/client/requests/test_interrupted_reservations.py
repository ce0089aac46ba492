"""A `with` block returns what it has reserved, even if its caller is interrupted at the end of the block.

Test bodies run in threads, greenlets and asyncio tasks; see runtimes.py.
"""

import asyncio
import random

import pytest
from shared.locks.lock_types import cancellable
from shared.processes.programs import run_python
from shared.timing.interruptions import interrupt_each_call
from shared.timing.waiting import wait_until

import redislock
import redislock.asyncio

RESERVE = {
    "account": lambda client, name, number: client.reserve(name, 1, f"r{number}"),
    "stock": lambda client, name, number: client.stock(name).reserve(1, f"r{number}"),
}
with_all_kinds = pytest.mark.parametrize("reserve", RESERVE.values(), ids=RESERVE)


async def fill(rt, user):
    await rt.result(rt.client.init(user, 100))
    await rt.result(rt.client.stock(user).set(100))


async def wait_until_returned(rt, user):
    while await rt.result(rt.client.balance(user)) + await rt.result(rt.client.stock(user).level()) != 200:
        await rt.sleep(0.01)


@cancellable
@with_all_kinds
async def test_cancelled_caller(rt, reserve, user):
    rng = random.Random(5)

    async def work(number):
        async with rt.holding(reserve(rt.client, user, number)):
            await rt.sleep(0.001)

    await fill(rt, user)
    for number in range(50):
        task = await rt.spawn(work, number)
        await rt.sleep(0.001 + rng.random() * 0.002)
        await rt.cancel(task, rng.choice([1, 2]))
    await wait_until_returned(rt, user)


@pytest.mark.all_apis
@with_all_kinds
async def test_client_that_closes_first(rt, reserve, user):
    await fill(rt, user)
    client = type(rt.client)(rt.url)
    async with rt.holding(reserve(client, user, 1)):
        await rt.result(client.aclose() if hasattr(client, "aclose") else client.close())
    await wait_until_returned(rt, user)


@with_all_kinds
def test_event_loop_that_ends(server, reserve, user, blocking_client):
    client = redislock.asyncio.Client(server.url)

    async def work(number):
        async with reserve(client, user, number):
            await asyncio.sleep(0.001)

    async def main(number):
        task = asyncio.create_task(work(number))  # cancelled by asyncio.run
        await asyncio.sleep(0.001 + number * 0.0001)
        assert task

    blocking_client.init(user, 100)
    blocking_client.stock(user).set(100)
    for number in range(20):
        asyncio.run(main(number))
    wait_until(lambda: blocking_client.balance(user) + blocking_client.stock(user).level() == 200)


@with_all_kinds
def test_exception_of_a_signal_handler_leaves_no_reservation(reserve, user):
    with redislock.Client("memory://") as client:

        def work(number):
            with reserve(client, user, number):
                pass

        client.init(user, 100)
        client.stock(user).set(100)
        work("first")  # imports modules
        for _ in interrupt_each_call(work):
            wait_until(lambda: client.balance(user) + client.stock(user).level() == 200)


ALARMS = """
import random, signal, sys, time, redislock
from shared.timing.waiting import wait_until

class Alarm(Exception): pass

def ring(*_):
    raise Alarm

signal.signal(signal.SIGALRM, ring)
url, user = sys.argv[1:]
client = redislock.Client(url)
client.init(user, 1000)
rng = random.Random(3)
interrupted = 0
for number in range(400):
    try:
        with client.reserve(user, 1, f"r{number}"):
            signal.setitimer(signal.ITIMER_REAL, rng.uniform(1e-6, 2e-4))
            if number % 2:
                time.sleep(1e-5)
        signal.setitimer(signal.ITIMER_REAL, 0)
    except Alarm:
        interrupted += 1
wait_until(lambda: client.balance(user) == 1000)
print(interrupted)
"""


def test_exception_from_a_signal_handler(server, user):
    assert int(run_python(ALARMS, server.url, user)) > 20
