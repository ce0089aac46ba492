"""The exception of a signal handler leaves no lock of `once`, and loses no result that it has received."""

import sys

import pytest
from shared.timing.interruptions import interrupt_each_call
from shared.timing.waiting import in_background, wait_until

import redislock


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
            client.once("job", ttl=60).forget()


def test_result_is_stored_before_a_waiting_caller_gets_the_lock(own_server, own_raw):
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
