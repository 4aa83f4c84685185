"""Finds metrics by their dimensions, and reads them from the capacity history.

Invariant: a request sees only the tables of its own region, and holds the history of one table or index at a time.
"""

from typing import Final

from runtime.json_type import Json
from services.capacity.history import read_minutes
from services.capacity.minutes import HOUR_MS, Minute
from services.capacity.replay import would_throttle
from services.capacity.tallies import account_table
from services.cloudwatch import metrics
from services.cloudwatch.metrics import AWS_NAMESPACE, TRIZONE_NAMESPACE, Metric, Series
from services.cloudwatch.periods import Window
from services.cloudwatch.resources import Resource, resources_of
from services.jobs.cluster import Cluster
from topology.catalog.tables import DELETING

NAMESPACES: Final = (AWS_NAMESPACE, TRIZONE_NAMESPACE)
# A page of results ends once this many minutes of history have been read.
MINUTES_PER_PAGE_MAX: Final = 5000
RESOURCE_DIMENSIONS: Final = ("TableName", "GlobalSecondaryIndexName")


def dimensions_of(resource: Resource, operation: str = "") -> dict[str, str]:
    """Return the CloudWatch dimensions of a resource's metric. `operation` has the form of `Metric.operation`."""
    operation, _, further = operation.partition(" ")
    further_name, _, further_value = further.partition("=")
    names, values = (*RESOURCE_DIMENSIONS, "Operation", further_name), (*resource.names, operation, further_value)
    return {name: value for name, value in zip(names, values, strict=True) if value}


class MetricReader:
    """Reads the metrics for one request and time range, caching the history of the last resource."""

    def __init__(self, cluster: Cluster, region: str, start_ms: int, end_ms: int) -> None:
        self._cluster = cluster
        self._region = region
        self._now_ms = cluster.clock.wall_ms()
        self._start_ms = max(start_ms, self._now_ms - cluster.settings.capacity.history_hours * HOUR_MS)
        self._end_ms = end_ms
        self._resource_id: int | None = None
        self._minutes: list[Minute] = []
        self._by_namespace: dict[str, dict[Metric, Series]] = {}
        self._minutes_read = 0

    @property
    def is_exhausted(self) -> bool:
        return self._minutes_read >= MINUTES_PER_PAGE_MAX

    async def periods(self, wanted: Json, unit: str | None, window: Window) -> Series:
        """Return a CloudWatch Metric's samples by period. As in CloudWatch, all dimensions must match."""
        dimensions = {one["Name"]: one["Value"] for one in wanted.get("Dimensions", ())}
        further = [f" {name}={dimensions[name]}" for name in dimensions.keys() - {*RESOURCE_DIMENSIONS, "Operation"}]
        operation = "".join([dimensions.get("Operation", ""), *further])
        metric, copy = Metric(wanted.get("Namespace", ""), wanted.get("MetricName", ""), operation), self._cluster.copy
        table = (
            copy.tables.find(self._region, dimensions.get("TableName", ""))
            if dimensions
            else account_table(copy.catalog)
        )
        if table is None or table.state == DELETING or metric.namespace not in NAMESPACES:
            return {}
        for resource in resources_of(table):
            if dimensions_of(resource, metric.operation) == dimensions and unit in (None, metrics.unit_of(metric.name)):
                found = await self.metrics_of(resource, metric.namespace)
                return await self._cluster.offload(metrics.by_period, found.get(metric, {}), window)
        return {}

    async def metrics_of(self, resource: Resource, namespace: str) -> dict[Metric, Series]:
        """Return a resource's metrics in one namespace. The series can include minutes outside the time range."""
        cluster = self._cluster
        if self._start_ms >= self._end_ms:
            return {}
        if resource.resource_id != self._resource_id:
            # The estimates depend on the burst capacity and on the earlier peak at the start of the range.
            lead_ms = max(cluster.settings.capacity.burst_s, 2 * cluster.settings.capacity.peak_age_s) * 1000
            self._minutes = await read_minutes(cluster, *resource, self._start_ms - lead_ms, self._end_ms)
            self._resource_id, self._by_namespace = resource.resource_id, {}
            self._minutes_read += len(self._minutes)
        if namespace not in self._by_namespace:
            self._by_namespace[namespace] = await cluster.offload(self._compute, resource, namespace)
        return self._by_namespace[namespace]

    def _compute(self, resource: Resource, namespace: str) -> dict[Metric, Series]:
        minutes = self._minutes
        if namespace == AWS_NAMESPACE:
            provisioned = metrics.provisioned(resource, minutes, self._start_ms, self._now_ms)
            return metrics.recorded(minutes) | metrics.request_metrics(minutes, self._region) | provisioned
        settings, partition_map = self._cluster.settings.capacity, self._cluster.copy.partition_map
        partitions = 1 if partition_map is None else partition_map.founding_count
        return metrics.estimated(would_throttle(minutes, settings, partitions, resource.table.created_at_ms))
