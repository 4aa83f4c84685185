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

    __slots__ = ("answer", "answered_at", "echoed_sent_at", "heard", "heard_at", "said")

    def __init__(self) -> None:
        # The groups led here that it was told of in the last round, and when it answered.
        self.said = b""
        self.answered_at = 0.0
        self.echoed_sent_at = 0.0
        # The groups led there that were told of last, if that was news to none since this node is quiescent.
        self.heard = b""
        self.heard_at = 0.0
        self.answer: Message | None = None


class Heartbeats:
    """The rounds of one node."""

    def __init__(
        self,
        groups: Mapping[int, RaftReplica],
        settings: ReplicationSettings,
        monotonic: Callable[[], float],
        has_work: Callable[[int], bool],
        send: Callable[[str, int, Message], None],
        take: Callable[[str, int, Message], None],
    ) -> None:
        """`has_work`: whether turns may further something in a group; `take`: a message from a node for a group."""
        self._groups = groups
        self._interval_s = max(settings.heartbeat_s, settings.election_timeout_min_s / ROUNDS_PER_ELECTION_TIMEOUT)
        self._monotonic = monotonic
        self._has_work = has_work
        self._send = send
        self._take = take
        self._peers: dict[str, _Peer] = {}
        # When the next round is due.
        self.next_at = 0.0
        self._is_quiescent = False
        # Every group here is in what was said or heard last, and knows nothing of what was heard since.
        self._repeats = False

    # ------------------------------------------------------------------ rounds
    def begin_round(self, now: float) -> None:
        """Tell every follower of a quiet group that its leader lives."""
        self._plan(now)
        said: dict[str, bytes] = {}
        covered = 0
        for group_id, group in self._groups.items():
            followers = group.quiet_followers()
            if followers is None or self._has_work(group_id):
                continue
            covered += 1
            group.heartbeat_due = self.next_at
            heartbeat = _HEARTBEAT.pack(group_id, group.term, group.commit_index)
            for follower in followers:
                said[follower] = said.get(follower, b"") + heartbeat
        for peer_id in said:
            self._peer(peer_id)
        for peer_id, peer in self._peers.items():
            peer.said = said.get(peer_id, b"")
            covered += len(peer.heard) // _HEARTBEAT.size
            self._speak(peer_id, peer, now)
        self._repeats = self._is_quiescent and covered == len(self._groups)

    def repeat_round(self, now: float) -> bool:
        """Say the same again; false when groups must be looked at, because one has changed or a node is silent."""
        if not self._repeats:
            return False
        heard_since = now - _ROUNDS_MISSED * self._interval_s
        for peer in self._peers.values():
            if (peer.heard and peer.heard_at < heard_since) or (peer.said and peer.answered_at < heard_since):
                self._tell_groups()
                return False
        if now > self.next_at:
            self._plan(now)
            for peer_id, peer in self._peers.items():
                self._speak(peer_id, peer, now)
        return True

    def _plan(self, now: float) -> None:
        """On a grid that nodes of one machine share: they wake once for what all say."""
        self.next_at = (now // self._interval_s + 1) * self._interval_s

    def _speak(self, peer_id: str, peer: _Peer, now: float) -> None:
        if peer.answer is not None:
            self._send(peer_id, ALL_GROUPS, peer.answer)
            peer.answer = None
        if peer.said:
            self._send(peer_id, ALL_GROUPS, Message(Kind.HEARTBEATS, 0, sent_at=now, chunk=peer.said))

    def _peer(self, peer_id: str) -> _Peer:
        return self._peers.setdefault(peer_id, _Peer())

    # ------------------------------------------------------------------ quiescence
    def quiesce(self) -> None:
        """Nothing is under way in any group."""
        self._is_quiescent = True

    def wake(self) -> None:
        """Something is about to reach a group."""
        self._is_quiescent = False
        self._tell_groups()
        for peer in self._peers.values():
            peer.heard = b""

    def _tell_groups(self) -> None:
        """Let them know what was heard since the rounds repeat, and touch them from now on."""
        if not self._repeats:
            return
        self._repeats = False
        for peer_id, peer in self._peers.items():
            for group, term, index in self._of(peer.heard):
                group.hear_leader(peer_id, term, index, peer.heard_at)
            for group, term, _ in self._of(peer.said):
                group.heard_by(peer_id, term, peer.echoed_sent_at, peer.answered_at)
                group.heartbeat_due = self.next_at

    def _of(self, heartbeats: bytes) -> Iterator[tuple[RaftReplica, int, int]]:
        for group_id, term, index in _HEARTBEAT.iter_unpack(heartbeats):
            group = self._groups.get(group_id)
            if group is not None:
                yield group, term, index

    # ------------------------------------------------------------------ messages
    def arrived(self, sender: str, message: Message) -> None:
        """Take HEARTBEATS of leaders on another node, or the HEARTBEATS_OK of its followers."""
        peer, now = self._peer(sender), self._monotonic()
        is_answer = message.kind is Kind.HEARTBEATS_OK
        is_repeated = self._repeats and message.chunk == (peer.said if is_answer else peer.heard)
        if not is_repeated:
            self._tell_groups()
        if is_answer:
            if not is_repeated:
                for group, term, _ in self._of(message.chunk):
                    group.heard_by(sender, term, message.sent_at, now)
            peer.answered_at, peer.echoed_sent_at = now, message.sent_at
            return
        heard = message.chunk if is_repeated else self._hear(sender, message, now)
        # What was news to nobody may be repeated, as long as nothing else happens here.
        peer.heard = heard if self._is_quiescent and heard == message.chunk else b""
        peer.heard_at = now
        peer.answer = Message(Kind.HEARTBEATS_OK, 0, sent_at=message.sent_at, chunk=heard)

    def _hear(self, sender: str, message: Message, now: float) -> bytes:
        """Those of the heartbeats that were no news."""
        heard = b""
        for group_id, term, index in _HEARTBEAT.iter_unpack(message.chunk):
            group = self._groups.get(group_id)
            if group is not None and group.hear_leader(sender, term, index, now):
                heard += _HEARTBEAT.pack(group_id, term, index)
            else:
                append = Message(
                    Kind.APPEND, term, index=index, log_term=term, commit_index=index, sent_at=message.sent_at
                )
                self._take(sender, group_id, append)
        return heard
