"""Combines the heartbeats of a node's quiet groups into one message per follower, and likewise the responses.

A group is quiet when its followers have the whole log and all of it is committed. Separate heartbeats would cost each
group a message, a turn and two responses per follower, ten times a second. Instead, the node sends one round of
heartbeats for all quiet groups. The node's responses to other nodes' rounds go out with its own next round.

Invariants: a shared heartbeat is equivalent to an empty APPEND at the end of a fully committed log. A heartbeat that
tells a follower anything new is handled as that APPEND. While the node is quiescent (all its groups are idle), the
groups are not updated at all: `wake` passes them the latest heartbeats before any other event reaches them.
"""

import struct
from collections.abc import Callable, Iterator, Mapping
from typing import Final

from replication.group import ReplicationSettings
from replication.messages import Kind, Message
from replication.raft.replica import RaftReplica

# The group id of the messages that cover many groups. No real group has it.
ALL_GROUPS: Final = 0xFFFF_FFFF
# A follower must miss three rounds in a row before it campaigns, as with ordinary heartbeats
# (topology.settings.cross_checks).
ROUNDS_PER_ELECTION_TIMEOUT: Final = 3.2
# If a node is silent for this many rounds, the groups are checked individually again.
_ROUNDS_MISSED: Final = 2.5
# A record: the group, the leader's term and the last index of its log.
_HEARTBEAT: Final = struct.Struct("<IQQ")


class _Peer:
    """The heartbeats exchanged with one other node."""

    __slots__ = ("echoed_sent_at", "received", "received_at", "responded_at", "response", "sent")

    def __init__(self) -> None:
        # The records sent to the peer in the last round, and when it responded.
        self.sent = b""
        self.responded_at = 0.0
        self.echoed_sent_at = 0.0
        # The last records from the peer. Kept only if this node is quiescent and they carried nothing new.
        self.received = b""
        self.received_at = 0.0
        self.response: Message | None = None


