"""Seeded defects of streams at a split: a shard is missing, rejected, or read before its parent."""

from collections.abc import Callable
from dataclasses import replace
from importlib import import_module
from typing import Any

import pytest
from defect_support import Defect, Patch, assert_detected, name_of

from node.evaluation.split_ranges import is_moved
from node.leader import reads
from node.machine.stream import StreamRecords
from router.operations.streams import describe
from router.operations.streams.shards import ShardsByPartition, listed_shards
from simulation.base.knobs import Fault, Load
from simulation.cluster.client import Clients
from simulation.workloads import streams
from topology.settings.cluster import StreamSettings
from wire import data_pb2

pytestmark = [pytest.mark.simulation, pytest.mark.rotating("simulation", separate=True)]


def omit_the_parent_of_the_childs_first_shard(patch: Patch) -> None:
    """The first shard of the moved half has no parent."""

    def listed(stored: ShardsByPartition) -> list[dict[str, Any]]:
        for shards in stored.values():
            shards.ClearField("parent_shard_start")
        return listed_shards(stored)

    patch.setattr(describe, "listed_shards", listed)


def list_the_shards_of_an_old_map(patch: Patch) -> None:
    """A parent responds to STREAM_SHARDS without naming its children."""
    patch.setattr(reads, "is_moved", lambda lineage, op: op.kind != data_pb2.STREAM_SHARDS and is_moved(lineage, op))


def reject_the_shards_of_unknown_partitions(patch: Patch) -> None:
    """A router rejects the shards of a partition that its outdated map lacks."""

    def trusting(services: Any, _call: Any, _stream: Any, partition: int, unknown: Any, then: Any) -> None:
        if partition not in services.copy.partition_map.splits:
            raise unknown()
        then()

    for name in ("get_records", "get_shard_iterator"):
        patch.setattr(import_module(f"router.operations.streams.{name}"), "with_partition", trusting)


def keep_the_shard_open(patch: Patch) -> None:
    """The parent continues in its shard, and the child begins one of its own."""

    def split(self: StreamRecords, _partition: int, hybrid_time: int, _log_index: int) -> data_pb2.StreamShards:
        shards = [data_pb2.Shard(start=hybrid_time)] if self.is_open else []
        return data_pb2.StreamShards(table_id=self.stored.table_id, view=self.stored.view, shards=shards)

    patch.setattr(StreamRecords, "split", split)


def _writing_at(writing_router: str) -> Callable[[Patch], None]:
    """Consumers poll r1 often. A router that gets no writes does not learn of a split from them."""
    send = Clients.send

    def routed(self: Clients, router_id: str, action: str, *rest: Any, **more: Any) -> Any:
        if action != "GetShardIterator":
            router_id = "r1" if action in ("DescribeStream", "GetRecords") else writing_router
        return send(self, router_id, action, *rest, **more | {"may_use_sdk": False})

    def prepare(patch: Patch) -> None:
        patch.setattr(streams, "_POLL_S", (0.1,))
        patch.setattr(streams, "_LIMITS", (1000,))
        patch.setattr(Clients, "send", routed)

    return prepare


def _reading_slowly(patch: Patch) -> None:
    """Consumers are far behind in the parent when they find its children."""
    patch.setattr(streams, "_POLL_S", (1.0,))
    patch.setattr(streams, "_LIMITS", (1,))


def _case(
    defect: Callable[[Patch], None], found_as: str, prepare: Callable[[Patch], None], delay_s: float = 0
) -> Defect:
    knobs: dict[str, Any] = {"splits": 4, "split_report_delay_s": delay_s, "faults_end_s": 4.0, "request_rate": 40.0}
    knobs |= {"streams": StreamSettings(), "partitions": 1}
    loads, faults = (Load.STREAMS,), (Fault.TRANSFER,)
    return Defect(defect=defect, found_as=found_as, prepare=prepare, loads=loads, faults=faults, overrides=knobs)


DEFECTS = [
    _case(omit_the_parent_of_the_childs_first_shard, "out of order|first record", _reading_slowly),
    _case(list_the_shards_of_an_old_map, "CHILD_SHARDS of .* left out", _writing_at("r2"), delay_s=3.0),
    replace(
        _case(reject_the_shards_of_unknown_partitions, "denies shardId|failed with", _writing_at("r1"), delay_s=3.0),
        first_seed=7,
    ),
    _case(keep_the_shard_open, "out of order|first record", _reading_slowly),
]


@pytest.mark.timeout(240)
@pytest.mark.parametrize("case", DEFECTS, ids=name_of)
def test_simulation_detects_injected_bugs_in_how_streams_handle_partition_splits(
    monkeypatch: Patch, case: Defect
) -> None:
    assert_detected(monkeypatch, case)
