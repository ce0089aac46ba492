"""The wall clock of the server is changed while money is reserved. Nothing is lost or created."""

import itertools

import pytest
from shared.models.account_machine import OPTIONS, compare_with_model
from shared.models.reservation_machine import ReservationMachine
from shared.processes import programs
from shared.timing.clocks import FROM_FILE, compile_shim, needs_shims

pytestmark = [pytest.mark.gate, *needs_shims]


@pytest.mark.ci
def test_accounts_behave_like_the_model_when_the_servers_clock_changes(
    set_clock, server_with_clock, connect, user
):
    client = connect(server_with_clock.url, **OPTIONS)
    numbers = itertools.count()
    compare_with_model(
        lambda: ReservationMachine(
            client, f"{user}-{next(numbers)}", ["lua", "lock", "watch"], set_clock=set_clock
        ),
        examples=15,
    )


@pytest.mark.ci
def test_accounts_in_memory_behave_like_the_model_when_the_clock_changes(tmp_path):
    shim = compile_shim(tmp_path, FROM_FILE)
    offset = tmp_path / "offset"
    offset.write_bytes(bytes(8))
    output = programs.run_python(
        """
        import itertools, os, struct, time
        import redislock
        from shared.suite import hypothesis_profile
        from shared.models.account_machine import OPTIONS, compare_with_model
        from shared.models.reservation_machine import ReservationMachine

        start = time.time() - time.monotonic()
        def set_clock(seconds):
            with open(os.environ["CLOCK_OFFSET_FILE"], "r+b") as file:
                file.write(struct.pack("q", seconds * 10**9))
            assert abs(time.time() - time.monotonic() - start - seconds) < 5, "the clock cannot be set"

        numbers = itertools.count()
        with redislock.Client("memory://", **OPTIONS) as client:
            compare_with_model(
                lambda: ReservationMachine(
                    client, f"user-{next(numbers)}", ["lua", "lock", "watch"], set_clock=set_clock
                ),
                examples=15,
            )
        print("ok")
        """,
        LD_PRELOAD=shim,
        CLOCK_OFFSET_FILE=offset,
    )
    assert output == "ok\n"
