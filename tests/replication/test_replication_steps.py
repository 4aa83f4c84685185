"""The fast paths, and our commit rule, have the same effect as pysyncobj's own code on the same random inputs."""

import math
import random

import pytest
from property_tests import examples

from replication.batching.appends import SharedAppends
from replication.membership import ChangeKind, MembershipChange
from replication.messages import SHARED_ACKNOWLEDGEMENT, SHARED_APPEND, Kind, LogEntry, Message
from replication.raft.engine import _Node
from replication.raft.follower import Follower
from replication.raft.replica import RaftReplica
from simulation.scripted.lone import SETTINGS, Lone

pytestmark = [pytest.mark.simulation, pytest.mark.fast, pytest.mark.interpreted]

SEEDS = examples(150)
STEPS = 120


class SlowFollower(Follower):
    """Passes every append to pysyncobj."""

    def _continues_log(self, leader: str, term: int, index: int, log_term: int) -> bool:
        return False


class ReferenceReplica(RaftReplica):
    """Commits by pysyncobj's rule."""

    def _commit_and_apply(self) -> bool:
        if self.leader is not None:
            for peer, progress in self.leader.replicator.followers.items():
                self.engine._SyncObj__raftMatchIndex[_Node(peer)] = progress.match_index
                self.engine._SyncObj__lastResponseTime[_Node(peer)] = math.inf
            self.engine.doTick()
        can_apply = self.commit_index > self.applied_index
        self._apply()
        return can_apply


