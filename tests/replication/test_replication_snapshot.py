"""Snapshots are split into chunks, sent within a window, staged in order and installed once."""

import weakref
from collections.abc import Iterator

import pytest
from hypothesis import given
from hypothesis import strategies as st

from replication.group import ReplicationSettings
from replication.membership import Membership
from replication.messages import Kind, Message
from replication.raft.snapshot import (
    SNAPSHOT_STALL_S,
    SnapshotReceiver,
    SnapshotSender,
    SnapshotSenders,
    decode_pairs,
    encode_pairs,
)

pytestmark = pytest.mark.unit

Pair = tuple[bytes, bytes]


class Staged:
    """An installer that records the pairs that it receives."""

    def __init__(self, machine: Machine) -> None:
        self.pairs: list[Pair] = []
        self._machine = machine

    def put(self, key: bytes, value: bytes) -> None:
        self.pairs.append((key, value))

    def commit(self, applied_index: int) -> None:
        self._machine.pairs = self.pairs
        self._machine.applied_index = applied_index

    def abort(self) -> None:
        self._machine.aborted += 1


class Machine:
    """A state machine that is a list of pairs."""

    def __init__(self, pairs: list[Pair]) -> None:
        self.pairs = pairs
        self.applied_index = 1
        self.aborted = 0
        self.installs = 0

    def snapshot(self) -> Iterator[Pair]:
        return iter(list(self.pairs))

    def begin_install(self) -> Staged:
        self.installs += 1
        return Staged(self)

    def apply(self, index: int, payload: bytes) -> object:
        raise NotImplementedError

    def release_entries(self, last_index: int) -> None:
        pass

    def note_applied(self, index: int) -> None:
        raise NotImplementedError

    def flush(self) -> None:
        raise NotImplementedError


# The leader's term, and the position of its snapshot.
TERM, INDEX, LOG_TERM = 6, 50, 4
MEMBERS = Membership(("n1", "n2", "n4"), ("n3",), 40)
PAIRS = [(b"key%02d" % number, b"v" * number) for number in range(30)]


def sender(pairs: list[Pair] = PAIRS, window: int = 2) -> SnapshotSender:
    settings = ReplicationSettings(snapshot_chunk_bytes=64, snapshot_window_chunks=window)
    return SnapshotSender(Machine(pairs), settings, index=INDEX, log_term=LOG_TERM, membership=MEMBERS, now=0.0)


def all_chunks(term: int = TERM) -> list[Message]:
    """Every chunk of PAIRS in order."""
    source, chunks = sender(window=1), []
    while messages := source.next_messages(term):
        chunks += messages
        source.acknowledged(len(chunks), 0.0)
    return chunks


@given(st.lists(st.tuples(st.binary(max_size=20), st.binary(max_size=60)), max_size=30), st.integers(1, 200))
def test_chunks_contain_all_key_value_pairs_in_order(pairs: list[Pair], chunk_bytes: int) -> None:
    chunks = list(encode_pairs(iter(pairs), chunk_bytes))
    assert [pair for chunk in chunks for pair in decode_pairs(chunk)] == pairs
    assert all(len(chunk) < chunk_bytes + 88 for chunk in chunks)


def test_empty_snapshot_is_sent_as_a_single_empty_chunk() -> None:
    assert list(encode_pairs(iter([]), 100)) == [b""]
    (only,) = sender([]).next_messages(TERM)
    assert (only.chunk_number, only.is_last_chunk, only.chunk) == (0, True, b"")


def test_unacknowledged_snapshot_chunks_are_limited_by_the_send_window() -> None:
    source = sender(window=3)
    assert [message.chunk_number for message in source.next_messages(TERM)] == [0, 1, 2]
    assert source.next_messages(TERM) == []
    source.acknowledged(2, 1.0)
    assert [message.chunk_number for message in source.next_messages(TERM)] == [3, 4]