class Heartbeats:
    def __init__(
        self,
        groups: Mapping[int, RaftReplica],
        settings: ReplicationSettings,
        monotonic: Callable[[], float],
        has_work: Callable[[int], bool],
        send: Callable[[str, int, Message], None],
        deliver: Callable[[str, int, Message], None],
    ) -> None:
        """`has_work` returns whether a group has pending work. `deliver` passes an ordinary message to a group."""
        self._groups = groups
        self._interval_s = max(settings.heartbeat_s, settings.election_timeout_min_s / ROUNDS_PER_ELECTION_TIMEOUT)
        self._monotonic = monotonic
        self._has_work = has_work
        self._send = send
        self._deliver = deliver
        self._peers: dict[str, _Peer] = {}
        self.next_at = 0.0
        self._is_quiescent = False
        # Whether the last records cover every group, so that rounds are repeated without updating the groups.
        self._is_repeating = False

    # ------------------------------------------------------------------ rounds
    def begin_round(self, now: float) -> None:
        """Send one combined heartbeat to each follower of the quiet groups, along with any pending responses."""
        self._schedule(now)
        records: dict[str, bytes] = {}
        covered = 0
        for group_id, group in self._groups.items():
            leader = group.leader
            followers = None if leader is None else leader.quiet_followers()
            if leader is None or followers is None or self._has_work(group_id):
                continue
            covered += 1
            leader.replicator.postpone_heartbeat(self.next_at)
            heartbeat = _HEARTBEAT.pack(group_id, group.term, group.commit_index)
            for follower in followers:
                records[follower] = records.get(follower, b"") + heartbeat
        for peer_id in records:
            self._peer(peer_id)
        for peer_id, peer in self._peers.items():
            peer.sent = records.get(peer_id, b"")
            covered += len(peer.received) // _HEARTBEAT.size
            self._send_round(peer_id, peer, now)
        self._is_repeating = self._is_quiescent and covered == len(self._groups)

    def repeat_round(self, now: float) -> bool:
        """While the node is quiescent, resend the last heartbeats when they are due.

        Returns False if the groups must be checked instead, because one may have changed or a peer has gone silent.
        """
        if not self._is_repeating:
            return False
        since = now - _ROUNDS_MISSED * self._interval_s
        for peer in self._peers.values():
            if (peer.received and peer.received_at < since) or (peer.sent and peer.responded_at < since):
                self._update_groups()
                return False
        if now > self.next_at:
            self._schedule(now)
            for peer_id, peer in self._peers.items():
                self._send_round(peer_id, peer, now)
        return True

    def _schedule(self, now: float) -> None:
        """Align the next round to a grid, so that the nodes of one machine wake up once for all their rounds."""
        self.next_at = (now // self._interval_s + 1) * self._interval_s

    def _send_round(self, peer_id: str, peer: _Peer, now: float) -> None:
        if peer.response is not None:
            self._send(peer_id, ALL_GROUPS, peer.response)
            peer.response = None
        if peer.sent:
            self._send(peer_id, ALL_GROUPS, Message(Kind.HEARTBEATS, 0, sent_at=now, chunk=peer.sent))

    def _peer(self, peer_id: str) -> _Peer:
        return self._peers.setdefault(peer_id, _Peer())

    # ------------------------------------------------------------------ quiescence
    def quiesce(self) -> None:
        """Note that no group has any pending work."""
        self._is_quiescent = True

    def wake(self) -> None:
        """Leave quiescence. Call this before any event reaches a group."""
        self._is_quiescent = False
        self._update_groups()
        for peer in self._peers.values():
            peer.received = b""

    def _update_groups(self) -> None:
        """Stop repeating rounds, and pass the latest heartbeats and responses to the groups."""
        if not self._is_repeating:
            return
        self._is_repeating = False
        for peer_id, peer in self._peers.items():
            for group, term, index in self._records(peer.received):
                group.follower.on_shared_heartbeat(peer_id, term, index, peer.received_at)
            for group, term, _ in self._records(peer.sent):
                if group.leader is not None:
                    group.leader.on_shared_heartbeat_ok(peer_id, term, peer.echoed_sent_at, peer.responded_at)
                    group.leader.replicator.postpone_heartbeat(self.next_at)

    def _records(self, heartbeats: bytes) -> Iterator[tuple[RaftReplica, int, int]]:
        for group_id, term, index in _HEARTBEAT.iter_unpack(heartbeats):
            group = self._groups.get(group_id)
            if group is not None:
                yield group, term, index

    # ------------------------------------------------------------------ messages
    def arrived(self, sender: str, message: Message) -> None:
        """Handle HEARTBEATS from the leaders on another node, or HEARTBEATS_OK from its followers."""
        peer, now = self._peer(sender), self._monotonic()
        is_response = message.kind is Kind.HEARTBEATS_OK
        is_repeated = self._is_repeating and message.chunk == (peer.sent if is_response else peer.received)
        if not is_repeated:
            self._update_groups()
        if is_response:
            if not is_repeated:
                for group, term, _ in self._records(message.chunk):
                    if group.leader is not None:
                        group.leader.on_shared_heartbeat_ok(sender, term, message.sent_at, now)
            peer.responded_at, peer.echoed_sent_at = now, message.sent_at
            return
        confirmed = message.chunk if is_repeated else self._receive(sender, message, now)
        # While this node stays quiescent, a repetition of records that carried nothing new needs no processing.
        peer.received = confirmed if self._is_quiescent and confirmed == message.chunk else b""
        peer.received_at = now
        peer.response = Message(Kind.HEARTBEATS_OK, 0, sent_at=message.sent_at, chunk=confirmed)

    def _receive(self, sender: str, message: Message, now: float) -> bytes:
        """Pass the heartbeats to their groups, and return the encoded heartbeats that the fast path has confirmed.

        Any other heartbeat is delivered as an ordinary APPEND without entries.
        """
        confirmed = b""
        for group_id, term, index in _HEARTBEAT.iter_unpack(message.chunk):
            group = self._groups.get(group_id)
            if group is not None and group.follower.on_shared_heartbeat(sender, term, index, now):
                confirmed += _HEARTBEAT.pack(group_id, term, index)
            else:
                append = Message(
                    Kind.APPEND, term, index=index, log_term=term, commit_index=index, sent_at=message.sent_at
                )
                self._deliver(sender, group_id, append)
        return confirmed
