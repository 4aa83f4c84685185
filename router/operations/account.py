"""DescribeLimits and DescribeEndpoints. The quotas are those of a new AWS account, and are not enforced here."""

from typing import Any, Final

import orjson

from dynamo.limits import ACCOUNT_UNITS_MAX, TABLE_UNITS_MAX
from router.operations.call import Call, Services

_LIMITS: Final = orjson.dumps(
    {
        "AccountMaxReadCapacityUnits": ACCOUNT_UNITS_MAX,
        "AccountMaxWriteCapacityUnits": ACCOUNT_UNITS_MAX,
        "TableMaxReadCapacityUnits": TABLE_UNITS_MAX,
        "TableMaxWriteCapacityUnits": TABLE_UNITS_MAX,
    }
)
_CACHE_PERIOD_MINUTES: Final = 1440


def describe_limits(_services: Services, call: Call, _request: dict[str, Any]) -> None:
    call.succeed(_LIMITS)


def describe_endpoints(_services: Services, call: Call, _request: dict[str, Any]) -> None:
    """Respond with the host that the client connected to, since that address is known to reach a router."""
    endpoint = {"Address": call.host, "CachePeriodInMinutes": _CACHE_PERIOD_MINUTES}
    call.succeed(orjson.dumps({"Endpoints": [endpoint]}))
