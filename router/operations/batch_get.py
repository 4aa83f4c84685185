"""BatchGetItem: reads up to 100 items from one or more tables.

Each key is read separately, so the batch is not isolated from concurrent writes. A key is returned in UnprocessedKeys
if its read times out or its item does not fit in the response.
"""

import heapq
from collections.abc import Sequence
from typing import Any, NamedTuple

import orjson

from dynamo.errors import DynamoError, validation
from dynamo.expressions import Bindings, Projection, project
from dynamo.limits import BATCH_GET_BYTES_MAX, BATCH_GET_KEYS_MAX, BATCH_GET_RESPONSE_BYTES_MAX
from dynamo.records import record_json, record_size
from dynamo.values import Item, canonical_item, decode_item, encode_item
from dynamo.vectors import billed_size
from dynamo.wording import reworded
from router.operations.batch import Batch, BatchPart, check_distinct, duplicates_error, find_tables, raise_batch_errors
from router.operations.call import Call, Services
from router.operations.items import result_error
from router.operations.metering import CAPACITY_MODES, Consumed
from router.operations.parameters import Expressions, ParameterNames
from router.routing.partition_map import PartitionMap
from router.routing.pending import Failure
from topology.catalog.tables import TableInfo
from wire import data_pb2

_PARAMETERS = ParameterNames(("ProjectionExpression",), ("AttributesToGet",))


class _TableKeys(NamedTuple):
    """The request's entry for one table. `given` is as the client sent it, and `keys` are in canonical form."""

    given: dict[str, Any]
    keys: list[Item]
    expressions: Expressions | None

    @property
    def is_consistent(self) -> bool:
        return bool(self.given.get("ConsistentRead"))


class _ResponseBudget:
    """Bounds the item bytes held for one response, by dropping the items that come last in the request."""

    __slots__ = ("_bytes", "_end", "_kept")

    def __init__(self) -> None:
        self._bytes = 0
        # A heap of (negated request position, size, read), so that the last position is popped first.
        self._kept: list[tuple[int, int, _KeyRead]] = []
        # The first request position whose item did not fit. All later items are dropped too.
        self._end = BATCH_GET_KEYS_MAX

    def add(self, read: _KeyRead, size: int) -> None:
        """Account for an item that has arrived, and drop items until the rest fit."""
        heapq.heappush(self._kept, (-read.position, size, read))
        self._bytes += size
        while self._bytes > BATCH_GET_BYTES_MAX or (self._kept and -self._kept[0][0] > self._end):
            position, size, dropped = heapq.heappop(self._kept)
            self._bytes -= size
            self._end = min(self._end, -position)
            dropped.result, dropped.failure = None, Failure.NOT_DONE
            dropped.item = b""

    def clear(self) -> None:
        """Break the reference cycle with the reads, to spare the garbage collector."""
        self._kept.clear()


class _KeyRead(BatchPart):
    """The read of one key. `position` is its index in the whole request, `table_position` in its table's Keys."""

    __slots__ = ("budget", "dimensions", "item", "position", "projecting", "size", "table_position", "units")

    position: int
    table_position: int
    budget: _ResponseBudget
    dimensions: dict[str, int]
    # The table's projection. All keys of a table share the bindings, so names are resolved only once.
    projecting: tuple[Projection, Bindings] | None
    # The projected JSON and the full item size. Computed on arrival: a whole batch at once would block the event loop.
    item: bytes
    size: int
    units: float

    def complete(self, result: data_pb2.Result) -> None:
        """Store the result, and keep the item if it fits in the response."""
        self.result = result
        self.item, self.size = b"", 0
        record = result.item
        self.units = self.batch.capacity.count_read(self, result, billed_size(record, self.dimensions))
        self.batch.units += self.units
        if record:
            self.item, self.size = record_json(record), record_size(record)
            self.budget.add(self, self.size)
            if self.item and self.projecting is not None:
                projection, bindings = self.projecting
                self.item = encode_item(project(projection, decode_item(self.item), bindings))
        self.batch.part_ended()


def batch_get_item(services: Services, call: Call, request: dict[str, Any]) -> None:
    """Validate a BatchGetItem request and start its reads. The response is sent when the last read ends."""
    requested: dict[str, Any] = request["RequestItems"]
    try:
        wanted = _read_request(requested, len(call.body))
    except DynamoError as error:
        raise reworded(error, call.target) from None
    tables = find_tables(services, call, requested)
    partition_map = services.copy.partition_map
    assert isinstance(partition_map, PartitionMap), "a table and the map come from the same catalog"
    reads: list[_KeyRead] = []
    budget = _ResponseBudget()
    for name, keys in wanted.items():
        reads += _reads(name, tables[name], keys, partition_map)
    for position, read in enumerate(reads):
        read.position, read.budget = position, budget
    check_distinct([(read.table_id, read.key) for read in reads])

    def finish(parts: Sequence[BatchPart]) -> None:
        budget.clear()
        if not call.catalog_confirmed and any(_is_gone(part) for part in parts):
            # The name may now belong to a newer table, and repeating all the reads is harmless.
            services.retry(call)
        else:
            call.succeed(_Response(request, wanted).render(parts))

    Batch(services, call, list(reads), finish).submit()


