"""The cluster as an async API, for a router or a worker. Methods raise DynamoError if the cluster does not respond."""

import asyncio
import contextlib
import random
from collections.abc import Awaitable, Callable
from typing import Any

from dynamo.errors import DynamoError, resource_not_found, validation
from router.access.authorizer import Authorizer
from router.capacity.meter import Meter
from router.operations.call import Call, operation_of
from router.operations.catalog_command import submit_command
from router.operations.change_table import ChangePlanner, TableChange, change_table
from router.operations.items import failure_error, result_error
from router.operations.registry import Operations, Reader
from router.operations.tables import SYSTEM_REGION
from router.regions.link import RegionCall as RegionCall
from router.regions.link import Regions
from router.routing.dispatcher import Dispatcher
from router.routing.partition_map import PartitionMap
from router.routing.pending import Failure, Pending
from runtime.json_type import Json
from runtime.root_key import RootKey
from runtime.steady_clock import SteadyClock
from runtime.threads import RunBlocking
from services.archive.stores import READ_ONLY_ADVICE, Stores
from services.jobs.barrier import ResetBarrier
from services.jobs.client import AwaitedCall, LocalClient
from services.jobs.table import JobTable
from topology.catalog.tables import TableInfo
from topology.settings.cluster import ClusterSettings
from wire import catalog_pb2, data_pb2
from wire.tls import Certificates


def confirmed_call(region: str = SYSTEM_REGION) -> AwaitedCall:
    """Return a call for running part of an operation when the catalog has already been read strongly."""
    call = AwaitedCall(b"", b"", region)
    call.catalog_confirmed = True
    return call


class PartitionMoved(DynamoError):
    """The operation had no effect, because its partition has split. The partition map now shows the split."""

    def __init__(self) -> None:
        error = failure_error(Failure.MOVED)
        super().__init__(error.code, error.message, status=error.status)


class _AwaitedOperation(Pending):
    __slots__ = ("call",)

    call: AwaitedCall

    def complete(self, result: data_pb2.Result) -> None:
        if result.status == data_pb2.OK:
            self.call.succeed(result.item)
        else:
            self.call.fail(result_error(result))

    def give_up(self, failure: Failure) -> None:
        self.call.fail(PartitionMoved() if failure is Failure.MOVED else failure_error(failure))


