"""`with client.reserve(...)` and `async with client.reserve(...)`: what happens at the end of the block.

Test bodies run in threads, greenlets and asyncio tasks; see runtimes.py.
"""

import asyncio
import time

import pytest
from shared.locks.lock_types import cancellable

import redislock.asyncio


@pytest.fixture
def user_has_100(runtime, user):
    runtime.adapter.init(user, 100)


async def read(rt, user):
    """Return the balance and the reserved money."""
    reservations = await rt.result(rt.client.reservations(user))
    return await rt.result(rt.client.balance(user)), reservations.reserved


async def test_confirmed_block_charges_the_actual_price(rt, user, user_has_100):
    async with rt.holding(rt.client.reserve(user, 30, "r")) as reservation:
        assert (reservation.status, reservation.replayed) == ("ok", False)
        assert await read(rt, user) == (70, 30)
        result = await rt.result(reservation.confirm(12))
    assert (result.status, result.balance, result.state) == ("ok", 88, "confirmed")
    assert await read(rt, user) == (88, 0)


async def test_unconfirmed_block_returns_the_money(rt, user, user_has_100):
    async def use(error=None):
        async with rt.holding(rt.client.reserve(user, 30, "r")) as reservation:
            await rt.result(reservation.extend(60))
            assert await read(rt, user) == (70, 30)
            if error is not None:
                raise error

    await use()
    assert await read(rt, user) == (100, 0)
    with pytest.raises(LookupError):
        await use(LookupError())  # the id can be used again
    assert await read(rt, user) == (100, 0)


async def test_block_does_not_run_if_nothing_is_reserved(rt, user, user_has_100):
    entered = []

    async def enter(amount):
        async with rt.holding(rt.client.reserve(user, amount, f"r{amount}")) as reservation:
            entered.append(amount)
            await rt.result(reservation.confirm())

    with pytest.raises(redislock.ReservationError, match="insufficient") as caught:
        await enter(101)
    assert (caught.value.result.status, caught.value.result.balance) == ("insufficient", 100)
    await enter(30)
    with pytest.raises(redislock.ReservationError, match="confirmed"):  # a payment that is delivered twice
        await enter(30)
    assert entered == [30]
    assert await read(rt, user) == (70, 0)


@cancellable
async def test_cancelled_block_returns_the_money(rt, user, user_has_100):
    entered = []

    async def work():
        async with rt.holding(rt.client.reserve(user, 30, "r")):
            entered.append(await read(rt, user))
            await rt.sleep(60)

    task = await rt.spawn(work)
    await rt.wait_until(lambda: entered)
    await rt.cancel(task)
    assert entered == [(70, 30)]
    assert await read(rt, user) == (100, 0)


async def test_reservation_that_is_not_awaited_warns(user):
    async with redislock.asyncio.Client("memory://") as client:
        await client.init(user, 100)
        with pytest.warns(RuntimeWarning, match="never awaited"):
            client.reserve(user, 30, "r")
        assert await client.balance(user) == 100


def test_call_that_is_interrupted_when_its_reply_arrives_reserves_nothing(server, user):
    async def run():
        async with redislock.asyncio.Client(server.url) as client:
            await client.init(user, 100)
            for steps in range(12):  # of the event loop; one of them handles the reply
                call = asyncio.create_task(client.reserve(user, 30, f"r{steps}"))
                for _ in range(steps):
                    await asyncio.sleep(0)
                time.sleep(0.002)  # noqa: ASYNC251 - the reply and the cancellation arrive in the same step
                if call.cancel():
                    with pytest.raises(asyncio.CancelledError):
                        await call
                else:
                    await client.cancel(user, f"r{steps}")
            while await client.balance(user) != 100:  # noqa: ASYNC110 - the server decides
                await asyncio.sleep(0.01)

    asyncio.run(asyncio.wait_for(run(), 10))


async def test_invalid_confirmation_does_not_keep_the_money(rt, user, user_has_100):
    with pytest.raises(TypeError, match="amount"):
        async with rt.holding(rt.client.reserve(user, 30, "r")) as reservation:
            await rt.result(reservation.confirm(1.5))
    assert await read(rt, user) == (100, 0)


async def test_ended_reservation_cannot_be_entered_again(rt, user, user_has_100):
    reservation = await rt.result(rt.client.reserve(user, 30, "r"))
    async with rt.holding(reservation):
        pass
    with pytest.raises(redislock.ReservationError, match="has ended"):
        async with rt.holding(reservation):
            pytest.fail("nothing is reserved")


async def test_block_cancels_only_what_no_other_call_has_used(rt, user, user_has_100):
    async with rt.holding(rt.client.reserve(user, 30, "r")) as first:
        with pytest.raises(redislock.ReservationError, match="another call") as caught:
            async with rt.holding(rt.client.reserve(user, 30, "r")):
                pytest.fail("the work would be done twice, and charged once")
        assert (first.replayed, caught.value.result.replayed) == (False, True)
        assert await read(rt, user) == (70, 30)
    assert await read(rt, user) == (70, 30)
    assert await rt.result(first.cancel())
    assert await read(rt, user) == (100, 0)


async def test_block_of_an_expired_reservation_keeps_the_next_one(rt, user, user_has_100):
    async with rt.holding(rt.client.reserve(user, 30, "r", hold=0.05)):
        await rt.sleep(0.06)
        assert await rt.result(rt.client.reserve(user, 30, "r"))
    assert await read(rt, user) == (70, 30)


async def test_concurrent_requests_with_one_id_get_one_answer(rt, user, user_has_100):
    answers, refusals = [], []

    async def ask():
        try:
            async with rt.holding(rt.client.reserve(user, 30, "r")) as reservation:
                answers.append(reservation)
                await rt.wait_until(lambda: len(answers + refusals) == 20)
                await rt.result(reservation.confirm(12))
        except redislock.ReservationError as error:
            refusals.append(error)

    await rt.run_concurrently(*[ask] * 20)
    assert len(answers) == 1
    assert await read(rt, user) == (88, 0)


@pytest.mark.parametrize("hold", [60, 0.001])
async def test_confirm_after_the_block_raises(rt, user, user_has_100, hold):
    async with rt.holding(rt.client.reserve(user, 30, "r", hold=hold)) as reservation:
        await rt.sleep(0.01)
    with pytest.raises(redislock.ReservationError, match="must enclose the work"):
        await rt.result(reservation.confirm(12))
    assert (await rt.result(rt.client.confirm(user, "r", 12))).status == "missing"


async def test_confirm_works_after_a_block_that_has_cancelled_nothing(rt, user, user_has_100):
    async with rt.holding(rt.client.reserve(user, 30, "shared")) as shared:
        assert (await rt.result(rt.client.reserve(user, 30, "shared"))).replayed
    async with rt.holding(rt.client.reserve(user, 30, "confirmed")) as confirmed:
        assert await rt.result(rt.client.confirm(user, "confirmed", 12))
    for each in (shared, confirmed):
        assert await rt.result(each.confirm(12))
    assert await read(rt, user) == (76, 0)
