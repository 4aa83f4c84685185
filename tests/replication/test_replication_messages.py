"""Messages survive encoding and decoding, and corruption is detected."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from replication.membership import Membership
from replication.messages import (
    FLAG_FIELDS,
    SEQUENCE_FIELDS,
    CommittedEntry,
    CorruptMessage,
    Kind,
    LogEntry,
    Message,
    UnknownKind,
    decode,
    encode_into,
)
from wire import replication_pb2

pytestmark = pytest.mark.unit

numbers = st.integers(0, 2**64 - 1)
checksums = st.integers(0, 2**32 - 1)
committed_entries = st.builds(CommittedEntry, numbers, numbers, checksums, numbers, numbers)
node_ids = st.lists(st.text(min_size=1, max_size=5), max_size=4).map(tuple)
memberships = st.builds(Membership, node_ids, node_ids, numbers)


@st.composite
def messages(draw: st.DrawFn) -> Message:
    kind, flag = draw(st.sampled_from(list(Kind))), draw(st.booleans())
    term, index = draw(numbers), draw(st.integers(0, 2**63))
    payloads = draw(st.lists(st.binary(max_size=40), max_size=6)) if kind is Kind.APPEND else []
    # Terms never decrease along a log and never exceed the sender's.
    terms = sorted(draw(st.lists(st.integers(0, term), min_size=len(payloads), max_size=len(payloads))))
    if payloads and draw(st.booleans()):
        terms = [term] * len(payloads)
    specific = {FLAG_FIELDS[kind]: flag} if kind in FLAG_FIELDS else {}
    if kind in SEQUENCE_FIELDS:
        specific[SEQUENCE_FIELDS[kind]] = draw(st.booleans() if kind is Kind.APPEND_OK else numbers)
    if kind is Kind.VOTE_GRANTED:
        specific["nonce"], index = draw(numbers), 0
    if kind in (Kind.APPEND, Kind.SNAPSHOT_CHUNK):
        specific["log_checksum"] = draw(checksums)
    if kind in (Kind.VOTE_GRANTED, Kind.PRE_VOTE_GRANTED, Kind.APPEND_OK, Kind.APPEND_REJECTED):
        specific["committed"] = draw(st.none() | committed_entries)
    if kind is Kind.DIVERGED:
        specific |= {"committed": draw(committed_entries), "missing_since_ms": draw(numbers)}
    return Message(
        kind,
        term,
        index=index,
        log_term=draw(numbers),
        commit_index=draw(numbers),
        sent_at=draw(st.floats(0, 1e9)),
        entries=[LogEntry(payload, index + 1 + i, terms[i]) for i, payload in enumerate(payloads)],
        chunk=draw(st.binary(max_size=100)) if kind is Kind.SNAPSHOT_CHUNK else b"",
        membership=draw(memberships) if kind is Kind.SNAPSHOT_CHUNK and flag else None,
        **specific,
    )


def over_the_wire(group: int, message: Message) -> replication_pb2.RaftMessage:
    frame = replication_pb2.PeerFrame()
    encode_into(frame, group, message)
    return replication_pb2.PeerFrame.FromString(frame.SerializeToString()).messages[0]


def fields(message: Message) -> dict[str, object]:
    values = dict(vars(message))
    values["entries"] = list(message.entries)
    return values


@given(st.integers(0, 2**32 - 1), messages())
@pytest.mark.interpreted
def test_a_message_survives_encoding_and_decoding(group: int, message: Message) -> None:
    raw = over_the_wire(group, message)
    assert raw.group == group
    assert fields(decode(raw)) == fields(message)


def test_a_last_snapshot_chunk_without_a_membership_is_rejected() -> None:
    raw = over_the_wire(1, Message(Kind.SNAPSHOT_CHUNK, 3, is_last_chunk=True, chunk=b"c"))
    with pytest.raises(CorruptMessage, match="does not list the members"):
        decode(raw)


def test_several_messages_share_a_frame_in_order() -> None:
    frame = replication_pb2.PeerFrame()
    for index in range(5):
        encode_into(frame, index, Message(Kind.APPEND_OK, 3, index=index))
    assert [(raw.group, decode(raw).index) for raw in frame.messages] == [(index, index) for index in range(5)]


def test_append_message_does_not_repeat_the_current_term_for_each_entry() -> None:
    entries = [LogEntry(b"a", 4, 7), LogEntry(b"b", 5, 7)]
    assert not over_the_wire(1, Message(Kind.APPEND, 7, index=3, entries=entries)).entry_terms
    assert list(over_the_wire(1, Message(Kind.APPEND, 8, index=3, entries=entries)).entry_terms) == [7, 7]


@given(st.binary(min_size=1, max_size=200), st.data())
def test_snapshot_chunk_with_a_wrong_checksum_is_refused(chunk: bytes, data: st.DataObject) -> None:
    raw = over_the_wire(1, Message(Kind.SNAPSHOT_CHUNK, 3, chunk=chunk))
    position = data.draw(st.integers(0, len(chunk) - 1))
    damaged = bytearray(chunk)
    damaged[position] ^= data.draw(st.integers(1, 255))
    raw.chunk = bytes(damaged)
    with pytest.raises(CorruptMessage, match="checksum"):
        decode(raw)


def test_append_with_a_missing_entry_term_is_rejected_as_corrupt() -> None:
    raw = over_the_wire(1, Message(Kind.APPEND, 8, index=3, entries=[LogEntry(b"a", 4, 6), LogEntry(b"b", 5, 7)]))
    del raw.entry_terms[1]
    with pytest.raises(CorruptMessage, match="terms"):
        decode(raw)


@pytest.mark.parametrize("kind", [0, 11, 99, 4_000_000_000])
def test_unknown_message_type_is_not_reported_as_corruption(kind: int) -> None:
    with pytest.raises(UnknownKind):
        decode(replication_pb2.RaftMessage(kind=kind))


def test_wire_format_numbers_of_message_types_do_not_change() -> None:
    """The numbers are part of the wire format, so nodes of different versions must agree on them."""
    assert {kind.name: int(kind) for kind in Kind} == {
        "APPEND": 1,
        "HEARTBEAT": 2,
        "APPEND_OK": 3,
        "APPEND_REJECTED": 4,
        "STALE_TERM": 5,
        "VOTE_REQUEST": 6,
        "VOTE_GRANTED": 7,
        "PRE_VOTE_REQUEST": 8,
        "PRE_VOTE_GRANTED": 9,
        "TIMEOUT_NOW": 10,
        "SNAPSHOT_CHUNK": 13,
        "SNAPSHOT_ACK": 14,
        "TIMEOUT_NOW_REFUSED": 15,
        "REBUILD_REQUEST": 18,
        "REBUILD_CHECK": 19,
        "REBUILD_CHECK_OK": 20,
        "REBUILD_GRANTED": 21,
        "MEMBER_QUERY": 22,
        "NOT_A_MEMBER": 23,
        "HEARTBEATS": 24,
        "HEARTBEATS_OK": 25,
        "READ_ROUNDS": 26,
        "READ_ROUNDS_CONFIRMED": 27,
        "APPENDS": 28,
        "APPENDS_OK": 29,
        "LOG_SURVEY_RESPONSE": 32,
        "RECOVERY_VOTE_REQUEST": 33,
        "TRANSFER_CHECK": 40,
        "TRANSFER_POLL": 41,
        "TRANSFER_OK": 42,
        "SPLIT_QUERY": 43,
        "SPLIT_POSITION": 44,
        "CHILD_QUERY": 45,
        "CHILD_FOUND": 46,
        "CHILD_MISSING": 47,
        "DIVERGED": 48,
        "PING": 49,
        "PONG": 50,
    }


@pytest.mark.parametrize(
    ("kind", "named", "on_wire"),
    [
        (Kind.APPEND, {"is_commit_only": True}, (0, 0, True)),
        (Kind.APPEND_OK, {"serves_reads": True}, (0, 1, False)),
        (Kind.APPEND_OK, {"is_rebuilding": True}, (0, 0, True)),
        (Kind.APPEND_REJECTED, {"retry_index": 7, "is_rebuilding": True}, (0, 7, True)),
        (Kind.VOTE_REQUEST, {"candidacy": 7, "is_transfer": True}, (0, 7, True)),
        (Kind.VOTE_GRANTED, {"candidacy": 7, "nonce": 9}, (9, 7, False)),
        (Kind.PRE_VOTE_REQUEST, {"is_survey": True}, (0, 0, True)),
        (Kind.SNAPSHOT_CHUNK, {"chunk_number": 7, "is_last_chunk": True}, (0, 7, True)),
        (Kind.SNAPSHOT_ACK, {"chunk_number": 7, "is_accepted": True}, (0, 7, True)),
        (Kind.REBUILD_REQUEST, {"nonce": 7}, (0, 7, False)),
        (Kind.REBUILD_GRANTED, {"nonce": 7}, (0, 7, False)),
        (Kind.REBUILD_CHECK, {"check_round": 7}, (0, 7, False)),
        (Kind.REBUILD_CHECK_OK, {"check_round": 7}, (0, 7, False)),
        (Kind.LOG_SURVEY_RESPONSE, {"log_condition": 2, "is_voter": True}, (0, 2, True)),
        (Kind.RECOVERY_VOTE_REQUEST, {"candidacy": 7}, (0, 7, False)),
    ],
)
def test_message_fields_map_to_the_same_wire_fields_as_in_earlier_releases(kind, named, on_wire) -> None:
    raw = over_the_wire(1, Message(kind, 3, **named))
    assert (raw.index, raw.sequence, raw.flag) == on_wire
    if kind is Kind.SNAPSHOT_CHUNK:
        raw.membership.SetInParent()
    decoded = decode(raw)
    assert {name: getattr(decoded, name) for name in named} == named
