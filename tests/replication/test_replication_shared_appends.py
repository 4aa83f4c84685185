"""Appends of many groups in one message: which take the fast path, and that no acknowledgement precedes its sync."""

import struct

import pytest

from replication.batching.appends import SharedAppends, drop_group
from replication.batching.heartbeats import ALL_GROUPS
from replication.messages import SHARED_ACKNOWLEDGEMENT, CorruptMessage, Kind, Message, decode, encode_into
from replication.raft.replica import RaftReplica
from replication.raft.replicator import SHARED_ENTRY_BYTES_MAX
from simulation.scripted.lone import SETTINGS, Lone
from wire import replication_pb2

pytestmark = pytest.mark.unit

GROUPS = (1, 2, 3)


def over_the_wire(message: Message) -> Message:
    frame = replication_pb2.PeerFrame()
    encode_into(frame, ALL_GROUPS, message)
    decoded = decode(replication_pb2.PeerFrame.FromString(frame.SerializeToString()).messages[0])
    assert isinstance(decoded, Message)
    return decoded


class Node:
    """The shared appends of node n1. Each group is isolated, with its own log and term."""

    def __init__(self) -> None:
        self.lones = {group_id: Lone() for group_id in GROUPS}
        self.sent: list[tuple[str, Message]] = []
        self.held: list[tuple[str, Message]] = []
        self.slow_path: list[tuple[str, int, Message]] = []
        groups: dict[int, RaftReplica] = {group_id: lone.replica for group_id, lone in self.lones.items()}
        for group_id, replica in groups.items():
            replica.parts.group_id = group_id
        self.shared = SharedAppends(
            groups,
            lambda target, _group_id, message: self.sent.append((target, message)),
            lambda target, message: self.held.append((target, message)),
            lambda sender, group_id, message: self.slow_path.append((sender, group_id, message)),
        )
        for replica in groups.values():
            replica.share_appends(self.shared.add)

    def lead(self) -> None:
        """Become the leader of all groups, with all followers caught up."""
        for lone in self.lones.values():
            lone.elect()
            for peer in lone.peers:
                lone.receive(Kind.APPEND_OK, lone.replica.term, peer, index=lone.replica.journal.last_index)
            lone.sent.clear()

    def propose(self, *group_ids: int, payload: bytes = b"write") -> dict[str, Message]:
        """Propose one write in each of the groups, end the turn, and return the message sent to each node."""
        for group_id in group_ids:
            replica = self.lones[group_id].replica
            replica.propose(payload, lambda _outcome, _result: None)
            replica.ship()
        self.shared.flush(5.0)
        by_node = {target: over_the_wire(message) for target, message in self.sent}
        assert len(by_node) == len(self.sent)
        self.sent.clear()
        return by_node


@pytest.fixture
def leader() -> Node:
    node = Node()
    node.lead()
    return node


@pytest.fixture
def follower() -> Node:
    node = Node()
    for group_id, lone in node.lones.items():
        lone.append(term=group_id + 2, index=1, log_term=0, terms=[group_id + 2])
        lone.sync()
        lone.sent.clear()
    return node


def appends(leader: Node, follower: Node) -> Message:
    """Align the logs of `leader` and `follower`, and return the shared append for one write in each group."""
    for group_id, lone in leader.lones.items():
        lone.append(term=group_id + 2, index=1, log_term=0, terms=[group_id + 2])
    leader.lead()
    for group_id, lone in leader.lones.items():
        # The no-op of the election.
        entry = lone.replica.journal.entries[-1]
        follower.lones[group_id].receive(
            Kind.APPEND, lone.replica.term, index=entry.index - 1, log_term=group_id + 2, entries=[entry]
        )
        follower.lones[group_id].sent.clear()
    return leader.propose(*GROUPS)["n2"]


def test_appends_of_all_raft_groups_are_batched_into_one_message_per_follower(leader: Node) -> None:
    by_node = leader.propose(*GROUPS)
    assert {target: (message.kind, len(message.payloads)) for target, message in by_node.items()} == {
        "n2": (Kind.APPENDS, 3),
        "n3": (Kind.APPENDS, 3),
    }
    assert [lone.sent for lone in leader.lones.values()] == [[], [], []]


def test_slow_leader_sends_its_last_entry_before_the_request_to_take_over(leader: Node) -> None:
    lone = leader.lones[1]
    lone.replica.parts.latencies.slow.compare("n1", low_s=1.0, latest_s=1.0, limit_s=0.1, now=0.0)
    lone.replica.propose(b"write", lambda _outcome, _result: None)
    lone.replica.ship(to_all=True)
    assert lone.replica.transfer_leadership("n2")
    assert [message.kind for target, message, _ in lone.sent if target == "n2"] == [Kind.APPEND, Kind.TIMEOUT_NOW]


