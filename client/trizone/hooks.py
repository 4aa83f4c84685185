"""Hooks for observing calls, and an implementation that records OpenTelemetry spans and metrics.

Pass an instance to a client as `hooks`. OpenTelemetry is optional: `pip install 'trizone[opentelemetry]'`. A client
without hooks has no added overhead.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Protocol

if TYPE_CHECKING:
    from opentelemetry.metrics import MeterProvider
    from opentelemetry.trace import TracerProvider


class Hooks(Protocol):
    """Callbacks that the client invokes for every call."""

    def began(self, operation: str, request: dict[str, Any]) -> Any:
        """Called when a call starts. The return value is passed to `ended` as `begun`."""
        ...

    def ended(self, begun: Any, seconds: float, error: Exception | None) -> None:
        """Called when a call has finished, including all its retries. `error` is None on success."""
        ...


class OpenTelemetryHooks:
    """Records a client span for each call and a histogram of call durations.

    Both follow the OpenTelemetry conventions for databases. The providers default to the global ones.
    """

    def __init__(
        self, tracer_provider: TracerProvider | None = None, meter_provider: MeterProvider | None = None
    ) -> None:
        from opentelemetry import metrics, trace

        self._kind = trace.SpanKind.CLIENT
        self._error = trace.StatusCode.ERROR
        self._tracer = trace.get_tracer("trizone", tracer_provider=tracer_provider)
        self._duration = metrics.get_meter("trizone", meter_provider=meter_provider).create_histogram(
            "db.client.operation.duration", unit="s", description="Duration of database client operations"
        )

    def began(self, operation: str, request: dict[str, Any]) -> Any:
        """Start a span as a child of the current span."""
        attributes = {"db.system.name": "trizone", "db.operation.name": operation}
        table = request.get("TableName")
        if isinstance(table, str):
            attributes["db.collection.name"] = table
        name = f"{operation} {table}" if table else operation
        return self._tracer.start_span(name, kind=self._kind, attributes=attributes), attributes

    def ended(self, begun: Any, seconds: float, error: Exception | None) -> None:
        """End the span and record the duration, with the error type if the call failed."""
        span, attributes = begun
        if error is not None:
            attributes = attributes | {"error.type": type(error).__name__}
            span.set_attribute("error.type", type(error).__name__)
            span.set_status(self._error, str(error))
        span.end()
        self._duration.record(seconds, attributes)
