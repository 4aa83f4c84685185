"""Recognizes throttled requests and names their reasons. Pure."""

from collections.abc import Mapping
from typing import Any

from dynamo.throttling import THROTTLING_CODES
from load.transfers import CANCELLED

_CANCELLATION_CODES = frozenset(("ProvisionedThroughputExceeded", "ThrottlingError"))
# The reason recorded for a partially processed batch. DynamoDB does not report why it leaves items unprocessed.
UNPROCESSED = "unprocessed batch items"
# A provisioned table can need this long to recover the capacity used by one round of large batches.
PATIENCE_S = 300.0


def throttling_reason(code: str, members: Mapping[str, Any]) -> str:
    """Why the request with this error was throttled. Empty if it failed for another reason."""
    if code == CANCELLED:
        found = _CANCELLATION_CODES.intersection(one.get("Code") for one in members.get("CancellationReasons", ()))
        return f"cancelled for {', '.join(sorted(found))}" if found else ""
    if code not in THROTTLING_CODES:
        return ""
    listed = members.get("ThrottlingReasons") or members.get("throttlingReasons") or ()
    return ", ".join(sorted({str(one.get("reason", code)) for one in listed})) or code


def is_capacity_limit(reason: str) -> bool:
    """Whether a throttling reason indicates a capacity limit, as opposed to a possible outage or overload."""
    return reason not in (UNPROCESSED, "ThrottlingException")


def unprocessed_items(response: Mapping[str, Any]) -> int:
    """The number of items that the response to a batch leaves unprocessed."""
    if writes := response.get("UnprocessedItems"):
        return sum(len(requests) for requests in writes.values())
    if reads := response.get("UnprocessedKeys"):
        return sum(len(request["Keys"]) for request in reads.values())
    return 0