def test_follower_acknowledges_appends_for_many_raft_groups_in_one_message_after_fsync() -> None:
    leader, follower = Node(), Node()
    for group_id, lone in follower.lones.items():
        lone.append(term=group_id + 2, index=1, log_term=0, terms=[group_id + 2])
    message = appends(leader, follower)
    follower.shared.arrived("n2", message)
    assert follower.slow_path == []
    for group_id, lone in follower.lones.items():
        assert lone.replica.journal.entries == leader.lones[group_id].replica.journal.entries
    assert follower.sent == []
    ((target, response),) = follower.held
    assert (target, response.kind, response.sent_at) == ("n2", Kind.APPENDS_OK, message.sent_at)
    # The leader commits when it receives that response.
    for lone in leader.lones.values():
        lone.sync()
    assert leader.shared.arrived("n2", over_the_wire(response)) == [1, 2, 3]
    for lone in leader.lones.values():
        lone.replica.advance()
        assert lone.machine.applied[-1] == b"write"


def test_batched_appends_are_processed_one_by_one_on_a_log_mismatch(leader: Node, follower: Node) -> None:
    message = leader.propose(*GROUPS)["n2"]
    assert follower.shared.arrived("n2", message) == []
    assert follower.held == []
    journals = [leader.lones[group_id].replica.journal for group_id in GROUPS]
    assert [
        (sender, group_id, message.kind, message.index, message.term, message.entries)
        for sender, group_id, message in follower.slow_path
    ] == [
        ("n2", group_id, Kind.APPEND, journal.last_index - 1, journal.last_term, [journal.entries[-1]])
        for group_id, journal in zip(GROUPS, journals, strict=True)
    ]


def test_ack_from_an_earlier_term_does_not_advance_the_commit_index(leader: Node) -> None:
    leader.propose(1)
    lone = leader.lones[1]
    lone.sync()
    replica = lone.replica
    chunk = SHARED_ACKNOWLEDGEMENT.pack(1, replica.term - 1, replica.journal.last_index, False)
    assert leader.shared.arrived("n2", Message(Kind.APPENDS_OK, 0, chunk=chunk)) == []
    ((sender, group_id, response),) = leader.slow_path
    assert (sender, group_id, response.kind, response.term) == ("n2", 1, Kind.APPEND_OK, replica.term - 1)
    assert not replica.can_advance()


@pytest.mark.parametrize("obstacle", ["two entries", "a large entry", "a probe", "a full window"])
def test_append_that_cannot_be_batched_with_other_raft_groups_is_sent_separately(leader: Node, obstacle: str) -> None:
    lone = leader.lones[1]
    if obstacle == "two entries":
        lone.replica.propose(b"first", lambda _outcome, _result: None)
    elif obstacle == "a probe":
        for peer in lone.peers:
            lone.replica.peer_disconnected(peer)
            lone.replica.peer_connected(peer)
    elif obstacle == "a full window":
        for _ in range(SETTINGS.append_window_entries):
            leader.propose(1)
    lone.sent.clear()
    payload = b"x" * (SHARED_ENTRY_BYTES_MAX if obstacle == "a large entry" else 1)
    assert leader.propose(1, payload=payload) == {}
    assert len(lone.take_sent(Kind.APPEND)) == (0 if obstacle == "a full window" else 2)


def test_removed_raft_group_is_dropped_from_a_batch_of_acknowledgements() -> None:
    chunk = b"".join([SHARED_ACKNOWLEDGEMENT.pack(group_id, 4, 9, False) for group_id in GROUPS])
    reduced = drop_group(Message(Kind.APPENDS_OK, 0, sent_at=2.5, chunk=chunk), 2)
    assert reduced.sent_at == 2.5
    assert [group_id for group_id, *_ in SHARED_ACKNOWLEDGEMENT.iter_unpack(reduced.chunk)] == [1, 3]


@pytest.mark.parametrize(
    ("kind", "chunk", "payloads"),
    [
        pytest.param(Kind.APPENDS, struct.pack("<IQQQQ", 1, 2, 3, 2, 3), [], id="no entry"),
        pytest.param(Kind.APPENDS, struct.pack("<IQQQQ", 1, 2, 3, 2, 3), [b"a", b"b"], id="an entry without a group"),
        pytest.param(Kind.APPENDS, struct.pack("<IQQQQ", 1, 2, 3, 2, 3), [b""], id="an empty entry"),
        pytest.param(Kind.APPENDS, b"short", [b"a"], id="a truncated append"),
        pytest.param(Kind.APPENDS_OK, b"short", [], id="a truncated acknowledgement"),
    ],
)
def test_malformed_batch_of_appends_is_rejected_as_corrupt(kind: Kind, chunk: bytes, payloads: list[bytes]) -> None:
    """If such a record reached a group, it would stop the process."""
    with pytest.raises(CorruptMessage, match="incomplete record for a group"):
        over_the_wire(Message(kind, 0, chunk=chunk, payloads=payloads))
