"""CloudWatch's GetMetricData, for queries with a MetricStat."""

import re
from typing import Final

from access.callers import Caller
from dynamo.arns import own_account
from dynamo.errors import DynamoError, validation
from runtime.json_type import Json
from services.capacity.minutes import MINUTE_S
from services.cloudwatch.errors import invalid_next_token
from services.cloudwatch.metrics import STATISTICS, statistic
from services.cloudwatch.metrics_api import NO_PERCENTILES
from services.cloudwatch.pages import position_of, token_of
from services.cloudwatch.periods import SHORT_PERIODS_S, time_ms_of, timestamp, window_of
from services.cloudwatch.reader import MetricReader
from services.cloudwatch.unavailable import why_unavailable
from services.jobs.cluster import Cluster

QUERIES_MAX: Final = 500
DATAPOINTS_PER_PAGE_MAX: Final = 100_800
_ID: Final = re.compile(r"^[a-z][a-zA-Z0-9_]*$")
_TIMEZONE: Final = re.compile(r"[+-]([01][0-9]|2[0-3])[0-5][0-9]")
_EXTENDED_STATISTIC: Final = re.compile(r"IQM|(p|tm|wm|tc|ts)\d.*|(TM|WM|TC|TS|PR)\(.*", re.IGNORECASE)


async def get_metric_data(cluster: Cluster, _caller: Caller, region: str, request: Json) -> Json:
    """Return a page of datapoints, query by query. NextToken holds a query's number and its next timestamp."""
    start_ms, end_ms = time_ms_of(request, "StartTime"), time_ms_of(request, "EndTime")
    _check_request(request, start_ms, end_ms)
    queries = [query for query in request["MetricDataQueries"] if query.get("ReturnData", True)]
    first, next_ms = position_of(request.get("NextToken"), (-1, 0), invalid_next_token())
    if first >= len(queries):
        raise invalid_next_token()
    now_ms, is_descending = cluster.clock.wall_ms(), request.get("ScanBy") != "TimestampAscending"
    windows = [window_of(start_ms, end_ms, query["MetricStat"]["Period"], now_ms) for query in queries]
    reader = MetricReader(cluster, region, min((one.start_ms for one in windows), default=end_ms), end_ms)
    remaining = min(request.get("MaxDatapoints", DATAPOINTS_PER_PAGE_MAX), DATAPOINTS_PER_PAGE_MAX)
    response: Json = {"MetricDataResults": [], "Messages": []}
    for number, (query, window) in enumerate(zip(queries, windows, strict=True)):
        stat, periods = query["MetricStat"], {}
        if reader.is_exhausted:
            response.setdefault("NextToken", token_of((number, end_ms if is_descending else window.start_ms)))
        if number >= first and "NextToken" not in response and query.get("AccountId", own_account()) == own_account():
            periods = await reader.periods(stat["Metric"], stat.get("Unit"), window)
        times_ms = sorted(periods, reverse=is_descending)
        if number == first:
            times_ms = [one for one in times_ms if (one <= next_ms if is_descending else one >= next_ms)]
        if len(times_ms) > remaining:
            response["NextToken"] = token_of((number, times_ms[remaining]))
            del times_ms[remaining:]
        remaining -= len(times_ms)
        result = {
            "Id": query["Id"],
            "Label": query.get("Label", stat["Metric"]["MetricName"]),
            "Timestamps": [timestamp(time_ms) for time_ms in times_ms],
            "Values": [statistic(periods[time_ms], stat["Stat"]) for time_ms in times_ms],
            "StatusCode": "PartialData" if "NextToken" in response else "Complete",
        }
        if messages := _messages_about(query):
            result["Messages"] = messages
            response["Messages"] += [one for one in messages if one not in response["Messages"]]
        response["MetricDataResults"].append(result)
    return response


def _messages_about(query: Json) -> list[Json]:
    """Return warnings about a query's unsupported features. An error would fail a dashboard's other queries too."""
    reasons = {"MetricNotAvailable": why_unavailable(query["MetricStat"]["Metric"])}
    if query.get("AccountId", own_account()) != own_account():
        reasons["MetricNotAvailable"] = f"Trizone has only one account, {own_account()}."
    if "${" in query.get("Label", ""):
        reasons["LabelNotExpanded"] = "Trizone does not expand dynamic labels, so LabelOptions has no effect either."
    return [{"Code": code, "Value": reason} for code, reason in reasons.items() if reason]


def _invalid(message: str) -> DynamoError:
    """Return a validation error. In CloudWatch, this operation's messages end with a line break."""
    return validation(f"{message}\n")


def _check_request(request: Json, start_ms: int, end_ms: int) -> None:
    queries, datapoints = request["MetricDataQueries"], request.get("MaxDatapoints", 1)
    if start_ms == end_ms:
        raise _invalid("The parameter StartTime must not equal parameter EndTime.")
    if start_ms > end_ms:
        raise _invalid("The parameter EndTime must be greater than StartTime.")
    if datapoints <= 0:
        raise _invalid(f"The parameter MaxDatapoints must {'be greater than' if datapoints else 'not equal'} 0.")
    if not _TIMEZONE.fullmatch(request.get("LabelOptions", {}).get("Timezone", "+0000")):
        raise _invalid("The parameter LabelOptions.Timezone must be + or - followed by hours and minutes, as in +0130.")
    if not queries:
        raise _invalid("The parameter MetricDataQueries is required.")
    if len(queries) > QUERIES_MAX:
        raise _invalid(f"The collection MetricDataQueries must not have a size greater than {QUERIES_MAX}.")
    for number, query in enumerate(queries, start=1):
        _check_query(query, f"MetricDataQueries.member.{number}")
    if len({query["Id"] for query in queries}) < len(queries):
        raise _invalid("The values for parameter id in MetricDataQueries are not unique.")


def _check_query(query: Json, path: str) -> None:
    if not _ID.fullmatch(query["Id"]):
        raise _invalid(f"The value for parameter {path}.Id is not matching the expected pattern {_ID.pattern}.")
    for name in ("Expression", "Period"):
        if name in query and "MetricStat" in query:
            both = f"{path}.{name} and {path}.MetricStat"
            raise _invalid(f"The parameters {both} are mutually exclusive and you have specified both.")
    if "Expression" in query:
        raise validation(
            f"Error in expression '{query['Id']}': Trizone does not support metric math, search expressions or "
            "Metrics Insights queries. Use MetricStat."
        )
    if "MetricStat" not in query:
        raise _invalid(f"The parameter {path}.MetricStat is required.")
    stat, path = query["MetricStat"], f"{path}.MetricStat"
    for name in ("Namespace", "MetricName"):
        if name not in stat["Metric"]:
            raise _invalid(f"The parameter {path}.Metric.{name} is required.")
    if stat["Period"] < MINUTE_S and stat["Period"] not in SHORT_PERIODS_S:
        periods = ", ".join(map(str, SHORT_PERIODS_S))
        raise _invalid(f"The parameter {path}.Period must be a value in the set [ {periods} ].")
    if stat["Period"] > MINUTE_S and stat["Period"] % MINUTE_S:
        raise _invalid(f"The parameter {path}.Period must be a multiple of 60.")
    if stat["Stat"] not in STATISTICS:
        reason = f" {NO_PERCENTILES}" if _EXTENDED_STATISTIC.fullmatch(stat["Stat"]) else ""
        raise _invalid(f"The value for parameter {path}.Stat is not a valid statistic.{reason}")
