"""CloudWatch's ListMetrics and GetMetricStatistics."""

from collections.abc import Sequence
from typing import Final

from access.callers import Caller
from dynamo.arns import own_account
from runtime.json_type import Json
from services.capacity.minutes import HOUR_MS
from services.capacity.tallies import account_table
from services.cloudwatch.errors import invalid_combination, invalid_value
from services.cloudwatch.metrics import Metric, always_listed, statistic, unit_of
from services.cloudwatch.pages import position_of, token_of
from services.cloudwatch.periods import checked_window, timestamp
from services.cloudwatch.reader import NAMESPACES, RESOURCE_DIMENSIONS, MetricReader, dimensions_of
from services.cloudwatch.resources import Resource, resources_of, tables_in
from services.cloudwatch.unavailable import why_unavailable
from services.jobs.cluster import Cluster

DATAPOINTS_MAX: Final = 1440
METRICS_PER_PAGE_MAX: Final = 500
# Each resource costs one read of the history.
RESOURCES_PER_PAGE_MAX: Final = 250
NO_PERCENTILES: Final = "Trizone does not support percentiles or other extended statistics."
_RECENT_MS: Final = 3 * HOUR_MS
_LISTED_MS: Final = 14 * 24 * HOUR_MS


async def get_metric_statistics(cluster: Cluster, _caller: Caller, region: str, request: Json) -> Json:
    if "ExtendedStatistics" in request:
        raise invalid_value(NO_PERCENTILES)
    if "Statistics" not in request:
        raise invalid_combination("At least one of the parameters Statistics and ExtendedStatistics must be specified.")
    window = checked_window(request, cluster.clock.wall_ms())
    if (count := int((request["EndTime"] - request["StartTime"]) // request["Period"])) > DATAPOINTS_MAX:
        raise invalid_combination(
            f"You have requested up to {count:,} datapoints, which exceeds the limit of {DATAPOINTS_MAX:,}. "
            "You may reduce the datapoints requested by increasing Period, or decreasing the time range."
        )
    if reason := why_unavailable(request):
        raise invalid_value(reason)
    reader = MetricReader(cluster, region, window.start_ms, window.end_ms)
    periods = await reader.periods(request, request.get("Unit"), window)
    datapoints = [
        {"Timestamp": timestamp(start_ms), "Unit": unit_of(request["MetricName"])}
        | {name: statistic(samples, name) for name in request["Statistics"]}
        for start_ms, samples in periods.items()
    ]
    return {"Label": request["MetricName"], "Datapoints": datapoints}


async def list_metrics(cluster: Cluster, _caller: Caller, region: str, request: Json) -> Json:
    """List metrics, ordered by table and index. Any page before the last may be short or even empty."""
    invalid = invalid_value("The parameter NextToken is not valid for this request.")
    # The token holds a resource's table and index names, and the last metric listed for it.
    after = position_of(request.get("NextToken"), ("",) * 5, invalid)
    now_ms = cluster.clock.wall_ms()
    start_ms = now_ms - (_RECENT_MS if "RecentlyActive" in request else _LISTED_MS)
    reader = MetricReader(cluster, region, start_ms, now_ms + 1)
    namespaces = [one for one in NAMESPACES if one == request.get("Namespace", one)]
    is_ours = namespaces and request.get("OwningAccount", own_account()) == own_account()
    filters = request.get("Dimensions", ())
    of_resource = [one for one in filters if one["Name"] in RESOURCE_DIMENSIONS]
    resources = [
        resource
        for table in ((account_table(cluster.copy.catalog), *tables_in(cluster.copy.tables, region)) if is_ours else ())
        for resource in resources_of(table)
        if resource.names >= after[:2] and _matches(of_resource, dimensions_of(resource))
    ]
    listed: list[Json] = []
    for number, resource in enumerate(resources):
        if number == RESOURCES_PER_PAGE_MAX or reader.is_exhausted:
            return _page(request, listed, (*resource.names, "", "", ""))
        for metric in await _metrics_of(reader, resource, namespaces, start_ms):
            dimensions = dimensions_of(resource, metric.operation)
            is_wanted = metric.name == request.get("MetricName", metric.name) and _matches(filters, dimensions)
            if is_wanted and (*resource.names, *metric) > after:
                if len(listed) == METRICS_PER_PAGE_MAX:
                    return _page(request, listed, after)
                after = (*resource.names, *metric)
                pairs = [{"Name": name, "Value": value} for name, value in dimensions.items()]
                listed.append({"Namespace": metric.namespace, "MetricName": metric.name, "Dimensions": pairs})
    return _page(request, listed, None)


async def _metrics_of(reader: MetricReader, resource: Resource, namespaces: list[str], start_ms: int) -> list[Metric]:
    found = {metric for metric in always_listed(resource) if metric.namespace in namespaces}
    for namespace in namespaces:
        metrics = await reader.metrics_of(resource, namespace)
        found |= {metric for metric, series in metrics.items() if max(series, default=0) >= start_ms}
    return sorted(found)


def _matches(filters: Sequence[Json], dimensions: dict[str, str]) -> bool:
    """Whether the dimensions pass all filters. A filter without a value accepts any value."""
    return all(
        one["Name"] in dimensions and dimensions[one["Name"]] == one.get("Value", dimensions[one["Name"]])
        for one in filters
    )


def _page(request: Json, listed: list[Json], position: tuple[str, ...] | None) -> Json:
    response: Json = {"Metrics": listed}
    if request.get("IncludeLinkedAccounts"):
        response["OwningAccounts"] = [own_account()] * len(listed)
    if position is not None:
        response["NextToken"] = token_of(position)
    return response
