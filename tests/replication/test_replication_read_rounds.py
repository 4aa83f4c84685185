"""Read rounds of many groups in one message: its recipients, and which reads a response confirms."""

import dataclasses
import struct
from collections.abc import Mapping
from itertools import product

import pytest

from node.storage.in_memory import MemoryStore
from replication.batching.heartbeats import ALL_GROUPS
from replication.batching.read_rounds import ReadRounds
from replication.log.marks import mark_rebuilding
from replication.messages import Kind, Message, decode, encode_into
from replication.raft.read_barrier import SHORT_LEASE_S
from replication.raft.replica import RaftReplica
from simulation.scripted.lone import SETTINGS, Lone
from wire import replication_pb2

pytestmark = pytest.mark.unit

# The wire format of a round: group, term and round number.
ROUND = struct.Struct("<IQQ")
Sent = list[tuple[str, int, Message]]


class Rounds:
    """The shared read rounds of node n1. Each group in `lones` is isolated, with its own log and term."""

    def __init__(self, lones: Mapping[int, Lone], other_clocks: frozenset[str] = frozenset()) -> None:
        self.lones = lones
        self.reads: dict[int, list[int | None]] = {group_id: [] for group_id in lones}
        self.sent: Sent = []
        groups: dict[int, RaftReplica] = {group_id: lone.replica for group_id, lone in lones.items()}
        self.shared = ReadRounds(
            groups,
            lambda target, group_id, message: self.sent.append((target, group_id, message)),
            asks_for_leases=all(lone.settings.short_lease for lone in lones.values()),
            other_clocks=other_clocks,
        )

    def read(self, *group_ids: int) -> None:
        """Start a strong read in each of the groups, and end the turn."""
        for group_id in group_ids:
            self.lones[group_id].replica.read_barrier(self.reads[group_id].append)
        self.turn(*group_ids)

    def turn(self, *group_ids: int) -> None:
        self.shared.begin(group_ids, next(iter(self.lones.values())).clock.monotonic())

    def confirm(self, sender: str, chunk: bytes) -> list[int]:
        """Deliver a confirmation from `sender`, and return the groups in which reads are still waiting."""
        message = Message(Kind.READ_ROUNDS_CONFIRMED, 0, chunk=chunk)
        return self.shared.on_response(sender, message, next(iter(self.lones.values())).clock.monotonic())

    def take(self) -> dict[str, Message]:
        """Return the message sent to each node, encoded and decoded. Each node may get only one."""
        taken: dict[str, Message] = {}
        for target, group_id, message in self.sent:
            assert group_id == ALL_GROUPS
            assert target not in taken
            frame = replication_pb2.PeerFrame()
            encode_into(frame, group_id, message)
            taken[target] = decode(frame.messages[0])
        self.sent.clear()
        return taken


def followers_of(leader: str, terms: Mapping[int, int]) -> Rounds:
    """Return replicas that follow `leader`. `terms` gives the term of each group."""
    lones = {group_id: Lone() for group_id in terms}
    for group_id, term in terms.items():
        lones[group_id].append(term=term, index=1, log_term=0, terms=[term], sender=leader)
    return Rounds(lones)


def leaders(*group_ids: int, peers: int = 2) -> Rounds:
    """Replicas that lead their groups."""
    lones = {group_id: Lone(peers) for group_id in group_ids}
    for lone in lones.values():
        lone.elect()
    return Rounds(lones)


# ---------------------------------------------------------------------------------------------- requests
def test_one_round_trip_confirms_the_pending_reads_of_all_raft_groups() -> None:
    leading, following = leaders(1, 2, 3), followers_of("n1", {1: 1, 2: 1, 3: 1})
    leading.read(1, 2, 3)
    ((target, request),) = leading.take().items()
    following.shared.on_request("n1", request)
    ((recipient, response),) = following.take().items()
    assert (request.kind, response.kind, recipient) == (Kind.READ_ROUNDS, Kind.READ_ROUNDS_CONFIRMED, "n1")
    assert leading.confirm(target, response.chunk) == []
    assert leading.reads == {group_id: [leading.lones[group_id].replica.commit_index] for group_id in (1, 2, 3)}


def test_read_index_is_requested_only_for_groups_with_pending_reads() -> None:
    leading = leaders(1, 2)
    leading.turn(1, 2)
    assert leading.take() == {}
    leading.read(2)
    leading.turn(1, 2)
    assert [len(message.chunk) for message in leading.take().values()] == [ROUND.size]


def test_unanswered_read_index_request_is_resent_to_all_voters_after_a_heartbeat() -> None:
    leading = leaders(1)
    replica = leading.lones[1].replica
    # Simulate a quiescent group, whose heartbeats are shared, so that its own next heartbeat is far away.
    quiet = leading.lones[1].clock.monotonic() + 100 * SETTINGS.heartbeat_s
    replica.leader.replicator.postpone_heartbeat(quiet)
    assert replica.next_event_at() == quiet
    leading.read(1)
    assert len(leading.take()) == 1
    leading.turn(1)
    assert leading.take() == {}, "the request is not overdue yet"
    leading.lones[1].clock.advance(SETTINGS.heartbeat_s * 1.01)
    assert replica.next_event_at() < leading.lones[1].clock.monotonic()
    leading.turn(1)
    resent = leading.take()
    assert set(resent) == {"n2", "n3"}
    leading.turn(1)
    assert leading.take() == {}, "the request has just been resent"
    leading.confirm("n3", resent["n3"].chunk)
    assert len(leading.reads[1]) == 1


