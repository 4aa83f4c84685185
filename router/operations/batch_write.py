"""BatchWriteItem: up to 25 puts and deletes on one or more tables.

Writes to the same table and partition are sent as one operation and share its result, unless indexes, throttling or the
response need a result per item. Writes that are throttled or get no result are returned in UnprocessedItems. That
includes writes with an unknown outcome, because repeating a put or delete is idempotent.
"""

from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple

import orjson

from dynamo.errors import validation
from dynamo.items import measured_item
from dynamo.json_pieces import loads as loads_in_pieces
from dynamo.limits import BATCH_WRITE_REQUESTS_MAX, ITEM_BYTES_MAX
from dynamo.records import encode_record, record_size
from dynamo.requests import validator_for
from dynamo.requests.index_keys import check_index_keys
from dynamo.values import Item, canonical_item
from router import limits
from router.operations.batch import Batch, BatchPart, check_distinct, find_tables, raise_batch_errors
from router.operations.call import Call, Services
from router.operations.metering import CAPACITY_MODES, Consumed, collection_metrics_json, wants_collection_metrics
from router.routing.partition_map import PartitionMap
from router.routing.pending import Failure
from topology.catalog.tables import TableInfo
from wire import data_pb2


class _Write(NamedTuple):
    attributes: Item  # the item of a put, or the key of a delete
    record: bytes  # empty for a delete


class _Row(NamedTuple):
    """The compact form of a write in flight. Its parsed request is a dozen objects and is rarely needed again."""

    position: int  # index in the request's list for its table
    key: bytes
    record: bytes


class _WritePart(BatchPart):
    """One operation that carries one or more writes to a single partition."""

    __slots__ = ("rows", "target")

    rows: Sequence[_Row]
    target: _Target

    def complete(self, result: data_pb2.Result) -> None:
        """Store the result. If the table has an index that this router has not seen yet, resend each write singly."""
        if result.status == data_pb2.TABLE_INDEXED:
            self.batch.replace(self, [self.target.part(self.partition, [row], self.deadline_s) for row in self.rows])
            return
        if self.kind != data_pb2.WRITE_ROWS:
            self.batch.units += self.batch.capacity.count_write(self, self.target.table, result)
        elif result.status == data_pb2.OK:
            _, keys, records = zip(*self.rows, strict=True)
            self.batch.units += self.batch.capacity.count_rows(self.table_id, self.partition, keys, records)
        else:
            self.batch.capacity.count_refusal(self, result)
        super().complete(result)

    def give_up(self, failure: Failure) -> None:
        """Record the failure. After a split none of the rows were written, so regroup and resend them instead."""
        if failure is Failure.MOVED:
            self.batch.replace(self, self.target.parts(self.rows, self.deadline_s))
        else:
            super().give_up(failure)


class _Target:
    __slots__ = ("_flags", "_services", "_table_name", "table")

    def __init__(self, services: Services, table_name: str, table: TableInfo, flags: int) -> None:
        self._services = services
        self._table_name = table_name
        self.table = table
        self._flags = flags

    def parts(self, rows: Iterable[_Row], deadline_s: float = 0.0) -> list[_WritePart]:
        """Group rows into operations: one per partition where possible, otherwise one per row."""
        partition_map = self._services.copy.partition_map
        assert isinstance(partition_map, PartitionMap), "a table and the map come from the same catalog"
        locate = partition_map.locate
        must_send_singly = self._flags or self.table.indexes or self._services.capacity.is_throttled(self.table)
        may_share = self._services.shares_rows and not must_send_singly
        parts = []
        together: dict[int, list[_Row]] = {}
        for row in rows:
            partition = locate(row.key[:16])
            if not may_share or len(row.record) > limits.GROUPED_ITEM_BYTES_MAX:
                parts.append(self.part(partition, [row], deadline_s))
            elif partition in together:
                together[partition].append(row)
            else:
                together[partition] = [row]
        return parts + [self.part(partition, shared, deadline_s) for partition, shared in together.items()]

    def part(self, partition: int, rows: Sequence[_Row], deadline_s: float = 0.0) -> _WritePart:
        """Build one operation for `rows`, which must all be in `partition`. See `Pending` for `deadline_s`."""
        table_id = self.table.table_id
        if len(rows) == 1:
            ((_, key, record),) = rows
            part = _WritePart(data_pb2.PUT if record else data_pb2.DELETE, partition, table_id, key)
            part.item = record
        else:
            part = _WritePart(data_pb2.WRITE_ROWS, partition, table_id, b"")
            _, keys, records = zip(*rows, strict=True)
            part.item = data_pb2.Rows(keys=keys, items=records).SerializeToString()
        part.flags = self._flags
        part.request_id = self._services.write_ids.next()
        part.deadline_s = deadline_s
        part.table_name = self._table_name
        part.rows = rows
        part.target = self
        return part


def batch_write_item(services: Services, call: Call, request: dict[str, Any]) -> None:
    """Validate a BatchWriteItem request and start its writes. The response is sent when the last write ends."""
    requested: dict[str, Any] = request["RequestItems"]
    if not requested:
        raise validation("The requestItems parameter is required for BatchWriteItem")
    writes = _read_request(requested)
    tables = find_tables(services, call, requested)
    keys = {name: _item_keys(tables[name], of_table) for name, of_table in writes.items()}
    check_distinct([(tables[name].table_id, key) for name, of_table in keys.items() for key in of_table])
    parts: list[BatchPart] = []
    for name, of_table in writes.items():
        target = _Target(services, name, tables[name], _flags(request, tables[name]))
        parts += target.parts([_Row(at, keys[name][at], write.record) for at, write in enumerate(of_table)])
    response = _Response(call, tables, request.get("ReturnConsumedCapacity"))
    Batch(services, call, parts, lambda ended: call.succeed(response.render(ended))).submit()


