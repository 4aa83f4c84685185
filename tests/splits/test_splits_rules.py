"""Rules of splits that the simulation does not reach: the budget for cursors, and the stored index of a recording."""

import asyncio
from types import SimpleNamespace
from typing import Any
from uuid import uuid4

import pytest
from refusals import refused

from dynamo.requests.replica_updates import parse_replica_updates
from node.machine.deferred_rows import DeferringRecords
from node.storage import keyspace
from node.storage.in_memory import MemoryStore
from services.global_tables import legacy, replica_updates
from topology.settings.partitions import PartitionSettings
from wire import catalog_pb2, data_pb2

pytestmark = pytest.mark.unit


def update_table(cluster: Any, group: catalog_pb2.GlobalTable) -> None:
    table = SimpleNamespace(name="orders", region="r1", global_table=group, key=None, key_problem=None, encryption=0)
    wanted = parse_replica_updates({"ReplicaUpdates": [{"Create": {"RegionName": "r6"}}]})
    asyncio.run(replica_updates._create(None, cluster, table, wanted))


def update_global_table(cluster: Any, group: catalog_pb2.GlobalTable) -> None:
    legacy._add_members(cluster, group, {"r6": {}})


@pytest.mark.parametrize("add_replica", [update_table, update_global_table])
def test_high_maximum_partition_count_limits_the_regions_of_a_global_table(add_replica: Any) -> None:
    cluster = SimpleNamespace(
        settings=SimpleNamespace(partitions=PartitionSettings(count=1, count_max=1024)),
        services=SimpleNamespace(new_uuid=lambda: str(uuid4())),
        clock=SimpleNamespace(wall_ms=int),
    )
    members = [catalog_pb2.Member(id=n, region=f"r{n}", state=catalog_pb2.MEMBER_ACTIVE) for n in range(1, 6)]
    with refused(message_part="can have 5 replicas"):
        add_replica(cluster, catalog_pb2.GlobalTable(own_id=1, members=members))


def test_child_partition_does_not_archive_changes_from_before_the_split() -> None:
    def recording(partition: int, stored: data_pb2.StreamShards) -> DeferringRecords:
        return DeferringRecords(MemoryStore(), keyspace.prefix(partition, keyspace.FIRST_GENERATION), 9, stored)

    parent = recording(1, data_pb2.StreamShards(view={"for_archive": True, "defers_rows": True}, stored_index=3))
    parent.open_shard(100)
    assert recording(2, parent.split(1, hybrid_time=200, log_index=7)).stored_index == 7
