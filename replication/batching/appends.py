"""Appends of all groups of a node in one message for each other node, and the answers in another.

Driven by node.hosting.turn_scheduler. Under load nearly every turn gives each group that a node leads one new entry,
for a follower that has all before it. Each would be a message, one that is held for the sync, and one more for the
answer.

Invariants: such an append is an APPEND of one entry, and its answer an APPEND_OK: it leaves after the sync that covers
the entries, and names group, term and index. What a follower or a leader cannot take in passing it judges as the
message that it stands for. Only nodes of a cluster at `wire.levels.SHARED_APPENDS_LEVEL` are sent any.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from replication.batching.heartbeats import ALL_GROUPS
from replication.messages import SHARED_ACKNOWLEDGEMENT, SHARED_APPEND, Kind, Message
from replication.raft.replica import RaftReplica


class _Leaving:
    """What leaves for one node with this turn."""

    __slots__ = ("heads", "payloads")

    def __init__(self) -> None:
        self.heads: list[bytes] = []
        self.payloads: list[bytes] = []


class SharedAppends:
    def __init__(
        self,
        groups: Mapping[int, RaftReplica],
        send: Callable[[str, int, Message], None],
        send_when_synced: Callable[[str, Message], None],
        take: Callable[[str, int, Message], None],
    ) -> None:
        """`take` gets a message from a node for a group."""
        self._groups = groups
        self._send = send
        self._send_when_synced = send_when_synced
        self._take = take
        self._leaving: dict[str, _Leaving] = {}

    def add(self, follower: str, head: bytes, payload: bytes) -> None:
        """Let an entry leave with the turn (replication.group.ShareAppend)."""
        leaving = self._leaving.get(follower)
        if leaving is None:
            leaving = self._leaving[follower] = _Leaving()
        leaving.heads.append(head)
        leaving.payloads.append(payload)

    def leave(self, now: float) -> None:
        """Send what was added. Before anything else is sent in its groups: a follower takes them in order."""
        if self._leaving:
            leaving, self._leaving = self._leaving, {}
            for follower, one in leaving.items():
                message = Message(Kind.APPENDS, 0, sent_at=now, chunk=b"".join(one.heads), payloads=one.payloads)
                self._send(follower, ALL_GROUPS, message)

    def arrived(self, sender: str, message: Message) -> list[int]:
        """Take APPENDS or APPENDS_OK; returns the groups that have something to commit or to apply."""
        return self._appended(sender, message) if message.kind is Kind.APPENDS else self._acknowledged(sender, message)

    def _appended(self, sender: str, message: Message) -> list[int]:
        groups, sent_at = self._groups, message.sent_at
        advancing: list[int] = []
        taken: list[bytes] = []
        for (group_id, term, index, log_term, commit_index), payload in zip(
            SHARED_APPEND.iter_unpack(message.chunk), message.payloads, strict=True
        ):
            group = groups.get(group_id)
            if group is not None and group.take_next(sender, term, index, log_term, commit_index, payload, sent_at):
                taken.append(SHARED_ACKNOWLEDGEMENT.pack(group_id, term, index + 1, group.is_read))
                # Who is not read from applies behind the sync, so that its answer does not wait for that.
                if group.is_read and group.commit_index > group.applied_index:
                    advancing.append(group_id)
                continue
            append = Message(
                Kind.APPEND,
                term,
                index=index,
                log_term=log_term,
                commit_index=commit_index,
                sent_at=sent_at,
                entries=[(payload, index + 1, term)],
            )
            self._take(sender, group_id, append)
        if taken:
            self._send_when_synced(sender, Message(Kind.APPENDS_OK, 0, sent_at=sent_at, chunk=b"".join(taken)))
        return advancing

    def _acknowledged(self, sender: str, message: Message) -> list[int]:
        groups, sent_at = self._groups, message.sent_at
        advancing: list[int] = []
        for group_id, term, index, is_read in SHARED_ACKNOWLEDGEMENT.iter_unpack(message.chunk):
            group = groups.get(group_id)
            if group is None:
                continue
            if not group.take_acknowledgement(sender, term, index, sent_at, is_read=is_read):
                answer = Message(Kind.APPEND_OK, term, index=index, sequence=int(is_read), sent_at=sent_at)
                self._take(sender, group_id, answer)
            elif group.can_advance():
                advancing.append(group_id)
        return advancing


def drop_group(message: Message, group_id: int) -> Message:
    """An APPENDS_OK that says nothing of one group."""
    said = [one for one in SHARED_ACKNOWLEDGEMENT.iter_unpack(message.chunk) if one[0] != group_id]
    chunk = b"".join([SHARED_ACKNOWLEDGEMENT.pack(*one) for one in said])
    return Message(message.kind, message.term, sent_at=message.sent_at, chunk=chunk)
