"""A leader that is cut off from its peers, and has missed the start of encryption, logs no plaintext."""

import asyncio
import random
from contextlib import aclosing
from types import SimpleNamespace

import pytest
from indexing_support import item, put

from node.process.router_streams import RouterStreams
from node.splitting.load import LoadMeter
from replication.ports import Family
from runtime.pacing import Pacer
from runtime.root_key import RootKey
from simulation.scripted.quiet import QuietCluster
from topology.placement.assignment import CATALOG_PARTITION
from wire import catalog_pb2, data_pb2, log_pb2
from wire.levels import LEVEL
from wire.partition_messages import PartitionKind, PartitionMessage

pytestmark = pytest.mark.unit

SECRET = b"attack at dawn"
CREATION = catalog_pb2.CatalogCommand(create_table={"name": "t", "key": {"arn": "key/1", "data_key": SECRET}})
OPERATIONS = {
    "item": put(item("k", v=SECRET.decode())),
    "data key": data_pb2.Operation(
        kind=data_pb2.CATALOG_COMMAND, partition=CATALOG_PARTITION, item=CREATION.SerializeToString()
    ),
}


def isolated_leader(cluster, partition):
    leader = cluster.leader(partition)
    RootKey(leader.machine.root_key_file, random.Random(1).randbytes).create()
    cluster.silence(leader.node_id)
    return leader


def send_as_router(process, frame):
    async def frames():
        yield data_pb2.RouterFrame(
            hello=data_pb2.RouterHello(router_id="r1", cluster_id=process.host.settings.cluster_id, level=LEVEL)
        )
        yield frame

    async def serve():
        control = SimpleNamespace(
            changed=lambda: None, is_only_router=bool, split_watch=SimpleNamespace(meter=LoadMeter(100))
        )
        service = RouterStreams(process.host, control, az="a", pacer=Pacer(0), in_flight_max=10)
        async with aclosing(service.pipe(frames(), None)) as responses:
            async for _ in responses:
                pass

    process.begin(lambda: asyncio.ensure_future(serve()))


def is_in_log(store):
    return any(SECRET in value for _, value in store.scan(Family.LOG, b"", b"\xff" * 64))


@pytest.mark.parametrize("is_encrypting", [False, True])
@pytest.mark.parametrize("name", OPERATIONS)
def test_isolated_leader_writes_no_plaintext_to_disk_after_encryption_is_enabled(name, is_encrypting):
    cluster, operation = QuietCluster(groups=(CATALOG_PARTITION, 1)), OPERATIONS[name]
    leader = isolated_leader(cluster, operation.partition)
    send_as_router(leader, data_pb2.RouterFrame(operations=[operation], is_encrypting=is_encrypting))
    cluster.run(0.05)
    assert is_in_log(leader.store)
    assert is_in_log(leader.machine.store) != is_encrypting


@pytest.mark.parametrize("is_encrypted", [False, True])
def test_isolated_leader_keeps_encrypted_gsi_updates_encrypted_on_disk(is_encrypted):
    cluster = QuietCluster()
    leader = isolated_leader(cluster, 1)
    change = log_pb2.IndexChange(index_id=9, sequence=1, key=b"k", item=SECRET, is_encrypted=is_encrypted)
    feed = log_pb2.IndexFeed(source=2, index_changes=[change])
    message = PartitionMessage(PartitionKind.FEED, 1, partition=2, body=feed.SerializeToString())
    leader.begin(lambda: leader.host.message_arrived(cluster.follower(1).node_id, 1, message))
    cluster.run(0.05)
    assert is_in_log(leader.store)
    assert is_in_log(leader.machine.store) != is_encrypted
