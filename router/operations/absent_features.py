"""The true state of what a table does not have here: contributor insights.

Called by router.operations.registry. Invariant: reading the state of such a feature is answered truthfully (none,
disabled, not found); an operation that would change it is an UnknownOperationException, never a success without effect.
"""

from __future__ import annotations

from typing import Any

import orjson

from dynamo.errors import resource_not_found
from router.operations.call import Call, Services
from router.operations.tables import find_any


def list_contributor_insights(services: Services, call: Call, request: dict[str, Any]) -> None:
    """Those of no table are enabled, and only such are listed. Raises ResourceNotFoundException."""
    if "TableName" in request:
        find_any(services, call, request["TableName"])
    call.succeed(b'{"ContributorInsightsSummaries":[]}')


def describe_contributor_insights(services: Services, call: Call, request: dict[str, Any]) -> None:
    """Raises ResourceNotFoundException for a table or an index."""
    table = find_any(services, call, request["TableName"])
    answer = {"TableName": table.name, "ContributorInsightsStatus": "DISABLED"}
    name = request.get("IndexName")
    if name is not None:
        if name not in [index.name for index in table.global_indexes]:
            raise resource_not_found(f"Requested resource not found: Index: {name} not found for table: {table.name}")
        answer["IndexName"] = name
    call.succeed(orjson.dumps(answer))
