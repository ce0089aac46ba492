"""A `confirm` that has begun is finished in the background if its caller is cancelled or interrupted."""

import asyncio
import contextlib

import pytest
from shared.clients.runtimes import make_runtime
from shared.processes.programs import run_python
from shared.timing.interruptions import InterruptionError, interrupt_each_call, interrupt_next_call
from shared.timing.waiting import at_most, in_background, wait_until

import redislock
import redislock.asyncio

pytestmark = pytest.mark.gate


@pytest.fixture(params=[pytest.param("asyncio", marks=pytest.mark.threads), "gevent"])
def runtime(request, proxy):
    with contextlib.closing(make_runtime(request.param, proxy.url, timeout=30)) as made:
        yield made


@pytest.fixture
def read(blocking_client, user):
    """Give the user 100. Return a function that reads the balance and the reserved money."""
    blocking_client.init(user, 100)

    def read_both():
        return blocking_client.balance(user), blocking_client.reservations(user).reserved

    return lambda: in_background(read_both).result()  # outside the test's event loop


async def close(rt):
    await rt.result(rt.client.aclose() if hasattr(rt.client, "aclose") else rt.client.close())


async def interrupt(rt, call):
    """Begin a call, and cancel it before it has a reply."""

    async def work():
        await rt.result(call())
        pytest.fail("the call was not interrupted")

    await rt.cancel(await rt.spawn(work))


def errors_in(caplog):
    return [each.getMessage() for each in caplog.records if each.levelname == "ERROR"]


@pytest.mark.parametrize("by_id", [False, True])
async def test_end_of_the_block_does_not_cancel_it(rt, proxy, user, read, by_id, caplog):
    await rt.result(rt.client.cancel(user, "loads the script"))
    async with rt.holding(rt.client.reserve(user, 60, 7)) as reservation:
        proxy.hold("reply")  # the first request gets NOSCRIPT, if it is sent at all
        await interrupt(rt, lambda: rt.client.confirm(user, "7", 50) if by_id else reservation.confirm(50))
    assert read() == (40, 60)
    proxy.release()
    await close(rt)
    assert read() == (50, 0)
    assert errors_in(caplog) == []


async def test_it_is_charged_once_if_the_first_request_has_arrived(rt, proxy, user, read, caplog):
    for request in ("loads the script", "r"):
        await rt.result(rt.client.reserve(user, 30, request))
    await rt.result(rt.client.confirm(user, "loads the script", 0))
    proxy.hold("reply", new_connections=False)

    async def confirm():
        await rt.result(rt.client.confirm(user, "r", 20))

    task = await rt.spawn(confirm)
    await rt.wait_until(lambda: read() == (80, 0))
    await rt.cancel(task)
    await close(rt)
    assert read() == (80, 0)
    assert errors_in(caplog) == []


async def test_many_of_them_wait_for_a_server_that_is_down(rt, proxy, user, read):
    reservations = [await rt.result(rt.client.reserve({user: 2}, each)) for each in range(50)]
    proxy.refuse()
    proxy.cut_all()
    for each in reservations:
        amounts = {user: 1}
        await interrupt(rt, lambda each=each, amounts=amounts: each.confirm(amounts))
        amounts.clear()
    closing = await rt.spawn(close, rt)
    await rt.sleep(0.3)
    proxy.refuse(False)
    await rt.join(closing)
    assert read() == (50, 0)


@pytest.mark.parametrize(
    ("amount", "options", "logged"),
    [(101, {}, "returned partial"), (50, {"acks": 1}, "NotReplicatedError")],
)
async def test_failure_is_logged(rt, proxy, user, read, caplog, amount, options, logged):
    await rt.result(rt.client.reserve(user, 60, "request-1"))
    proxy.hold("request")
    await interrupt(rt, lambda: rt.client.confirm(user, "request-1", amount, **options))
    proxy.release("request")
    await close(rt)
    [message] = errors_in(caplog)
    assert all(each in message for each in ("request-1", user, f"amount {amount}", logged))


