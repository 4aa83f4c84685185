"""Rejects client requests for a region that another cluster serves.

The check runs between the endpoints and the operations. Such a request is neither forwarded nor served from an empty
local namespace, where a write would appear to succeed but never reach its region.
"""

from dynamo.errors import DynamoError
from router.http.server import Dispatching
from router.operations.call import Call
from topology.settings.regions import RegionSettings


class _OwnRegionsOnly:
    def __init__(self, operations: Dispatching, settings: RegionSettings) -> None:
        self._operations = operations
        # The error code and first sentence match DynamoDB's for a request that is signed for the wrong region.
        self._refusals = {
            other.name: f"Credential should be scoped to a valid region. This endpoint serves {settings.own};"
            f" {other.name} is served by {other.endpoint or 'another cluster'}"
            for other in settings.others
        }

    def dispatch(self, target: bytes, call: Call) -> None:
        refusal = self._refusals.get(call.region)
        if refusal is None:
            self._operations.dispatch(target, call)
        else:
            call.fail(DynamoError("InvalidSignatureException", refusal))


def reject_remote_regions(operations: Dispatching, settings: RegionSettings) -> Dispatching:
    """Wrap `operations` in the region check, or return them unchanged if no other cluster is configured."""
    return _OwnRegionsOnly(operations, settings) if settings.others else operations
