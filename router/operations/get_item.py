"""GetItem: strong reads go to the leader, and eventually consistent reads to the nearest replica.

Without a projection, the stored bytes are copied into the response without being decoded.
"""

from typing import Any, Final

from dynamo.errors import DynamoError
from dynamo.expressions import Bindings, project
from dynamo.items import measured_item
from dynamo.records import RECORD_HEAD_BYTES
from dynamo.values import decode_item, encode_item
from dynamo.vectors import billed_size
from dynamo.wording import reworded
from router.operations.call import Call, Services, note_units
from router.operations.items import ItemPending, capacity_member, read_expressions
from router.operations.metering import CAPACITY_MODES
from router.operations.parameters import Expressions, ParameterNames
from router.operations.tables import denied, find_active
from wire import data_pb2

_PARAMETERS: Final = ParameterNames(("ProjectionExpression",), ("AttributesToGet",))


class _GetPending(ItemPending):
    __slots__ = ("dimensions", "parsed", "record", "units")

    dimensions: dict[str, int]
    units: float
    parsed: Expressions | None
    # Cached, because each access to `result.item` copies the bytes.
    record: bytes

    def count(self, result: data_pb2.Result) -> None:
        self.record = result.item
        self.units = self.services.capacity.count_read(self, result, billed_size(self.record, self.dimensions))
        note_units(self.call, self.units)

    def render(self, result: data_pb2.Result) -> bytes:  # noqa: ARG002 - `count` has taken the item from it
        """Return `{"Item": ...}`, or `{}` for a missing item, with ConsumedCapacity if requested."""
        record = self.record
        if self.parsed is None and self.request.get("ReturnConsumedCapacity") not in CAPACITY_MODES:
            return b'{"Item":%b}' % record[RECORD_HEAD_BYTES:] if record else b"{}"
        return self._render_slowly(record)

    def _render_slowly(self, record: bytes) -> bytes:
        members = []
        if record:
            encoded = record[RECORD_HEAD_BYTES:]
            parsed = self.parsed
            if parsed is not None and parsed.projection is not None:
                bindings = Bindings(parsed.names, None)
                encoded = encode_item(project(parsed.projection, decode_item(encoded), bindings))
            members.append(b'"Item":' + encoded)
        if self.request.get("ReturnConsumedCapacity") in CAPACITY_MODES:
            members.append(b'"ConsumedCapacity":' + capacity_member(self.request, self.units))
        return b"{" + b",".join(members) + b"}"


def get_item(services: Services, call: Call, request: dict[str, Any]) -> None:
    """Validate a GetItem request and submit the read, which responds to `call`. Raises DynamoError."""
    # Fast path: most requests have only a table name and a key.
    has_expressions = len(request) > 2 and _PARAMETERS.check_combination(request)
    try:
        key_attributes, _ = measured_item(request["Key"])
    except DynamoError as error:
        raise reworded(error, call.target) from None
    expressions = read_expressions(call, request) if has_expressions else None
    table = find_active(services, call, request["TableName"])
    if table is None:
        raise denied(call)
    key = table.key_schema.item_key_of_key(key_attributes)
    if expressions is not None:
        expressions.check_paths(table)
    partition_map = services.copy.partition_map
    assert partition_map is not None, "a table and the map come from the same catalog"
    kind = data_pb2.GET_STRONG if request.get("ConsistentRead") else data_pb2.GET_EVENTUAL
    pending = _GetPending(kind, partition_map.locate(key[:16]), table.table_id, key)
    pending.services = services
    pending.call = call
    pending.request = request
    pending.parsed = expressions
    pending.dimensions = table.vector_dimensions
    services.capacity.submit(pending)
