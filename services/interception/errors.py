"""The errors that fault rules inject. Pure."""

from collections.abc import Callable, Sequence
from typing import Final

from dynamo.arns import root_arn, table_arn
from dynamo.errors import DynamoError, internal_server_error, resource_not_found, service_unavailable
from dynamo.throttling import Limit, Reason, throttling_error
from router.operations.call import Call, operation_of
from services.interception.facts import RequestFacts
from topology.catalog.tables import TableInfo


def throttling_reasons(tables: Sequence[TableInfo], facts: RequestFacts) -> list[Reason]:
    """Return a plausible reason for each table: exhausted capacity if provisioned, a hot key range if on-demand."""
    reasons = []
    for table in tables:
        is_vector = any(index.name == facts.index for index in table.vector_indexes)
        is_index = is_vector or any(index.name == facts.index for index in table.global_indexes)
        arn = table_arn(table.region, table.name) + (f"/index/{facts.index}" if is_index else "")
        is_on_demand = table.settings.get("BillingMode") == "PAY_PER_REQUEST"
        limit = Limit.KEY_RANGE if is_on_demand else Limit.PROVISIONED
        reasons.append(Reason(arn, is_index, facts.is_write, is_on_demand, limit, is_vector))
    return reasons


def _arn(call: Call, facts: RequestFacts) -> str:
    return table_arn(call.region, facts.tables[0] if facts.tables else "*")


def _access_denied(call: Call, facts: RequestFacts) -> DynamoError:
    user, action = call.caller.principal.arn or root_arn(), f"dynamodb:{operation_of(call)}"
    text = f"User: {user} is not authorized to perform: {action} on resource: {_arn(call, facts)}"
    return DynamoError("AccessDeniedException", f"{text} because no identity-based policy allows the {action} action")


def _account_limit(call: Call, facts: RequestFacts) -> DynamoError:
    return throttling_error([Reason(_arn(call, facts), False, facts.is_write, True, Limit.ACCOUNT)])


_TOKEN: Final = "The security token included in the request is"
# The errors that an `error` rule can inject, by error code.
ERRORS: Final[dict[str, Callable[[Call, RequestFacts], DynamoError]]] = {
    "InternalServerError": lambda *_: internal_server_error(),
    "ServiceUnavailable": lambda *_: service_unavailable(),
    "AccessDeniedException": _access_denied,
    "ResourceNotFoundException": lambda *_: resource_not_found(),
    "RequestLimitExceeded": _account_limit,
    "ExpiredTokenException": lambda *_: DynamoError("ExpiredTokenException", f"{_TOKEN} expired"),
    "UnrecognizedClientException": lambda *_: DynamoError("UnrecognizedClientException", f"{_TOKEN} invalid."),
}
