"""Refuses clients that address a region which is another cluster.

Stands between the front doors and the operations. Invariant: such a request is neither forwarded nor served from an
empty name space of that name, where a write would seem to succeed and never reach its region.
"""

from __future__ import annotations

from dynamo.errors import DynamoError
from router.http.server import Dispatching
from router.operations.call import Call
from topology.settings.regions import RegionSettings


class _OwnRegionsOnly:
    def __init__(self, operations: Dispatching, settings: RegionSettings) -> None:
        self._operations = operations
        # Code and first sentence are the service's for a request that is signed for another region than its endpoint's.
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
    """The operations behind that check; themselves where no region is elsewhere."""
    return _OwnRegionsOnly(operations, settings) if settings.others else operations
