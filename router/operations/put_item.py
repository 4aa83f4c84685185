"""PutItem: stores a whole item. The router encodes the item once, and the leader stores those bytes."""

from typing import Any, Final

from dynamo.errors import DynamoError, validation
from dynamo.items import measured_item
from dynamo.limits import ITEM_BYTES_MAX
from dynamo.records import encode_record
from dynamo.requests.index_keys import check_index_keys
from dynamo.wording import reworded
from router.operations.call import Call, Services
from router.operations.items import all_old_or_none, common_flags, find_write_target, submit_write
from router.operations.parameters import ParameterNames
from wire import data_pb2

_PARAMETERS: Final = ParameterNames(("ConditionExpression",), ("Expected", "ConditionalOperator"))


def put_item(services: Services, call: Call, request: dict[str, Any]) -> None:
    """Validate a PutItem request and submit the write, which responds to `call`. Raises DynamoError."""
    # Fast path: most requests have only a table name and an item.
    has_options = len(request) > 2
    try:
        has_expressions = has_options and _PARAMETERS.check_combination(request)
        item, size = measured_item(request["Item"])
        flags = all_old_or_none(request) | common_flags(request) if has_options else 0
    except DynamoError as error:
        raise reworded(error, call.target) from None
    table, expressions = find_write_target(services, call, request, has_expressions=has_expressions)
    if size > ITEM_BYTES_MAX:
        raise validation("Item size has exceeded the maximum allowed size")
    key = table.key_schema.item_key_of_item(item)
    if table.indexes:
        check_index_keys(table.indexes, item, size)
        request["Key"] = table.key_schema.key_of_item(item)
    # The response does not need the parsed item, and a queued write should hold only one copy of it.
    del request["Item"]
    record = encode_record(item, size)
    submit_write(services, call, request, table, expressions, kind=data_pb2.PUT, key=key, item=record, flags=flags)
