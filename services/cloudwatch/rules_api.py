"""CloudWatch's operations on the rules of contributor insights.

Invariant: a report omits the minutes before its rule was created, and keys that the caller may not read.
"""

from typing import Final

import orjson

from access.callers import Caller
from dynamo.errors import DynamoError
from router.operations.tables import key_error
from runtime.json_type import Json
from runtime.pages import page_after
from services.capacity.history import read_keys
from services.capacity.key_access import require_keys
from services.capacity.minutes import MINUTE_MS
from services.cloudwatch.errors import invalid_next_token, invalid_value
from services.cloudwatch.pages import position_of, token_of
from services.cloudwatch.periods import checked_window
from services.cloudwatch.report import METRICS, ORDERS, report
from services.cloudwatch.rules import Rule, rules_in
from services.jobs.cluster import Cluster

# The limit for DynamoDB's rules. CloudWatch allows 100 contributors for other rules.
CONTRIBUTORS_MAX: Final = 25
_CONTRIBUTORS_DEFAULT: Final = 10
RULES_PER_PAGE_MAX: Final = 500
_SCHEMA: Final = {"Name": "ServiceLogRule", "Version": 1}


async def get_insight_rule_report(cluster: Cluster, caller: Caller, region: str, request: Json) -> Json:
    window = checked_window(request, cluster.clock.wall_ms())
    count, order = request.get("MaxContributorCount", _CONTRIBUTORS_DEFAULT), request.get("OrderBy", "Sum")
    metrics = list(dict.fromkeys(request.get("Metrics", ())))
    if not 1 <= count <= CONTRIBUTORS_MAX:
        raise invalid_value(f"The parameter MaxContributorCount must be between 1 and {CONTRIBUTORS_MAX}.")
    if order not in ORDERS:
        raise invalid_value(f"The parameter OrderBy must be a value in the set [{', '.join(ORDERS)}].")
    if not set(metrics) <= METRICS.keys():
        raise invalid_value(f"The parameter Metrics must have only values in the set [{', '.join(METRICS)}].")
    rule = rules_in(cluster.copy.tables, region).get(request["RuleName"])
    if rule is None:
        raise DynamoError("ResourceNotFoundException", f"The rule {request['RuleName']} does not exist.")
    table, index = rule.resource
    require_keys(cluster.authorizer, caller, table, index)
    if error := key_error(table):
        raise error
    start_ms = max(window.start_ms, rule.created_ms - rule.created_ms % MINUTE_MS)
    minutes = await read_keys(cluster, table, index, start_ms, window.end_ms) if start_ms < window.end_ms else []
    minutes = [minute for minute in minutes if minute.start_ms >= start_ms]
    return await cluster.offload(report, rule, minutes, window, order, count, metrics)


async def describe_insight_rules(cluster: Cluster, _caller: Caller, region: str, request: Json) -> Json:
    (after,) = position_of(request.get("NextToken"), ("",), invalid_next_token())
    rules = rules_in(cluster.copy.tables, region)
    page, has_more = page_after(rules, str, after, request.get("MaxResults", RULES_PER_PAGE_MAX))
    response: Json = {"InsightRules": [_description(rules[name]) for name in page]}
    if has_more:
        response["NextToken"] = token_of((page[-1],))
    return response


def _description(rule: Rule) -> Json:
    value = "ThrottleCount" if rule.is_throttled else "ConsumedThroughputUnits"
    definition = {"Schema": _SCHEMA, "Contribution": {"Keys": list(rule.keys), "ValueOf": value}, "AggregateOn": "Sum"}
    return {
        "Name": rule.name,
        "State": "ENABLED",
        "Schema": orjson.dumps(_SCHEMA).decode(),
        "Definition": orjson.dumps(definition).decode(),
        "ManagedRule": True,
    }
