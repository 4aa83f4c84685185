"""Shared by BatchGetItem and BatchWriteItem: sends all operations at once and collects their results.

An item without a result is returned as unprocessed, as the client sent it except for normalized numbers. Its outcome is
never guessed. The call gets one response, after every operation has ended.
"""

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
    """One operation of a batch. When it ends, either `result` or `failure` is set."""

    __slots__ = ("batch", "failure", "result", "table_name")

    batch: Batch
    table_name: str

    def __init__(self, kind: int, partition: int, table_id: int, key: bytes) -> None:
        super().__init__(kind, partition, table_id, key)
        self.result: data_pb2.Result | None = None
        self.failure: Failure | None = None

    def complete(self, result: data_pb2.Result) -> None:
        self.result = result
        self.batch.part_ended()

    def give_up(self, failure: Failure) -> None:
        self.failure = failure
        self.batch.capacity.count_failure(self, failure)
        self.batch.part_ended()


class Batch:
    """The operations of one batch request. `finish` responds to the call after all have ended, in any order."""

    __slots__ = ("_call", "_finish", "_left", "_services", "capacity", "parts", "units")

    def __init__(
        self, services: Services, call: Call, parts: list[BatchPart], finish: Callable[[Sequence[BatchPart]], None]
    ) -> None:
        self.parts = parts
        self.capacity = services.capacity
        # The capacity units charged for the parts so far.
        self.units = 0.0
        self._services = services
        self._call = call
        self._finish = finish
        self._left = len(parts)

    def submit(self) -> None:
        """Send every part. Some may end before this returns."""
        self._submit(self.parts)

    def _submit(self, parts: Sequence[BatchPart]) -> None:
        for part in parts:
            part.batch = self
        for part in parts:
            self.capacity.submit(part)

    def replace(self, part: BatchPart, others: Sequence[BatchPart]) -> None:
        """Send `others` in place of `part`, which must have had no effect."""
        self.parts.remove(part)
        self.parts += others
        self._left += len(others) - 1
        self._submit(others)

    def part_ended(self) -> None:
        """Count one part as ended, and respond after the last. Each part calls this once."""
        self._left -= 1
        if not self._left:
            # The parts refer back to this batch. Break the cycle to spare the garbage collector a lot of work.
            parts, self.parts = self.parts, []
            self._services.run_guarded(self._call, lambda: self._respond(parts))

    def _respond(self, parts: list[BatchPart]) -> None:
        note_units(self._call, self.units)
        if all(part.result is not None and part.result.status == data_pb2.THROTTLED for part in parts):
            raise self.capacity.throttled_request(operation_of(self._call), parts)
        self._finish(parts)


def raise_batch_errors(parts: Sequence[BatchPart]) -> None:
    """Fail the whole batch if a part has a non-retryable error, or if all parts were rejected for lack of capacity."""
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
    """Return the tables of RequestItems, keyed by the names used in the request.

    Raises ResourceNotFoundException if any is missing, or NeedsCatalog before a strong catalog read.
    """
    tables: dict[str, TableInfo] = {}
    for name in requested:
        table = find_active(services, call, name)
        if table is None:
            raise denied(call)
        tables[name] = table
    return tables


def check_distinct(items: Sequence[tuple[int, bytes]]) -> None:
    """Reject duplicate (table ID, key) pairs, which also catches a table given once by name and once by ARN."""
    if len(set(items)) != len(items):
        raise duplicates_error()


def duplicates_error() -> DynamoError:
    return DynamoError("ValidationException", "Provided list of item keys contains duplicates")
