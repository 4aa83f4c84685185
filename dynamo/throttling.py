"""The limits that can throttle a request, and DynamoDB's errors for them.

Source: API reference, ThrottlingReason and TransactionCanceledException.
"""

from collections.abc import Sequence
from enum import Enum
from typing import Final, NamedTuple

import orjson

from dynamo.errors import DynamoError

# The codes of `throttling_error`. A request that fails with one of them has had no effect.
THROTTLING_CODES: Final = frozenset(
    {"ProvisionedThroughputExceededException", "RequestLimitExceeded", "ThrottlingException"}
)


class Limit(Enum):
    """A throughput limit. The values are DynamoDB's names in throttling reasons and in metric names."""

    PROVISIONED = "ProvisionedThroughput"
    KEY_RANGE = "KeyRangeThroughput"
    MAX_ON_DEMAND = "MaxOnDemandThroughput"
    ACCOUNT = "AccountLimit"


class Reason(NamedTuple):
    # The ARN of the table or index.
    arn: str
    is_index: bool
    is_write: bool
    is_on_demand: bool
    limit: Limit
    is_vector: bool = False

    @property
    def name(self) -> str:
        """The reason's name in the API, such as `TableWriteKeyRangeThroughputExceeded`."""
        resource, operation = "Index" if self.is_index else "Table", "Write" if self.is_write else "Read"
        return f"{resource}{operation}{self.limit.value}Exceeded"


_PROVISIONED_TABLE: Final = (
    "The level of configured provisioned throughput for the table was exceeded. Consider increasing your provisioning "
    "level with the UpdateTable API."
)
_PROVISIONED_INDEX: Final = (
    "The level of configured provisioned throughput for one or more global secondary indexes of the table was "
    "exceeded. Consider increasing your provisioning level for the under-provisioned global secondary indexes with the "
    "UpdateTable API."
)
_ON_DEMAND_TABLE: Final = (
    "Throughput exceeds the current capacity of your table or index. DynamoDB is automatically scaling your table or "
    "index so please try again shortly. If exceptions persist, check if you have a hot key: "
    "https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/bp-partition-key-design.html"
)
_ON_DEMAND_INDEX: Final = (
    "Throughput exceeds the current capacity for one or more global secondary indexes. DynamoDB is automatically "
    "scaling your index so please try again shortly."
)
_VECTOR_INDEX: Final = (
    "Throughput exceeds the limit for one partition key of a vector index. Try again shortly, or spread the vectors "
    "over more values of a HASH attribute."
)
_MAX_ON_DEMAND: Final = "Throughput exceeds the maximum OnDemandThroughput configured on table or index"
_ACCOUNT: Final = (
    "Throughput exceeds the current throughput limit for your account. Please contact AWS Support at "
    "https://aws.amazon.com/support request a limit increase"
)


def throttling_error(reasons: Sequence[Reason]) -> DynamoError:
    """Return the error for a throttled request. It lists all `reasons`, and the first reason determines its code."""
    first = reasons[0]
    listed = orjson.dumps([{"reason": reason.name, "resource": reason.arn} for reason in dict.fromkeys(reasons)])
    if first.limit is Limit.ACCOUNT:
        return DynamoError("RequestLimitExceeded", _ACCOUNT, members={"ThrottlingReasons": listed})
    if first.is_on_demand:
        return DynamoError("ThrottlingException", _message(first), members={"throttlingReasons": listed})
    return DynamoError("ProvisionedThroughputExceededException", _message(first), members={"ThrottlingReasons": listed})


def cancellation_reason(reason: Reason) -> dict[str, str]:
    code = "ThrottlingError" if reason.is_on_demand else "ProvisionedThroughputExceeded"
    return {"Code": code, "Message": _message(reason)}


def _message(reason: Reason) -> str:
    if reason.is_vector:
        return _VECTOR_INDEX
    if reason.limit is Limit.ACCOUNT:
        return _ACCOUNT
    if reason.limit is Limit.MAX_ON_DEMAND:
        return _MAX_ON_DEMAND
    if reason.is_on_demand:
        return _ON_DEMAND_INDEX if reason.is_index else _ON_DEMAND_TABLE
    return _PROVISIONED_INDEX if reason.is_index else _PROVISIONED_TABLE
