"""What replicas of one group say to each other, and the bytes it becomes.

Made by replication.raft.leader and its bases and by snapshot, carried by replication.transport. Invariant: a message is
complete in itself and carries its term, so that a stale one can always be told (the engine's own acknowledgements carry
none).
"""

from __future__ import annotations

import enum
import struct
import zlib
from collections.abc import Sequence
from typing import Final

from replication.membership import Membership, from_wire, to_wire
from wire import partition_messages, replication_pb2
from wire.partition_messages import PartitionMessage

# One log entry as the engine keeps it: payload, index, term. Payload's first byte is the engine's command type, so no
# payload is empty.
LogEntry = tuple[bytes, int, int]


class Kind(enum.IntEnum):
    """Message kinds; the numbers are the wire format and never change meaning."""

    # Entries after (index, log_term). `flag`: none, it only tells of a commit, and wants no answer.
    APPEND = 1
    HEARTBEAT = 2  # no position: the follower is behind the leader's log
    # `flag` on the next two: of a replica that is being rebuilt, good for flow control and to be counted for nothing.
    # Durable and equal to the leader's log up to `index`. `sequence` 1: routers read from this replica.
    APPEND_OK = 3
    APPEND_REJECTED = 4  # no entry (index, log_term) here; `sequence` is the hint where to go on
    STALE_TERM = 5  # the sender's term is newer
    VOTE_REQUEST = 6  # `flag`: forced by a leadership transfer; `sequence`: a number of this candidacy
    VOTE_GRANTED = 7  # `sequence`: of the candidacy that asked; `index`: the nonce of one that is being rebuilt
    PRE_VOTE_REQUEST = 8  # `flag`: asks one that cannot vote, too, for a LOG_SURVEY_RESPONSE
    PRE_VOTE_GRANTED = 9
    TIMEOUT_NOW = 10
    # 11 and 12 were the read rounds of one group.
    # Of the state at (index, log_term); `sequence` counts chunks, `flag` marks the last, with the `membership` there.
    SNAPSHOT_CHUNK = 13
    TIMEOUT_NOW_REFUSED = 15  # the invited replica is about to stop
    SNAPSHOT_ACK = 14  # `sequence`: chunks received in order; `flag` false: start again
    # 16 and 17 are said between partitions (wire.partition_messages).
    # A replica that lost its disk (replication.log.marks).
    REBUILD_REQUEST = 18  # to the leader; `sequence`: the nonce of the life that asks
    REBUILD_CHECK = 19  # from the leader to every other member; `sequence`: the round
    REBUILD_CHECK_OK = 20  # the member follows this leader in this term
    # A replica that the catalog names no more, to those that it names.
    MEMBER_QUERY = 22
    NOT_A_MEMBER = 23  # of a leader: by its log, of which `index` is committed
    REBUILD_GRANTED = 21  # `sequence`: the nonce; whole when the log reaches `index` and `commit_index` is applied
    # Of many groups at once, beside their own messages (replication.batching.heartbeats).
    HEARTBEATS = 24  # `chunk`: the groups, each with what an APPEND without entries would say
    HEARTBEATS_OK = 25  # `chunk`: those of them that follow the sender, in the same form
    # The same for strong reads (replication.batching.read_rounds).
    READ_ROUNDS = 26  # `chunk`: the groups, each with its term and the number of its round
    READ_ROUNDS_CONFIRMED = 27  # `chunk`: those of them that follow the sender, in the same form
    # And for appends of one new entry (replication.batching.appends).
    APPENDS = 28  # `chunk`: the groups, each with what its APPEND would say; `payloads`: the entries
    APPENDS_OK = 29  # `chunk`: those that have them durable, each with what its APPEND_OK would say
    # Where no majority remembers what it acknowledged (replication.raft.recovery).
    LOG_SURVEY_RESPONSE = (
        32  # newest entry (`index`, `log_term`); `sequence`: a census.LogCondition; `flag`: it is a voter
    )
    RECOVERY_VOTE_REQUEST = 33  # as VOTE_REQUEST, and counts only if every voter grants it


# Of APPENDS: group, term (of the entry, too), index and term of the entry before it, commit index.
SHARED_APPEND: Final = struct.Struct("<IQQQQ")
# Of APPENDS_OK: group, term, index, and whether routers read from the replica.
SHARED_ACKNOWLEDGEMENT: Final = struct.Struct("<IQQ?")


class Message:
    """One Raft message of one group. Unused fields are zero; see Kind for which are used."""

    __slots__ = (
        "chunk",
        "commit_index",
        "entries",
        "flag",
        "index",
        "kind",
        "log_term",
        "membership",
        "payloads",
        "sent_at",
        "sequence",
        "term",
    )

    def __init__(
        self,
        kind: Kind,
        term: int,
        *,
        index: int = 0,
        log_term: int = 0,
        commit_index: int = 0,
        sequence: int = 0,
        flag: bool = False,
        sent_at: float = 0.0,
        entries: Sequence[LogEntry] = (),
        chunk: bytes = b"",
        membership: Membership | None = None,
        payloads: Sequence[bytes] = (),
    ) -> None:
        self.kind = kind
        self.term = term
        self.index = index
        self.log_term = log_term
        self.commit_index = commit_index
        self.sequence = sequence
        self.flag = flag
        self.sent_at = sent_at
        self.entries = entries
        self.chunk = chunk
        self.membership = membership
        self.payloads = payloads

    def __repr__(self) -> str:
        return (
            f"{self.kind.name}(term={self.term} index={self.index} log_term={self.log_term} "
            f"commit={self.commit_index} seq={self.sequence} flag={self.flag} entries={len(self.entries)})"
        )