def test_read_that_arrives_during_a_read_index_round_waits_for_the_next_round() -> None:
    leading = leaders(1, 2)
    leading.read(1, 2)
    ((target, request),) = leading.take().items()
    leading.read(2)
    assert leading.take() == {}, "the round in flight began before this read"
    assert leading.confirm(target, request.chunk) == [2]
    assert [len(reads) for reads in leading.reads.values()] == [1, 1]
    leading.turn(2)
    ((target, request),) = leading.take().items()
    assert leading.confirm(target, request.chunk) == []
    assert [len(reads) for reads in leading.reads.values()] == [1, 2]


def test_read_index_request_goes_to_all_followers_if_none_responded_recently() -> None:
    leading = leaders(1)
    lone = leading.lones[1]
    for _ in range(4):
        lone.clock.advance(SETTINGS.heartbeat_s * 1.5)
        leading.read(1)
        ((target, request),) = leading.take().items()
        leading.confirm(target, request.chunk)
    lone.clock.advance(SETTINGS.heartbeat_s * 2.1)
    leading.read(1)
    assert set(leading.take()) == {"n2", "n3"}, "no follower has responded recently"


# ---------------------------------------------------------------------------------------------- confirmations
def test_follower_ignores_a_read_index_request_from_the_wrong_leader_or_term() -> None:
    following = followers_of("n2", {1: 3, 2: 3, 3: 4, 4: 2})
    following.lones[2].append(term=4, index=2, log_term=3, terms=[4], sender="n3")
    rounds = [ROUND.pack(group_id, 3, 7) for group_id in (1, 2, 3, 4, 5)]
    request = Message(Kind.READ_ROUNDS, 0, chunk=b"".join(rounds))
    following.shared.on_request("n2", request)
    ((_, response),) = following.take().items()
    assert response.chunk == rounds[0], "group 2 has a new leader, 3 and 4 have other terms, and 5 is unknown"
    following.shared.on_request("n3", request)
    assert following.take() == {}, "n3 leads group 2, but in another term"


def test_leaders_candidates_and_rebuilding_replicas_do_not_confirm_reads() -> None:
    leader, candidate, store = Lone(), Lone(), MemoryStore()
    term = leader.elect()
    candidate.append(term=term, index=1, log_term=0, terms=[term])
    candidate.tick(SETTINGS.election_timeout_max_s * 1.1)
    candidate.receive(Kind.PRE_VOTE_GRANTED, term + 1, "n3")
    mark_rebuilding(store, groups=[1], nonce=77)
    store.write_batch()
    lost = Lone(store=store)
    lost.append(term=term, index=1, log_term=0, terms=[term])
    assert (leader.replica.is_leader, candidate.replica.term, lost.replica.leader_id) == (True, term + 1, "n2")
    for lone, peer in product((leader, candidate, lost), ("n1", "n2", "n3")):
        assert not any(lone.replica.follower.confirms(peer, at) for at in (term, term + 1))


# ---------------------------------------------------------------------------------------------- responses
@pytest.fixture
def in_flight() -> tuple[Rounds, str, bytes]:
    """A leader of groups 1 and 2 with a read in each, and the target and the chunk of its request."""
    leading = leaders(1, 2)
    leading.read(1, 2)
    ((target, request),) = leading.take().items()
    return leading, target, request.chunk


def test_read_is_not_confirmed_by_a_response_for_other_raft_groups(
    in_flight: tuple[Rounds, str, bytes],
) -> None:
    leading, target, chunk = in_flight
    assert leading.confirm(target, chunk[ROUND.size :]) == []
    assert (leading.reads[1], len(leading.reads[2])) == ([], 1)


def test_stale_read_index_response_does_not_confirm_a_newer_read(
    in_flight: tuple[Rounds, str, bytes],
) -> None:
    leading, target, chunk = in_flight
    leading.confirm(target, chunk)
    leading.read(1)
    assert leading.confirm(target, chunk) == [1]
    assert leading.confirm("n3", chunk) == [1]
    assert len(leading.reads[1]) == 1


def test_read_index_response_from_another_term_is_ignored() -> None:
    leading = leaders(1)
    leading.read(1)
    ((target, request),) = leading.take().items()
    group_id, term, number = ROUND.unpack(request.chunk)
    for other in (term - 1, term + 1):
        leading.confirm(target, ROUND.pack(group_id, other, number))
    assert leading.reads[1] == []


def test_read_confirmation_is_ignored_after_the_leader_steps_down(in_flight: tuple[Rounds, str, bytes]) -> None:
    leading, target, chunk = in_flight
    lone = leading.lones[1]
    lone.receive(Kind.STALE_TERM, lone.replica.term + 1)
    leading.confirm(target, chunk)
    assert leading.reads == {1: [None], 2: [leading.lones[2].replica.commit_index]}


