"""The messages between the replicas of a group, and their encoding.

Invariant: every message of a group carries its term, so that a stale message can be recognized. pysyncobj's own
acknowledgements carry no term.
"""

import enum
import struct
import zlib
from collections.abc import Sequence
from typing import Final, NamedTuple

from replication.membership import Membership, from_wire, to_wire
from wire import partition_messages, replication_pb2
from wire.partition_messages import PartitionMessage


class LogEntry(NamedTuple):
    """An entry of a group's log. pysyncobj reads the fields by position."""

    # Never empty, because its first byte is pysyncobj's command type.
    command: bytes
    index: int  # type: ignore[assignment]  # hides the method tuple.index
    term: int


class CommittedEntry(NamedTuple):
    """An entry that the sender has committed, and that the receiver's log must therefore contain."""

    index: int  # type: ignore[assignment]  # hides the method tuple.index
    term: int
    # 0 if it is unknown.
    checksum: int
    # The hybrid time of the sender's last write that is known to be committed.
    write_time: int
    # The hybrid time of the next entry if it is a write of the same term, or else 0.
    next_write_time: int = 0


class Kind(enum.IntEnum):
    """The kinds of messages. Their numbers are part of the wire format.

    Numbers 11 and 12 are retired. 16, 17, 30, 31 and 34 to 36 belong to wire.partition_messages.
    """

    # The entries that follow (`index`, `log_term`).
    APPEND = 1
    # Sent instead of an append to a follower whose next entry has been truncated.
    HEARTBEAT = 2
    # The log is synced and matches the leader's up to `index`.
    APPEND_OK = 3
    # The log has no matching entry at `index`. If `index` is 0, this only shows that the follower is alive.
    APPEND_REJECTED = 4
    # The request's term was lower than the responder's `term`.
    STALE_TERM = 5
    # In both requests, (`index`, `log_term`) is the end of the candidate's log.
    VOTE_REQUEST = 6
    VOTE_GRANTED = 7
    PRE_VOTE_REQUEST = 8
    PRE_VOTE_GRANTED = 9
    # A leadership transfer, and its refusal by a replica that may not lead or is about to stop.
    TIMEOUT_NOW = 10
    TIMEOUT_NOW_REFUSED = 15
    # Part of the state as of (`index`, `log_term`). The last chunk carries the `membership` at that index.
    SNAPSHOT_CHUNK = 13
    SNAPSHOT_ACK = 14
    # A replica that lost its disk sends a request. The leader checks its leadership with every other voter, and then
    # sends a grant. The rebuild ends when the replica's log reaches the grant's `index` and it has applied
    # `commit_index`.
    REBUILD_REQUEST = 18
    REBUILD_CHECK = 19
    REBUILD_CHECK_OK = 20
    REBUILD_GRANTED = 21
    # A replica that the catalog no longer lists asks if it is a member. The response's `index` is the commit index.
    MEMBER_QUERY = 22
    NOT_A_MEMBER = 23
    # Messages for many groups at once (replication.batching). `chunk` has one fixed-size record per group.
    HEARTBEATS = 24
    HEARTBEATS_OK = 25
    READ_ROUNDS = 26
    READ_ROUNDS_CONFIRMED = 27
    APPENDS = 28
    APPENDS_OK = 29
    # Recovery from quorum loss. (`index`, `log_term`) is the newest entry that the responding replica knows it had.
    LOG_SURVEY_RESPONSE = 32
    # Like VOTE_REQUEST, but the candidate needs the vote of every voter.
    RECOVERY_VOTE_REQUEST = 33
    # Before a transfer, the leader checks that the target could win. If the leader's vote is not enough for that, the
    # target polls the other voters. TRANSFER_OK is the response to both.
    TRANSFER_CHECK = 40
    TRANSFER_POLL = 41
    TRANSFER_OK = 42
    # A node that has missed a split asks a replica of the child for the position of the Split entry in the log of the
    # group `parent`. The response has it in (`index`, `log_term`), or 0 if the responder does not know it.
    SPLIT_QUERY = 43
    SPLIT_POSITION = 44
    # Before a recovered parent repeats a split, its leader asks whether a replica of the child has survived. Both
    # responses repeat the leader's `term`. CHILD_FOUND also repeats `index` if the child has committed beyond it.
    CHILD_QUERY = 45
    CHILD_FOUND = 46
    CHILD_MISSING = 47
    # The leader and a quorum contradict the follower's `committed` entry, so the follower must be rebuilt.
    DIVERGED = 48
    # Nodes measure their links. The `chunk` of a ping is the sender's LatencyReport, and a pong echoes `sent_at`.
    # A pong's `index` is the Unix time in seconds on its sender's wall clock, or 0 if it does not tell.
    PING = 49
    PONG = 50


