"""`race` and the checks under freezegun. They run in another process, because they could hang."""

import time
from textwrap import dedent

import pytest
from shared.processes import programs

from redislock._base.clock import monotonic

pytestmark = [pytest.mark.gate, pytest.mark.ci]

# Without a list of ignored modules, freezegun also stops the clock of `threading`.
FREEZE = """
import faulthandler, freezegun
faulthandler.dump_traceback_later(30, exit=True)
freezegun.configure(default_ignore_list=["no_module"])
freezegun.freeze_time("2020-01-01").start()
"""
IMPORT = """
import asyncio, os, signal, threading, time, redislock
from redislock.testing import Race, TemporaryServer, check_strategy
"""


@pytest.fixture(params=[IMPORT + FREEZE, FREEZE + IMPORT], ids=["import_first", "freeze_first"])
def run_frozen(request):
    programs.skip_without("freezegun")
    return lambda program: programs.run_python(request.param + dedent(program))


def test_clock_is_that_of_time_monotonic():
    """The load generators compare the times of calls with `time.monotonic`."""
    assert time.monotonic() - 0.001 <= monotonic() <= time.monotonic() + 0.001


def test_check_strategy_ends_and_measures_real_time(run_frozen):
    run_frozen("""
        def withdraw(user, amount):
            time.sleep(0.002)
            return client.withdraw_lua(user, amount)

        async def withdraw_async(user, amount):
            await asyncio.sleep(0.002)
            return client.withdraw_lua(user, amount)

        with redislock.Client("memory://") as client:
            for function in (withdraw, withdraw_async):
                report = check_strategy(function, bank=client, duration=0.05)
                assert 0.05 <= report.elapsed < 30, report
                assert report.latency.mean >= 0.001, report
        assert time.time() == 1577836800
    """)


def test_check_bank_ends_at_its_timeout_and_measures_real_time(run_frozen):
    run_frozen("""
        from redislock.demos.bank import BankFailedError, check_bank

        def refuse(user, amount):
            time.sleep(0.01)
            return False

        with redislock.Client("memory://") as client:
            try:
                report = check_bank(refuse, refuse, bank=client, concurrency=2, timeout=0.7)
            except BankFailedError as error:
                report = error.report
        assert report.timed_out, report
        assert report.refused["refused"] < report.operations, report
        assert 0 <= report.elapsed < 30, report
    """)


def test_race_ends_a_run_at_its_timeout(run_frozen):
    output = run_frozen("""
        with Race() as race:
            try:
                race(threading.Event().wait, threading.Event().wait, timeout=0.2)
            except AssertionError as error:
                print(error)
    """)
    assert "A did not end within the timeout" in output


def test_race_finds_a_lost_update_of_coroutines_that_sleep(run_frozen):
    output = run_frozen("""
        import redis.asyncio

        async def sell():
            sold = int(await r.get("sold") or 0)
            await asyncio.sleep(0.001)
            await r.set("sold", sold + 1)

        with Race() as race:
            r = redis.asyncio.Redis.from_url(race.url)
            try:
                race(sell, sell, timeout=20)
            except AssertionError as error:
                print(error)
            race.run(r.aclose)
    """)
    assert "no serial order" in output


@pytest.mark.parametrize("run_frozen", [FREEZE + IMPORT], ids=["freeze_first"], indirect=True)
def test_server_that_ignores_the_first_signal_is_stopped(run_frozen):
    run_frozen("""
        with TemporaryServer() as server:
            os.kill(server.pid, signal.SIGSTOP)
    """)
