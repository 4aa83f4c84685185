"""Wires routing, operations and features into a router without listeners.

Real processes pass in the system's clock and network, and the simulation passes in seeded ones. Invariant: the core
uses only the clock, randomness and connections that are passed to it.
"""

import random
import uuid
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from router import limits
from router.access.authorizer import Authorizer
from router.capacity.account import AccountContext, DrawShared
from router.capacity.gate import Gate
from router.capacity.meter import Meter
from router.capacity.throttle import Throttle
from router.capacity.transactions import MeteredTransactions
from router.counts import Counts
from router.operations.admission import Admission
from router.operations.call import Call, ReadTogether, Services, WriteIds, WriteTogether
from router.operations.registry import Operations
from router.operations.search_limit import SearchLimit
from router.operations.table_counts import TableCounts
from router.regions.calls import RegionTransport
from router.regions.link import Regions
from router.regions.transport import PipeTransport
from router.routing.catalog_copy import CatalogCopy
from router.routing.catalog_reader import CatalogReader
from router.routing.discovery import NodeSources
from router.routing.dispatcher import Dispatcher
from router.routing.write_check import WriteCheck
from router.transactions.counting import TransactionCounts
from router.transactions.reading import TransactionReader
from router.transactions.writing import TransactionWriter
from runtime.clock import Clock
from runtime.memory import MemoryBudget
from runtime.root_key import RootKey, open_root_key
from runtime.tasks import TaskOwner
from runtime.threads import RunBlocking, Threads
from server import features
from services.archive.stores import Stores
from services.capacity.bucket_store import BucketStore
from services.global_tables.strong.port import StrongPort
from services.jobs.cluster import Cluster
from services.jobs.task_runner import TaskRunner
from services.kms.names import is_managed_key
from services.router_core import RouterCore
from topology.settings.account import qualified
from topology.settings.cluster import ClusterSettings
from wire.regions_pb2 import RegionHello
from wire.services import OpenPipeChannel, open_pipe_channel