# The messages that are accepted only from members.
RESPONSES: Final = frozenset(
    (
        *(Kind.APPEND_OK, Kind.APPEND_REJECTED, Kind.STALE_TERM, Kind.SNAPSHOT_ACK),
        *(Kind.VOTE_GRANTED, Kind.PRE_VOTE_GRANTED, Kind.TIMEOUT_NOW_REFUSED, Kind.LOG_SURVEY_RESPONSE),
        *(Kind.REBUILD_REQUEST, Kind.REBUILD_CHECK_OK, Kind.TRANSFER_OK),
    )
)
# The wire format has one `flag` and one `sequence` for all kinds. These tables map each kind to the Message attribute
# that is sent in those fields.
FLAG_FIELDS: Final = {
    Kind.APPEND: "is_commit_only",
    Kind.APPEND_OK: "is_rebuilding",
    Kind.APPEND_REJECTED: "is_rebuilding",
    Kind.VOTE_REQUEST: "is_transfer",
    Kind.PRE_VOTE_REQUEST: "is_survey",
    Kind.SNAPSHOT_CHUNK: "is_last_chunk",
    Kind.SNAPSHOT_ACK: "is_accepted",
    Kind.LOG_SURVEY_RESPONSE: "is_voter",
    Kind.TRANSFER_CHECK: "is_optional",
}
SEQUENCE_FIELDS: Final = {
    Kind.APPEND_OK: "serves_reads",
    Kind.APPEND_REJECTED: "retry_index",
    Kind.VOTE_REQUEST: "candidacy",
    Kind.VOTE_GRANTED: "candidacy",
    Kind.RECOVERY_VOTE_REQUEST: "candidacy",
    Kind.SNAPSHOT_CHUNK: "chunk_number",
    Kind.SNAPSHOT_ACK: "chunk_number",
    Kind.REBUILD_REQUEST: "nonce",
    Kind.REBUILD_GRANTED: "nonce",
    Kind.REBUILD_CHECK: "check_round",
    Kind.REBUILD_CHECK_OK: "check_round",
    Kind.LOG_SURVEY_RESPONSE: "log_condition",
    Kind.SPLIT_QUERY: "parent",
    Kind.SPLIT_POSITION: "parent",
}
# A record of APPENDS: group, term (also the entry's), index and term of the previous entry, commit index.
SHARED_APPEND: Final = struct.Struct("<IQQQQ")
# A record of APPENDS_OK: group, term, index, and whether the replica serves reads.
SHARED_ACKNOWLEDGEMENT: Final = struct.Struct("<IQQ?")


