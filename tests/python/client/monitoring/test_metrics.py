"""Every figure of `stats()`, every metric and every span matches what the callers saw."""

import asyncio
import contextlib
import gc
import os
import sys
import time

import pytest
from shared.processes.programs import run_in_child

pytest.importorskip("opentelemetry.sdk", reason="opentelemetry-sdk is not installed")

from opentelemetry import metrics
from shared.metrics.metric_callers import DURATION, STEPS, Callers
from shared.metrics.otel_providers import Recorded
from shared.processes.programs import run_python
from shared.timing.waiting import wait_until

import redislock
from redislock import Client, otel


@pytest.mark.parametrize("step", STEPS)
@pytest.mark.parametrize("api", ["threads", "asyncio", "gevent"])
def test_figures_match_what_the_callers_saw(server, name, api, step):
    if api == "gevent":
        pytest.importorskip("gevent")
    with contextlib.closing(Callers(api, server.url, name)) as callers:
        callers.run(step)
        callers.compare()


@pytest.mark.parametrize("api", ["threads", "asyncio"])
def test_parent_and_forked_child_count_only_their_own_calls(server, name, api):
    def child():
        if api == "asyncio":
            callers.runtime.adapter.loop = asyncio.new_event_loop()
        callers.inherited = callers.calls
        callers.recorded.spans()
        callers.reset()
        assert callers.client.stats() == ({}, 0, 0, 0, (0, 0, 0), (0, 0, 0), 0)
        for step in STEPS:
            callers.run(step)
        callers.compare()

    with contextlib.closing(Callers(api, server.url, name)) as callers:
        for step in STEPS:
            callers.run(step)
        run_in_child(child)
        callers.compare()


def test_forked_child_does_not_count_the_locks_of_its_parent(server, name):
    def child():
        wait_until(held.lost.is_set)
        assert client.stats().locks_lost == client.stats().lock_holds.number == 0

    with Client(server.url) as client:
        held = client.lock(name, lease=0.05, auto_renew=False).acquire()
        run_in_child(child)


def hold_time(recorded):
    return sum(each.value for each in recorded.points()["redislock.lock.hold.time"])


def test_forked_child_does_not_report_the_deleted_clients_of_its_parent(server, name):
    def child():
        assert hold_time(recorded) == 0

    recorded = Recorded()
    with otel.instrument(Client(server.url), **recorded.options):
        for read in (True, False):
            with otel.instrument(Client(server.url), **recorded.options) as client, client.lock(name):
                pass
            del client
            gc.collect()
            assert not read or hold_time(recorded) > 0
        run_in_child(child)


def test_lock_is_counted_after_its_client_was_deleted(server, name):
    def use_lock():
        before = hold_time(recorded)
        with lock:
            time.sleep(0.01)
        assert hold_time(recorded) >= before + 0.01

    def child():
        assert hold_time(recorded) == 0
        use_lock()

    recorded = Recorded()
    lock = otel.instrument(Client(server.url), **recorded.options).lock(name)
    gc.collect()
    use_lock()
    run_in_child(child)
    use_lock()


def test_closing_an_asyncio_client_with_locks_makes_no_span(server, name):
    async def run():
        async with otel.instrument(redislock.asyncio.Client(server.url), **recorded.options) as client:
            held = await client.lock(name).acquire()
        assert held.lost
        assert client.stats().locks_lost == 1

    recorded = Recorded()
    asyncio.run(run())
    assert [each.attributes["db.operation.name"] for each in recorded.spans()] == ["lock.acquire"]


@pytest.mark.ci
@pytest.mark.parametrize("forked", [False, True])
def test_global_provider_reports_clients_from_before_and_after_it_was_set(server, forked):
    program = f"import test_metrics; test_metrics.set_provider_late({server.url!r}, {forked})"
    path = os.pathsep.join([os.path.dirname(__file__), *sys.path])  # noqa: PTH120
    run_python(program, PYTHONPATH=path)


def set_provider_late(url, forked):
    """Runs in a new process, because the global provider can be set only once."""

    def use(client):
        with client.lock(f"late-{os.getpid()}"):
            pass
        return client

    def check():
        recorded = Recorded()
        provider = recorded.options["meter_provider"]
        clients = [early, otel.instrument(Client(url), meter_provider=provider)]
        metrics.set_meter_provider(provider)
        clients += [otel.instrument(Client(url)), otel.instrument(Client(url), meter_provider=provider)]
        total = sum(use(each).stats().lock_holds.total for each in clients)
        points = recorded.points()
        assert [each.value for each in points["db.client.connection.count"]] == [4]
        assert hold_time(recorded) == pytest.approx(total)
        assert [each.count for each in points[DURATION]] == [4, 4]

    early = use(otel.instrument(Client(url)))
    if forked:
        run_in_child(check)
    else:
        check()