def _is_gone(part: BatchPart) -> bool:
    return part.result is not None and part.result.status == data_pb2.TABLE_GONE


def _read_request(requested: dict[str, Any], body_bytes: int) -> dict[str, _TableKeys]:
    """Parse RequestItems in order, with all checks that need no table. Raises DynamoError."""
    wanted = {}
    keys_left = BATCH_GET_KEYS_MAX
    for name, given in requested.items():
        expressions = None
        if _PARAMETERS.check_combination(given):
            expressions = Expressions(given, body_bytes)
            expressions.check()
        keys = []
        seen = set()
        for raw in given["Keys"]:
            key = canonical_item(raw)
            identity = orjson.dumps(key, option=orjson.OPT_SORT_KEYS)
            if identity in seen:
                raise duplicates_error()
            seen.add(identity)
            keys.append(key)
        keys_left -= len(keys)
        if keys_left < 0:
            raise validation("Too many items requested for the BatchGetItem call")
        wanted[name] = _TableKeys(given, keys, expressions)
    # The two kinds of projection cannot be mixed across tables either.
    _PARAMETERS.check_combination({member: value for given in requested.values() for member, value in given.items()})
    return wanted


def _reads(table_name: str, table: TableInfo, wanted: _TableKeys, partition_map: PartitionMap) -> list[_KeyRead]:
    kind = data_pb2.GET_STRONG if wanted.is_consistent else data_pb2.GET_EVENTUAL
    projecting = None
    if (expressions := wanted.expressions) is not None:
        expressions.check_paths(table)
        if expressions.projection is not None:
            projecting = expressions.projection, Bindings(expressions.names, None)
    reads = []
    for position, key_attributes in enumerate(wanted.keys):
        key = table.key_schema.item_key_of_key(key_attributes)
        read = _KeyRead(kind, partition_map.locate(key[:16]), table.table_id, key)
        read.table_name, read.dimensions = table_name, table.vector_dimensions
        read.table_position, read.projecting = position, projecting
        reads.append(read)
    return reads


class _Response:
    def __init__(self, request: dict[str, Any], wanted: dict[str, _TableKeys]) -> None:
        self._request = request
        self._wanted = wanted
        self._bytes_left = BATCH_GET_BYTES_MAX
        self._json_bytes_left = BATCH_GET_RESPONSE_BYTES_MAX
        self._items: dict[str, list[bytes]] = {name: [] for name in wanted}
        self._unprocessed: dict[str, list[int]] = {}
        self._consumed = {name: Consumed() for name in wanted}

    def render(self, parts: Sequence[BatchPart]) -> bytes:
        """Return the response body. Raises DynamoError if the batch as a whole failed."""
        raise_batch_errors(parts)
        for part in parts:
            assert isinstance(part, _KeyRead)
            self._add(part)
        # Join only once, because each copy of the response can be megabytes.
        pieces = [b"{"]
        mode = self._request.get("ReturnConsumedCapacity")
        if mode in CAPACITY_MODES:
            consumed = [of.as_json(mode, name) for name, of in self._consumed.items()]
            pieces += (b'"ConsumedCapacity":', orjson.dumps(consumed), b",")
        pieces.append(b'"Responses":')
        opening = b"{"
        for name, items in self._items.items():
            pieces += (opening, orjson.dumps(name), b":[")
            for item in items:
                pieces += (item, b",")
            if items:
                pieces.pop()
            pieces.append(b"]")
            opening = b","
        pieces += (b'},"UnprocessedKeys":', orjson.dumps(self._unprocessed_keys()), b"}")
        return b"".join(pieces)

    def _add(self, read: _KeyRead) -> None:
        name = read.table_name
        result = read.result
        if result is None or result.status == data_pb2.THROTTLED:
            self._unprocessed.setdefault(name, []).append(read.table_position)
            return
        if result.status == data_pb2.TABLE_GONE:
            # The table was deleted during the read. Fail as if the request had arrived just afterwards.
            raise result_error(result)
        item, size = read.item, read.size
        if size > self._bytes_left or len(item) > self._json_bytes_left:
            # Leave out later items too, even if they would fit, so that the client retries the rest in order.
            self._bytes_left = 0
            self._unprocessed.setdefault(name, []).append(read.table_position)
            return
        self._bytes_left -= size
        self._json_bytes_left -= len(item)
        self._consumed[name].table_units += read.units
        if item:
            self._items[name].append(item)
        read.result, read.item = None, b""

    def _unprocessed_keys(self) -> dict[str, Any]:
        unprocessed = {}
        for name, positions in self._unprocessed.items():
            given = self._wanted[name].given
            unprocessed[name] = {**given, "Keys": [given["Keys"][position] for position in positions]}
        return unprocessed
