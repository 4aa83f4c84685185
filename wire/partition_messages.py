"""What the leaders of two partitions say to each other, and its bytes.

Made and read by node.indexing; carried beside Raft's messages on the same streams (replication.transport), addressed to
the group that is to take it. Invariant: a message is complete in itself, and may be lost, late or repeated.
"""

from __future__ import annotations

import enum
import zlib

from wire import replication_pb2


class PartitionKind(enum.IntEnum):
    """Their kinds. They share their numbers with those of Raft (replication.messages), and never change meaning."""

    FEED = 16  # changes of global indexes: `body` is a serialized IndexFeed
    # `partition` has applied the changes up to `sequence`. Not accepted: the sender does not lead it, and `body` names
    # who does, if that is known.
    FEED_DONE = 17
    # An operation of a leader for another partition: `partition` is its own, `sequence` names the operation there in
    # this term and `body` is a serialized Operation; then, with the same term, the serialized Result.
    OPERATION = 30
    RESULT = 31
    # The response to a FEED with keys that `partition` has given away in a split. `body` is a serialized Moved.
    FEED_MOVED = 34
    # `partition` asks its parent whether the index changes from before their split are delivered. Only a yes is sent.
    DELIVERY_QUERY = 35
    DELIVERED = 36


_KINDS = {int(kind): kind for kind in PartitionKind}


class PartitionMessage:
    """One such message. Unused fields are zero."""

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


def encode_into(frame: replication_pb2.PeerFrame, group: int, message: PartitionMessage) -> None:
    """Append `message` to a frame that is about to leave."""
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
    """Read one message of a received frame; None: its kind is none of these.

    Raises ValueError when the checksum does not fit.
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