class Message:
    """One Raft message. Fields that its kind does not use keep their defaults, and are not sent.

    - `sent_at`: the leader's monotonic time when it sent the request. Followers echo it, and leases start from it.
    - `payloads`: the entries of APPENDS, one for each record in `chunk`.
    - `is_commit_only`: the append only announces a commit, and needs no response.
    - `is_rebuilding`: the follower is being rebuilt, so its response counts only for flow control.
    - `serves_reads`: routers read from the follower.
    - `retry_index`: the index from which the leader should send after a rejection.
    - `is_transfer`: the leader has asked for this election, so leader stickiness does not apply.
    - `candidacy`: identifies the campaign that a vote is for.
    - `is_survey`: the pre-vote request asks for a LOG_SURVEY_RESPONSE, even from a replica that cannot vote.
    - `log_condition`: a value of replication.raft.log_survey.LogCondition.
    - `chunk_number`: the number of this chunk, from 0. In an acknowledgement, the number of the next chunk expected.
    - `is_accepted`: false if the follower needs the snapshot from its start again.
    - `nonce`: identifies one rebuild of a replica. An intact voter sends 0. On the wire, a vote carries it in `index`.
    - `is_optional`: the leader could also stay in office, so a target with a slow disk does not respond.
    - `log_checksum`: the checksum of the entry at `index`, or 0 if it is not to be checked.
    - `missing_since_ms`: the time from which the writes in a diverged replica's log may be missing from the group's.
    """

    # Not a dataclass, whose constructor mypyc would leave interpreted and 25 times slower.
    def __init__(
        self,
        kind: Kind,
        term: int,
        index: int = 0,
        log_term: int = 0,
        commit_index: int = 0,
        sent_at: float = 0.0,
        *,
        entries: Sequence[LogEntry] = (),
        chunk: bytes = b"",
        membership: Membership | None = None,
        payloads: Sequence[bytes] = (),
        is_commit_only: bool = False,
        is_rebuilding: bool = False,
        serves_reads: bool = False,
        retry_index: int = 0,
        is_transfer: bool = False,
        candidacy: int = 0,
        is_survey: bool = False,
        is_voter: bool = False,
        log_condition: int = 0,
        chunk_number: int = 0,
        is_last_chunk: bool = False,
        is_accepted: bool = False,
        nonce: int = 0,
        check_round: int = 0,
        parent: int = 0,
        is_optional: bool = False,
        log_checksum: int = 0,
        committed: CommittedEntry | None = None,
        missing_since_ms: int = 0,
    ) -> None:
        self.kind = kind
        self.term = term
        self.index = index
        self.log_term = log_term
        self.commit_index = commit_index
        self.sent_at = sent_at
        self.entries = entries
        self.chunk = chunk
        self.membership = membership
        self.payloads = payloads
        self.is_commit_only = is_commit_only
        self.is_rebuilding = is_rebuilding
        self.serves_reads = serves_reads
        self.retry_index = retry_index
        self.is_transfer = is_transfer
        self.candidacy = candidacy
        self.is_survey = is_survey
        self.is_voter = is_voter
        self.log_condition = log_condition
        self.chunk_number = chunk_number
        self.is_last_chunk = is_last_chunk
        self.is_accepted = is_accepted
        self.nonce = nonce
        self.check_round = check_round
        self.parent = parent
        self.is_optional = is_optional
        self.log_checksum = log_checksum
        self.committed = committed
        self.missing_since_ms = missing_since_ms

    def __repr__(self) -> str:
        names = [fields[self.kind] for fields in (SEQUENCE_FIELDS, FLAG_FIELDS) if self.kind in fields]
        specific = "".join([f" {name}={getattr(self, name)}" for name in names])
        return (
            f"{self.kind.name}(term={self.term} index={self.index} log_term={self.log_term} "
            f"commit={self.commit_index}{specific} entries={len(self.entries)})"
        )


PeerMessage = Message | PartitionMessage


def encode_into(frame: replication_pb2.PeerFrame, group: int, message: PeerMessage) -> int:
    """Add a message of `group` to an outgoing frame. Returns the size of its payloads."""
    if isinstance(message, PartitionMessage):
        partition_messages.encode_into(frame, group, message)
        return len(message.body)
    kind, entries = message.kind, message.entries
    flag_field, sequence_field = FLAG_FIELDS.get(kind), SEQUENCE_FIELDS.get(kind)
    size = len(message.chunk)
    target = frame.messages.add(
        group=group,
        kind=kind,
        term=message.term,
        index=message.nonce if kind is Kind.VOTE_GRANTED else message.index,
        log_term=message.log_term,
        commit_index=message.commit_index,
        sequence=int(getattr(message, sequence_field)) if sequence_field else 0,
        flag=getattr(message, flag_field) if flag_field else False,
        sent_at=message.sent_at,
    )
    if entries:
        payloads = [entry.command for entry in entries]
        target.payloads.extend(payloads)
        size += sum(map(len, payloads))
        # Terms never decrease along a log, so checking the first and the last entry is enough.
        if entries[0].term != message.term or entries[-1].term != message.term:
            target.entry_terms.extend([entry.term for entry in entries])
    if message.chunk:
        target.chunk = message.chunk
        target.checksum = zlib.crc32(message.chunk)
        if message.payloads:
            target.payloads.extend(message.payloads)
            size += sum(map(len, message.payloads))
    if message.membership is not None:
        target.membership.CopyFrom(to_wire(message.membership))
    if message.log_checksum:
        target.log_checksum = message.log_checksum
    if message.committed is not None:
        entry, target.missing_since_ms = target.committed, message.missing_since_ms
        entry.index, entry.term, entry.checksum, entry.write_time, entry.next_write_time = message.committed
    return size


