"""What a replica does itself in nearly every turn, beside what the engine would have done: no difference may show."""

from __future__ import annotations

import random

import pytest
from property_tests import examples

from replication.batching.appends import SharedAppends
from replication.membership import ChangeKind, MembershipChange
from replication.messages import SHARED_ACKNOWLEDGEMENT, SHARED_APPEND, Kind, LogEntry, Message
from replication.raft.engine import ReplicaNode
from replication.raft.progress import Progress
from replication.raft.replica import RaftReplica
from simulation.lone import SETTINGS, Lone

pytestmark = [pytest.mark.simulation, pytest.mark.fast, pytest.mark.interpreted]

SEEDS = examples(150)
STEPS = 120


class EngineReplica(RaftReplica):
    """A replica that leaves appends, copies, commit and apply to the engine, and has messages of its own.

    docs/decisions/0021 says what another one does in the stead of that.
    """

    def _goes_on(self, node: ReplicaNode, message: Message) -> bool:
        return False

    def _deliver_acknowledgement(self, node: ReplicaNode, progress: Progress) -> None:
        index = min(progress.acknowledged_index, self.journal.durable_index)
        self._copies_wait |= index < progress.acknowledged_index
        if index > self.match_index[node] and progress.counts:
            next_index = self.next_index[node]
            self.to_engine(node, {"type": "next_node_idx", "next_node_idx": index + 1, "reset": False, "success": True})
            self.next_index[node] = max(next_index, index + 1)

    def _advance(self) -> None:
        self.run_engine()


