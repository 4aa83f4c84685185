"""Seeded defects of splits, in storage, key ranges, request ids, global indexes and lifecycles."""

import random
from dataclasses import replace
from typing import Any

import pytest
from defect_support import Defect, Patch, assert_detected, lose_responses, name_of, no_patch

from node.background import lifecycle
from node.background.control_loop import ControlLoop
from node.hosting import child_replicas
from node.indexing.incoming import IncomingFeeds
from node.indexing.partition_map import CatalogCluster
from node.leader import leadership, reads
from node.machine import splits
from node.machine.generation import STATE_FAMILIES, Generation
from node.machine.lineage import Lineage
from node.machine.state import PartitionState
from node.storage import keyspace
from replication.log.marks import clear_mark
from router.routing.partition_map import PartitionMap
from router.routing.pending import Pending
from router.routing.state import RoutingState
from simulation.base.knobs import ROUTERS, Fault, IndexLimits, Load
from simulation.base.sampling import draw_knobs, with_splits
from simulation.run import run_seed
from simulation.workloads.registers import Registers
from topology.placement.moves import find
from topology.placement.splits import founding_ring
from wire import data_pb2, log_pb2

pytestmark = pytest.mark.simulation


# ---------------------------------------------------------------------- storage


def drop_the_rows_of_relatives(patch: Patch) -> None:
    """A partition that drops a table deletes its rows under the entire shared prefix."""

    def stored_range(self: Lineage, head: bytes) -> tuple[bytes, bytes]:
        return self.rows_prefix + head, keyspace.after(self.rows_prefix + head)

    patch.setattr(Lineage, "stored_range", stored_range)


def forget_the_rebuild_mark(patch: Patch) -> None:
    """A node that replays the Split entry after losing its disk starts the child as if it had never had it."""
    original = child_replicas.create_group

    def create_group(store: Any, group_id: int, *more: Any) -> None:
        original(store, group_id, *more)
        clear_mark(store, group_id)

    patch.setattr(child_replicas, "create_group", create_group)


# ---------------------------------------------------------------------- the range rule
def write_moved_keys(patch: Patch) -> None:
    """A parent evaluates the writes that an old map sends to it."""
    patch.setattr(leadership, "is_moved", lambda _lineage, _operation: False)


def read_moved_keys(patch: Patch) -> None:
    """A parent serves the strong reads that an old map sends to it."""
    patch.setattr(reads, "is_moved", lambda _lineage, _operation: False)


def route_by_the_founding_map(patch: Patch) -> None:
    """Harmless for single items: routers send every operation to its founding partition first."""
    original = PartitionMap.__init__

    def init(self: Any, catalog: Any) -> None:
        original(self, catalog)
        self.locate = founding_ring(catalog).locate

    patch.setattr(PartitionMap, "__init__", init)


def expire_the_rows_of_the_child(patch: Patch) -> None:
    """The sweep reads all rows under the prefix, and the parent trusts it. Either half alone does no harm."""
    is_moved = leadership.is_moved
    patch.setattr(leadership, "is_moved", lambda lineage, op: op.kind != data_pb2.EXPIRE and is_moved(lineage, op))
    patch.setattr(Lineage, "clamp", lambda _self, start, end: (start, end))


