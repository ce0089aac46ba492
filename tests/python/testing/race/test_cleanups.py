"""`race` drops the requests that redislock sends in the background for a caller that has crashed."""

import re
import time
import uuid

import pytest
import redis

import redislock
import redislock.asyncio
from redislock._tools.servers.proxy import Proxy

pytestmark = pytest.mark.ci

LONG = 60  # the timeout of runs that must end
DELAY = 0.01  # seconds
LIKE_A_TOKEN = uuid.uuid4().hex


def withdraw(client):
    return client.withdraw_lock("ann", 3, idempotency_key=LIKE_A_TOKEN, memo=LIKE_A_TOKEN)


def change(client):
    return client.change("ann", lambda _: -3, strategy="lock", idempotency_key=LIKE_A_TOKEN)


def reserve(client):
    return client.reserve("ann", 3, LIKE_A_TOKEN)


async def work_with_reservation(client):
    async with reserve(client) as reservation:
        await client.balance("bob")
        await reservation.confirm()


async def work_once(client):
    await client.once("job", ttl=LONG).run(lambda: client.balance("bob"))


def fill():
    redislock.init("ann", 7)


@pytest.fixture
def slow_proxy(monkeypatch):
    """Delay each request, so that a caller ends before its cleanup arrives. A busy machine does that, too."""
    hold = Proxy.hold

    def hold_later(proxy, request, **options):
        time.sleep(DELAY)
        return hold(proxy, request, **options)

    monkeypatch.setattr(Proxy, "hold", hold_later)


@pytest.mark.usefixtures("slow_proxy")
@pytest.mark.parametrize("change_stream", [False, True])
@pytest.mark.parametrize(
    ("pay", "order"),
    [
        (withdraw, "AA!"),
        (withdraw, "AAA!"),
        (change, "AAAA!"),
        (reserve, "AA!"),
        (work_with_reservation, "AAA!"),
        (work_once, "AAAA!"),
    ],
)
def test_cleanup_of_a_crashed_caller_is_no_step_of_another_one(race, change_stream, pay, order):
    def visit():
        time.sleep(5 * DELAY)  # the cleanup arrives meanwhile
        r.incr("visits")

    client = redislock.asyncio.Client(timeout=LONG, change_stream=change_stream)
    with redis.Redis.from_url(race.url) as r, pytest.raises(AssertionError) as report:
        race(lambda: pay(client), visit, setup=fill, order=order, check=lambda *_: False, timeout=LONG)
    race.run(client.aclose)
    assert "A  crashes" in str(report.value)
    assert re.findall(r"\d +B  (\w+)", str(report.value)) == ["INCRBY", "returns"]


def test_money_stays_reserved_after_a_crash_in_the_block(race):
    def buy():
        with client.reserve("ann", 3, "order-1", hold=LONG) as reservation:
            client.deposit("shop", 3)
            reservation.confirm()

    def is_still_reserved(*_):
        time.sleep(0.5)  # the client repeats the cancellation at once
        return client.balance("ann") == 4

    with redislock.Client(timeout=LONG) as client:
        race(
            buy,
            lambda: client.balance("bob"),
            setup=fill,
            order="AAA!",
            check=is_still_reserved,
            timeout=LONG,
        )


@pytest.mark.parametrize(("pay", "order"), [(withdraw, "AAA!"), (change, "AAAA!"), (reserve, "AA!")])
def test_request_of_a_crashed_caller_can_be_repeated(race, pay, order):
    with redislock.Client(timeout=LONG, change_stream=True) as client:
        callers = [lambda: pay(client)] * 2
        race(*callers, setup=fill, order=order, check=lambda *_: client.balance("ann") == 4, timeout=LONG)


def test_token_of_a_lock_of_the_application_can_be_used_again(race):
    """An application can use one id for all its locks."""

    def acquire():
        return r.pipeline().set("{ann}:lock", LIKE_A_TOKEN, nx=True, px=60_000).get("{ann}:lock").execute()

    with redis.Redis.from_url(race.url) as r:
        race(acquire, acquire, order="AA!", check=lambda *_: r.exists("{ann}:lock"), timeout=LONG)
