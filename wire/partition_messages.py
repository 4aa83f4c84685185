"""The messages between the leaders of two partitions, and their encoding.

They travel on the same streams as Raft messages (replication.transport), addressed to the receiving group, or take a
detour (node.relay). Invariant: each message is self-contained, and may be lost, delayed, reordered or duplicated.
"""

import enum
import zlib

from wire import replication_pb2


class PartitionKind(enum.IntEnum):
    """The message kinds. They share one number space with Raft's kinds, and a number never changes its meaning."""

    FEED = 16  # changes to global indexes; `body` is a serialized IndexFeed
    # `partition` has applied the changes up to `sequence`. If `is_accepted` is false, the sender does not lead that
    # partition, and `body` names its leader if known.
    FEED_DONE = 17
    # A leader's operation for another partition. `partition` is the sender's, `sequence` identifies the operation
    # within the sender's term, and `body` is a serialized Operation. RESULT returns the serialized Result with the same
    # term.
    OPERATION = 30
    RESULT = 31
    # The response to a FEED with keys that `partition` has given away in a split. `body` is a serialized Moved.
    FEED_MOVED = 34
    # `partition` queries whether its parent has delivered the index changes from before their split. The parent
    # responds with DELIVERED only if it has.
    DELIVERY_QUERY = 35
    DELIVERED = 36


_KINDS = {int(kind): kind for kind in PartitionKind}


class PartitionMessage:
    """A message between the leaders of two partitions. Unused fields are zero."""

    __slots__ = ("body", "is_accepted", "kind", "partition", "sequence", "term")

    def __init__(
        self,
        kind: PartitionKind,
        term: int,
        *,
        partition: int = 0,
        sequence: int = 0,
        is_accepted: bool = False,
        body: bytes = b"",
    ) -> None:
        self.kind = kind
        self.term = term
        self.partition = partition
        self.sequence = sequence
        self.is_accepted = is_accepted
        self.body = body

    def __repr__(self) -> str:
        return (
            f"{self.kind.name}(term={self.term} partition={self.partition} seq={self.sequence} ok={self.is_accepted})"
        )


def encode_into(
    frame: replication_pb2.PeerFrame | replication_pb2.PartitionFrame, group: int, message: PartitionMessage
) -> None:
    """Append `message` to an outgoing frame."""
    target = frame.messages.add(
        group=group,
        kind=message.kind,
        term=message.term,
        index=message.partition,
        sequence=message.sequence,
        flag=message.is_accepted,
    )
    if message.body:
        target.chunk = message.body
        target.checksum = zlib.crc32(message.body)


def decode(source: replication_pb2.RaftMessage) -> PartitionMessage | None:
    """Decode one message of a received frame, or return None if its kind is not a PartitionKind.

    Raises ValueError if the checksum does not match.
    """
    kind = _KINDS.get(source.kind)
    if kind is None:
        return None
    body = source.chunk
    if body and zlib.crc32(body) != source.checksum:
        raise ValueError(f"the body of a {kind.name} fails its checksum")
    return PartitionMessage(
        kind,
        source.term,
        partition=source.index,
        sequence=source.sequence,
        is_accepted=source.flag,
        body=body,
    )