def test_sender_ignores_chunk_acknowledgements_from_an_earlier_snapshot_transfer() -> None:
    source = sender(window=1)
    source.next_messages(TERM)
    source.acknowledged(3, 1.0)
    assert source.next_messages(TERM) == []
    source.acknowledged(1, 1.0)
    assert [message.chunk_number for message in source.next_messages(TERM)] == [1]


def test_chunks_carry_the_snapshot_index_and_the_final_chunk_is_marked() -> None:
    chunks = all_chunks()
    assert len(chunks) > 5
    assert {(chunk.kind, chunk.term, chunk.index, chunk.log_term) for chunk in chunks} == {
        (Kind.SNAPSHOT_CHUNK, TERM, INDEX, LOG_TERM)
    }
    assert [chunk.is_last_chunk for chunk in chunks] == [False] * (len(chunks) - 1) + [True]


def install(receiver: SnapshotReceiver, chunks: list[Message], source: str = "n1") -> list[bool]:
    """Stage the chunks, and commit the snapshot once it is complete. Returns whether each chunk was accepted."""
    flags = []
    for chunk in chunks:
        response, installer = receiver.stage(source, chunk)
        flags.append(response.is_accepted)
        if installer is not None:
            installer.commit(chunk.index)
    return flags


def test_snapshot_received_in_order_replaces_the_state_of_the_follower() -> None:
    machine = Machine([(b"old", b"state")])
    assert all(install(SnapshotReceiver(machine), all_chunks()))
    assert (machine.pairs, machine.applied_index) == (PAIRS, INDEX)


def test_an_acknowledgement_carries_the_number_of_chunks_received() -> None:
    receiver = SnapshotReceiver(Machine([]))
    responses = [receiver.stage("n1", chunk)[0] for chunk in all_chunks()[:3]]
    assert [(response.kind, response.index, response.chunk_number) for response in responses] == [
        (Kind.SNAPSHOT_ACK, INDEX, count) for count in (1, 2, 3)
    ]


CHUNKS = all_chunks()


@pytest.mark.parametrize(
    ("chunks", "flags"),
    [
        pytest.param(CHUNKS[2:], [False] * (len(CHUNKS) - 2), id="the first chunks are missing"),
        pytest.param([CHUNKS[0], CHUNKS[2]], [True, False], id="a gap"),
        pytest.param([CHUNKS[0], CHUNKS[1], CHUNKS[1]], [True, True, False], id="a duplicate chunk"),
        pytest.param(
            [CHUNKS[0], *all_chunks(TERM + 1)[1:]], [True] + [False] * (len(CHUNKS) - 1), id="another term's chunk"
        ),
    ],
)
def test_chunks_out_of_order_change_nothing(chunks: list[Message], flags: list[bool]) -> None:
    machine = Machine([(b"old", b"state")])
    assert install(SnapshotReceiver(machine), chunks) == flags
    assert (machine.pairs, machine.applied_index) == ([(b"old", b"state")], 1)


def test_snapshot_chunks_from_a_different_sender_are_rejected_mid_transfer() -> None:
    machine = Machine([])
    receiver = SnapshotReceiver(machine)
    install(receiver, CHUNKS[:2], "n1")
    assert not any(install(receiver, CHUNKS[2:], "n2"))
    assert machine.applied_index == 1


def test_receiver_discards_partial_data_when_a_snapshot_transfer_restarts() -> None:
    machine = Machine([])
    receiver = SnapshotReceiver(machine)
    install(receiver, CHUNKS[:3])
    assert all(install(receiver, CHUNKS))
    assert (machine.aborted, machine.installs, machine.pairs) == (1, 2, PAIRS)


def test_aborting_a_snapshot_install_is_idempotent() -> None:
    machine = Machine([])
    receiver = SnapshotReceiver(machine)
    install(receiver, CHUNKS[:3])
    receiver.abort()
    receiver.abort()
    assert machine.aborted == 1
    assert install(receiver, CHUNKS[3:4]) == [False]


# ---------------------------------------------------------------------------------------------- the leader's side
SETTINGS = ReplicationSettings(snapshot_chunk_bytes=64, snapshot_window_chunks=2)