def _read_request(requested: dict[str, Any]) -> dict[str, list[_Write]]:
    """Parse RequestItems, with all checks that need no table. Raises DynamoError."""
    if sum(map(len, requested.values())) > BATCH_WRITE_REQUESTS_MAX:
        raise validation("Too many items requested for the BatchWriteItem call")
    writes = {}
    for name, given in requested.items():
        if any(("PutRequest" in one) == ("DeleteRequest" in one) for one in given):
            raise validation(
                "Supplied AttributeValue has more than one datatypes set, must contain exactly one of the supported "
                "datatypes"
            )
        writes[name] = [_read_write(one) for one in given]
    return writes


def _read_write(given: dict[str, Any]) -> _Write:
    if "DeleteRequest" in given:
        return _Write(canonical_item(given["DeleteRequest"]["Key"]), b"")
    item, size = measured_item(given["PutRequest"]["Item"])
    if size > ITEM_BYTES_MAX:
        raise validation("Item size has exceeded the maximum allowed size")
    return _Write(item, encode_record(item, size))


def _flags(request: dict[str, Any], table: TableInfo) -> int:
    """Return the flags for the per-item measurements that the response needs."""
    flags = data_pb2.RETURN_SIZES if request.get("ReturnConsumedCapacity") in CAPACITY_MODES else 0
    if wants_collection_metrics(request, table):
        flags |= data_pb2.RETURN_COLLECTION_SIZE
    return flags


def _item_keys(table: TableInfo, writes: Iterable[_Write]) -> list[bytes]:
    """Return the encoded key of each write. Raises ValidationException if one does not match the table's schema."""
    schema, indexes = table.key_schema, table.indexes
    attributes = [(attribute.name, attribute.type) for attribute in schema.attributes]
    keys = []
    for item, record in writes:
        if not record:
            keys.append(schema.item_key_of_key(item))
            continue
        for name, kind in attributes:
            if kind not in item.get(name, ()):
                # Unlike PutItem's message, this one does not name the attribute.
                raise validation("The provided key element does not match the schema")
        keys.append(schema.item_key_of_item(item))
        if indexes:
            check_index_keys(indexes, item, record_size(record))
    return keys


class _Response:
    __slots__ = ("_call", "_capacity_mode", "_requested", "_tables")

    def __init__(self, call: Call, tables: dict[str, TableInfo], capacity_mode: str | None) -> None:
        self._call = call
        self._tables = tables
        self._capacity_mode = capacity_mode
        self._requested: dict[str, list[dict[str, Any]]] = {}

    def render(self, parts: Sequence[BatchPart]) -> bytes:
        """Return the response body. Raises DynamoError if the batch as a whole failed."""
        raise_batch_errors(parts)
        unprocessed: dict[str, list[_Row]] = {}
        metrics: dict[str, list[dict[str, Any]]] = {}
        consumed: dict[str, Consumed] = {}
        for part in parts:
            assert isinstance(part, _WritePart)
            name = part.table_name
            result = part.result
            if result is None or result.status != data_pb2.OK:
                # This includes TABLE_GONE: the name may now belong to a newer table, which a retry will find.
                unprocessed.setdefault(name, []).extend(part.rows)
                continue
            if part.flags & data_pb2.RETURN_SIZES:
                consumed.setdefault(name, Consumed()).add_write(self._tables[name], result)
            if part.flags & data_pb2.RETURN_COLLECTION_SIZE:
                self._add_metrics(metrics.setdefault(name, []), part, result)
        members: dict[str, Any] = {}
        mode = self._capacity_mode
        if mode in CAPACITY_MODES:
            members["ConsumedCapacity"] = [of.as_json(mode, name) for name, of in consumed.items()]
        if metrics:
            members["ItemCollectionMetrics"] = metrics
        # Sorted back into request order, since the parts are grouped by partition.
        members["UnprocessedItems"] = {
            name: [self._original_request(name, row) for row in sorted(rows)] for name, rows in unprocessed.items()
        }
        return orjson.dumps(members)

    def _original_request(self, table_name: str, row: _Row) -> dict[str, Any]:
        """Return a write as the client sent it. The first call parses the request body again."""
        if not self._requested:
            request = validator_for("BatchWriteItem").validate(loads_in_pieces(self._call.body))
            self._requested = request["RequestItems"]
        return self._requested[table_name][row.position]

    def _add_metrics(self, listed: list[dict[str, Any]], part: _WritePart, result: data_pb2.Result) -> None:
        """Add a write's ItemCollectionMetrics to `listed`, replacing any earlier entry for the same collection."""
        given = self._original_request(part.table_name, part.rows[0])
        attributes = given["PutRequest"]["Item"] if "PutRequest" in given else given["DeleteRequest"]["Key"]
        table = self._tables[part.table_name]
        found = collection_metrics_json(table, canonical_item(attributes), result.collection_bytes)
        listed[:] = [other for other in listed if other["ItemCollectionKey"] != found["ItemCollectionKey"]]
        listed.append(found)
