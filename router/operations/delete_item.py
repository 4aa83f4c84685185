"""DeleteItem: deletes an item, optionally subject to a condition."""

from typing import Any

from dynamo.errors import DynamoError
from dynamo.values import canonical_item
from dynamo.wording import reworded
from router.operations.call import Call, Services
from router.operations.items import all_old_or_none, common_flags, find_write_target, submit_write
from router.operations.parameters import ParameterNames
from wire import data_pb2

_PARAMETERS = ParameterNames(("ConditionExpression",), ("Expected", "ConditionalOperator"))


def delete_item(services: Services, call: Call, request: dict[str, Any]) -> None:
    try:
        has_expressions = _PARAMETERS.check_combination(request)
        key_attributes = canonical_item(request["Key"])
        flags = all_old_or_none(request) | common_flags(request)
    except DynamoError as error:
        raise reworded(error, call.target) from None
    table, expressions = find_write_target(services, call, request, has_expressions=has_expressions)
    key = table.key_schema.item_key_of_key(key_attributes)
    request["Key"] = key_attributes
    submit_write(services, call, request, table, expressions, kind=data_pb2.DELETE, key=key, item=b"", flags=flags)
