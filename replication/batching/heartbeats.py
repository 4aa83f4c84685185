"""Heartbeats of all quiet groups of a node in one message for each other node, and the answers in another.

Driven by node.hosting.quiescence. A leader whose followers have its whole log and know that it is committed would tell
each of them, ten times a second, what it knows already: a message, a turn and two answers for each group. Instead a
node says it of all such groups together, in rounds, and what it has to answer leaves with its next round.

Invariants: a shared heartbeat is an APPEND without entries at the end of the leader's log, all of it committed. Whoever
learns something from it takes it as one; to all others it does what the append would: they are loyal from then on.
While nothing else happens on a node its groups are not even touched: `wake` tells them what was heard before anything
else reaches them.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator, Mapping
from typing import Final

from replication.group import ReplicationSettings
from replication.messages import Kind, Message
from replication.raft.replica import RaftReplica

# Where such messages are addressed to: no group has this number.
ALL_GROUPS: Final = 0xFFFF_FFFF
# As many must be missed in a row before a follower stands for election, as of other heartbeats
# (topology.settings.cross_checks).
ROUNDS_PER_ELECTION_TIMEOUT: Final = 3.2
# A node that was not heard for so many rounds is looked after group by group.
_ROUNDS_MISSED: Final = 2.5
# Group, the leader's term, the last index of its log.
_HEARTBEAT: Final = struct.Struct("<IQQ")


class _Peer:
    """What another node and this one say to each other."""

    __slots__ = ("echoed_sent_at", "received", "received_at", "responded_at", "response", "sent")

    def __init__(self) -> None:
        # The groups led here that it was told of in the last round, and when it answered.
        self.sent = b""
        self.responded_at = 0.0
        self.echoed_sent_at = 0.0
        # The groups led there that were told of last, if that was news to none since this node is quiescent.
        self.received = b""
        self.received_at = 0.0
        self.response: Message | None = None


class Heartbeats:
    """The rounds of one node."""

    def __init__(
        self,
        groups: Mapping[int, RaftReplica],
        settings: ReplicationSettings,
        monotonic: Callable[[], float],
        has_work: Callable[[int], bool],
        send: Callable[[str, int, Message], None],
        deliver: Callable[[str, int, Message], None],
    ) -> None:
        """`has_work`: whether turns may further something in a group; `deliver`: a message from a node for a group."""
        self._groups = groups
        self._interval_s = max(settings.heartbeat_s, settings.election_timeout_min_s / ROUNDS_PER_ELECTION_TIMEOUT)
        self._monotonic = monotonic
        self._has_work = has_work
        self._send = send
        self._deliver = deliver
        self._peers: dict[str, _Peer] = {}
        # When the next round is due.
        self.next_at = 0.0
        self._is_quiescent = False
        # Every group here is in what was said or heard last, and knows nothing of what was heard since.
        self._is_repeating = False

    # ------------------------------------------------------------------ rounds
    def begin_round(self, now: float) -> None:
        """Tell every follower of a quiet group that its leader lives."""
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
        """Say the same again; false when groups must be looked at, because one has changed or a node is silent."""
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
        """On a grid that nodes of one machine share: they wake once for what all say."""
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
        """Nothing is under way in any group."""
        self._is_quiescent = True

    def wake(self) -> None:
        """Something is about to reach a group."""
        self._is_quiescent = False
        self._update_groups()
        for peer in self._peers.values():
            peer.received = b""

    def _update_groups(self) -> None:
        """Let them know what was heard since the rounds repeat, and touch them from now on."""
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
        """Take HEARTBEATS of leaders on another node, or the HEARTBEATS_OK of its followers."""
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
        # What was news to nobody may be repeated, as long as nothing else happens here.
        peer.received = confirmed if self._is_quiescent and confirmed == message.chunk else b""
        peer.received_at = now
        peer.response = Message(Kind.HEARTBEATS_OK, 0, sent_at=message.sent_at, chunk=confirmed)

    def _receive(self, sender: str, message: Message, now: float) -> bytes:
        """Those of the heartbeats that were no news."""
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
