"""The membership that is in effect on one replica, and the state of its links to the other members.

Invariant: the newest membership in the log is in effect, whether or not it is committed (Raft dissertation, Ongaro
2014, section 4.1). Only a recovery may use the catalog's membership instead. Every count of votes, acknowledgements or
confirmations uses the quorums listed here. Requests are accepted from any leader or candidate, because the entry that
adds the sender may not have arrived yet. The kinds in replication.messages.RESPONSES are accepted only from members.
"""

from collections.abc import Iterable
from typing import Final

from replication.group import ReplicaParts
from replication.membership import Membership, Quorums
from replication.messages import Kind, Message
from replication.raft.engine import Engine
from replication.raft.timeouts import ElectionTimeouts

# How long a peer that has refused a leadership transfer is offered no other. Its reason, such as a hung disk, may pass.
REFUSAL_S: Final = 2.0


class Members:
    def __init__(self, parts: ReplicaParts, engine: Engine, timeouts: ElectionTimeouts) -> None:
        self._parts = parts
        self._engine = engine
        self._timeouts = timeouts
        self.membership: Membership = parts.journal.membership
        self.is_voter = False
        # Whether a leader with a newer log has reported that this replica is no longer a member.
        self.is_dismissed = False
        # The other members and the other voters, sorted by id.
        self.peers: list[str] = []
        self.other_voters: list[str] = []
        # `other_voters`, rotated to start with the next node id after this node's.
        self.ring: list[str] = []
        # The sets of other voters that form a quorum with this replica, computed once because every write needs them.
        self.quorums: Quorums = []
        # The voters in `ring` that form such a quorum alone.
        self.sufficient_voters: list[str] = []
        # The nodes whose streams are up, including non-members.
        self.connected: set[str] = set()
        # When each peer last refused a leadership transfer.
        self._refused_at: dict[str, float] = {}
        self.switch_to(parts.journal.membership)

    @property
    def is_committed(self) -> bool:
        """Whether the membership in effect can no longer be rolled back."""
        return self.membership.index <= self._engine.commit_index

    @property
    def is_any_peer_connected(self) -> bool:
        return not self.connected.isdisjoint(self.peers)

    @property
    def refused_transfer(self) -> set[str]:
        """The peers that have refused a leadership transfer within REFUSAL_S, and since they connected."""
        since = self._parts.monotonic() - REFUSAL_S
        return {peer for peer, refused_at in self._refused_at.items() if refused_at > since}

    @property
    def transfer_candidates(self) -> list[str]:
        refused = self.refused_transfer
        return [voter for voter in self.other_voters if voter in self.connected and voter not in refused]

    def is_quorum_with(self, peers: Iterable[str]) -> bool:
        """Whether this replica and `peers` form a quorum."""
        return self.membership.is_quorum((self._parts.self_id, *peers))

    def follow_log(self) -> None:
        """Switch to the newest membership in the log. Call this after any change to the log that may affect it."""
        if self._parts.journal.membership is not self.membership:
            self.switch_to(self._parts.journal.membership)

    def switch_to(self, membership: Membership) -> None:
        self_id, members = self._parts.self_id, membership.members
        if membership.at(0) != self.membership.at(0):
            change = "went back to an earlier" if membership.index < self.membership.index else "switched to a new"
            self._engine.events.record("membership", f"{change} membership: {membership.describe()}")
        self._refused_at = {peer: at for peer, at in self._refused_at.items() if peer in members}
        self.membership = membership
        self.is_voter = self_id in membership.voters
        self.is_dismissed = False
        self.peers = [peer for peer in members if peer != self_id]
        self.other_voters = [peer for peer in self.peers if peer in membership.voters]
        self.ring = sorted(self.other_voters, key=lambda peer: (peer < self_id, peer))
        self.quorums = membership.quorums_with(self_id)
        self.sufficient_voters = [voter for voter in self.ring if (voter,) in self.quorums]
        self._engine.set_other_voters(self.other_voters)
        self._timeouts.set_voters(membership.voters)

    def send(self, peer: str, message: Message, *, durable: bool = False) -> None:
        self._parts.host.send(self._parts.group_id, peer, message, durable=durable)

    def set_connected(self, peer: str, is_connected: bool) -> None:
        if is_connected:
            self.connected.add(peer)
            self._refused_at.pop(peer, None)
        else:
            self.connected.discard(peer)

    def set_refused_transfer(self, peer: str, has_refused: bool) -> None:
        if has_refused:
            self._refused_at[peer] = self._parts.monotonic()
        else:
            self._refused_at.pop(peer, None)

    def query_membership(self, nodes: Iterable[str]) -> None:
        """Ask the leader, if it is among `nodes`, whether this replica is still a member. See `is_dismissed`.

        A removed replica cannot find out otherwise, because the leader never sends it the removal entry.
        """
        for node in nodes:
            self.send(node, Message(Kind.MEMBER_QUERY, self._engine.term))

    def on_not_a_member(self, message: Message) -> None:
        """Handle a leader's response that this replica is not a member, by setting `is_dismissed`.

        A delayed response is ignored: the leader's term and commit index must be later than those of this replica's
        latest membership entry.
        """
        journal = self._parts.journal
        index = max(journal.membership.index, journal.first_index)
        if (message.term, message.index) > (journal.term_at(index), index):
            self.is_dismissed = True
            self._engine.events.record_attempt("membership", "learned that it is no longer a member")