class Cluster:
    def __init__(
        self,
        settings: ClusterSettings,
        cluster_id: str,
        operations: Operations,
        reader: Reader,
        stores: Stores,
        offload: RunBlocking,
        rng: random.Random,
        regions_of: Callable[[Cluster], Regions],
        root_key: RootKey,
        authorizer: Authorizer,
        certificates: Certificates | None,
        meter: Meter,
        dispatcher: Dispatcher,
    ) -> None:
        self.settings = settings
        self.cluster_id = cluster_id
        self.stores = stores
        self.offload = offload
        self.root_key = root_key
        self.authorizer = authorizer
        self.certificates = certificates
        self.meter = meter
        self.reaches_majority: Callable[[], bool] = lambda: dispatcher.reaches_majority
        # The newest hybrid time that a node has reported to this process, or 0.
        self.hybrid_time: Callable[[], int] = lambda: dispatcher.cluster_time
        self.services = operations.services
        self.copy, self.clock = self.services.copy, self.services.clock
        self.client = LocalClient(operations)
        self.steady_clock = SteadyClock(self.clock)
        self.jobs = JobTable(self.client, self.copy, self.clock.monotonic, rng)
        self.barrier = ResetBarrier()
        self._reader = reader
        self.parts: dict[object, Any] = {}
        self.regions: Regions = regions_of(self)

    def part[Part](self, kind: type[Part]) -> Part:
        """Return this process's instance of a class that a feature lists in `Feature.parts`."""
        part: Part = self.parts[kind]
        return part

    def require_archive(self) -> None:
        """Raise ValidationException if there is no archive, for which a job would wait forever."""
        if not self.stores.has_archive:
            raise validation(f"The cluster has no archive: {self.stores.archive} is read-only. {READ_ONLY_ADVICE}")

    def new_id(self) -> str:
        """Return a new id for the end of an ARN. Ids sort by creation time."""
        return f"{self.clock.wall_ms():014}-{self.services.new_uuid()[:8]}"

    async def confirm(self) -> None:
        """Read the catalog strongly: wait until `copy` includes every change committed before this call."""
        call = confirmed_call()
        self._reader.confirm(lambda error: call.succeed(b"") if error is None else call.fail(error))
        await call.response

    def authorize_again(self, call: Call, request: Json) -> None:
        """Authorize the request again, because its table may have been replaced since the first authorization.

        The caller must not await between this call and its lookup of the table.
        """
        if call.caller.is_checked:
            self.services.authorize(operation_of(call), call, request)

    async def wait_for(self, is_met: Callable[[], bool], timeout_ms: int) -> None:
        """Wait until `is_met` returns true after a change of `copy`, or until the timeout."""
        ended = asyncio.Event()
        deadline_s = self.clock.monotonic() + timeout_ms / 1000
        self.copy.watch(lambda _tables: is_met(), lambda _in_time: ended.set(), deadline_s)
        await ended.wait()

    async def command(self, command: catalog_pb2.CatalogCommand) -> catalog_pb2.CatalogResult:
        """Submit an idempotent catalog command, wait for `copy` to catch up, and return the command's result."""
        call = confirmed_call()

        def on_result(result: catalog_pb2.CatalogResult) -> None:
            call.succeed(result.SerializeToString())

        submit_command(self.services, call, command, on_result, on_result)
        result = catalog_pb2.CatalogResult.FromString(await call.response)
        await self.wait_for(lambda: self.copy.version >= result.version, self.services.table_activation_ms)
        return result

    async def change_table(self, table: TableInfo, plan: ChangePlanner) -> None:
        """Apply a plan to this table. Fails if the table was deleted, even if another one now has its name."""

        def plan_for_same(now: TableInfo) -> TableChange | None:
            if now.table_id != table.table_id:
                raise resource_not_found(f"Requested resource not found: Table: {table.name} not found")
            return plan(now)

        call = confirmed_call(table.region)
        change_table(self.services, call, table.name, plan_for_same, lambda _before, _after: b"")
        await call.response

    def submit(
        self,
        kind: int,
        partition: int,
        table_id: int,
        item: bytes = b"",
        *,
        key: bytes = b"",
        issued_at: int = 0,
        prefers_leader: bool = False,
        splits: int = 0,
    ) -> asyncio.Future[bytes]:
        """Send an operation to a partition. The future yields the result's `item`, or raises PartitionMoved.

        For an operation on a whole partition, pass `splits`: the number of times that the partition has split,
        according to the partition map from which the caller chose it.
        """
        operation = _AwaitedOperation(kind, partition, table_id, key)
        operation.item, operation.issued_at, operation.prefers_leader = item, issued_at, prefers_leader
        operation.avoids_leader, operation.splits = not prefers_leader, splits
        operation.call = confirmed_call()
        self.services.port.submit(operation)
        return operation.call.response

    @property
    def partition_map(self) -> PartitionMap:
        """The newest partition map. It is available as soon as any table is known."""
        partition_map = self.copy.partition_map
        assert partition_map is not None, "a table and the map come from the same catalog"
        return partition_map

    async def submit_to_all(
        self, kind: int, table_id: int, item: bytes = b"", *, issued_at: int = 0
    ) -> dict[int, bytes]:
        """Send an idempotent operation to every partition, and return the responses by partition id.

        The responses cover every hash exactly once, even during a split. A parent partition comes before its children.
        """
        while True:
            splits = self.partition_map.splits
            pending = [
                self.submit(kind, one, table_id, item, issued_at=issued_at, splits=splits[one]) for one in splits
            ]
            # The loop ends, because each retry follows a split and the number of partitions is limited.
            with contextlib.suppress(PartitionMoved):
                return dict(zip(splits, await asyncio.gather(*pending), strict=True))

    async def recording_states(self, stream_id: int) -> dict[int, data_pb2.RecordingState]:
        """Return each partition's state for a recording, as reported by its leader."""
        responses = await self.submit_to_all(data_pb2.RECORDING_STATE, stream_id)
        return {partition: data_pb2.RecordingState.FromString(response) for partition, response in responses.items()}


# An operation that a feature implements as a coroutine; returns the response.
Handler = Callable[[Cluster, Call, Json], Awaitable[Json]]
# A method that other regions call; returns the response.
RegionHandler = Callable[[Cluster, RegionCall], Awaitable[bytes]]