class CorruptMessage(Exception):
    """A message is inconsistent. The stream that delivered it must be closed."""


class UnknownKind(Exception):
    """A message is from a newer version of Trizone. It is skipped without a response."""


_WITH_CHUNK: Final = frozenset(
    (
        Kind.SNAPSHOT_CHUNK,
        Kind.HEARTBEATS,
        Kind.HEARTBEATS_OK,
        Kind.READ_ROUNDS,
        Kind.READ_ROUNDS_CONFIRMED,
        Kind.APPENDS,
        Kind.APPENDS_OK,
        Kind.PING,
    )
)
_SHARED: Final = frozenset((Kind.APPENDS, Kind.APPENDS_OK))
_KINDS: Final = {int(kind): kind for kind in Kind}


def decode(source: replication_pb2.RaftMessage) -> PeerMessage:
    """Decode one message of a received frame. Raises UnknownKind or CorruptMessage."""
    term = source.term
    kind = _KINDS.get(source.kind)
    if kind is None:
        return _decode_partition_message(source)
    message = Message(kind, term, source.index, source.log_term, source.commit_index, source.sent_at)
    if kind in FLAG_FIELDS:
        setattr(message, FLAG_FIELDS[kind], source.flag)
    if kind is Kind.APPEND_OK:
        message.serves_reads = source.sequence == 1
    elif kind in SEQUENCE_FIELDS:
        setattr(message, SEQUENCE_FIELDS[kind], source.sequence)
    if kind is Kind.VOTE_GRANTED:
        message.nonce, message.index = source.index, 0
    if kind is Kind.APPEND or kind is Kind.SNAPSHOT_CHUNK:
        message.log_checksum = source.log_checksum
    elif kind not in _WITH_CHUNK and source.HasField("committed"):
        entry, message.missing_since_ms = source.committed, source.missing_since_ms
        message.committed = CommittedEntry(
            entry.index, entry.term, entry.checksum, entry.write_time, entry.next_write_time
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
            message.entries = [LogEntry(payload, first + i, terms[i]) for i, payload in enumerate(payloads)]
        else:
            message.entries = [LogEntry(payload, first + i, term) for i, payload in enumerate(payloads)]
    if kind in _WITH_CHUNK:
        message.chunk = source.chunk
        if message.chunk and zlib.crc32(message.chunk) != source.checksum:
            raise CorruptMessage(f"checksum mismatch in the chunk of a {kind.name} message")
        if kind in _SHARED:
            _check_shared(message)
    if kind is Kind.SNAPSHOT_CHUNK and message.is_last_chunk:
        if not source.HasField("membership"):
            raise CorruptMessage("the snapshot does not list the members of its group")
        message.membership = from_wire(source.membership)
    return message


def _check_shared(message: Message) -> None:
    """Raise CorruptMessage if a message that several groups share has a truncated record.

    Here the error only closes the stream. During later processing, it would stop the process.
    """
    if message.kind is Kind.APPENDS_OK:
        is_complete = len(message.chunk) % SHARED_ACKNOWLEDGEMENT.size == 0
    else:
        is_complete = len(message.chunk) == len(message.payloads) * SHARED_APPEND.size and all(message.payloads)
    if not is_complete:
        raise CorruptMessage(f"an {message.kind.name} message has an incomplete record for a group")


def _decode_partition_message(source: replication_pb2.RaftMessage) -> PartitionMessage:
    try:
        message = partition_messages.decode(source)
    except ValueError as error:
        raise CorruptMessage(str(error)) from error
    if message is None:
        raise UnknownKind(source.kind)
    return message
