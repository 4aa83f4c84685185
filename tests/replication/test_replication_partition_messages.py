"""Messages between partitions share the transport with Raft's messages, and keep their released wire format."""

from zlib import crc32

import pytest

from replication.messages import CorruptMessage, Kind, decode, encode_into
from wire import replication_pb2
from wire.partition_messages import PartitionKind, PartitionMessage

pytestmark = pytest.mark.unit

FEED = PartitionMessage(PartitionKind.FEED, 7, body=b"changes")
ACCEPTED = PartitionMessage(PartitionKind.FEED_DONE, 8, partition=3, sequence=9, is_accepted=True)
REFUSED = PartitionMessage(PartitionKind.FEED_DONE, 8, partition=3, sequence=9, body=b"n2")


def encoded(message: PartitionMessage) -> replication_pb2.RaftMessage:
    frame = replication_pb2.PeerFrame()
    assert encode_into(frame, 5, message) == len(message.body)
    return frame.messages[0]


@pytest.mark.parametrize(
    ("message", "expected"),
    [
        (FEED, {"kind": 16, "term": 7, "chunk": b"changes", "checksum": crc32(b"changes")}),
        (ACCEPTED, {"kind": 17, "term": 8, "index": 3, "sequence": 9, "flag": True}),
        (REFUSED, {"kind": 17, "term": 8, "index": 3, "sequence": 9, "chunk": b"n2", "checksum": crc32(b"n2")}),
    ],
    ids=["a feed", "accepted", "refused"],
)
def test_wire_format_is_unchanged_from_the_released_version(
    message: PartitionMessage, expected: dict[str, object]
) -> None:
    raw = encoded(message)
    assert raw.SerializeToString() == replication_pb2.RaftMessage(group=5, **expected).SerializeToString()
    read = decode(raw)
    assert isinstance(read, PartitionMessage)
    assert [getattr(read, name) for name in read.__slots__] == [getattr(message, name) for name in message.__slots__]


def test_message_with_a_corrupt_body_fails_the_checksum() -> None:
    raw = encoded(FEED)
    raw.chunk = b"chances"
    with pytest.raises(CorruptMessage, match="checksum"):
        decode(raw)


def test_partition_message_type_ids_do_not_collide_with_raft_message_type_ids() -> None:
    assert {int(kind) for kind in PartitionKind}.isdisjoint(int(kind) for kind in Kind)