class Pair:
    """An optimised replica and a reference replica that receive the same inputs."""

    def __init__(self, seed: int) -> None:
        self.randomness = random.Random(seed)
        peers = self.randomness.choice((2, 2, 3, 4))
        self.lones = self.optimised, self.reference = Lone(peers), Lone(peers)
        self.reference.replica.__class__ = ReferenceReplica
        self.reference.replica.follower.__class__ = SlowFollower
        self.optimised.replica.share_appends(self._share)
        self.shared = SharedAppends(
            {1: self.optimised.replica},
            lambda _target, _group_id, _message: None,
            self._respond,
            lambda sender, _group_id, message: self.optimised.replica.receive(sender, message),
        )
        self.fast_appends = 0
        self.outcomes: list[list[tuple[int, object, object]]] = [[], []]
        self.proposed = 0

    def _share(self, follower: str, head: bytes, payload: bytes) -> None:
        """Record a shared append as the equivalent ordinary append."""
        ((_, term, index, log_term, commit_index),) = SHARED_APPEND.iter_unpack(head)
        append = Message(Kind.APPEND, term, index=index, log_term=log_term, commit_index=commit_index)
        append.entries, append.sent_at = [(payload, index + 1, term)], self.optimised.clock.now_s
        self.optimised.sent.append((follower, append, False))

    def _respond(self, leader: str, message: Message) -> None:
        for _, term, index, is_read in SHARED_ACKNOWLEDGEMENT.iter_unpack(message.chunk):
            response = Message(Kind.APPEND_OK, term, index=index, serves_reads=is_read, sent_at=message.sent_at)
            self.optimised.sent.append((leader, response, True))
            self.fast_appends += 1

    def step(self) -> None:
        """Apply one random event that fits the replica's role."""
        replica = self.optimised.replica
        often, seldom = [self.tick, self.sync], [self.link]
        if replica.is_leader:
            often += [self.propose, self.acknowledge, self.acknowledge]
            seldom += [self.reject, self.change_members]
        else:
            often += [self.append, self.append]
            seldom += [self.install, self.win_election]
        self.randomness.choice(often * 4 + seldom)()

    def tick(self) -> None:
        """Advance the clock by a random time, and run a turn."""
        seconds = self.randomness.choice((0.0, 0.001, 0.03, SETTINGS.heartbeat_s * 1.1))
        for lone in self.lones:
            lone.tick(seconds)

    def sync(self) -> None:
        for lone in self.lones:
            lone.sync()

    def propose(self) -> None:
        for _ in range(self.randomness.randint(1, 3)):
            self.proposed += 1
            for lone, outcomes in zip(self.lones, self.outcomes, strict=True):
                number = self.proposed
                lone.replica.propose(
                    b"p%d" % number, lambda outcome, result, n=number, to=outcomes: to.append((n, outcome, result))
                )

    def acknowledge(self) -> None:
        """Acknowledge a random index, sometimes from a rebuilding follower or in the previous term."""
        replica, rng = self.optimised.replica, self.randomness
        term = replica.term - (rng.random() < 0.1)
        self.receive(Message(Kind.APPEND_OK, term, index=self.random_index(), is_rebuilding=rng.random() < 0.05))

    def reject(self) -> None:
        index = self.random_index()
        self.receive(
            Message(Kind.APPEND_REJECTED, self.optimised.replica.term, index=index, retry_index=max(1, index - 1))
        )

    def random_index(self) -> int:
        journal = self.optimised.replica.journal
        return self.randomness.randint(journal.first_index, journal.last_index)

    def change_members(self) -> None:
        """Try to add, promote or remove a random member."""
        change = MembershipChange(self.randomness.choice(list(ChangeKind)), self.randomness.choice(("n2", "n4", "n5")))
        for lone in self.lones:
            lone.replica.change_membership(change, lambda _outcome, _result: None)

    def link(self) -> None:
        """Connect or disconnect a random peer."""
        peer, is_up = self.randomness.choice(self.optimised.peers), self.randomness.random() < 0.6
        for lone in self.lones:
            (lone.replica.peer_connected if is_up else lone.replica.peer_disconnected)(peer)

    def install(self) -> None:
        """Deliver the first chunk of a newer snapshot, which may also be its last."""
        replica, rng = self.optimised.replica, self.randomness
        index = replica.journal.last_index + rng.randint(0, 3)
        if index > replica.commit_index:
            message = Message(
                Kind.SNAPSHOT_CHUNK, replica.term, index=index, log_term=replica.term, is_last_chunk=rng.random() < 0.5
            )
            message.membership = replica.membership
            self.receive(message, replica.leader_id or "n2")

    def append(self) -> None:
        """Deliver an append at or before the end of the log. It never contradicts a committed entry."""
        replica, rng = self.optimised.replica, self.randomness
        journal = replica.journal
        term = replica.term + (rng.random() < 0.1)
        leader = replica.leader_id or "n2"
        index = journal.last_index
        if rng.random() < 0.3:
            index = rng.randint(replica.commit_index, journal.last_index)
        number = rng.randint(0, 3)
        # Within a term, existing entries are resent unchanged. The leader of a new term overwrites them.
        kept = journal.entries[index - journal.first_index + 1 :][:number]
        entries: list[LogEntry] = list(kept) if replica.term == term else []
        entries += [LogEntry(b"\x00a%d" % at, at, term) for at in range(index + len(entries) + 1, index + number + 1)]
        message = Message(
            Kind.APPEND,
            term,
            index=index,
            log_term=journal.term_at(index),
            commit_index=rng.randint(replica.commit_index, index + number + 2),
            entries=entries,
            sent_at=self.optimised.clock.now_s,
        )
        self.receive(message, leader)

    def win_election(self) -> None:
        for lone in self.lones:
            lone.tick(SETTINGS.election_timeout_max_s * 1.1)
        term = self.optimised.replica.term + 1
        for kind in (Kind.PRE_VOTE_GRANTED, Kind.VOTE_GRANTED):
            for peer in self.optimised.peers:
                self.receive(Message(kind, term, candidacy=self.optimised.replica.election.candidacy), peer)

    def receive(self, message: Message, sender: str = "") -> None:
        """Deliver the message to both replicas. The optimised one gets it as a shared message if possible."""
        sender = sender or self.randomness.choice(self.optimised.peers)
        term, index = message.term, message.index
        if message.kind is Kind.APPEND and len(message.entries) == 1 and message.entries[0].term == term:
            chunk = SHARED_APPEND.pack(1, term, index, message.log_term, message.commit_index)
            payloads = [message.entries[0].command]
            shared = Message(Kind.APPENDS, 0, sent_at=message.sent_at, chunk=chunk, payloads=payloads)
            self.shared.arrived(sender, shared)
        elif message.kind is Kind.APPEND_OK and not message.is_rebuilding:
            chunk = SHARED_ACKNOWLEDGEMENT.pack(1, term, index, message.serves_reads)
            self.shared.arrived(sender, Message(Kind.APPENDS_OK, 0, sent_at=message.sent_at, chunk=chunk))
        else:
            self.optimised.replica.receive(sender, message)
        self.reference.replica.receive(sender, message)

    def compare(self) -> None:
        """Assert that both replicas have the same sent messages, state, log and proposal outcomes."""
        seen = []
        for lone, outcomes in zip(self.lones, self.outcomes, strict=True):
            replica = lone.replica
            sent = [(to, repr(message), message.sent_at, durable) for to, message, durable in lone.sent]
            lone.sent.clear()
            seen.append(
                (
                    sent,
                    replica.status(),
                    (replica.commit_index, replica.applied_index, replica.is_ready_leader),
                    (replica.engine.election_deadline, replica.next_event_at()),
                    (replica.journal.entries, replica.journal.durable_index),
                    (lone.machine.applied, outcomes),
                    {peer: (state.next_index, state.match_index) for peer, state in replica._followers().items()},
                    replica.membership,
                )
            )
        assert seen[0] == seen[1]


def test_optimized_raft_paths_match_pysyncobj_on_random_inputs() -> None:
    committed = finished_proposals = fast_appends = 0
    for seed in range(SEEDS):
        print("seed", seed)
        pair = Pair(seed)
        for _ in range(STEPS):
            pair.step()
            pair.compare()
        committed += pair.optimised.replica.commit_index
        finished_proposals += len(pair.outcomes[0])
        fast_appends += pair.fast_appends
    assert committed > SEEDS * 10
    assert finished_proposals > SEEDS
    assert fast_appends > SEEDS
