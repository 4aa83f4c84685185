"""A router over in-memory partitions. It runs the real operations, and serves what they submit on demand."""

import random
import sys
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from dynamo.indexes import IndexKind
from dynamo.records import encode_record, record_size
from dynamo.values import canonical_item, item_size
from node.evaluation.range_pages import RangeReader, TableGone
from node.evaluation.search_pages import SearchReader
from node.evaluation.split_ranges import is_moved
from node.indexing.changes import put_of, version_of
from node.machine.lineage import Lineage
from node.machine.vector_cache import ReplicaBlocks, VectorCache
from node.storage import keyspace
from node.storage.in_memory import MemoryStore
from router.access.authorizer import Authorizer
from router.capacity.gate import Gate
from router.capacity.meter import Meter
from router.operations.admission import Admission
from router.operations.call import Services, WriteIds
from router.operations.registry import Operations
from router.operations.table_counts import TableCounts
from router.routing.catalog_copy import CatalogCopy
from router.routing.catalog_reader import CatalogReader
from router.routing.pending import Failure, Pending
from router.transactions.reading import TransactionReader
from router.transactions.writing import TransactionWriter
from runtime.clock import ManualClock
from runtime.memory import MemoryBudget
from server.features import OPERATIONS
from topology.base.ring import initial_boundaries
from topology.settings.capacity import CapacitySettings
from wire import catalog_pb2, data_pb2
from wire.levels import LEVEL

# For the modules that several test files share.
sys.path.insert(0, str(Path(__file__).parent))

from recorded_call import REGION, RecordedCall

PARTITIONS = 6
_TYPES = {"S": catalog_pb2.KEY_S, "N": catalog_pb2.KEY_N, "B": catalog_pb2.KEY_B}


class MemoryRows:
    """One partition, as node.evaluation.range_pages reads it."""

    def __init__(self) -> None:
        self.dropped_tables: set[int] = set()
        self.rows: dict[bytes, bytes] = {}
        self.lineage = Lineage(MemoryStore(), b"")
        self.vector_blocks = ReplicaBlocks()

    def get_cached(self, logical_key: bytes) -> bytes | None:
        return self.rows.get(logical_key)

    def scan_cached(self, start: bytes, end: bytes, *, backward: bool = False) -> Iterator[tuple[bytes, bytes]]:
        for key in sorted((key for key in self.rows if start <= key < end), reverse=backward):
            yield bytes(keyspace.PREFIX_BYTES) + key, self.rows[key]


