"""A worker that has stalled cancels its reservation after another call has reserved the id again."""

import time

import pytest


@pytest.fixture(autouse=True)
def user_has_100(runtime, user):
    runtime.adapter.init(user, 100)


async def reserve(rt, budget, amount, hold=600):
    return await rt.result(rt.client.reserve(budget, amount, "job", hold=hold))


async def reserve_and_stall(rt, budget, amount):
    stalled = await reserve(rt, budget, amount, hold=0.001)
    time.sleep(0.003)  # noqa: ASYNC251 - nothing else runs
    return stalled


@pytest.mark.parametrize("kind", ["account", "tuple", "quota"])
async def test_late_cancel_keeps_the_reservation_of_another_call(rt, user, kind):
    quota = rt.client.quota(f"{user}-quota", 100, per=None)
    budget = {"account": user, "tuple": (quota, user), "quota": quota}[kind]
    stalled = await reserve_and_stall(rt, budget, 30)
    working = await reserve(rt, budget, 30)
    for _ in range(2):
        result = await rt.result(stalled.cancel())
        assert (result.status, result.state) == ("missing", "reserved")
    result = await rt.result(working.confirm())
    assert (result.status, result.amount) == ("ok", 30)


async def test_cancel_after_a_refusal_keeps_the_reservation_of_another_call(rt, user):
    refused = await reserve(rt, user, 130)
    working = await reserve(rt, user, 30)
    assert (await rt.result(refused.cancel())).status == "missing"
    assert (await rt.result(working.cancel())).balance == 100


async def test_any_cancel_ends_a_shared_reservation(rt, user):
    stalled = await reserve_and_stall(rt, user, 30)
    await reserve(rt, user, 30)
    assert (await reserve(rt, user, 30)).replayed
    assert (await rt.result(stalled.cancel())).balance == 100


async def test_repetition_cancels_whatever_has_its_id(rt, user):
    first = await reserve(rt, user, 30)
    repetition = await reserve(rt, user, 30)
    assert await rt.result(first.cancel())
    assert await reserve(rt, user, 20)
    assert (await rt.result(repetition.cancel())).balance == 100


async def test_late_cancel_ends_an_order(rt, user):
    stock = rt.client.stock(user)
    await rt.result(stock.set(10))
    stalled = await reserve_and_stall(rt, stock, 3)
    working = await reserve(rt, stock, 3)
    assert (await rt.result(stalled.cancel())).balance == 10
    assert (await rt.result(working.confirm())).status == "missing"