class Pair:
    """Two replicas of one kind each that are told the same."""

    def __init__(self, seed: int) -> None:
        self.randomness = random.Random(seed)
        self.ones = [Lone(peers := self.randomness.choice((2, 2, 3, 4))), Lone(peers)]
        self.ones[1].replica.__class__ = EngineReplica
        first = self.ones[0]
        first.replica.share = self._share
        self.shared = SharedAppends(
            {1: first.replica},
            lambda _target, _group_id, _message: None,
            self._answer,
            lambda sender, _group_id, message: first.replica.receive(sender, message),
        )
        self.taken = 0
        self.ended: list[list[tuple[int, object, object]]] = [[], []]
        self.proposed = 0

    def _share(self, follower: str, head: bytes, payload: bytes) -> None:
        """An entry that left with those of other groups, as the message that it stands for."""
        ((_, term, index, log_term, commit_index),) = SHARED_APPEND.iter_unpack(head)
        append = Message(Kind.APPEND, term, index=index, log_term=log_term, commit_index=commit_index)
        append.entries, append.sent_at = [(payload, index + 1, term)], self.ones[0].clock.now_s
        self.ones[0].sent.append((follower, append, False))

    def _answer(self, leader: str, message: Message) -> None:
        for _, term, index, is_read in SHARED_ACKNOWLEDGEMENT.iter_unpack(message.chunk):
            answer = Message(Kind.APPEND_OK, term, index=index, sequence=int(is_read), sent_at=message.sent_at)
            self.ones[0].sent.append((leader, answer, True))
            self.taken += 1

    def step(self) -> None:
        """One random thing that may happen to a replica; later in a run it more often leads."""
        replica = self.ones[0].replica
        often, seldom = [self.tick, self.sync], [self.link]
        if replica.is_leader:
            often += [self.propose, self.acknowledge, self.acknowledge]
            seldom += [self.reject, self.change_members]
        else:
            often += [self.append, self.append]
            seldom += [self.install, self.stand]
        self.randomness.choice(often * 4 + seldom)()

    def tick(self) -> None:
        """A turn after a while."""
        seconds = self.randomness.choice((0.0, 0.001, 0.03, SETTINGS.heartbeat_s * 1.1))
        for one in self.ones:
            one.tick(seconds)

    def sync(self) -> None:
        """Everything written is durable."""
        for one in self.ones:
            one.sync()

    def propose(self) -> None:
        """A few writes."""
        for _ in range(self.randomness.randint(1, 3)):
            self.proposed += 1
            for one, ended in zip(self.ones, self.ended, strict=True):
                number = self.proposed
                one.replica.propose(
                    b"p%d" % number, lambda outcome, result, n=number, to=ended: to.append((n, outcome, result))
                )

    def acknowledge(self) -> None:
        """A follower has the log up to somewhere; it may have lost its disk, or speak of a term that is over."""
        replica, draw = self.ones[0].replica, self.randomness
        term = replica.term - (draw.random() < 0.1)
        self.receive(Message(Kind.APPEND_OK, term, index=self.somewhere(), flag=draw.random() < 0.05))

    def reject(self) -> None:
        """A follower lacks an entry."""
        index = self.somewhere()
        self.receive(Message(Kind.APPEND_REJECTED, self.ones[0].replica.term, index=index, sequence=max(1, index - 1)))

    def somewhere(self) -> int:
        """An index that is in the log."""
        journal = self.ones[0].replica.journal
        return self.randomness.randint(journal.first_index, journal.last_index)

    def change_members(self) -> None:
        """One more learner, one more voter or one voter less."""
        change = MembershipChange(self.randomness.choice(list(ChangeKind)), self.randomness.choice(("n2", "n4", "n5")))
        for one in self.ones:
            one.replica.change_membership(change, lambda _outcome, _result: None)

    def link(self) -> None:
        """The stream to a peer comes or goes."""
        peer, is_up = self.randomness.choice(self.ones[0].peers), self.randomness.random() < 0.6
        for one in self.ones:
            (one.replica.peer_connected if is_up else one.replica.peer_disconnected)(peer)

    def install(self) -> None:
        """The leader sends a snapshot of a newer state, or begins to."""
        replica, draw = self.ones[0].replica, self.randomness
        index = replica.journal.last_index + draw.randint(0, 3)
        if index > replica.commit_index:
            message = Message(
                Kind.SNAPSHOT_CHUNK, replica.term, index=index, log_term=replica.term, flag=draw.random() < 0.5
            )
            message.membership = replica.membership
            self.receive(message, replica.leader_id or "n2")

    def append(self) -> None:
        """A leader's append: behind the end of the log or from before it, never against what is committed."""
        replica, draw = self.ones[0].replica, self.randomness
        journal = replica.journal
        term = replica.term + (draw.random() < 0.1)
        leader = replica.leader_id or "n2"
        index = journal.last_index
        if draw.random() < 0.3:
            index = draw.randint(replica.commit_index, journal.last_index)
        number = draw.randint(0, 3)
        # Where the log goes on already, it is what this leader would have sent, or the tail of a deposed one.
        kept = journal.entries[index - journal.first_index + 1 :][:number]
        entries: list[LogEntry] = list(kept) if replica.term == term else []
        entries += [(b"\x00a%d" % at, at, term) for at in range(index + len(entries) + 1, index + number + 1)]
        message = Message(
            Kind.APPEND,
            term,
            index=index,
            log_term=journal.term_at(index),
            commit_index=draw.randint(replica.commit_index, index + number + 2),
            entries=entries,
            sent_at=self.ones[0].clock.now_s,
        )
        self.receive(message, leader)

    def stand(self) -> None:
        """Win an election."""
        for one in self.ones:
            one.tick(SETTINGS.election_timeout_max_s * 1.1)
        term = self.ones[0].replica.term + 1
        for kind in (Kind.PRE_VOTE_GRANTED, Kind.VOTE_GRANTED):
            for peer in self.ones[0].peers:
                self.receive(Message(kind, term, sequence=self.ones[0].replica.candidacy), peer)

    def receive(self, message: Message, sender: str = "") -> None:
        """Both get the message, one of them as it comes with those of other groups if it can."""
        sender = sender or self.randomness.choice(self.ones[0].peers)
        term, index = message.term, message.index
        if message.kind is Kind.APPEND and len(message.entries) == 1 and message.entries[0][2] == term:
            chunk = SHARED_APPEND.pack(1, term, index, message.log_term, message.commit_index)
            payloads = [message.entries[0][0]]
            shared = Message(Kind.APPENDS, 0, sent_at=message.sent_at, chunk=chunk, payloads=payloads)
            self.shared.arrived(sender, shared)
        elif message.kind is Kind.APPEND_OK and not message.flag:
            chunk = SHARED_ACKNOWLEDGEMENT.pack(1, term, index, message.sequence == 1)
            self.shared.arrived(sender, Message(Kind.APPENDS_OK, 0, sent_at=message.sent_at, chunk=chunk))
        else:
            self.ones[0].replica.receive(sender, message)
        self.ones[1].replica.receive(sender, message)

    def compare(self) -> None:
        """What can be seen of the two is equal: what they say, hold, believe and have told those who wait."""
        seen = []
        for one, ended in zip(self.ones, self.ended, strict=True):
            replica = one.replica
            sent = [(to, repr(message), message.sent_at, durable) for to, message, durable in one.sent]
            one.sent.clear()
            seen.append(
                (
                    sent,
                    replica.standing(),
                    (replica.commit_index, replica.applied_index, replica.is_ready_leader),
                    (replica.election_deadline, replica.heartbeat_due),
                    (replica.journal.entries, replica.journal.durable_index),
                    (one.machine.applied, ended),
                    {node.id: (index, replica.match_index[node]) for node, index in replica.next_index.items()},
                    replica.membership,
                )
            )
        assert seen[0] == seen[1]


def test_steps_without_the_engine_do_what_its_own_do() -> None:
    committed = led = taken = 0
    for seed in range(SEEDS):
        print("seed", seed)
        pair = Pair(seed)
        for _ in range(STEPS):
            pair.step()
            pair.compare()
        committed += pair.ones[0].replica.commit_index
        led += len(pair.ended[0])
        taken += pair.taken
    assert committed > SEEDS * 10
    assert led > SEEDS
    assert taken > SEEDS