class StoreBench:
    """Six partitions. Submitted operations wait until `run` serves them, in random order.

    Keyword arguments replace members of the real Services.
    """

    def __init__(self, **replaced: Any) -> None:
        self._replaced = replaced
        self.clock = ManualClock()
        self.copy = CatalogCopy()
        self.submitted: list[Pending] = []
        self._timers: list[tuple[float, Callable[[], None]]] = []
        self.served: list[data_pb2.Operation] = []
        self.failures: dict[int, Failure] = {}  # operations on these partitions fail
        self.authorizer = Authorizer(self.copy, self.clock, lambda arn: arn.endswith("key/managed"))
        admission = Admission(MemoryBudget(1 << 30), lambda: 0.0, self.call_later)
        reader = CatalogReader(self, self.copy)
        self.operations = Operations(OPERATIONS, reader, self._services_of, admission, self.authorizer.authorize)
        self.partitions = {number: MemoryRows() for number in range(1, PARTITIONS + 1)}
        self.catalog = catalog_pb2.Catalog(version=1, level=LEVEL)
        self.catalog.partitions.add(id=0, first_hash=bytes(16), replicas=["n1"])
        for number, boundary in enumerate(initial_boundaries(PARTITIONS), start=1):
            self.catalog.partitions.add(id=number, first_hash=boundary, replicas=["n1"])
        self.copy.replace(self.catalog)
        self._random = random.Random(1)

    def _services_of(self, operations: Operations) -> Services:
        self.meter = meter = Meter(self.copy, CapacitySettings(), random.Random(1).random)
        services = Services(
            port=self,
            capacity=Gate(self._replaced.get("port", self), self.copy, meter),
            copy=self.copy,
            clock=self.clock,
            table_counts=TableCounts(self, self.copy, self.clock),
            write_ids=WriteIds(b"process!"),
            new_uuid=lambda: "new-uuid",
            table_activation_ms=2000,
            tables_max=2500,
            retry=operations.retry,
            run_guarded=operations.run_guarded,
            run_native=operations.run_native,
            write_together=TransactionWriter(self, random.Random(1).randbytes, self.locate).write,
            read_together=TransactionReader(self, random.Random(1).randbytes, self.locate).read,
        )
        return replace(services, **self._replaced)

    # --- the catalog --------------------------------------------------------------------------------------------

    def add_table(self, name: str, keys: str, *indexes: catalog_pb2.Index) -> None:
        """`keys` has the form `pk S sk N`."""
        table_id = 100 * (len(self.catalog.tables) + 1)
        words = keys.split()
        table = self.catalog.tables.add(
            table_id=table_id,
            name=name,
            region=REGION,
            state=catalog_pb2.TABLE_ACTIVE,
            partition_key=catalog_pb2.KeyAttribute(name=words[0], type=_TYPES[words[1]]),
            revision=1,
        )
        if len(words) > 2:
            table.sort_key.CopyFrom(catalog_pb2.KeyAttribute(name=words[2], type=_TYPES[words[3]]))
        for number, index in enumerate(indexes, start=1):
            index.index_id = table_id + number
            table.indexes.append(index)
        self.catalog.version += 1
        self.copy.replace(self.catalog)

    @staticmethod
    def index(
        name: str,
        kind: int,
        keys: str,
        *,
        included: list[str] | None = None,
        state: int = catalog_pb2.INDEX_ACTIVE,
    ) -> catalog_pb2.Index:
        """`keys` has the form `pk S / sk N`. Without `included`, the index projects all attributes."""
        partition, _, sort = keys.partition("/")

        def attributes(text: str) -> list[catalog_pb2.KeyAttribute]:
            words = text.split()
            return [
                catalog_pb2.KeyAttribute(name=key, type=_TYPES[key_type])
                for key, key_type in zip(words[::2], words[1::2], strict=True)
            ]

        return catalog_pb2.Index(
            name=name,
            kind=kind,
            partition_keys=attributes(partition),
            sort_keys=attributes(sort),
            projection=catalog_pb2.PROJECT_ALL if included is None else catalog_pb2.PROJECT_INCLUDE,
            included=included or [],
            state=state,
        )

    # --- items --------------------------------------------------------------------------------------------------

    def store(self, table_name: str, raw: dict[str, Any]) -> None:
        """Store an item and its index entries in the partitions that own them."""
        table = self.copy.tables.find(REGION, table_name)
        assert table is not None
        item = canonical_item(raw)
        key = table.key_schema.item_key_of_item(item)
        rows = self._rows_of(key)
        rows[keyspace.item_key(table.table_id, key)] = encode_record(item)
        for index in table.indexes:
            entry = index.entry_key(item, key)
            if entry is None:
                continue
            projected = index.projected(item)
            if index.kind is IndexKind.LOCAL:
                rows[keyspace.item_key(index.index_id, entry)] = item_size(projected).to_bytes(4, "big") + key
            elif change := put_of(index, key, version_of(encode_record(item)), self.locate):
                self._rows_of(entry)[keyspace.item_key(index.index_id, entry)] = change.item

    def clear(self) -> None:
        for partition in self.partitions.values():
            partition.rows.clear()

    def split(self, parent: int, first_hash: bytes) -> int:
        """Move the rows from `first_hash` on to a new child, and return its id. The router is not notified."""
        child, kept = len(self.partitions) + 1, self.partitions[parent]
        self.partitions[child] = MemoryRows()
        for key in [key for key in kept.rows if keyspace.without_table(key) >= first_hash]:
            self.partitions[child].rows[key] = kept.rows.pop(key)
        kept.lineage.record.end = first_hash
        kept.lineage.record.children.add(child=child, first_hash=first_hash)
        kept.lineage.save()
        return child

    def _rows_of(self, key: bytes) -> dict[bytes, bytes]:
        partition_map = self.copy.partition_map
        assert partition_map is not None
        return self.partitions[partition_map.locate(key[:16])].rows

    # --- the port -----------------------------------------------------------------------------------------------

    def submit(self, pending: Pending) -> None:
        self.submitted.append(pending)

    cluster_time = 1 << 16

    def locate(self, ring_hash: bytes) -> int:
        assert self.copy.partition_map is not None
        return self.copy.partition_map.locate(ring_hash)

    def new_deadline_s(self) -> float:
        return self.clock.monotonic() + 3

    def call_later(self, delay_ms: int, callback: Callable[[], None]) -> None:
        self._timers.append((self.clock.monotonic() + delay_ms / 1000, callback))

    def pass_ms(self, milliseconds: int) -> None:
        """Advance the clock, and run the timers that are due."""
        self.clock.advance(milliseconds / 1000)
        due = [timer for timer in self._timers if timer[0] <= self.clock.monotonic()]
        self._timers = [timer for timer in self._timers if timer not in due]
        for _, callback in due:
            callback()

    def catalog_received(self, catalog: catalog_pb2.Catalog) -> bool:
        self.copy.replace(catalog)
        return True

    # --- driving ------------------------------------------------------------------------------------------------

    def dispatch(self, target: str, body: object) -> RecordedCall:
        """Dispatch a request without serving its operations."""
        call = RecordedCall(target, body)
        self.operations.dispatch(call.target, call)
        return call

    def call(self, target: str, body: object) -> RecordedCall:
        """Dispatch a request and serve all its operations."""
        call = self.dispatch(target, body)
        self.run()
        return call

    @staticmethod
    def written(pending: Pending) -> data_pb2.Operation:
        """The operation as a node receives it."""
        frame = data_pb2.RouterFrame()
        pending.write_to(frame.operations.add)
        return frame.operations[0]

    def run(self, operations_max: int | None = None) -> None:
        """Serve the submitted operations in random order: all of them, or at most `operations_max`."""
        served_max = None if operations_max is None else len(self.served) + operations_max
        while self.submitted and len(self.served) != served_max:
            pending = self.submitted.pop(self._random.randrange(len(self.submitted)))
            operation = self.written(pending)
            self.served.append(operation)
            failure = self.failures.get(operation.partition)
            if failure is not None:
                pending.give_up(failure)
            elif operation.partition and is_moved(self.partitions[operation.partition].lineage, operation):
                self._redirect(pending)
            else:
                pending.complete(self._serve(operation))

    def _redirect(self, pending: Pending) -> None:
        moved = data_pb2.Moved.FromString(self.partitions[pending.partition].lineage.moved)
        self.copy.learn_split(pending.partition, moved)
        if pending.follow(moved, 0):
            self.submit(pending)
        else:
            pending.give_up(Failure.MOVED)

    def _serve(self, operation: data_pb2.Operation) -> data_pb2.Result:
        if operation.kind == data_pb2.CATALOG_READ:
            return data_pb2.Result(status=data_pb2.OK, item=self.catalog.SerializeToString())
        if operation.kind in (data_pb2.RANGE_STRONG, data_pb2.RANGE_EVENTUAL):
            return self._serve_range(operation)
        rows = self.partitions[operation.partition].rows
        if operation.kind == data_pb2.WRITE_ROWS:
            return self._write_rows(operation, rows)
        key = keyspace.item_key(operation.table_id, operation.key)
        old = rows.get(key, b"")
        result = data_pb2.Result(status=data_pb2.OK, old_size=record_size(old) if old else 0)
        if operation.kind in (data_pb2.GET_STRONG, data_pb2.GET_EVENTUAL):
            result.item = old
        elif operation.kind == data_pb2.PUT:
            rows[key] = operation.item
            result.new_size = record_size(operation.item)
        else:
            assert operation.kind == data_pb2.DELETE
            rows.pop(key, None)
        return result

    @staticmethod
    def _write_rows(operation: data_pb2.Operation, rows: dict[bytes, bytes]) -> data_pb2.Result:
        written = data_pb2.Rows.FromString(operation.item)
        for key, record in zip(written.keys, written.items, strict=True):
            rows[keyspace.item_key(operation.table_id, key)] = record
            if not record:
                del rows[keyspace.item_key(operation.table_id, key)]
        return data_pb2.Result(status=data_pb2.OK)

    def _serve_range(self, operation: data_pb2.Operation) -> data_pb2.Result:
        is_search = operation.range.HasField("search")
        reader_type = partial(SearchReader, cache=VectorCache(0)) if is_search else RangeReader
        reader = reader_type(self.partitions[operation.partition], operation, ManualClock().monotonic)
        try:
            while not reader.is_done:
                reader.step(1000)
        except TableGone:
            return data_pb2.Result(status=data_pb2.TABLE_GONE)
        if reader.is_expensive:
            reader.evaluate()
        page = reader.page()
        return data_pb2.Result(
            status=data_pb2.OK,
            item=page.items,
            count=page.count,
            scanned=page.scanned,
            bytes_read=page.bytes_read,
            packing_bytes=page.packing_bytes,
            fetched_units=page.fetched_units,
            last_key=page.last_key,
        )


@pytest.fixture
def store_bench() -> StoreBench:
    return StoreBench()
