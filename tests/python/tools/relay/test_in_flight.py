"""Commands keep the calls for many accounts in flight."""

import asyncio

import pytest
from shared.relay.rebuilds import now

import redislock.asyncio
from redislock._tools.relay.in_flight import BATCH, InFlight


@pytest.fixture
def progress():
    return []


@pytest.fixture
def calls(progress):
    with InFlight(redislock.asyncio.Client("memory://"), lambda *shown: progress.append(shown)) as calls:
        yield calls


def test_results_keep_their_order(calls, progress):
    async def later_ones_first(number):
        await asyncio.sleep(0.01 if number % 2 else 0)
        return number

    numbers = range(BATCH + 1)
    assert calls.for_each("counting", later_ones_first, numbers) == list(numbers)
    assert progress == [("counting", 0, BATCH + 1), ("counting", BATCH, BATCH + 1)]


def test_error_lets_its_batch_end_and_begins_no_other(calls):
    ended = []

    async def fail_first(number):
        if number < 2:
            raise KeyError(number)
        await asyncio.sleep(0.01)
        ended.append(number)

    with pytest.raises(KeyError, match="0"):
        calls.for_each("failing", fail_first, range(2 * BATCH))
    assert sorted(ended) == list(range(2, BATCH))


@pytest.mark.parametrize("command", ["record", "audit", "rebuild"])
def test_server_gets_many_requests_at_once(bank, raw, relay, database, cli, command):
    for number in range(2 * BATCH):
        bank.init(f"user-{number}", 1)
    assert relay.drain(30)
    arguments = {"record": [], "audit": ["--database", database]}
    reads = raw.info()["total_reads_processed"]
    cli(command, *arguments.get(command, ["--database", database, "--before", now()]))
    assert raw.info()["total_reads_processed"] - reads < BATCH / 2