def _request_budget(memory_bytes: int) -> MemoryBudget:
    free_bytes = max(memory_bytes - limits.BASE_BYTES, memory_bytes // 4)
    return MemoryBudget(free_bytes // limits.COPIES_OF_REQUESTS)


def region_hello(settings: ClusterSettings, cluster_id: str) -> RegionHello:
    """Return the greeting that identifies a process of this cluster to the routers of other regions."""
    # The token includes the account, so that a router of another account refuses it.
    token = settings.regions.token and qualified(settings.regions.token, settings.account_id)
    return RegionHello(token=token, cluster_id=cluster_id)


def _regions(
    router_id: str | None, dispatcher: Dispatcher, tasks: TaskOwner, transport: RegionTransport | None, cluster: Cluster
) -> Regions:
    return Regions(
        cluster.settings,
        address=cluster.settings.router(router_id).grpc_address if router_id else "",
        copy=cluster.copy,
        confirm=cluster.confirm,
        reaches_nodes=cluster.reaches_majority,
        methods={name: partial(handler, cluster) for name, handler in features.REGION_METHODS.items()},
        transport=transport
        or PipeTransport(region_hello(cluster.settings, cluster.cluster_id), tasks, dispatcher.certificates),
    )


def _coordinators(
    dispatcher: Dispatcher, copy: CatalogCopy, rng: random.Random, counts: Mapping[str, TransactionCounts]
) -> tuple[WriteTogether, ReadTogether]:
    def locate(ring_hash: bytes) -> int:
        assert copy.partition_map is not None, "a table and the map come from the same catalog"
        return copy.partition_map.locate(ring_hash)

    # Transaction ids must be unique but need not be secret, so avoid a system call for each.
    id_bytes = random.Random(rng.getrandbits(128)).randbytes
    writer = TransactionWriter(dispatcher, id_bytes, locate)
    reader = TransactionReader(dispatcher, id_bytes, locate, dispatcher.state.have_one_leader)
    writes, reads = counts["write"], counts["read"]
    return (
        lambda actions, token, ended: writer.write(actions, token, writes.watched(ended)),
        lambda actions, ended: reader.read(actions, reads.watched(ended)),
    )


def _services_maker(
    settings: ClusterSettings,
    dispatcher: Dispatcher,
    port: StrongPort,
    copy: CatalogCopy,
    *,
    clock: Clock,
    rng: random.Random,
    meter: Meter,
    draw_shared: DrawShared,
    transactions: Mapping[str, TransactionCounts],
    run_task: Callable[[str, Call, dict[str, Any]], None],
    is_temporary: bool,
) -> Callable[[Operations], Services]:
    # Any other cluster can gain a router that this one never hears of (docs/decisions/0040).
    is_alone = is_temporary and len(settings.routers) == 1 and not settings.dax.nodes
    context = AccountContext(draw_shared, clock, dispatcher.call_later, len(settings.routing_zones))
    gate = Gate(port, copy, meter, Throttle(copy, settings.capacity, context))
    together = MeteredTransactions(gate, copy, *_coordinators(dispatcher, copy, rng, transactions))

    def services_of(operations: Operations) -> Services:
        return Services(
            port=port,
            capacity=gate,
            copy=copy,
            clock=clock,
            table_counts=TableCounts(dispatcher, copy, clock),
            write_ids=WriteIds(rng.randbytes(8)),
            new_uuid=lambda: str(uuid.UUID(int=rng.getrandbits(128), version=4)),
            table_activation_ms=settings.timeouts.table_activation_ms,
            tables_max=settings.limits.tables_max,
            retry=operations.retry,
            run_guarded=operations.run_guarded,
            run_native=operations.run_native,
            write_together=together.write,
            read_together=together.read,
            search_limit=SearchLimit(settings.vectors.search_bytes_max, rng),
            has_kinesis=bool(settings.kinesis.endpoint),
            run_task=run_task,
            encrypts_all=settings.security.encryption == "all",
            accepts_empty_parameters=settings.dynamodb_local.accept_empty_parameters,
            is_lone_test_router=is_alone and settings.durability == "os",
        )

    return services_of


def build_core(
    settings: ClusterSettings,
    router_id: str,
    cluster_id: str,
    tasks: TaskOwner,
    *,
    clock: Clock,
    rng: random.Random,
    stores: Stores,
    offload: RunBlocking | None = None,
    open_channel: OpenPipeChannel = open_pipe_channel,
    memory_bytes: int = 4 << 30,
    region_transport: RegionTransport | None = None,
    is_worker: bool = False,
    is_temporary: bool = False,
    node_sources: NodeSources | None = None,
    root_key: RootKey | None = None,
) -> RouterCore:
    """Wire a router on the running event loop.

    `rng` generates ids that must be unique across processes, so real processes pass SystemRandom. `memory_bytes` is the
    memory that this process may use. By default, `offload` uses threads, `region_transport` uses gRPC, and `root_key`
    is read from the file that the settings name.
    """
    copy, counts = CatalogCopy(settings.streams.delay_ms), Counts(features.OPERATIONS.metric_names)
    dispatcher = Dispatcher(
        settings=settings,
        router_id=router_id,
        cluster_id=cluster_id,
        copy=copy,
        counts=counts,
        clock=clock,
        rng=rng,
        tasks=tasks,
        open_channel=open_channel,
        node_sources=node_sources,
    )
    reader, port = CatalogReader(dispatcher, copy), StrongPort(dispatcher, copy, tasks, rng)
    memory, authorizer = _request_budget(memory_bytes), Authorizer(copy, clock, partial(is_managed_key, cluster_id))
    transactions = {kind: TransactionCounts(clock.monotonic) for kind in ("write", "read")}
    meter = Meter(copy, settings.capacity, random.Random(router_id).random)
    counts.on_request = meter.count_request
    services_of = _services_maker(
        settings,
        dispatcher,
        port,
        copy,
        clock=clock,
        rng=rng,
        meter=meter,
        draw_shared=lambda *arguments: cluster.part(BucketStore).draw(*arguments),
        transactions=transactions,
        run_task=lambda name, call, request: task_runner.run(name, call, request),
        is_temporary=is_temporary,
    )
    admission = Admission(memory, clock.monotonic, dispatcher.call_later)
    operations = Operations(features.OPERATIONS, reader, services_of, admission, authorizer.authorize)
    regions_of = partial(_regions, None if is_worker else router_id, dispatcher, tasks, region_transport)
    offload, root_key = offload or Threads().run, root_key or open_root_key(settings.security.root_key_file)
    new_cluster = partial(Cluster, settings, cluster_id, operations, reader, stores, offload, rng, regions_of)
    cluster: Cluster = new_cluster(root_key, authorizer, dispatcher.certificates, meter, dispatcher)
    port.attach(cluster)
    task_runner: TaskRunner = TaskRunner(features.TASKS, cluster, operations, tasks)
    write_check = WriteCheck(dispatcher, lambda: tuple(copy.partition_map.replicas) if copy.partition_map else ())
    features.create_parts(cluster, tasks)
    return RouterCore(copy, reader, counts, dispatcher, operations, memory, write_check, transactions, cluster)