@pytest.fixture
def senders() -> SnapshotSenders:
    return SnapshotSenders(Machine(PAIRS), SETTINGS)


def acknowledgement(sequence: int, *, index: int = INDEX, is_accepted: bool = True) -> Message:
    return Message(Kind.SNAPSHOT_ACK, TERM, index=index, chunk_number=sequence, is_accepted=is_accepted)


def begin(senders: SnapshotSenders, now: float = 0.0) -> None:
    assert senders.request("n2", now)
    assert senders.start_requested(INDEX, LOG_TERM, MEMBERS, now) == ["n2"]
    assert len(senders.next_messages("n2", TERM)) == 2


def test_leader_does_not_start_a_second_snapshot_transfer_to_the_same_follower(senders: SnapshotSenders) -> None:
    begin(senders)
    assert not senders.request("n2", SNAPSHOT_STALL_S)
    assert senders.start_requested(INDEX, LOG_TERM, MEMBERS, 0.0) == []


def test_snapshot_transfer_restarts_when_its_acknowledgements_are_lost(senders: SnapshotSenders) -> None:
    begin(senders)
    assert senders.acknowledged("n2", acknowledgement(1), 3.0)
    assert not senders.request("n2", 3.0 + SNAPSHOT_STALL_S)
    assert senders.request("n2", 3.1 + SNAPSHOT_STALL_S)
    senders.start_requested(INDEX, LOG_TERM, MEMBERS, 9.0)
    assert [message.chunk_number for message in senders.next_messages("n2", TERM)] == [0, 1]


def test_a_follower_that_restarted_gets_a_new_snapshot_at_the_next_heartbeat(senders: SnapshotSenders) -> None:
    begin(senders)
    assert not senders.acknowledged("n2", acknowledgement(0, is_accepted=False), 0.1)
    assert senders.next_messages("n2", TERM) == []
    assert senders.request("n2", 0.2)


@pytest.mark.parametrize(
    "response",
    [
        pytest.param(acknowledgement(1, index=40), id="accepts another snapshot"),
        pytest.param(acknowledgement(0, index=40, is_accepted=False), id="rejects another snapshot"),
    ],
)
def test_acknowledgement_for_a_different_snapshot_is_ignored(senders: SnapshotSenders, response: Message) -> None:
    begin(senders)
    assert not senders.acknowledged("n2", response, 0.1)
    assert senders.next_messages("n2", TERM) == []
    assert not senders.request("n2", 0.2)


def test_an_acknowledgement_without_a_snapshot_in_flight_is_ignored(senders: SnapshotSenders) -> None:
    assert not senders.acknowledged("n3", acknowledgement(1), 0.0)


def test_rate_limited_snapshot_transfer_is_not_treated_as_stalled(senders: SnapshotSenders) -> None:
    senders.request("n2", 0.0)
    senders.start_requested(INDEX, LOG_TERM, MEMBERS, 0.0)
    (first,) = senders.next_messages("n2", TERM, 0.0, bytes_per_s=1)
    assert senders.due_at == len(first.chunk) > 60
    assert senders.progress()["n2"][0] == len(first.chunk)
    assert senders.take_due(60.0) == []
    assert not senders.request("n2", 60.0)
    now = senders.due_at
    assert senders.take_due(now) == ["n2"]
    assert [message.chunk_number for message in senders.next_messages("n2", TERM, now, bytes_per_s=1)] == [1]
    assert senders.take_due(1000.0) == [], "the window is full, so only an acknowledgement can release a chunk"


def test_aborted_snapshot_transfer_releases_its_iterator_immediately() -> None:
    scans: weakref.WeakSet[Iterator[Pair]] = weakref.WeakSet()

    class Watched(Machine):
        def snapshot(self) -> Iterator[Pair]:
            scans.add(scan := (pair for pair in self.pairs))
            return scan

    senders = SnapshotSenders(Watched(PAIRS), SETTINGS)
    begin(senders)
    assert scans
    senders.drop("n2")
    assert not scans
