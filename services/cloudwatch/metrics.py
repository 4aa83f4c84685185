"""The metrics of a table or global index, computed from its recorded minutes. Pure.

Invariant: a minute has a datapoint only if something was recorded in it, or if its provisioned capacity is known.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from dynamo.throttling import Limit
from router.operations.table_description import index_settings
from router.operations.throughput_changes import PROVISIONED_SINCE_MS
from services.capacity.minutes import MINUTE_MS, Flow, Minute, Samples, add_samples
from services.cloudwatch.periods import Window
from services.cloudwatch.resources import Resource
from topology.catalog.capacity import Capacity, capacity_of

AWS_NAMESPACE: Final = "AWS/DynamoDB"
# Holds the estimates of what would have been throttled while throttling was off.
TRIZONE_NAMESPACE: Final = "Trizone/DynamoDB"
STATISTICS: Final = ("SampleCount", "Average", "Sum", "Minimum", "Maximum")
_KINDS: Final = ("Read", "Write")
_UNITS: Final = {
    "SuccessfulRequestLatency": "Milliseconds",
    **dict.fromkeys(("ReturnedBytes", "VectorSearchRequestBytes", "VectorWriteRequestBytes"), "Bytes"),
}


class Metric(NamedTuple):
    namespace: str
    name: str
    # The Operation dimension if any, optionally followed by " Name=Value" for one more (see router.counts.Subject).
    operation: str = ""


# Keyed by the start time of the minute or period.
Series = dict[int, Samples]


def unit_of(name: str) -> str:
    return _UNITS.get(name, "Count")


def statistic(samples: Samples, name: str) -> float:
    number, total, minimum, maximum = samples
    return float((number, total / number, total, minimum, maximum)[STATISTICS.index(name)])


def request_metrics(minutes: Sequence[Minute], region: str) -> dict[Metric, Series]:
    """Return the request metrics. One with an operation and an extra dimension is also counted by operation alone."""
    metrics: dict[Metric, Series] = {}
    for minute in minutes:
        for (name, operation), samples in minute.requests.items():
            operations = {operation, operation.partition(" ")[0] or operation}
            if name == "UserErrors":
                operations = {""} if operation == region else set()
            for one in operations:
                add_samples(metrics.setdefault(Metric(AWS_NAMESPACE, name, one), {}), minute.start_ms, samples)
    return metrics


def recorded(minutes: Sequence[Minute]) -> dict[Metric, Series]:
    """Return the metrics for consumed capacity and actual throttling."""
    metrics: dict[Metric, Series] = {}
    for minute in minutes:
        counts: dict[Metric, int] = {}
        for kind, flow in zip(_KINDS, (minute.reads, minute.writes), strict=True):
            if flow.events:
                consumed = Samples(flow.events, sum(flow.units.values()), flow.smallest, flow.largest)
                metrics.setdefault(_consumed(kind), {})[minute.start_ms] = consumed
            counts |= _throttle_events(AWS_NAMESPACE, kind, flow.throttled_events, flow.throttled)
            for operation, count in flow.throttled_requests.items():
                requests = Metric(AWS_NAMESPACE, "ThrottledRequests", operation)
                counts[requests] = counts.get(requests, 0) + count
        _add_counts(metrics, minute.start_ms, counts)
    return metrics


def estimated(events: Mapping[int, Sequence[Mapping[Limit, int]]]) -> dict[Metric, Series]:
    """Convert the result of services.capacity.replay.would_throttle to metrics."""
    metrics: dict[Metric, Series] = {}
    for start_ms, flows in events.items():
        for kind, by_limit in zip(_KINDS, flows, strict=True):
            _add_counts(metrics, start_ms, _throttle_events(TRIZONE_NAMESPACE, kind, sum(by_limit.values()), by_limit))
    return metrics


def provisioned(resource: Resource, minutes: Sequence[Minute], start_ms: int, now_ms: int) -> dict[Metric, Series]:
    """Return the provisioned capacity at the end of each minute from `start_ms` until now."""
    known_ms = _tracked_since_ms(resource)
    first_ms = max(start_ms, resource.table.created_at_ms) // MINUTE_MS * MINUTE_MS
    starts = range(now_ms // MINUTE_MS * MINUTE_MS, first_ms - 1, -MINUTE_MS)
    metrics = {}
    for kind, is_write in zip(_KINDS, (False, True), strict=True):
        flows = {minute.start_ms: minute.writes if is_write else minute.reads for minute in minutes}
        flows = {time_ms: flow for time_ms, flow in flows.items() if flow.events or flow.throttled_events}
        units = _capacities(capacity_of(*resource, is_write=is_write), flows, starts, known_ms)
        metrics[_provisioned(kind)] = {time_ms: Samples(1, value, value, value) for time_ms, value in units}
    return metrics


def always_listed(resource: Resource) -> set[Metric]:
    if not resource.table.name:
        return set()
    is_provisioned = capacity_of(*resource, is_write=False).provisioned
    return {*map(_consumed, _KINDS), *map(_provisioned, _KINDS if is_provisioned else ())}


def by_period(series: Series, window: Window) -> Series:
    """Aggregate a series into the window's periods, oldest first. Periods without samples are omitted."""
    periods: Series = {}
    for time_ms in sorted(series):
        if window.start_ms <= time_ms < window.end_ms:
            add_samples(periods, window.period_of(time_ms), series[time_ms])
    return periods


def _consumed(kind: str) -> Metric:
    return Metric(AWS_NAMESPACE, f"Consumed{kind}CapacityUnits")


def _provisioned(kind: str) -> Metric:
    return Metric(AWS_NAMESPACE, f"Provisioned{kind}CapacityUnits")


def _throttle_events(namespace: str, kind: str, total: int, by_limit: Mapping[Limit, int]) -> dict[Metric, int]:
    counts = {"": total} | {limit.value: count for limit, count in by_limit.items()}
    return {Metric(namespace, f"{kind}{cause}ThrottleEvents"): count for cause, count in counts.items()}


def _add_counts(metrics: dict[Metric, Series], start_ms: int, counts: Mapping[Metric, int]) -> None:
    for metric, count in counts.items():
        if count:
            metrics.setdefault(metric, {})[start_ms] = Samples(count, count, 1, 1)


def _tracked_since_ms(resource: Resource) -> int:
    """Return the time from which the resource's capacity history is reliable.

    From that time on, the resource has existed, and every change of its capacity has set `changed_at_ms`.
    """
    table, index = resource
    settings = [table.settings] if index is None else [table.settings, index_settings(index)]
    times_ms: list[int] = [one.get(PROVISIONED_SINCE_MS, 0) for one in settings]
    if table.global_table is not None:
        # A replica follows the changes of other regions without recording their times.
        times_ms += [setting.changed_at_ms for setting in table.global_table.settings]
    return max(times_ms)


def _capacities(
    current: Capacity, flows: Mapping[int, Flow], starts: range, known_ms: int
) -> Iterator[tuple[int, int]]:
    """Yield (minute, capacity) pairs, newest first. Idle minutes whose capacity cannot be inferred are skipped."""
    known = current
    for start_ms in starts:
        since_ms = max(known.changed_at_ms, known_ms)
        if since_ms >= start_ms + MINUTE_MS and start_ms != starts.start:
            if start_ms not in flows:
                continue
            known = flows[start_ms].capacity
        elif not known.provisioned and start_ms in flows:
            known = flows[start_ms].capacity
        if known.provisioned:
            yield start_ms, known.provisioned