def test_read_index_acknowledgement_from_a_non_voter_is_ignored(in_flight: tuple[Rounds, str, bytes]) -> None:
    leading, _, chunk = in_flight
    leading.confirm("n9", chunk)
    assert leading.reads == {1: [], 2: []}


def test_read_in_a_group_of_five_needs_confirmation_from_two_followers() -> None:
    leading = leaders(1, 2, peers=4)
    leading.read(1, 2)
    requests = leading.take()
    assert set(requests) == {"n2", "n3", "n4", "n5"}
    chunk = requests["n2"].chunk
    leading.confirm("n4", chunk)
    leading.confirm("n4", chunk)
    assert leading.reads == {1: [], 2: []}
    leading.confirm("n5", chunk[: ROUND.size])
    assert [len(reads) for reads in leading.reads.values()] == [1, 0]


def test_leader_with_a_lease_serves_reads_without_contacting_followers() -> None:
    lone = Lone(settings=dataclasses.replace(SETTINGS, read_lease=True))
    term = lone.elect()
    lone.receive(Kind.APPEND_OK, term, index=lone.replica.journal.last_index, sent_at=lone.clock.monotonic())
    leading = Rounds({1: lone})
    leading.read(1)
    assert leading.take() == {}
    assert len(leading.reads[1]) == 1


# ---------------------------------------------------------------------------------------------- short leases
def leased(
    *, response_delay_s: float = 0.0, is_granted: bool = True, other_clocks: frozenset[str] = frozenset()
) -> Rounds:
    """Return a leader whose first read was confirmed. Without `is_granted`, the follower does not support leases."""
    lone = Lone(settings=dataclasses.replace(SETTINGS, short_lease=True))
    leading, following = Rounds({1: lone}, other_clocks), followers_of("n1", {1: lone.elect()})
    leading.read(1)
    ((target, request),) = leading.take().items()
    following.shared.on_request("n1", request)
    response = following.take()["n1"]
    if not is_granted:
        response.sent_at = 0.0
    lone.clock.advance(response_delay_s)
    leading.shared.on_response(target, response, lone.clock.monotonic())
    assert len(leading.reads[1]) == 1
    return leading


def reads_without_a_round(leading: Rounds) -> bool:
    before = len(leading.reads[1])
    leading.read(1)
    return len(leading.reads[1]) > before


def test_leader_serves_reads_locally_until_shortly_before_its_lease_expires() -> None:
    leading = leased()
    assert reads_without_a_round(leading)
    assert leading.take() == {}
    leading.lones[1].clock.advance(SHORT_LEASE_S * 0.9)
    assert not reads_without_a_round(leading)


def test_delayed_response_does_not_extend_the_leader_lease() -> None:
    assert not reads_without_a_round(leased(response_delay_s=SHORT_LEASE_S))


def test_leader_gets_no_read_lease_from_a_follower_on_an_older_release() -> None:
    assert not reads_without_a_round(leased(is_granted=False))


def test_read_leases_are_not_used_with_followers_on_a_different_clock() -> None:
    assert not reads_without_a_round(leased(other_clocks=frozenset({"n2", "n3"})))
    assert reads_without_a_round(leased(other_clocks=frozenset({"n4"})))


def test_leader_lease_ends_when_a_leadership_transfer_starts() -> None:
    leading = leased()
    assert leading.lones[1].replica.transfer_leadership()
    assert not reads_without_a_round(leading)


def lease_granter(quiet_s: float) -> Lone:
    """Return a follower of n2 that has granted a lease after `quiet_s` without any message."""
    following = followers_of("n2", {1: 1})
    following.lones[1].clock.advance(quiet_s)
    following.shared.on_request("n2", Message(Kind.READ_ROUNDS, 0, sent_at=1.0, chunk=ROUND.pack(1, 1, 1)))
    return following.lones[1]


@pytest.mark.parametrize("knows_new_term", [False, True])
def test_follower_refuses_to_vote_during_the_leader_lease_even_after_a_disconnect(knows_new_term: bool) -> None:
    lone = lease_granter(SETTINGS.heartbeat_s)
    lone.replica.peer_lost("n2")
    if knows_new_term:
        lone.receive(Kind.STALE_TERM, term=2, sender="n3")
    for after_s, votes in ((SHORT_LEASE_S * 0.9, 0), (SHORT_LEASE_S * 0.2, 1)):
        lone.clock.advance(after_s)
        lone.receive(Kind.VOTE_REQUEST, term=2, sender="n3", index=2, log_term=1)
        assert len(lone.take_sent(Kind.VOTE_GRANTED)) == votes


def test_a_follower_campaigns_as_soon_as_the_lease_it_granted_expires() -> None:
    lone = lease_granter(SETTINGS.election_timeout_max_s)
    lone.tick(SHORT_LEASE_S * 0.9)
    assert lone.take_sent(Kind.PRE_VOTE_REQUEST) == []
    lone.tick(SHORT_LEASE_S * 0.2)
    assert len(lone.take_sent(Kind.PRE_VOTE_REQUEST)) == 2
