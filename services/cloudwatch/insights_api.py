"""DynamoDB's operations on contributor insights.

Invariant: a change takes effect immediately, because keys are always recorded. ENABLING and DISABLING appear only in
the response to the change.
"""

from typing import Final

import orjson

from dynamo.errors import resource_not_found, validation
from router.operations.call import Call, NeedsCatalog, Services
from router.operations.change_table import TableChange, change_table
from router.operations.tables import check_key, find_any
from runtime.json_type import Json
from runtime.pages import page_after
from services.cloudwatch.pages import position_of, token_of
from services.cloudwatch.resources import Resource, resources_of
from services.cloudwatch.rules import ALL_KEYS, enabled_in, insights_of, rules_of, settings_with
from topology.catalog.tables import TableInfo

SUMMARIES_PER_PAGE_MAX: Final = 100


def update_contributor_insights(services: Services, call: Call, request: Json) -> None:
    _require_current_catalog(call)
    is_enabling = request["ContributorInsightsAction"] == "ENABLE"
    mode = request.get("ContributorInsightsMode", ALL_KEYS) if is_enabling else None

    def plan(table: TableInfo) -> TableChange | None:
        resource = _resource_in(table, request)
        if is_enabling:
            check_key(table)
        if insights_of(resource).mode == mode:
            return None
        return TableChange(settings_with(resource, mode, services.clock.wall_ms()))

    def respond(_before: TableInfo, after: TableInfo) -> bytes:
        status = "ENABLING" if is_enabling else "DISABLING"
        return orjson.dumps(_summary(_resource_in(after, request)) | {"ContributorInsightsStatus": status})

    change_table(services, call, request["TableName"], plan, respond)


def describe_contributor_insights(services: Services, call: Call, request: Json) -> None:
    _require_current_catalog(call)
    resource = _resource_in(find_any(services, call, request["TableName"]), request)
    response = _summary(resource)
    if rules := rules_of(resource):
        response["ContributorInsightsRuleList"] = [rule.name for rule in rules]
    if updated_ms := insights_of(resource).updated_ms:
        response["LastUpdateDateTime"] = updated_ms / 1000
    call.succeed(orjson.dumps(response))


def list_contributor_insights(services: Services, call: Call, request: Json) -> None:
    """List the tables and indexes that have contributor insights enabled."""
    _require_current_catalog(call)
    after = position_of(request.get("NextToken"), ("", ""), validation("Invalid NextToken"))
    if "TableName" in request:
        table = find_any(services, call, request["TableName"])
        found = [resource for resource in resources_of(table) if insights_of(resource).mode]
    else:
        found = list(enabled_in(services.copy.tables, call.region))
    limit = max(0, request.get("MaxResults", 0)) or SUMMARIES_PER_PAGE_MAX
    page, has_more = page_after(found, lambda resource: resource.names, after, limit)
    response: Json = {"ContributorInsightsSummaries": [_summary(resource) for resource in page]}
    if has_more:
        response["NextToken"] = token_of(page[-1].names)
    call.succeed(orjson.dumps(response))


def _require_current_catalog(call: Call) -> None:
    """Raise NeedsCatalog unless the catalog is confirmed. The client may just have changed it via another router."""
    if not call.catalog_confirmed:
        raise NeedsCatalog


def _resource_in(table: TableInfo, request: Json) -> Resource:
    name = request.get("IndexName", "")
    for resource in resources_of(table):
        if resource.names[1] == name:
            return resource
    if table.index(name) in table.vector_indexes:
        raise validation(f"Contributor insights are not supported for vector indexes: {name}")
    raise resource_not_found(f"Requested resource not found: Index: {name} not found for table: {table.name}")


def _summary(resource: Resource) -> Json:
    (table_name, index_name), mode = resource.names, insights_of(resource).mode
    summary = {
        "TableName": table_name,
        "IndexName": index_name,
        "ContributorInsightsStatus": "ENABLED" if mode else "DISABLED",
        "ContributorInsightsMode": mode,
    }
    return {name: value for name, value in summary.items() if value}
