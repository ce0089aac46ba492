"""The exception of a signal handler leaves no lock of `once`, and loses no result that it has received."""

import asyncio
import gc
import sys

import pytest
from shared.processes.programs import run_python
from shared.timing.interruptions import InterruptionError, interrupt_each_call
from shared.timing.waiting import in_background, wait_until

import redislock
import redislock.asyncio


def run(once, work):
    once.run(work)


def use_block(once, work):
    with once as turn:
        turn.result = work()


@pytest.mark.parametrize("start", [run, use_block])
def test_next_caller_does_only_work_that_has_not_ended(start):
    with redislock.Client("memory://") as client:
        done = set()

        def use(number):
            start(client.once("job", ttl=60), lambda: done.add(number) or "first")

        use("before")  # imports modules
        client.once("job", ttl=60).forget()
        for number, interrupted in interrupt_each_call(use):
            later = client.once("job", ttl=60, wait=10).run(lambda: "second")
            assert later.value == ("first" if number in done else "second"), interrupted
            # Until the release, the background thread may store the result again, also after `forget`.
            wait_until(lambda: not client.locks())
            client.once("job", ttl=60).forget()


def test_result_is_stored_before_a_waiting_caller_gets_the_lock(own_server, own_raw, profiling):
    """The release would arrive first, because the server does not know the script that stores the result."""

    def interrupt(frame, event, _):
        if event == "call" and frame.f_code.co_name == "_store":
            raise KeyboardInterrupt

    def work():
        waiting.append(in_background(lambda: other.once("job", ttl=60).run(lambda: "second")))
        wait_until(lambda: any(lock.waiting for lock in other.locks()))
        sys.setprofile(interrupt)
        return "first"

    waiting = []
    with redislock.Client(own_server.url) as client, redislock.Client(own_server.url) as other:
        with client.lock("loads the script of the release"):
            pass
        with own_raw.monitor() as monitor:
            with pytest.raises(KeyboardInterrupt):
                client.once("job", ttl=60).run(work)
            assert waiting[0].result(30).value == "first"
            own_raw.echo("end")
            commands = []
            while (command := monitor.next_command()["command"]) != "ECHO end":
                commands.append(command)
    stored = next(
        index
        for index, command in enumerate(commands)
        if command.startswith(("HSET", "SET")) and "first" in command
    )
    handed_over = next(index for index, command in enumerate(commands) if command.startswith("PUBLISH"))
    assert stored < handed_over


LAST_OPERATION = """
import signal, sys, redislock

def work(numbers=range(5_000_000)):
    signal.setitimer(signal.ITIMER_REAL, 0.01)
    return 0.5 not in numbers  # runs no signal handler

signal.signal(signal.SIGALRM, signal.default_int_handler)
once = redislock.Client("memory://").once("job", ttl=60)
try:
    once.run(work)
except KeyboardInterrupt:
    print(once.run(lambda: False).value)
"""


@pytest.mark.timing
def test_result_is_stored_if_the_signal_arrives_during_the_last_operation_of_the_work():
    assert run_python(LAST_OPERATION).strip() == "True"


@pytest.mark.parametrize("place", ["with_time_limit", "run_in_own_task", "start_task", "start", "_work"])
@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
def test_exception_before_the_task_of_the_work_has_begun_leaves_no_lock(profiling, place):
    def interrupt(frame, event, _):
        if event == "call" and frame.f_code.co_name == place:
            raise InterruptionError

    async def work():
        return 1

    async def main():
        async with redislock.asyncio.Client("memory://") as client:
            sys.setprofile(interrupt)
            with pytest.raises(InterruptionError) as kept:
                await client.once("job", ttl=60).run(work)
            assert await client.once("job", ttl=60, wait=10).run(work) == (1, True), kept

    asyncio.run(main())
    gc.collect()  # of the coroutine that has not started


@pytest.mark.parametrize("step", ["dumps", "loads"])
def test_exception_of_a_handler_is_not_taken_for_an_error_of_the_result(profiling, step):
    def interrupt(frame, event, _):
        if event == "call" and frame.f_code.co_name == step:
            raise ValueError("time limit")

    with redislock.Client("memory://") as client:
        once = client.once("job", ttl=60)
        if step == "loads":
            once.run(lambda: 1)
        sys.setprofile(interrupt)
        with pytest.raises(ValueError, match="time limit"):
            once.run(lambda: 1)
        assert once.run(lambda: 2).value == 1