# What travels on the streams between nodes.
PeerMessage = Message | PartitionMessage


def encode_into(frame: replication_pb2.PeerFrame, group: int, message: PeerMessage) -> int:
    """Append `message` of `group` to a frame that is about to leave; returns how many bytes it carries for others."""
    if isinstance(message, PartitionMessage):
        partition_messages.encode_into(frame, group, message)
        return len(message.body)
    entries = message.entries
    size = len(message.chunk)
    target = frame.messages.add(
        group=group,
        kind=message.kind,
        term=message.term,
        index=message.index,
        log_term=message.log_term,
        commit_index=message.commit_index,
        sequence=message.sequence,
        flag=message.flag,
        sent_at=message.sent_at,
    )
    if entries:
        payloads = [entry[0] for entry in entries]
        target.payloads.extend(payloads)
        size += sum(map(len, payloads))
        # Terms never fall along a log: when the ends agree with the message, all between do.
        if entries[0][2] != message.term or entries[-1][2] != message.term:
            target.entry_terms.extend([entry[2] for entry in entries])
    if message.chunk:
        target.chunk = message.chunk
        target.checksum = zlib.crc32(message.chunk)
        if message.payloads:
            target.payloads.extend(message.payloads)
            size += sum(map(len, message.payloads))
    if message.membership is not None:
        target.membership.CopyFrom(to_wire(message.membership))
    return size


class CorruptMessage(Exception):
    """A message that contradicts itself; the stream it came on is to be closed."""


class UnknownKind(Exception):
    """A message of a newer program; to be left out, for its sender must do without an answer."""


_WITH_CHUNK: Final = frozenset(
    (
        Kind.SNAPSHOT_CHUNK,
        Kind.HEARTBEATS,
        Kind.HEARTBEATS_OK,
        Kind.READ_ROUNDS,
        Kind.READ_ROUNDS_CONFIRMED,
        Kind.APPENDS,
        Kind.APPENDS_OK,
    )
)
_SHARED: Final = frozenset((Kind.APPENDS, Kind.APPENDS_OK))
_KINDS: Final = {int(kind): kind for kind in Kind}


def decode(source: replication_pb2.RaftMessage) -> PeerMessage:
    """Read one message of a received frame.

    Raises UnknownKind, and CorruptMessage when a chunk's checksum, an entry list or a snapshot's end is inconsistent.
    """
    term = source.term
    kind = _KINDS.get(source.kind)
    if kind is None:
        return _decode_other(source)
    message = Message(
        kind,
        term,
        index=source.index,
        log_term=source.log_term,
        commit_index=source.commit_index,
        sequence=source.sequence,
        flag=source.flag,
        sent_at=source.sent_at,
    )
    payloads = source.payloads[:]
    if payloads and kind is Kind.APPENDS:
        message.payloads = payloads
    elif payloads:
        first = source.index + 1
        terms = source.entry_terms
        if terms:
            if len(terms) != len(payloads):
                raise CorruptMessage("the number of terms differs from the number of entries")
            message.entries = [(payload, first + i, terms[i]) for i, payload in enumerate(payloads)]
        else:
            message.entries = [(payload, first + i, term) for i, payload in enumerate(payloads)]
    if kind in _WITH_CHUNK:
        message.chunk = source.chunk
        if message.chunk and zlib.crc32(message.chunk) != source.checksum:
            raise CorruptMessage(f"checksum mismatch in the chunk of a {kind.name} message")
        if kind in _SHARED:
            _check_shared(message)
    if kind is Kind.SNAPSHOT_CHUNK and message.flag:
        if not source.HasField("membership"):
            raise CorruptMessage("the snapshot does not list the members of its group")
        message.membership = from_wire(source.membership)
    return message


def _check_shared(message: Message) -> None:
    """Refuse what nobody could take apart: beyond this point it would stop the process, not the stream."""
    if message.kind is Kind.APPENDS_OK:
        is_whole = len(message.chunk) % SHARED_ACKNOWLEDGEMENT.size == 0
    else:
        is_whole = len(message.chunk) == len(message.payloads) * SHARED_APPEND.size and all(message.payloads)
    if not is_whole:
        raise CorruptMessage(f"an {message.kind.name} message has an incomplete record for a group")


def _decode_other(source: replication_pb2.RaftMessage) -> PartitionMessage:
    try:
        message = partition_messages.decode(source)
    except ValueError as error:
        raise CorruptMessage(str(error)) from error
    if message is None:
        raise UnknownKind(source.kind)
    return message
