"""What BatchGetItem and BatchWriteItem share: operations that are all sent at once, joined when the last has ended.

Called by router.operations.batch_get and batch_write. Invariant: an item without a verdict is given back as
unprocessed, as the client sent it (numbers normalised), never guessed; the call is answered once, when every item has
ended.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from mypy_extensions import mypyc_attr

from dynamo.errors import DynamoError, history_full, service_unavailable
from router.capacity.gate import Metered
from router.operations.call import Call, Services, note_units, operation_of
from router.operations.items import result_error
from router.operations.tables import denied, find_active
from router.routing.pending import Failure
from topology.catalog.tables import TableInfo
from wire import data_pb2


@mypyc_attr(allow_interpreted_subclasses=True)
class BatchPart(Metered):
    """One operation: afterwards `result` is the node's verdict, or `failure` why there is none."""

    __slots__ = ("batch", "failure", "result", "table_name")

    batch: Batch
    table_name: str

    def __init__(self, kind: int, partition: int, table_id: int, key: bytes) -> None:
        super().__init__(kind, partition, table_id, key)
        self.result: data_pb2.Result | None = None
        self.failure: Failure | None = None

    def complete(self, result: data_pb2.Result) -> None:
        """Keep the verdict."""
        self.result = result
        self.batch.part_ended()

    def give_up(self, failure: Failure) -> None:
        """Keep why there is no verdict."""
        self.failure = failure
        self.batch.capacity.count_failure(self, failure)
        self.batch.part_ended()


class Batch:
    """The operations of one request; `finish` answers the call when all have ended, in whatever order."""

    __slots__ = ("_call", "_finish", "_left", "_services", "capacity", "parts", "units")

    def __init__(
        self, services: Services, call: Call, parts: list[BatchPart], finish: Callable[[Sequence[BatchPart]], None]
    ) -> None:
        self.parts = parts
        self.capacity = services.capacity
        # What the parts have been charged.
        self.units = 0.0
        self._services = services
        self._call = call
        self._finish = finish
        self._left = len(parts)

    def submit(self) -> None:
        """Send every part; some may end before this returns."""
        self._submit(self.parts)

    def _submit(self, parts: Sequence[BatchPart]) -> None:
        for part in parts:
            part.batch = self
        for part in parts:
            self.capacity.submit(part)

    def replace(self, part: BatchPart, others: Sequence[BatchPart]) -> None:
        """Send `others` instead of a part of which nothing has happened."""
        self.parts.remove(part)
        self.parts += others
        self._left += len(others) - 1
        self._submit(others)

    def part_ended(self) -> None:
        """Called by each part once."""
        self._left -= 1
        if not self._left:
            # Not kept: they refer to this object, and a cycle of so many items is work for the garbage collector.
            parts, self.parts = self.parts, []
            self._services.run_guarded(self._call, lambda: self._respond(parts))

    def _respond(self, parts: list[BatchPart]) -> None:
        note_units(self._call, self.units)
        if all(part.result is not None and part.result.status == data_pb2.THROTTLED for part in parts):
            raise self.capacity.throttled_request(operation_of(self._call), parts)
        self._finish(parts)


def raise_batch_errors(parts: Sequence[BatchPart]) -> None:
    """Raise what no retry of the client's would mend: a verdict that is an error, or no room for any item."""
    conflicts = (data_pb2.TRANSACTION_CONFLICT, data_pb2.REPLICATED_CONFLICT)
    tolerated = (data_pb2.OK, data_pb2.TABLE_GONE, data_pb2.HISTORY_FULL, data_pb2.THROTTLED, *conflicts)
    for part in parts:
        if part.result is not None and part.result.status not in tolerated:
            raise result_error(part.result)
    if all(part.failure is Failure.OVERLOADED for part in parts):
        raise service_unavailable()
    if all(part.result is not None and part.result.status == data_pb2.HISTORY_FULL for part in parts):
        raise history_full()


def find_tables(services: Services, call: Call, requested: dict[str, Any]) -> dict[str, TableInfo]:
    """The tables of RequestItems, by the name the request gives them.

    Raises ResourceNotFoundException (or NeedsCatalog before that) when one does not exist: nothing is sent then.
    """
    tables: dict[str, TableInfo] = {}
    for name in requested:
        table = find_active(services, call, name)
        if table is None:
            raise denied(call)
        tables[name] = table
    return tables


def check_distinct(items: Sequence[tuple[int, bytes]]) -> None:
    """Refuse two requests about one item (table id, key), also when the table is named both plainly and by its ARN."""
    if len(set(items)) != len(items):
        raise duplicates_error()


def duplicates_error() -> DynamoError:
    """The ValidationException for two requests about one item."""
    return DynamoError("ValidationException", "Provided list of item keys contains duplicates")