async def test_closing_waits_only_for_its_timeout(rt, proxy, user, read, caplog):
    reservation = await rt.result(rt.client.reserve(user, 60, "r"))
    proxy.drop("request")
    await interrupt(rt, lambda: reservation.confirm(50, timeout=1))
    with at_most(10):  # the client's own timeout is 30 s
        await close(rt)
    assert "amount 50" in wait_until(lambda: errors_in(caplog))[0]


async def test_closing_waits_for_a_task_that_was_just_cancelled(server, user, read):
    async with redislock.asyncio.Client(server.url, timeout=30) as client:
        await client.reserve(user, 60, "r")
        task = asyncio.create_task(client.confirm(user, "r", 50))
        await asyncio.sleep(0)
        task.cancel()
    assert read() == (50, 0)


@pytest.mark.parametrize("has_begun", [False, True])
async def test_closing_the_client_does_not_lose_the_charge(server, user, read, has_begun):
    async def answer(reservation):
        async with reservation:
            try:
                await asyncio.sleep(60)
            finally:
                await reservation.confirm(50)

    async with redislock.asyncio.Client(server.url, timeout=30) as client:
        task = asyncio.create_task(answer(await client.reserve(user, 60, "r")))
        await asyncio.sleep(0)
        task.cancel()
        if has_begun:
            await asyncio.sleep(0)
    assert read() == (50, 0)
    with pytest.raises(redislock.OutcomeUnknownError, match="finished in the background"):
        await task
    with pytest.raises(redislock.ClosedError):
        await client.confirm(user, "r", 50)


async def test_block_of_another_account_with_the_same_id_is_cancelled(rt, proxy, user, read):
    async with rt.holding(rt.client.reserve(user, 60, "r")):
        proxy.hold_new_connections()
        await interrupt(rt, lambda: rt.client.confirm(f"not {user}", "r"))
    found = read()
    proxy.release()
    assert found == (100, 0)


def test_exception_of_a_signal_handler_at_any_point_loses_no_charge():
    with redislock.Client("memory://") as client:
        client.init("ann", 1000)
        reservations = [client.reserve("ann", 2, each, hold=600) for each in range(200)]
        reservations[-1].confirm(1)  # imports modules
        for number, interrupted in interrupt_each_call(lambda number: reservations[number].confirm(1)):
            if interrupted not in ("<lambda>", "confirm"):  # otherwise it has not begun
                wait_until(lambda number=number: client.outcome("ann", number).state == "confirmed")


@pytest.mark.parametrize("by_id", [False, True])
def test_interrupted_end_of_the_block_does_not_cancel_it(proxy, user, read, profiling, by_id):
    def work(client, reservation):
        with reservation:
            proxy.hold_new_connections()  # such as that of the background thread
            interrupt_next_call("run")
            with pytest.raises(InterruptionError):
                client.confirm(user, 7, 50) if by_id else reservation.confirm(50)
            interrupt_next_call("__exit__")

    with redislock.Client(proxy.url, timeout=30) as client:
        reservation = client.reserve(user, 60, 7)
        with pytest.raises(InterruptionError, match="__exit__"):
            work(client, reservation)
        proxy.release()
        assert reservation.confirm(50)  # raises if the block has sent a cancellation
    assert read() == (50, 0)


ENDING = """
import atexit, multiprocessing, signal, sys, redis, redislock

url, place = sys.argv[1:]

def main():
    client = redislock.Client(url, timeout=30)
    client.init("ann", 100)
    signal.signal(signal.SIGALRM, signal.default_int_handler)
    try:
        with client.reserve("ann", 60, "r") as reservation, redis.Redis.from_url(url) as raw:
            raw.client_pause(2000)  # longer than the end of a process waits for locks
            signal.setitimer(signal.ITIMER_REAL, 0.7)
            reservation.confirm(50)
    except KeyboardInterrupt:
        print("interrupted")

if place == "child":
    multiprocessing.get_context("fork").Process(target=main).start()
else:
    main() if place == "main" else atexit.register(main)
"""


@pytest.mark.ci
@pytest.mark.parametrize("place", ["main", "child", "atexit"])
def test_end_of_the_process_waits_for_it(own_server, connect, place):
    assert run_python(ENDING, own_server.url, place).strip() == "interrupted"
    assert connect(own_server.url).balance("ann") == 50
