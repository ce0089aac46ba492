"""Spans and metrics of OpenTelemetry, with its SDK and its exporter for Prometheus."""

import asyncio
import gc
import time
import urllib.error
import urllib.request
from pathlib import Path

import pytest

pytest.importorskip("opentelemetry.sdk", reason="opentelemetry-sdk is not installed")

import redis
from opentelemetry.trace import SpanKind, StatusCode
from shared.metrics.otel_providers import Recorded
from shared.processes.programs import start_python
from shared.timing.waiting import wait_until

import redislock
from redislock import Client, otel
from redislock._tools.servers.redis import check_port
from redislock.asyncio import Client as AsyncClient

EXAMPLE = Path(__file__).parents[4] / "examples" / "prometheus_metrics.py"


@pytest.fixture
def recorded():
    return Recorded()


def test_spans_follow_the_conventions_for_databases(server, user, recorded):
    with otel.instrument(Client(server.url), **recorded.options) as client:
        client.init(user, 5)
        client.withdraw(user, 30)
        client.deposit(user, 1, idempotency_key="key")
        with pytest.raises(redislock.IdempotencyMismatchError):
            client.deposit(user, 2, idempotency_key="key")
    init, withdraw, _, failed = recorded.spans()
    place = {
        "db.system.name": "redis",
        "db.namespace": "0",
        "server.address": "127.0.0.1",
        "server.port": server.port,
    }
    assert init.name == f"init 127.0.0.1:{server.port}"
    assert init.kind is SpanKind.CLIENT
    assert init.attributes == {**place, "db.operation.name": "init", "redislock.status": "ok"}
    assert withdraw.attributes["redislock.status"] == "insufficient"
    assert withdraw.status.status_code is StatusCode.UNSET, "a refusal is no error"
    assert failed.attributes == {
        **place, "db.operation.name": "deposit", "error.type": "IdempotencyMismatchError"
    }  # fmt: skip
    assert failed.status.status_code is StatusCode.ERROR


def test_names_appear_only_if_the_user_allows_it(server, user, recorded):
    for names in (False, True):
        with otel.instrument(Client(server.url), names=names, **recorded.options) as client:
            client.init(user, 5)
            client.withdraw(user, 1)
            client.reserve({user: 1}, "request").cancel()
            client.stock(user).order(1, "order")
            client.lock(user).acquire().release()
        found = [each.attributes.get("redislock.name") for each in recorded.spans()]
        assert found == [*[user] * 6, None] if names else not any(found)
    assert user not in str(recorded.points())


def test_errors_do_not_contain_names(server, user, recorded):
    with otel.instrument(Client(server.url), **recorded.options) as client:
        with redis.Redis(port=server.port) as raw:
            raw.lpush(client.keys(user)["balance"], "not a number")
        with pytest.raises(redislock.CorruptBalanceError, match=user):
            client.withdraw(user, 1)
    [span] = recorded.spans()
    assert span.status.status_code is StatusCode.ERROR
    assert user not in span.to_json()


def test_client_can_be_instrumented_once(server, recorded):
    client = otel.instrument(Client(server.url), **recorded.options)
    with client, pytest.raises(ValueError, match="already"):
        otel.instrument(client, **recorded.options)


def test_metrics_include_all_clients_and_those_that_have_ended(server, user, recorded):
    clients = [otel.instrument(Client(server.url), **recorded.options) for _ in range(2)]
    for client in clients:
        with client.lock(user):
            time.sleep(0.05)
    assert recorded.points()["db.client.connection.count"][0].value == 2
    total = recorded.points()["redislock.lock.hold.time"][0].value
    assert total > 0.1
    clients.pop().close()
    del client
    gc.collect()
    points = recorded.points()
    assert points["db.client.connection.count"][0].value == 1
    assert points["redislock.lock.hold.time"][0].value == pytest.approx(total)


def test_asyncio_calls_are_children_of_the_current_span(server, user, recorded):
    async def run():
        tracer = recorded.options["tracer_provider"].get_tracer("test")
        async with otel.instrument(AsyncClient(server.url), **recorded.options) as client:
            await client.init(user, 5)
            with tracer.start_as_current_span("request"):
                results = await asyncio.gather(*(client.withdraw(user, 1) for _ in range(6)))
            async with client.lock(user + "lock"):
                pass
            return results

    assert sum(map(bool, asyncio.run(run()))) == 5
    spans = {each.name.split()[0]: each for each in recorded.spans()}
    assert spans["withdraw"].parent.span_id == spans["request"].context.span_id
    assert {"lock.acquire", "lock.release"} <= set(spans)


def test_example_shows_the_metrics_to_prometheus(server):
    pytest.importorskip("opentelemetry.exporter.prometheus")
    from prometheus_client.parser import text_string_to_metric_families

    def read_metrics():
        """Return the number of samples of each metric, as soon as the example has made a call."""
        assert program.poll() is None
        time.sleep(0.05)
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=30) as page:
                families = text_string_to_metric_families(page.read().decode())
        except urllib.error.URLError:
            return None
        found = {each.name: len(each.samples) for each in families}
        return found.get("db_client_operation_duration_seconds", 0) >= 3 and found

    port = check_port(0)
    program = start_python(EXAMPLE.read_text().replace("9464", str(port)), REDISLOCK_URL=server.url)
    assert {"db_client_connection_count", "redislock_lock_hold_time_seconds"} <= set(wait_until(read_metrics))
