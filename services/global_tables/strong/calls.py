"""The client side of the calls between the members of a strong table. The calls raise DynamoError."""

from typing import Final

from dynamo.errors import service_unavailable
from dynamo.keys import partition_hash
from router.operations.tables import SYSTEM_REGION
from services.jobs.cluster import Cluster
from services.jobs.table import TABLE
from topology.base.journals import HEAD, SCHEMA, row_key
from wire import catalog_pb2, data_pb2
from wire import journal_pb2 as pb

ACCEPTOR: Final = "journal"
SUBMIT: Final = "journal_submit"
COPY: Final = "journal_copy"


def partition_of(cluster: Cluster, key: bytes) -> int:
    return cluster.partition_map.locate(partition_hash(key))


def serialize_for(request: pb.JournalRequest, member_id: int) -> bytes:
    """Serialize `request` with `member_id` set. Protobuf parses concatenated messages as one merged message."""
    return request.SerializeToString() + pb.JournalRequest(member_id=member_id).SerializeToString()


async def call_local_acceptor(cluster: Cluster, member_id: int, request: bytes, issued_at: int = 0) -> bytes:
    """Send a serialized request to an acceptor in this cluster, and return its serialized reply."""
    jobs = cluster.copy.tables.find(SYSTEM_REGION, TABLE)
    if jobs is None:
        raise service_unavailable("The region has no journals")
    # All rows of an acceptor share this key's hash. Without the key, the old partition would respond after a split.
    key = SCHEMA.item_key_of_key(row_key(member_id, HEAD))
    partition = partition_of(cluster, key)
    return await cluster.submit(data_pb2.JOURNAL, partition, jobs.table_id, request, key=key, issued_at=issued_at)


async def call_acceptor(
    cluster: Cluster, source_region: str, member: catalog_pb2.Member, request: pb.JournalRequest
) -> pb.JournalReply:
    """Send a request to a member's acceptor in any region, and return its reply."""
    timeouts = cluster.settings.timeouts
    timeout_s = (timeouts.operation_ms + (timeouts.table_activation_ms if request.open else 0)) / 1000
    body = serialize_for(request, member.id)
    return pb.JournalReply.FromString(
        await cluster.regions.call(source_region, member.region, ACCEPTOR, body, timeout_s=timeout_s)
    )
