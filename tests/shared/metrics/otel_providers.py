"""Providers of OpenTelemetry's SDK that keep spans and metrics in memory."""

from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import InMemoryMetricReader
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter


class Recorded:
    """What the SDK has recorded."""

    def __init__(self):
        self._exporter, self._reader = InMemorySpanExporter(), InMemoryMetricReader()
        spans = TracerProvider()
        spans.add_span_processor(SimpleSpanProcessor(self._exporter))
        self.options = {"tracer_provider": spans, "meter_provider": MeterProvider([self._reader])}

    def spans(self):
        spans = self._exporter.get_finished_spans()
        self._exporter.clear()
        return spans

    def points(self):
        [resource] = self._reader.get_metrics_data().resource_metrics
        return {each.name: each.data.data_points for each in resource.scope_metrics[0].metrics}