def add_expired_items(patch: Patch) -> None:
    """Not a defect: there is one more table, whose items expire while the partitions split."""
    original = Registers.setup

    async def setup(self: Registers) -> None:
        await original(self)
        await self.make_table("expiring", ("k",))
        specification = {"TableName": "expiring", "TimeToLiveSpecification": {"Enabled": True, "AttributeName": "t"}}
        await self.send_until_ok(ROUTERS[0], "UpdateTimeToLive", specification)
        expires_at = {"N": str(self.clients.routers[ROUTERS[0]].clock.wall_ms() // 1000 - 60)}
        puts = [{"PutRequest": {"Item": {"k": {"S": str(number)}, "t": expires_at}}} for number in range(25)]
        await self.send_until_ok(ROUTERS[0], "BatchWriteItem", {"RequestItems": {"expiring": puts}})

    patch.setattr(Registers, "setup", setup)


def refuse_moved_keys(patch: Patch) -> None:
    """A router passes MOVED on to its client as an error, instead of following the key."""
    patch.setattr(Pending, "follow", lambda _self, _moved, _new_id: False)


# ---------------------------------------------------------------------- request ids
def retry_at_the_child(patch: Patch) -> None:
    """A router whose map has changed retries a write in doubt at the key's new owner."""
    original = RoutingState.map_changed

    def map_changed(self: Any, partition_map: Any, now_s: float) -> None:
        original(self, partition_map, now_s)
        for _, pending in self._delayed:
            if pending.in_doubt and pending.kind == data_pb2.UPDATE:
                owner = partition_map.locate(pending.key[:16])
                if owner != pending.partition:
                    pending.moved_from, pending.partition, pending.term = pending.partition, owner, 0

    patch.setattr(RoutingState, "map_changed", map_changed)


def evaluate_a_retry_without_the_parent(patch: Patch) -> None:
    """A child evaluates a client's write that is older than itself, without querying its parent."""
    patch.setattr(leadership, "must_ask_parent", lambda _lineage, _operation: False)


# ---------------------------------------------------------------------- global indexes and lifecycles
def delay_index_changes(patch: Patch) -> None:
    """Not a defect: index changes wait in their outboxes for a while, so that every split finds some there."""
    patch.setattr(CatalogCluster, "index_delay_ms", property(lambda _self: 800))


def feed_before_the_parent(patch: Patch) -> None:
    """A child sends its index changes while older ones are still in its parent's outbox."""
    patch.setattr(PartitionState, "has_delivered_for", lambda _self, _child: True)


def accept_part_of_a_feed(patch: Patch) -> None:
    """A target applies the changes that are still its own, and acknowledges the others without applying them."""
    original = IncomingFeeds.arrived

    def arrived(self: Any, sender: str, message: Any, is_splitting: bool) -> None:
        feed = log_pb2.IndexFeed.FromString(message.body)
        lineage = self._state.lineage
        for change in feed.index_changes:
            if lineage.has_moved(change.key):
                change.key, change.deleted = lineage.first_hash, True
        message.body = feed.SerializeToString()
        original(self, sender, message, is_splitting)

    patch.setattr(IncomingFeeds, "arrived", arrived)


def start_without_feed_positions(patch: Patch) -> None:
    """A child does not know which changes its parent has applied."""
    original = splits._create_child

    def create_child(parent: Generation, split: log_pb2.Split, streams: Any) -> None:
        original(parent, split, streams)
        for source in parent.indexes.feed_positions:
            key = keyspace.prefix(split.child, keyspace.FIRST_GENERATION) + keyspace.feed_key(source)
            parent.store.delete(STATE_FAMILIES[0], key)

    patch.setattr(splits, "_create_child", create_child)


def delay_new_children(patch: Patch) -> None:
    """Not a defect: a child does nothing about tables and indexes until its node's catalog has it."""
    original = ControlLoop._led_partitions

    def led_partitions(self: Any) -> list[tuple[int, PartitionState]]:
        catalog = self._host.catalog
        return [pair for pair in original(self) if catalog is None or find(catalog, pair[0]) is not None]

    patch.setattr(ControlLoop, "_led_partitions", led_partitions)


def count_progress_without_the_child(patch: Patch) -> None:
    """A parent reports its progress with tables and indexes before the catalog has its child."""
    original = ControlLoop._own_report

    def own_report(self: Any) -> data_pb2.NodeReport:
        report = original(self)
        for group_id, state in self._led_partitions():
            if any(split.parent == group_id for split in report.splits):
                lifecycle.add_progress(report, self._unsettled, group_id, state)
        return report

    patch.setattr(ControlLoop, "_own_report", own_report)


_SPLITS = {"splits": 6, "split_report_delay_s": 0.5, "faults_end_s": 4.0, "padding_bytes": 0, "uses_sdk": False}
_FAST = _SPLITS | {"sync_s": 0.001, "slow_sync_probability": 0.0, "replica_delay_ms": 0, "client_timeout_s": 4.0}
_STATE_DIFFERS = "state differs between replicas"

_CALM = Defect(
    defect=no_patch,
    prepare=add_expired_items,
    overrides=_FAST | {"faults": (), "ttl_sweep_interval_ms": 3500, "request_rate": 20.0, "operation_ms": 3000},
    found_as="",
)
_DROPPING = Defect(
    defect=no_patch,
    prepare=delay_new_children,
    loads=(Load.TABLES,),
    faults=(Fault.CLOCK_RATE,),
    overrides=_FAST | {"split_report_delay_s": 3.0, "splits": 4, "request_rate": 50.0, "faults_end_s": 3.0},
    found_as="",
)
_MOVING = Defect(
    defect=no_patch,
    faults=(Fault.MOVE, Fault.MOVE, Fault.KILL, Fault.RESTART_ALL),
    overrides=_FAST | {"machines": 5, "fault_interval_s": 0.25, "faults_end_s": 6.0, "request_rate": 40.0},
    replication={"log_entries_kept": 2, "snapshot_chunk_bytes": 64 << 10},
    found_as=_STATE_DIFFERS,
)
_RETRYING = Defect(
    defect=no_patch,
    prepare=lose_responses,
    loads=(Load.COUNTERS,),
    faults=(Fault.ROUTER_RESET,),
    overrides=_FAST | {"request_memory_ms": 60_000, "requests_max": 1 << 16, "operation_ms": 3000},
    found_as="not linearizable",
)
_INDEXING = Defect(
    defect=no_patch,
    prepare=delay_index_changes,
    loads=(Load.INDEXES,),
    faults=(Fault.CLOCK_RATE,),
    overrides=_FAST
    | {"request_rate": 20.0, "index_wait_ms": 0, "adds_index": False, "index_limits": IndexLimits(batch_records_max=4)},
    found_as="differs from the items",
    first_seed=2,
)

DEFECTS = [
    replace(_DROPPING, defect=drop_the_rows_of_relatives, found_as=_STATE_DIFFERS),
    replace(_CALM, defect=write_moved_keys, found_as="writes a key outside its range"),
    replace(_CALM, defect=expire_the_rows_of_the_child, found_as="writes a key outside its range"),
    replace(_CALM, defect=refuse_moved_keys, found_as="failed without any fault"),
    replace(_DROPPING, defect=count_progress_without_the_child, found_as="which is gone"),
    replace(
        _MOVING,
        defect=read_moved_keys,
        prepare=route_by_the_founding_map,
        loads=(Load.COUNTERS,),
        found_as="not linearizable",
    ),
    replace(_RETRYING, defect=retry_at_the_child),
    replace(
        _RETRYING,
        defect=evaluate_a_retry_without_the_parent,
        overrides=_RETRYING.overrides | {"uses_sdk": True, "client_timeout_s": 0.5},
        first_seed=2,
    ),
    replace(_INDEXING, defect=feed_before_the_parent),
    replace(_INDEXING, defect=accept_part_of_a_feed),
    replace(_INDEXING, defect=start_without_feed_positions, found_as="would apply index changes again"),
    Defect(
        defect=forget_the_rebuild_mark,
        faults=(Fault.LOST_DISK,),
        overrides=_FAST | {"splits": 3, "fault_interval_s": 1.0, "faults_end_s": 12.0, "request_rate": 4.0},
        replication={"log_entries_kept": 10_000, "log_bytes_kept": 1 << 24},
        found_as="opens it without a rebuild",
    ),
]


@pytest.mark.rotating("simulation", separate=True)
@pytest.mark.timeout(240)
@pytest.mark.parametrize("case", DEFECTS, ids=name_of)
def test_simulation_detects_bugs_injected_into_partition_splitting(
    monkeypatch: pytest.MonkeyPatch, case: Defect
) -> None:
    assert_detected(monkeypatch, case)


def test_half_of_the_simulation_runs_include_partition_splits_by_default() -> None:
    sampled = draw_knobs(random.Random(1))
    assert 170 < sum(bool(with_splits(sampled, seed).children) for seed in range(400)) < 230
    assert all(with_splits(sampled, seed, True).splits for seed in range(20))
    assert all(with_splits(sampled, seed, False) == sampled for seed in range(20))


def test_partition_splits_alone_cause_no_failed_requests(monkeypatch: pytest.MonkeyPatch) -> None:
    loads = (Load.COUNTERS, Load.INDEXES, Load.TRANSACTIONS)
    replace(_CALM, prepare=no_patch, loads=loads).shape_clusters(monkeypatch)
    report = run_seed(1)
    assert report.violation == ""
    assert report.splits >= 3
